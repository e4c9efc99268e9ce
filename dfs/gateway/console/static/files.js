// The page of one folder, as it is now or as it was at a moment.

import { download, list, newFolder, remove, rename, share } from "./actions.js";
import { get, post } from "./api.js";
import { detailsPane } from "./details.js";
import { bucketOf, folderLink, isFolder, parentOf, searchLink, settingsLink, timeLink } from "./links.js";
import { Listing } from "./listing.js";
import { chooseMoment, pastBar, previewRestore, sinceTag, sinceThen } from "./past.js";
import { makePublic, publicLines, publicRules, publicTag } from "./public.js";
import { blank, button, count, date, fill, h, named, shortened, size } from "./ui.js";
import { dropped, upload } from "./uploads.js";

export async function filesPage(root, signal, path, query) {
  const folder = path && path.replace(/\/?$/, "/"), when = query.get("at");
  const page = when ? new PastFolder(folder, when, await get("moment", { folder, when })) : new PresentFolder(folder);
  await page.load();
  page.attach(root, (kind, listener) => addEventListener(kind, listener, { signal }));
}

/** The base of the pages of the present, the past and a search: the path, the table and the pane of one file. */
export class Folder {
  token = "";  // of the moment that is shown
  rules = [];  // what is public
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
    Object.assign(this, await list(this.folder, { moment: this.token }));
    this.draw();
  }

  async loadMore(event) {
    event.target.disabled = true;
    const { entries, after } = await list(this.folder, { after: this.after, moment: this.token });
    Object.assign(this, { entries: this.entries.concat(entries), after });
    this.draw();
  }

  /** `on` adds a listener to the window for as long as this page is shown. */
  attach(root, on) {
    fill(root, h("div.row", {}, h("h1.path", {}, this.path()), this.search, this.mainButtons()),
      this.notes, this.selection, this.split);
    on("keydown", (event) => {
      const action = !event.target.closest("dialog, [type=search]") && this.keys()[event.key];
      if (!action) return;
      event.preventDefault();
      action();
    });
  }

  keys() {
    return { "/": () => this.search.focus(), Escape: () => this.listing.choose([]) };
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
    const wanted = this.search.value.toLowerCase();
    if (this.opened) this.listing.chosen = new Set(this.entries.filter(({ name }) => name === this.opened));
    this.listing.show(this.entries.filter((entry) => this.base(entry).toLowerCase().includes(wanted)),
      wanted ? blank("No such name here.", "Press Enter to search all folders below this one.") : this.empty());
  }

  opener(entry, label = this.base(entry)) {
    const name = shortened(label);
    if (isFolder(entry)) return h("a.open", { href: this.link(entry.name) }, name);
    return h("button.bare.open", { onclick: () => {
      this.opened = entry.name;
      this.listing.choose([entry]);
    } }, name);
  }

  drawSelection(chosen) {
    if (chosen.length !== 1 || chosen[0].name !== this.opened) this.opened = null;
    const save = () => download(this.folder, this.namesOf(chosen), this.token), close = () => this.listing.choose([]);
    const actions = chosen.length > 0 && [button("Download", save, this.opened ? "primary" : ""), this.actions(chosen)];
    fill(this.selection, actions && !this.opened ? [h("b", {}, `${chosen.length} chosen`), actions] : this.summary());
    this.split.children[1]?.remove();
    if (!this.opened) return;
    this.split.append(detailsPane(chosen[0], { moment: this.token, rules: this.rules, actions, close }));
  }

  /** The selected names, relative to the folder. All entries together are the folder itself, "". */
  namesOf(chosen) {
    return chosen.length > 1 && chosen.length === this.entries.length && !this.after ? [""] : chosen.map(this.base);
  }

  summary() {
    const parent = parentOf(this.folder), all = () => download(parent, [this.folder.slice(parent.length)], this.token);
    return [
      h("span.soft", {}, count(this.listing.entries.length, "entry", "entries"), this.after && " so far"),
      this.search.value.trim() && button("Search all folders below", () => this.searchBelow(), "bare"),
      this.after && button("Load more", (event) => this.loadMore(event), "bare"),
      h("div.row.tools", {},
        this.folder && this.entries.length && button("Download as ZIP", all, "bare"), this.tools()),
    ];
  }
}

class PresentFolder extends Folder {
  link = (folder) => folderLink(folder);
  mark = (entry) => publicTag(this.rules, entry.name);
  empty = () => blank("Nothing is here yet.", "Drop files or folders anywhere on this page, or press Upload.");
  reload = () => this.load();

  async load() {
    this.rules = await publicRules();
    await super.load();
    fill(this.notes, this.folder && publicLines(this.rules, this.folder, this.reload));
  }

  attach(root, on) {
    super.attach(root, on);
    on("stored", this.reload);
    on("dragover", (event) => root.classList.toggle("dragging", event.dataTransfer.types.includes("Files")));
    on("dragleave", () => root.classList.remove("dragging"));
    on("drop", async (event) => {
      root.classList.remove("dragging");
      this.store(await dropped(event.dataTransfer));
    });
  }

  keys() {
    const chosen = [...this.listing.chosen];
    return { ...super.keys(), Delete: chosen.length && (() => remove(this.folder, chosen)) };
  }

  store(files) {
    upload(this.folder, files, new Set(this.entries.map((entry) => entry.name)));
  }

  mainButtons() {
    const onchange = ({ target }) => {
      this.store([...target.files].map((file) => [file.webkitRelativePath || file.name, file]));
      target.value = "";
    };
    const chooser = h("input", { type: "file", multiple: true, hidden: true, onchange });
    const folderChooser = h("input", { type: "file", webkitdirectory: true, hidden: true, onchange });
    const create = () => newFolder(this.folder, (made) => (location.hash = folderLink(made)));
    return [
      chooser,
      folderChooser,
      button(this.folder ? "New folder" : "New bucket", create),
      button("Upload folder", () => folderChooser.click()),
      button("Upload", () => chooser.click(), "primary"),
    ];
  }

  publisher(folder, kind) {
    const isPublic = this.rules.some(({ prefix }) => folder.startsWith(prefix));
    return !isPublic && button("Make public", () => makePublic(folder, this.reload), kind);
  }

  tools() {
    return [
      button("Go back in time", () => chooseMoment(this.folder), "bare"),
      this.folder && this.publisher(this.folder, "bare"),
      this.folder && h("a", { href: settingsLink(bucketOf(this.folder)) }, "Bucket settings"),
    ];
  }

  actions(chosen) {
    const [first] = chosen;
    return [
      chosen.length === 1 && [
        isFolder(first) ? this.publisher(first.name) : button("Share", () => share(first.name, this.base(first))),
        button("Rename", () => rename(this.folder, first)),
      ],
      button("Delete", () => remove(this.folder, chosen)),
    ];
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
    return button(this.folder ? "Restore this folder" : "Restore everything", restore, "primary");
  }

  actions(chosen) {
    return button("Restore", () => previewRestore(this.folder, this.namesOf(chosen), this.moment));
  }
}
