// The page of one folder, as it is now or as it was at a moment.

import { download, list, newFolder, remove, rename } from "./actions.js";
import { get, post } from "./api.js";
import { detailsPane } from "./details.js";
import { bucketOf, folderLink, isFolder, parentOf, searchLink, settingsLink, timeLink } from "./links.js";
import { Listing } from "./listing.js";
import { move } from "./move.js";
import { chooseMoment, pastBar, previewRestore, sinceTag, sinceThen } from "./past.js";
import { makePublic, publicLines, publicRules, publicTag } from "./public.js";
import { share } from "./share.js";
import { $, blank, button, count, date, fill, h, named, openDialogs, printable, shortened, size, toast } from "./ui.js";
import { upload, uploadDropped } from "./uploads.js";
import { isViewable, view } from "./viewer.js";

const COVERED = "covered";  // the state of the browser's history while a file's pane covers the list
const NO_DROP = "Nothing can be stored in the past. Go back to now, and drop it there.";

/** The text without differences of case, or of how an accent is encoded: macOS stores it as a character. */
const folded = (text) => text.toLowerCase().normalize();

export async function filesPage(root, signal, path, query) {
  const folder = path && path.replace(/\/?$/, "/"), when = query.get("at");
  const page = when ? new PastFolder(folder, when, await get("moment", { folder, when })) : new PresentFolder(folder);
  await page.load();
  page.attach(root, (kind, listener) => addEventListener(kind, listener, { signal }));
  if (query.has("chosen")) await page.choose(folder + query.get("chosen"));
}

/** The base of the pages of the present, the past and a search: the path, the table and the pane of one file. */
export class Folder {
  token = "";  // of the moment that is shown
  rules = [];  // what is public
  may = {};  // what the user's rights allow here
  opened = null;  // the name of the file whose details are shown
  search = h("input", {
    type: "search", placeholder: "Find by name", "aria-label": "Find by name", enterkeyhint: "search",
    oninput: () => this.filter(),
    onkeydown: (event) => event.key === "Enter" && !event.isComposing && this.searchBelow(),
  });
  notes = h("div.stack.tight");
  selection = h("div.row.selection");
  base = (entry) => entry.name.slice(this.folder.length);
  listing = new Listing({
    kind: "folder",
    columns: [
      { title: "Name", key: "name", cell: (entry) => h("div.entry", {}, this.opener(entry), this.mark(entry)) },
      { title: "Size", key: "size", cell: (entry) => entry.size !== undefined && size(entry.size) },
      { title: "Stored", key: "at", cell: (entry) => entry.at && h("span.soft", {}, date(entry.at)) },
    ],
    order: { key: "name", sign: 1 },
    rank: (entry) => !isFolder(entry),
    label: this.base,
    onchoose: (chosen) => this.drawSelection(chosen),
  });
  split = h("div.split", {}, this.listing.element);

  constructor(folder) {
    this.folder = folder;
  }

  async load() {
    const { folder, token: moment } = this;
    Object.assign(this, ...await Promise.all([get("may", { folder }), list(folder, { moment })]));
    this.draw();
  }

  async loadMore() {
    const from = this.after, { entries, after } = await list(this.folder, { after: from, moment: this.token });
    if (from !== this.after) return;  // another call was faster
    Object.assign(this, { entries: this.entries.concat(entries), after });
    this.draw();
  }

  /** Choose the entry of this name, and show it. */
  async choose(name) {
    while (this.after && this.after < name) await this.loadMore();
    const found = this.entries.filter((entry) => entry.name === name);
    this.listing.choose(found);
    this.listing.reveal(found[0]);
  }

  /** `on` adds a listener to the window for as long as this page is shown. */
  attach(root, on) {
    fill(root, h("div.row", {}, h("h1.path", {}, this.path()), this.search, this.mainButtons()),
      this.notes, this.selection, this.split);
    on("keydown", (event) => {
      const key = (event.ctrlKey || event.metaKey ? "Ctrl+" : "") + event.key;
      const action = !event.repeat && !event.target.closest("[type=search]") && this.keys()[key];
      if (!action) return;
      event.preventDefault();
      action();
    });
    on("popstate", () => {  // Back closes a pane that covers the list
      if (!this.opened || this.coveredAt !== location.hash || history.state === COVERED) return;
      for (const box of openDialogs()) box.close();
      this.close();
    });
    root.dataset.drop = this.token ? NO_DROP : `Drop to store in ${printable(this.folder) || "Files"}`;
    on("dragover", (event) => root.classList.toggle("dragging", event.dataTransfer.types.includes("Files")));
    on("dragleave", () => root.classList.remove("dragging"));
    on("drop", ({ dataTransfer }) => {
      root.classList.remove("dragging");
      if (!dataTransfer.types.includes("Files")) return;
      if (this.token) toast(NO_DROP);
      else uploadDropped(this.folder, dataTransfer, this.names());
    });
  }

  names() {
    return new Set(this.entries.map((entry) => entry.name));
  }

  keys() {
    const changes = this.changes([...this.listing.chosen]);
    return {
      "/": () => this.search.focus(),
      Escape: () => this.close(),
      F2: changes.Rename,
      m: changes.Move,
      Delete: changes.Delete,
      "Ctrl+z": () => $("toast").querySelector("button")?.click(),
    };
  }

  /** What can be done to these entries, by the text of its button. The past cannot be changed. */
  changes(chosen) {
    if (this.token || !chosen.length || !this.may.delete) return {};
    const outermost = this.outermost(chosen);
    if (!this.may.write) return { Delete: () => remove(outermost) };
    return {
      ...(chosen.length === 1 && { Rename: () => rename(chosen[0]) }),
      ...(chosen.every(({ name }) => name !== bucketOf(name)) && { Move: () => move(parentOf(chosen[0].name), outermost) }),
      Delete: () => remove(outermost),
    };
  }

  /** The chosen entries, without those that lie in a chosen folder. */
  outermost(chosen) {
    return chosen;
  }

  path() {
    const parts = this.folder.split("/").slice(0, -1);
    const upTo = (depth) => parts.slice(0, depth).map((part) => `${part}/`).join("");
    return ["Files", ...parts].map((part, depth) =>
      (depth === parts.length ? named(part) : [h("a", { href: this.link(upTo(depth)) }, named(part)), " / "]));
  }

  /** Typing narrows the list on the screen at once. */
  filter() {
    this.draw();
  }

  searchBelow() {
    const text = this.search.value.trim();
    if (text) location.hash = searchLink(this.folder, text, this.when);
  }

  draw() {
    const wanted = folded(this.search.value);
    if (this.opened) this.listing.chosen = new Set(this.entries.filter(({ name }) => name === this.opened));
    this.listing.show(this.entries.filter((entry) => folded(this.base(entry)).includes(wanted)),
      wanted ? blank("No such name here.", "Press Enter to search all folders below this one.") : this.empty());
  }

  opener(entry, label = this.base(entry)) {
    const name = shortened(label);
    if (isFolder(entry)) return h("a.open", { href: this.link(entry.name) }, name);
    return h("button.bare.open", { onclick: () => (this.mayView(entry) ? this.view(entry) : this.open(entry)) }, name);
  }

  mayView(entry) {
    return this.may.read && isViewable(entry);
  }

  /** Show a picture or a video, and the others of the list in its order. An open pane follows to the last one shown. */
  view(entry) {
    view(this.listing.entries.filter(isViewable), entry, this.token, (last, wantsDetails) => {
      const listed = this.listing.entries.find(({ name }) => name === last.name);  // the list may have been loaded anew
      this.listing.reveal(listed);
      if (listed && (wantsDetails || this.opened)) this.open(listed);
    });
  }

  open(entry) {
    this.opened = entry.name;
    this.listing.choose([entry]);
    const pane = this.split.lastChild;
    pane.focus({ preventScroll: true });
    if (getComputedStyle(pane).position !== "fixed") return;
    this.coveredAt = location.hash;
    if (history.state !== COVERED) history.pushState(COVERED, "");
  }

  /** Choose nothing. If that closes a pane, the focus returns to its file. */
  close() {
    const [entry] = this.opened ? this.listing.chosen : [];
    this.listing.choose([]);
    this.listing.reveal(entry);
  }

  drawSelection(chosen) {
    if (chosen.length !== 1 || chosen[0].name !== this.opened) this.opened = null;
    const save = () => download(this.folder, this.namesOf(chosen), this.token), close = () => this.close();
    const actions = chosen.length > 0 && [
      button("Download", save, this.opened ? "primary" : ""),
      this.actions(chosen),
      Object.entries(this.changes(chosen)).map(([text, change]) => button(text, change)),
    ];
    fill(this.selection, actions && !this.opened ? [h("b", {}, `${chosen.length} chosen`), actions] : this.summary());
    const pane = this.split.children[1];
    pane?.remove();
    if (pane && !this.opened && history.state === COVERED) history.back();
    if (!this.opened) return;
    const enlarge = this.mayView(chosen[0]) && (() => this.view(chosen[0]));
    this.split.append(detailsPane(chosen[0], { moment: this.token, rules: this.rules, actions, close, enlarge }));
  }

  /** The selected names, relative to the folder. All entries together are the folder itself, "". */
  namesOf(chosen) {
    return chosen.length > 1 && chosen.length === this.entries.length && !this.after ? [""] : chosen.map(this.base);
  }

  summary() {
    const parent = parentOf(this.folder), all = () => download(parent, [this.folder.slice(parent.length)], this.token);
    const shown = this.listing.entries, these = () => download(this.folder, this.namesOf(shown), this.token);
    const saver = this.search.value ? button("Download these", these, "bare")
      : this.folder && button("Download as ZIP", all, "bare");
    return [
      h("span.soft", {}, count(shown.length, "entry", "entries"), this.after && " so far"),
      this.search.value.trim() && button("Search all folders below", () => this.searchBelow(), "bare"),
      this.after && button("Load more", () => this.loadMore(), "bare"),
      h("div.row.tools", {}, shown.length && saver, this.tools()),
    ];
  }
}

class PresentFolder extends Folder {
  link = (folder) => folderLink(folder);
  mark = (entry) => publicTag(this.rules, entry.name);
  empty = () =>
    blank("Nothing is here yet.", this.may.write && "Drop files or folders anywhere on this page, or press Upload.");
  reload = () => this.load();

  async load() {
    this.rules = await publicRules();
    await super.load();
    fill(this.notes, this.folder && publicLines(this.rules, this.folder, this.may.publish && this.reload),
      this.quota && h("p.soft", {}, `The bucket uses ${size(this.quota.used)} of its quota of ${size(this.quota.limit)}.`));
  }

  attach(root, on) {
    super.attach(root, on);
    on("stored", this.reload);
  }

  mainButtons() {
    const onchange = ({ target }) => {
      // The path has a / where the name has a backslash.
      const pathOf = (file) => file.webkitRelativePath.slice(0, -file.name.length) + file.name;
      upload(this.folder, [...target.files].map((file) => [pathOf(file), file]), this.names(), "chosen");
      target.value = "";
    };
    const chooser = h("input", { type: "file", multiple: true, hidden: true, onchange });
    const folderChooser = h("input", { type: "file", webkitdirectory: true, hidden: true, onchange });
    const create = () => newFolder(this.folder, (made) => (location.hash = folderLink(made)));
    return this.may.write && [
      chooser,
      folderChooser,
      button(this.folder ? "New folder" : "New bucket", create),
      button("Upload folder", () => folderChooser.click()),
      button("Upload", () => chooser.click(), "primary"),
    ];
  }

  publisher(folder, kind) {
    const isPublic = this.rules.some(({ prefix }) => folder.startsWith(prefix));
    return !isPublic && this.may.publish && button("Make public", () => makePublic(folder, this.reload), kind);
  }

  tools() {
    return [
      button("Go back in time", () => chooseMoment(this.folder), "bare"),
      this.folder && this.publisher(this.folder, "bare"),
      this.may.settings && h("a", { href: settingsLink(bucketOf(this.folder)) }, "Bucket settings"),
    ];
  }

  actions(chosen) {
    const [first] = chosen;
    if (chosen.length > 1) return null;
    if (isFolder(first)) return this.publisher(first.name);
    return this.may.read && button("Share", () => share(first.name, this.base(first)));
  }
}

class PastFolder extends Folder {
  differing = new Map();  // the kinds of change in each entry
  mark = (entry) => sinceTag(entry, this.differing.get(entry.name));
  empty = () => blank(this.moment.complete ? "Nothing was here at that time." : "Nothing of that time is kept here.",
    "Choose another time, or go back to now.");
  tools = () => null;

  constructor(folder, when, moment) {
    super(folder);
    Object.assign(this, { when, moment, token: moment.token });
  }

  /** A snapshot belongs to its bucket, so above the bucket only its time is kept. */
  link = (folder) =>
    (folder && this.moment.snapshot ? folderLink(folder, this.when) : timeLink(folder, this.moment.at));

  attach(root, on) {
    super.attach(root, on);
    const since = h("p", { role: "status" }, "Comparing with now…");
    fill(this.notes, pastBar(this.folder, this.moment, since));
    post("compare", { folder: this.folder, names: [""], moment: this.token }).then((found) => {
      this.differing = new Map(Object.entries(found.entries));
      fill(since, sinceThen(found, this.moment));
      this.draw();
    }, (error) => fill(since, error.message));
  }

  mainButtons() {
    const restore = () => previewRestore(this.folder, [""], this.moment);
    return this.may.write && button(this.folder ? "Restore this folder" : "Restore everything", restore, "primary");
  }

  actions(chosen) {
    return this.may.write && button("Restore", () => previewRestore(this.folder, this.namesOf(chosen), this.moment));
  }
}
