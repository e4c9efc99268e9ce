// Going back in time: choosing a moment, what differs from now, and restoring after a preview.

import { get, post } from "./api.js";
import { folderLink, lastPart, parentOf, timeLink } from "./links.js";
import { publicLines, publicRules } from "./public.js";
import { button, count, dialog, exactDate, field, h, named, option, shortened, sum, tag } from "./ui.js";
import { Work } from "./work.js";

const SNAPSHOTS = 8;  // that are offered; the settings list all
const STEPS = {
  deleted: "comes back", replaced: "gets its old content", properties: "gets its old metadata", moved: "moves back",
};
const SINCE = {
  deleted: "deleted", replaced: "replaced", properties: "with new metadata", moved: "moved", moved_out: "moved elsewhere",
  added: "added",
};
const words = new Intl.ListFormat("en-GB");

/** The value of a datetime-local input. */
const localTime = (ms) => new Date(ms - 60000 * new Date(ms).getTimezoneOffset()).toISOString().slice(0, 19);

export async function chooseMoment(folder, current = Date.now() - 600000) {
  const { changes, snapshots, complete_from, stopped_at, is_cut } = await get("timeline", { folder });
  const moments = (title, links) => links.length > 0 && h("section.stack.tight", {}, h("h3", {}, title),
    h("ul.moments", { onclick: () => box.close() }, links));
  const link = (href, text, ms) => h("li", {}, h("a", { href }, h("span", {}, text), h("small", {}, exactDate(ms))));
  const what = ({ files, name }) => (files > 1 ? count(files, "file") : named(name.slice(folder.length) || name));
  const box = dialog("Go back in time", [
    moments("Just before a deletion or replacement", changes.map((each) =>
      link(timeLink(folder, each.before), what(each), each.before))),
    is_cut && h("p.soft", {}, "The trash is large: only its newest files are counted here."),
    stopped_at && h("p.soft", {}, "This folder is large: deletions after the name ", named(stopped_at), " are not listed."),
    moments("A snapshot", snapshots.slice(0, SNAPSHOTS).map(({ label, at }) =>
      link(folderLink(folder, label), named(label), at))),
    field("Any time", { type: "datetime-local", name: "time", step: 1, required: true,
      value: localTime(Math.max(current, complete_from)) }),
    h("p.soft", {}, `Every moment since ${exactDate(complete_from)} is complete. Looking changes nothing.`),
  ], "Show", async ({ time }) => {
    const ms = new Date(time).getTime();
    await get("moment", { folder, when: new Date(ms).toISOString() });  // a refusal is shown in this dialog
    location.hash = timeLink(folder, ms);
  });
}

const gapNote = ({ complete, complete_from }) => complete === false && h("p.error", {},
  `Some files of this time may no longer be there. History is complete since ${exactDate(complete_from)}.`);

/** The bar above a folder of the past. `since` is an element that says what differs from now. */
export function pastBar(folder, moment, since) {
  const snapshot = moment.snapshot && [", in the snapshot ", named(moment.snapshot)];
  return h("section.past.row", { "aria-label": "The time that is shown" },
    h("div.grow", {}, h("h2", {}, `As it was on ${exactDate(moment.at)}`, snapshot), since, gapNote(moment)),
    button("Another time", () => chooseMoment(folder, moment.at)),
    h("a.button", { href: folderLink(folder) }, "Back to now"));
}

/** Describe what differs from now. Where files of that time are gone, a replaced file looks like an added one. */
export function sinceThen({ files }, moment) {
  const kinds = Object.keys(SINCE).filter((kind) => files[kind]);
  if (!kinds.length) return moment.complete === false ? "What is left has not changed." : "No file has changed since.";
  const word = (kind) => (kind === "added" && moment.complete === false ? "added or replaced" : SINCE[kind]);
  const said = kinds.map((kind, index) => `${index ? files[kind] : count(files[kind], "file")} ${word(kind)}`);
  return `Since then: ${words.format(said)}.`;
}

/** The mark of an entry that differs from now. `kinds` counts the changes in it. */
export function sinceTag(entry, kinds) {
  if (!kinds) return null;
  const [kind, ...others] = Object.keys(kinds);
  if (entry.name.endsWith("/")) return tag(others.length || kind !== "deleted" ? "changes since" : "deletions since");
  return tag(`${kind === "properties" ? "metadata changed" : SINCE[kind]} since`);
}

/** Show what restoring these names of a folder would do, and do it if the user agrees. The name "" is the folder. */
export async function previewRestore(folder, names, moment) {
  const request = { folder, names, moment: moment.token }, only = names.length === 1 ? names[0] : null;
  const [found, rules] = await Promise.all([post("compare", request), publicRules()]);
  const what = only === null ? count(names.length, "entry", "entries") : named(only || folder || "everything");
  const title = ["Restore ", what, ` to ${exactDate(moment.at)}`];
  const preview = [h("p", {}, sinceThen(found, moment)), gapNote(moment), steps(folder, found)];
  if (!found.first.length) return dialog(title, preview);
  if (!found.may_restore) {
    return dialog(title, [preview, h("p.error", {}, "You may not write here. Ask an admin to restore it.")]);
  }
  dialog(title, [preview, publicLines(rules, folder + (only ?? "")), choices(found, moment)], "Restore",
    (values) => void restore("delete" in values, "copies" in values));

  async function restore(deletes, copies) {
    const { added = 0 } = found.files, page = location.hash;
    const work = new Restore(sum(Object.values(found.files)) - (deletes ? 0 : added));
    await work.run(() => work.steps("undo", { ...request, seen: found.seen, delete: deletes, copies }));
    if (location.hash === page && /[?&]at=/.test(page)) location.hash = folderLink(folder);  // back to now
    work.report({ folder, names, again: () => previewRestore(folder, names, moment) });
  }
}

/** The first names that differ, each with what a restore does to it. */
function steps(folder, { first, files, folders }) {
  const others = sum([files, folders].flatMap(Object.values)) - first.length;
  const whereNow = (name, now) => (parentOf(now) === parentOf(name) ? ["is now named ", named(lastPart(now))]
    : ["is now in ", named(lastPart(parentOf(now)) || "no bucket")]);
  const step = (name, kind, now) => (kind === "added" ? [h("small.stays", {}, "stays"), h("small.goes", {}, "is deleted")]
    : h("small", { title: now && `It is ${now} now.` }, STEPS[kind] ?? whereNow(name, now)));
  return first.length > 0 && h("ul.steps", { tabindex: 0, "aria-label": "What differs" },
    first.map(({ name, kind, now }) => h("li", {}, shortened(name.slice(folder.length) || name), step(name, kind, now))),
    others > 0 && h("li.soft", {}, `and ${count(others, "other")}`));
}

function choices({ files, has_trash }, moment) {
  return [
    files.added && moment.complete &&
      option({ type: "checkbox", name: "delete" }, `Also delete the ${count(files.added, "file")} added since`),
    files.moved_out && option({ type: "checkbox", name: "copies" },
      `Also restore a copy of the ${count(files.moved_out, "file")} moved elsewhere`),
    has_trash ? h("p.soft", {}, "What this replaces or deletes goes to the trash, so you can undo it.")
      : h("p.error", {}, "The trash is off, so it will not keep what this replaces or deletes."),
  ];
}

/** A restore of about `total` files, which the gateway makes in steps. */
export class Restore extends Work {
  restored = 0;
  deleted = 0;
  elsewhere = 0;  // files that stay where they were moved to

  constructor(total) {
    super("Restoring…", total);
  }

  /** Post the request again and again, with what each answer says about the next step. */
  async steps(route, request) {
    let next = {};
    while (next && this.goesOn()) {
      const step = await post(route, { ...request, ...next });
      this.restored += step.restored;
      this.deleted += step.deleted;
      this.elsewhere += step.elsewhere;
      this.spared = step.spared;
      if (step.back) this.back = { ...step.back, moment: (this.back ?? step.back).moment };
      this.advance(step.restored + step.deleted + step.elsewhere + step.failed, step.failures, step.failed);
      next = step.next;
    }
  }

  /** Tell what it has done. With the `names` of a folder it offers to take that back. `where` ends the sentence. */
  report({ folder, names, where, again, note }) {
    const { restored, deleted, elsewhere, back } = this;
    const said = [restored && `${count(restored, "file")} restored`, deleted && `${count(deleted, "file")} deleted`,
      elsewhere && `${count(elsewhere, "moved file")} left in place`];
    async function undo() {
      const work = new Restore(restored + deleted);
      await work.run(() => work.steps("undo", { folder, names, ...back }));
      work.report({ folder, names });
    }
    this.tell([said.filter(Boolean).join(", ") || (back ? "Done" : "Nothing was changed"), back && where], {
      undo: names && back && undo,
      again,
      note: [this.spared && h("p", {}, "Because of this, the files that were added since were not deleted."), note],
    });
  }
}
