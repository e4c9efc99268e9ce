// Work on many files. It shows its progress, can be stopped between two requests, and tells what it has left undone.

import { post } from "./api.js";
import { isFolder } from "./links.js";
import { agree, button, count, dialog, fill, h, meter, named, number, toast } from "./ui.js";

export const BATCH = 200;  // files in one request
const SHOWN_FAILURES = 200;

/** Tell the page that is shown that files have changed. */
export const changed = () => dispatchEvent(new Event("stored"));

// The page asks for each step, so closing it would end the work halfway.
addEventListener("beforeunload", (event) => document.querySelector("dialog.late") && event.preventDefault());

export class Work {
  done = [];  // the entries that send() has changed
  failures = [];  // names with reasons; there may be fewer than have `failed`
  failed = 0;
  passed = 0;  // of `total`
  problem = "";  // why it broke off
  isStopped = false;  // with something left to do
  #progress = h("div");
  #box;
  #agreed = new Set();  // the gateway's questions, which the user answers once each

  /** `total` is 0 if it is not known. */
  constructor(title, total) {
    Object.assign(this, { title, total });
  }

  /** Await steps() behind a dialog. The user stops the work by closing that dialog in any way. */
  async run(steps) {
    const box = (this.#box = dialog(this.title, this.#progress, "Stop"));
    const onclose = () => toast("Stopping…");
    box.classList.add("late");
    box.addEventListener("close", onclose);
    this.advance(0);
    try {
      await steps();
    } catch (error) {
      this.problem = error.message;
    }
    box.removeEventListener("close", onclose);
    box.close();
  }

  /** Whether the next step may begin. Ask only if there is one. */
  goesOn() {
    this.isStopped ||= !this.#box.open;
    return !this.isStopped;
  }

  advance(passed, failures = [], failed = failures.length) {
    this.passed += passed;
    this.failed += failed;
    this.failures.push(...failures);
    const total = this.total && Math.max(this.total, this.passed);
    fill(this.#progress, h("p", {}, number(this.passed), total && ` of ${number(total)}`), total && meter(this.passed / total));
  }

  /** Post the entries to a route, `size` at a time. The user answers the gateway's question, if it has one. */
  async send(route, entries, body = {}, size = BATCH) {
    for (let at = 0; at < entries.length && this.goesOn(); at += size) {
      const batch = entries.slice(at, at + size), files = batch.map(({ name, version = "0" }) => ({ name, version }));
      const attempt = (confirmed) => post(route, { ...body, files, confirmed }).catch((error) => refusalOf(batch, error));
      let answer = await attempt(false);
      if (answer.ask) {
        const isAgreed = this.#agreed.has(answer.ask) || await agree("Go on?", h("p", {}, answer.ask), "Go on");
        if (!isAgreed) return void (this.isStopped = true);
        this.#agreed.add(answer.ask);
        answer = await attempt(true);
      }
      const refused = new Set(answer.failures.map(({ name }) => name));
      this.done.push(...batch.filter(({ name }) => !refused.has(name)));
      this.advance(batch.length, answer.failures);
    }
  }

  /** Those of the entries that send() has not changed. */
  restOf(entries) {
    const done = new Set(this.done);
    return entries.filter((entry) => !done.has(entry));
  }

  get isWhole() {
    return !this.failed && !this.isStopped && !this.problem;
  }

  /**
   * Show `said`, which tells what was done, and offer `undo`. What was not done is shown in a dialog before that, which
   * also offers to try it `again`.
   */
  tell(said, { undo, again, note } = {}) {
    changed();
    if (this.isWhole) return toast(said, undo);
    const shown = this.failures.slice(0, SHOWN_FAILURES);
    toast();
    const offer = (text, then) => then && button(text, () => {
      undo = null;
      box.close();
      return then();
    });
    const box = dialog(said, [
      this.isStopped && h("p", {}, "You have stopped it. The rest is as it was."),
      this.problem && [h("p.error", {}, this.problem), h("p", {}, "It broke off. Its last step may be done in part.")],
      this.failed && [
        h("p", {}, `${count(this.failed, "entry was", "entries were")} left out:`),
        h("ul.stack.tight.scrolling", { tabindex: 0, "aria-label": "What was left out" },
          shown.map(({ name, reason }) => h("li", {}, named(name), h("p.error", {}, reason))),
          this.failed > shown.length && h("li.soft", {}, `and ${count(this.failed - shown.length, "other")}`)),
      ],
      note,
      h("div.row", {}, offer("Try the rest again", again), offer("Undo what was done", undo)),
    ]);
    box.querySelector(".primary").focus();  // so that Enter starts nothing
    box.addEventListener("close", () => undo && toast(said, undo));
  }
}

/** The answer for entries whose request was refused. After any other error the next request would fail too. */
export function refusalOf(entries, error) {
  if (!(error.status >= 400 && error.status < 500)) throw error;
  return { failures: entries.map(({ name }) => ({ name, reason: error.message })) };
}

/** As in "3 of 5 files". The markers of folders do not count. */
export function filesOf(some, all) {
  const files = (entries) => entries.filter((entry) => !isFolder(entry)).length;
  return (files(some) < files(all) ? `${number(files(some))} of ` : "") + count(files(all), "file");
}
