// The pages of files: one folder with the details of one file, and what was deleted.

import { get, post, request, url } from "./api.js";
import {
  blank, button, cells, choice, copyable, count, date, dialog, facts, field, fill, glyph, h, named, printable,
  shortened, size, sum, table, toast,
} from "./ui.js";
import { dropped, upload } from "./uploads.js";

const LOADED = 10000;  // names that are fetched without asking
const DRAWN = 200;  // rows that are added when the end of the table comes into view
const BATCH = 200;  // files in one request
const PREVIEW = 16384;  // bytes of a text
const byName = new Intl.Collator(undefined, { numeric: true }).compare;

export const folderLink = (folder) => `#/files/${folder.split("/").map(encodeURIComponent).join("/")}`;
const isFolder = (entry) => entry.name.endsWith("/");

/** Up to LOADED entries, and `after`, where more begin. */
async function list(folder, after = "", deep = "") {
  const entries = [];
  do {
    const page = await get("files", { folder, after, deep });
    entries.push(...page.entries);
    after = page.after;
  } while (after && entries.length < LOADED);
  return { entries, after };
}

/** One line for each public prefix that covers this folder or lies in it. */
export async function publicLines(folder) {
  const { rules } = await get("public");
  return rules.filter(({ prefix }) => prefix.startsWith(folder) || folder.startsWith(prefix)).map(({ prefix, rights }) =>
    h("p.public", {}, `Public: anyone may ${rights.join(", ")} in `, named(prefix)));
}

export function newFolder(parent, then) {
  dialog(parent ? "New folder" : "New bucket", [
    field("Name", { name: "name", required: true, dir: "auto" }),
    !parent && h("p.soft", {}, "A bucket is a folder at the top. S3 programs see it, and it can have a quota."),
  ], "Create", async ({ name }) => then((await post("folder", { parent, name })).folder));
}

export async function filesPage(root, signal, path) {
  const page = new FolderPage(path && path.replace(/\/?$/, "/"));
  [page.exposed] = await Promise.all([page.folder ? publicLines(page.folder) : [], page.load()]);
  page.attach(root, signal);
}

class FolderPage {
  chosen = new Set();
  order = { key: "name", sign: 1 };
  search = h("input",
    { type: "search", placeholder: "Find here", "aria-label": "Find here", oninput: () => this.draw() });
  selection = h("div.row.selection");
  listing = h("div.stack");
  split = h("div.split", {}, this.listing);
  end = new IntersectionObserver((seen) => seen.some((each) => each.isIntersecting) && this.drawMore());

  constructor(folder) {
    this.folder = folder;
  }

  base = (entry) => entry.name.slice(this.folder.length);

  async load() {
    Object.assign(this, await list(this.folder));
    this.draw();
  }

  attach(root, signal) {
    const store = (files) => upload(this.folder, files, new Set(this.entries.map((entry) => entry.name)));
    const chooser = h("input", { type: "file", multiple: true, hidden: true, onchange: () => {
      store([...chooser.files].map((file) => [file.name, file]));
      chooser.value = "";
    } });
    const parts = this.folder.split("/").slice(0, -1);
    const path = ["Files", ...parts].map((part, depth) => depth === parts.length ? named(part)
      : [h("a", { href: folderLink(parts.slice(0, depth).map((each) => `${each}/`).join("")) }, named(part)), " / "]);
    const create = () => newFolder(this.folder, (made) => (location.hash = folderLink(made)));
    fill(root, h("div.row", {}, h("h1.path", {}, path), this.search, chooser,
      button(this.folder ? "New folder" : "New bucket", create), button("Upload", () => chooser.click(), "primary")),
      this.exposed, this.selection, this.split);

    const on = (kind, listener) => addEventListener(kind, listener, { signal });
    on("dragover", (event) => root.classList.toggle("dragging", event.dataTransfer.types.includes("Files")));
    on("dragleave", () => root.classList.remove("dragging"));
    on("drop", async (event) => {
      root.classList.remove("dragging");
      store(await dropped(event.dataTransfer));
    });
    on("stored", () => this.load());
    on("keydown", (event) => this.press(event));
  }

  press(event) {
    if (event.target.closest("dialog, [type=search]")) return;
    const row = event.target.closest("tbody tr");
    const next = { ArrowDown: row?.nextSibling, ArrowUp: row?.previousSibling }[event.key];
    if (next) next.querySelector(".open").focus();
    else if (event.key === "/") this.search.focus();
    else if (event.key === "Escape") this.choose([]);
    else if (event.key === "Delete" && this.chosen.size) this.remove();
    else return;
    event.preventDefault();
  }

  draw() {
    const wanted = this.search.value.toLowerCase(), { key, sign } = this.order;
    const compare = key === "name" ? byName : (a = 0, b = 0) => a - b;
    this.shown = this.entries.filter((entry) => this.base(entry).toLowerCase().includes(wanted))
      .sort((a, b) => isFolder(b) - isFolder(a) || sign * compare(a[key], b[key]));
    const head = (text, by) => h(by === "name" ? "div" : "div.number", {},
      button(by === key ? `${text} ${sign > 0 ? "↑" : "↓"}` : text, () => {
        this.order = { key: by, sign: by === key ? -sign : 1 };
        this.draw();
      }, "bare"));
    const onchange = () => this.choose(this.all.checked ? this.shown : []);
    this.all = h("input", { type: "checkbox", "aria-label": "Choose all", onchange });
    const entries = table([this.all, head("Name", "name"), head("Size", "size"), head("Stored", "at")], [], "entries");
    const empty = wanted ? blank("No such name here.", "The search looks at the names in this list only.")
      : blank("Nothing is here yet.", "Drop files or folders anywhere on this page, or press Upload.");
    this.rows = entries.tBodies[0];
    fill(this.listing, this.shown.length ? entries : empty);
    this.drawMore();
    const versions = new Set([...this.chosen].map((entry) => entry.version));
    this.choose(this.shown.filter((entry) => entry.version && versions.has(entry.version)), this.split.children[1]);
  }

  drawMore() {
    const from = this.rows.children.length;
    this.rows.append(...this.shown.slice(from, from + DRAWN).map((entry) => this.row(entry)));
    this.end.disconnect();
    if (from + DRAWN < this.shown.length) this.end.observe(this.rows.lastChild);
  }

  row(entry) {
    const checked = this.chosen.has(entry), name = shortened(this.base(entry));
    const onchange = () => this.choose(this.chosen.delete(entry) ? [...this.chosen] : [...this.chosen, entry]);
    return h(checked ? "tr.chosen" : "tr", {},
      cells(h("input", { type: "checkbox", checked, onchange, "aria-label": `Choose ${printable(this.base(entry))}` }),
        isFolder(entry) ? h("a.open", { href: folderLink(entry.name) }, name)
          : h("button.bare.open", { onclick: () => this.choose([entry], true) }, name)),
      h("td.number", {}, !isFolder(entry) && size(entry.size)), h("td.number.soft", {}, entry.at && date(entry.at)));
  }

  choose(entries, withDetails = false) {
    this.chosen = new Set(entries);
    this.all.checked = entries.length === this.shown.length;
    [...this.rows.children].forEach((row, index) => {
      row.querySelector("input").checked = row.classList.toggle("chosen", this.chosen.has(this.shown[index]));
    });
    const one = entries.length === 1 && entries[0];
    const actions = [one && button("Rename", () => this.rename(one)), button("Delete", () => this.remove())];
    const total = `${count(this.shown.length, "entry", "entries")}${this.after ? " so far" : ""}`;
    this.split.children[1]?.remove();
    if (one && withDetails) this.split.append(details(one, this.base(one), actions, () => this.choose([])));
    fill(this.selection, entries.length && !withDetails ? [h("b", {}, `${entries.length} chosen`), actions]
      : [h("span.soft", {}, total), this.after && button("Load more", (event) => this.loadMore(event), "bare")]);
  }

  async loadMore(event) {
    event.target.disabled = true;
    const { entries, after } = await list(this.folder, this.after);
    Object.assign(this, { entries: this.entries.concat(entries), after });
    this.draw();
  }

  rename(entry) {
    const value = this.base(entry).replace(/\/$/, "");
    const input = field("New name", { name: "name", value, required: true, dir: "auto" });
    dialog("Rename", input, "Rename", async ({ name }) => {
      if (name === value) return;
      const { left } = await post("rename", { source: entry.name, parent: this.folder, name });
      if (left) toast(`${count(left, "file")} kept the old name: the new one is taken, too long or over a quota.`);
      await this.load();
    });
  }

  /** Files go at once where that can be undone; else, and for folders, after a question. */
  async remove() {
    const chosen = [...this.chosen], files = chosen.filter((entry) => !isFolder(entry));
    for (const folder of chosen.filter(isFolder)) {
      const { entries, after } = await list(folder.name, "", "yes");
      if (after) return toast([named(folder.name), " has too many files for this page. Use dfs rm -r."]);
      files.push(...entries.reverse());  // a folder's marker goes last
    }
    const { kept } = await get("retention");
    const what = () => (chosen.length > 1 ? count(chosen.length, "entry", "entries") : named(this.base(chosen[0])));
    const run = async () => {
      await inBatches("delete", files);
      toast([what(), " deleted"], kept && (() => inBatches("restore", files)));
    };
    if (kept && !chosen.some(isFolder)) return run();
    const sizes = files.filter((file) => !isFolder(file)).map((file) => file.size);
    const amount = `${count(sizes.length, "file")}, ${size(sum(sizes))}`;
    dialog(["Delete ", what(), "?"],
      h("p", {}, `${amount}. ${kept ? `You can restore them for ${kept}.` : "This cannot be undone."}`), "Delete", run);
  }
}

async function inBatches(action, files) {
  try {
    for (let at = 0; at < files.length; at += BATCH) await post(action, { files: files.slice(at, at + BATCH) });
  } finally {
    dispatchEvent(new Event("stored"));
  }
}

function details(file, base, actions, close) {
  const shown = h("div"), copies = h("span", {}, "…");
  get("details", { name: file.name }).then(async (found) => {
    fill(copies, glyph(found.copies, found.copies < found.wanted ? "missing" : "unwanted"), found.where);
    fill(shown, await preview(file, found.media));
  }).catch((error) => fill(shown, h("p.error", {}, error.message)));
  return h("aside.pane.stack", { "aria-label": "The chosen file" },
    h("div.row", {}, h("h2", {}, named(base)), button("Close", close, "bare")),
    h("div.row", {}, h("a.button.primary", { href: url("file", { name: file.name }), download: true }, "Download"),
      button("Share", () => share(file, base)), actions),
    facts([["Size", size(file.size)], ["Stored", date(file.at)], ["Copies", copies]]), shown);
}

async function preview(file, media) {
  const src = url("file", { name: file.name, version: file.version });
  if (!file.size) return null;
  if (media) return h(media === "image" ? "img" : media, { src, alt: "Preview", controls: true, preload: "metadata" });
  const head = await request(src, { headers: { Range: `bytes=0-${PREVIEW - 1}` } });
  const bytes = new Uint8Array(await head.arrayBuffer());
  const encoding = { "255,254": "utf-16le", "254,255": "utf-16be" }[bytes.slice(0, 2)] ?? "utf-8";
  const text = new TextDecoder(encoding).decode(bytes, { stream: true });
  return /[\0-\x08]/.test(text) ? h("p.soft", {}, "No preview for this kind of file.")
    : h("pre", { tabindex: 0 }, text);
}

function share({ name }, base) {
  const spans = choice("The link ends after", "seconds", [[86400, "1 day"], [3600, "1 hour"], [604800, "7 days"]]);
  dialog(["Share ", named(base)], spans, "Make link", async ({ seconds }) => {
    const { link, until } = await post("share", { name, seconds: Number(seconds) });
    dialog(["Link to ", named(base)], [
      copyable(link),
      h("p", {}, `Whoever has it can download this file until ${date(until)}.`),
      h("p.soft", {}, "It ends sooner if the file is deleted or replaced, or your key is revoked."),
      /^(127\.|localhost$|\[::1)/.test(new URL(link).hostname) &&
        h("p.soft", {}, "This address works on this machine only. For others, run a gateway with --https or --listen."),
    ]);
  });
}

export async function deletedPage(root) {
  const [{ files, more }, { kept }] = await Promise.all([get("deleted"), get("retention")]);
  async function restore(file, name = file.name) {
    await post("restore", { files: [{ ...file, name }] });
    toast([named(name), " restored"]);
    await deletedPage(root);
  }
  const restoreOrAsk = (file) => restore(file).catch((error) => {
    if (error.status !== 409) throw error;
    const input = field("Restore it as", { name: "name", value: file.name, required: true });
    dialog("Another file has this name now", input, "Restore", ({ name }) => restore(file, name));
  });
  fill(root, h("h1", {}, "Deleted and replaced files"),
    h("p.soft", {}, kept ? `They are kept for ${kept}.` : "They are not kept.", " The setting DFS_TRASH changes that.",
      more && " There are more than these: dfs trash list shows all."),
    files.length ? table(["Name", "Size", "Kept until", h("span.unseen", {}, "Action")], files.map((file) =>
      h("tr", {}, cells(named(file.name), size(file.size), date(file.until),
        button("Restore", () => restoreOrAsk(file), "bare")))), "deleted") : blank("Nothing to restore."));
}
