// The page of what was deleted or replaced. A deleted folder is one row, and is restored in one step.

import { get, post } from "./api.js";
import { bucketOf, folderLink, isFolder, lastPart, parentOf, settingsLink, timeLink } from "./links.js";
import { Listing } from "./listing.js";
import { Restore } from "./past.js";
import { postAgreed, publicRules, publicTag } from "./public.js";
import { blank, button, count, date, dialog, duration, field, fill, h, named, size, sum, tag, toast } from "./ui.js";
import { changed, refusalOf } from "./work.js";

const TYPING = 250;  // milliseconds after the last key until the search is sent

export async function deletedPage(root, signal, path, query) {
  const page = new DeletedPage(query.get("find") ?? "");
  const { keep_ms, warning } = await get("retention");
  page.isInDoubt = Boolean(warning);
  await page.load();
  fill(root,
    h("div.row", {}, h("h1.path", {}, "Deleted and replaced files"), page.search),
    h("p.soft", {},
      keep_ms ? warning || `The trash keeps them for ${duration(keep_ms)}.` : "The trash is off.",
      " To undo many changes at once, or older ones, open the folder under ", h("a", { href: "#/files/" }, "Files"),
      " and go back in time."),
    page.stopped, page.selection, page.listing.element);
  addEventListener("stored", () => page.load(), { signal });
  signal.addEventListener("abort", () => clearTimeout(page.timer));
}

class DeletedPage {
  stopped = h("div.row.stopped", { role: "status" });
  selection = h("div.row.selection");
  listing = new Listing({
    kind: "deleted",
    columns: [
      { title: "Name", key: "name", cell: (entry) => this.describe(entry) },
      { title: "Size", key: "size", cell: (entry) => size(entry.size) },
      { title: "Deleted", key: "at", cell: (entry) => entry.at && h("span.soft", {}, date(entry.at)) },
      { title: "Action", cell: (entry) => entry.may_restore && button("Restore", () => restoreOne(entry), "bare") },
    ],
    order: { key: "at", sign: -1 },
    label: (entry) => entry.name,
    onchoose: (chosen) => this.drawSelection(chosen),
  });

  constructor(value) {
    const oninput = () => {
      clearTimeout(this.timer);
      this.timer = setTimeout(() => this.find(), TYPING);
    };
    const label = "Find a name";
    this.search = h("input", { type: "search", placeholder: label, "aria-label": label, value, oninput });
  }

  find() {
    history.replaceState(null, "", `#/deleted?${new URLSearchParams({ find: this.search.value })}`);
    return this.load();
  }

  /** Search for deleted files. With `after`, go on behind that name and add to the rows. */
  async load(after = "") {
    const search = this.search.value;
    const [{ entries, more, stopped_at, is_cut }, rules] =
      await Promise.all([get("deleted", { search, after }), publicRules()]);
    if (search !== this.search.value) return;  // a later search is on its way
    Object.assign(this, { more: more && !stopped_at, rules });
    const searchOn = (event) => {
      event.target.disabled = true;
      return this.load(stopped_at).finally(() => { event.target.disabled = false; });
    };
    const cut = is_cut && h("span", {}, "Only the newest files of this large trash were searched. ",
      "A folder may have more files than is shown, and Restore brings back all. dfs trash list shows everything.");
    fill(this.stopped, cut, stopped_at && [
      h("span", {}, "The buckets with versioning were searched only up to ", named(stopped_at), "."),
      button("Search further", searchOn)]);
    const none = search ? "No deleted name contains this." : "Nothing to restore.";
    this.listing.show([...(after ? this.listing.entries : []), ...entries], blank(stopped_at || is_cut ? "Nothing so far." : none));
  }

  describe(entry) {
    const before = timeLink(isFolder(entry) ? entry.name : parentOf(entry.name), (entry.first ?? entry.at) - 1);
    return [
      h("p", {}, h(isFolder(entry) ? "b" : "span", {}, named(entry.name)), " ",
        entry.replaced_by && [tag("replaced"), " "], publicTag(this.rules, entry.name)),
      h("small", {}, isFolder(entry) && `${count(entry.files, "file")} · `,
        entry.until ? `kept ${this.isInDoubt ? "at most " : ""}until ${date(entry.until)}` : "kept as a version",
        entry.at && [" · ", h("a", { href: before }, isFolder(entry) ? "Look inside" : "See the folder before")]),
    ];
  }

  drawSelection(chosen) {
    const { length } = this.listing.entries;
    const total = this.more ? `The newest ${length}. Search to find older ones.` : count(length, "entry", "entries");
    const restore = chosen.some((entry) => entry.may_restore) &&
      button("Restore all chosen", () => (chosen.length > 1 ? restoreMany(chosen) : restoreOne(chosen[0])), "primary");
    fill(this.selection,
      chosen.length ? [h("b", {}, `${chosen.length} chosen`), restore] : length && h("span.soft", {}, total));
  }
}

const stillListed = () => h("p", {}, "What was not restored is still listed here, so you can try it again.");
const restoreFile = ({ name, version }) => post("restore", { files: [{ name, version }] });
const restoreFolder = (work, { name, first, at }) => work.steps("restore-folder", { folder: name, first, last: at });

async function restoreOne(entry) {
  if (isFolder(entry)) {
    const settings = entry.name === bucketOf(entry.name) &&
      [". ", h("a", { href: settingsLink(entry.name) }, "Check its settings")];
    const work = new Restore(entry.files);
    await work.run(() => restoreFolder(work, entry));
    const where = [" in ", h("a", { href: folderLink(entry.name) }, named(entry.name)), settings];
    return work.report({ folder: entry.name, names: [""], where, note: stillListed() });
  }
  if (!entry.replaced_by) return restoreMany([entry]);
  const parent = parentOf(entry.name), value = lastPart(entry.name).replace(/(\.[^./]*)?$/, " (restored)$1");
  dialog("Another file has this name now", [
    field("Restore it as", { name: "name", value, required: true, dir: "auto" }),
    parent && h("p.soft", {}, "It comes back in ", named(parent), "."),
    h("p.soft", {}, "To replace the present file instead, open it under Files and choose from its versions."),
  ], "Restore", async ({ name }) => {
    const body = { source: entry.name, version: entry.version, parent, name };
    if (!(await postAgreed("restore-as", body, "Restore it?", "Restore"))) return false;
    toast([named(parent + name.trim()), " restored"]);
    changed();
  });
}

/**
 * Restore these rows, newest first, so of several files with one name the last one gets it. No present file is
 * replaced.
 */
async function restoreMany(entries) {
  const work = new Restore(sum(entries.map(({ files = 1 }) => files)));
  async function restoreRow(entry) {
    if (isFolder(entry)) return restoreFolder(work, entry);
    await restoreFile(entry);
    work.restored += 1;
    work.advance(1);
  }
  await work.run(async () => {
    for (const entry of entries.toSorted((a, b) => b.at - a.at)) {
      if (!work.goesOn()) return;
      await restoreRow(entry).catch((error) => {
        if (error.status === 409) error.message = "Another file has this name now. Restore it alone to choose a name.";
        work.advance(entry.files ?? 1, refusalOf([entry], error).failures);
      });
    }
  });
  work.report({ note: stillListed() });
}
