// The page of a search for a part of a name, in a folder and all below it. It asks piece by piece, and can be stopped.

import { get } from "./api.js";
import { Folder } from "./files.js";
import { bucketOf, entryLink, folderLink, isFolder, lastPart, parentOf, searchLink } from "./links.js";
import { previewRestore } from "./past.js";
import { publicRules, publicTag } from "./public.js";
import { share } from "./share.js";
import { blank, button, count, date, fill, h, named, number, shortened } from "./ui.js";

const PAUSE_AFTER = 1000;  // matches that are fetched without asking
const OUTCOMES = { running: "Searching…", stopped: "Stopped before the end.", done: "Done." };

export async function searchPage(root, signal, path, query) {
  const folder = path && path.replace(/\/?$/, "/"), when = query.get("at");
  const moment = when && await get("moment", { folder, when });
  const page = new Search(folder, query.get("text") ?? "", when, moment, signal);
  page.may = (await get("may", { folder, deep: "yes" })).may;
  if (!moment) page.rules = await publicRules();
  page.attach(root, (kind, listener) => addEventListener(kind, listener, { signal }));
  page.run();
}

class Search extends Folder {
  entries = [];
  after = "";  // the last name that was searched
  searched = 0;
  state = "running";  // a key of OUTCOMES
  running = new AbortController();
  progress = h("span.soft");
  outcome = h("span", { role: "status" });
  problem = h("p.error", { role: "alert" });
  toggle = button("Stop", () => (this.state === "running" ? this.stop() : this.run()));
  link = (folder) => folderLink(folder, this.when);
  mark = (entry) => publicTag(this.rules, entry.name);
  summary = () => h("span.soft", {}, `${number(this.entries.length)} found`);

  constructor(folder, text, when, moment, left) {
    super(folder);
    Object.assign(this, { text, when, moment, left, token: moment?.token ?? "" });
    this.search.value = text;
  }

  attach(root, on) {
    super.attach(root, on);
    if (!this.moment) on("stored", () => this.restart());
    const bucket = bucketOf(this.folder);
    fill(this.notes,
      h("p", {}, "Names with “", named(this.text), "” in ",
        h("a", { href: this.link(this.folder) }, this.folder ? named(this.folder) : "all buckets"),
        this.folder && " and its folders", this.moment && `, as of ${date(this.moment.at)}`, ". ",
        bucket !== this.folder &&
          h("a", { href: searchLink(bucket, this.text, this.when) }, "Search all of ", named(bucket))),
      h("div.row.selection", {}, this.outcome, this.progress, this.toggle),
      this.problem);
    this.draw();
  }

  /** Ask for one piece after the other, until the end, enough matches, a stop, or until the page is left. */
  async run() {
    this.running = new AbortController();
    const stopped = AbortSignal.any([this.left, this.running.signal]), enough = this.entries.length + PAUSE_AFTER;
    fill(this.problem);
    this.report("running");
    try {
      do {
        const { folder, text, after, token: moment } = this;
        const piece = await get("find", { folder, text, after, moment });
        if (stopped.aborted) return;
        this.take(piece);
      } while (this.after && this.entries.length < enough);
      this.report(this.after ? "stopped" : "done");
    } catch (error) {
      if (stopped.aborted) return;
      fill(this.problem, error.message);
      this.report("stopped");
    }
  }

  restart() {
    this.running.abort();
    Object.assign(this, { entries: [], after: "", searched: 0 });
    this.run();
  }

  take({ entries, searched, after }) {
    this.entries.push(...entries);
    this.searched += searched;
    this.after = after;
    if (entries.length) this.draw();
    this.report("running");
  }

  stop() {
    this.running.abort();
    this.report("stopped");
  }

  report(state) {
    const hasChanged = state !== this.state || !this.outcome.textContent;
    this.state = state;
    if (hasChanged) fill(this.outcome, OUTCOMES[state]);
    fill(this.progress, `${count(this.searched, "name")} searched`);
    this.toggle.textContent = state === "running" ? "Stop" : "Continue";
    this.toggle.hidden = state === "done";
    if (!this.entries.length) this.draw();
  }

  draw() {
    if (this.opened) this.listing.chosen = new Set(this.entries.filter(({ name }) => name === this.opened));
    this.listing.show(this.entries, this.state === "done" &&
      blank("No name has this text.", !this.moment && "For a file that is gone, see Deleted, or go back in time."));
  }

  /** What is typed does not filter the results. Enter begins a new search. */
  filter() {}

  mainButtons() {
    return button("Search", () => this.searchBelow(), "primary");
  }

  opener(entry) {
    const parent = parentOf(entry.name);
    return h("div.found", {}, h("div.entry", {}, super.opener(entry, lastPart(entry.name))),
      h("small", {}, h("a", { href: entryLink(entry.name, this.when) }, parent ? shortened(parent) : "Files")));
  }

  outermost(chosen) {
    const folders = chosen.filter(isFolder);
    const isWithin = (entry) => folders.some((each) => each !== entry && entry.name.startsWith(each.name));
    return chosen.filter((entry) => !isWithin(entry));
  }

  namesOf(chosen) {
    return this.outermost(chosen).map(this.base);
  }

  actions(chosen) {
    const [first] = chosen;
    const restore = () => previewRestore(this.folder, this.namesOf(chosen), this.moment);
    if (this.moment) return this.may.write && button("Restore", restore);
    return this.may.read && chosen.length === 1 && !isFolder(first) &&
      button("Share", () => share(first.name, lastPart(first.name)));
  }
}
