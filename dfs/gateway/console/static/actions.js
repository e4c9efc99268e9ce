// The actions on the selected entries of a folder: download, rename, delete and share.

import { get, post, url } from "./api.js";
import { bucketOf, isFolder } from "./links.js";
import { choice, copyable, count, date, dialog, duration, field, h, named, size, sum, toast } from "./ui.js";

const LOADED = 10000;  // names that are fetched without asking
const BATCH = 200;  // files in one request
const LONGEST_ADDRESS = 30000;  // characters; the gateway takes about twice as many

/** Tell the page that is shown that files have changed. */
export const changed = () => dispatchEvent(new Event("stored"));

/**
 * Load up to LOADED entries of a folder. `after` in the result is where more begin. With `deep` they are all names
 * below it.
 */
export async function list(folder, { after = "", deep = "", moment = "" } = {}) {
  const entries = [];
  do {
    const page = await get("files", { folder, after, deep, moment });
    entries.push(...page.entries);
    after = page.after;
  } while (after && entries.length < LOADED);
  return { entries, after };
}

export async function inBatches(action, files) {
  try {
    for (let at = 0; at < files.length; at += BATCH) await post(action, { files: files.slice(at, at + BATCH) });
  } finally {
    changed();
  }
}

export function newFolder(parent, then) {
  dialog(parent ? "New folder" : "New bucket", [
    field("Name", { name: "name", required: true, dir: "auto" }),
    !parent && h("p.soft", {}, "A bucket is a folder at the top. S3 programs see it, and it has its own settings."),
  ], "Create", async ({ name }) => void then((await post("folder", { parent, name })).folder));
}

/** Download the selection: one file as it is, and anything else as a ZIP. `names` are relative to the folder. */
export async function download(folder, names, moment = "") {
  const save = (href) => h("a", { href, download: true }).click();
  if (names.length === 1 && /[^/]$/.test(names[0])) return save(url("file", { name: folder + names[0], moment }));
  const query = { folder, names: JSON.stringify(names), moment };
  if (url("zip", query).length > LONGEST_ADDRESS) return toast("Choose fewer entries, or download the whole folder.");
  const found = await get("zip-size", query);
  save(url("zip", query));
  toast(`Downloading ${count(found.files, "file")}, ${size(found.size)}, as one ZIP`);
}

export function rename(folder, entry) {
  const value = entry.name.slice(folder.length).replace(/\/$/, "");
  const input = field("New name", { name: "name", value, required: true, dir: "auto" });
  dialog("Rename", input, "Rename", async ({ name }) => {
    if (name === value) return;
    const { left } = await post("rename", { source: entry.name, parent: folder, name });
    if (left) toast(`${count(left, "file")} kept the old name: the new one is taken, too long or over a quota.`);
    changed();
  });
}

/** Delete the selection: files at once if that can be undone. Otherwise, and for folders, ask the user first. */
export async function remove(folder, chosen) {
  const files = chosen.filter((entry) => !isFolder(entry));
  for (const { name } of chosen.filter(isFolder)) {
    const { entries, after } = await list(name, { deep: "yes" });
    if (after) return toast([named(name), " has too many files for this page. Use dfs rm -r."]);
    files.push(...entries.reverse());  // a folder's marker goes last
  }
  const { keep_ms: kept, room, warning } = await get("retention");
  const doubt = warning || (room !== null && files.length > room &&
    `The trash can take ${count(room, "more file")}. Beyond that it erases the oldest after ten minutes.`);
  const what = () =>
    (chosen.length > 1 ? count(chosen.length, "entry", "entries") : named(chosen[0].name.slice(folder.length)));
  const buckets = chosen.map(({ name }) => name).filter((name) => name === bucketOf(name));
  async function run() {
    const moments = [];
    for (const folder of buckets) moments.push({ folder, moment: (await get("moment", { folder, when: "now" })).token });
    await inBatches("delete", files);
    for (const folder of buckets) await post("remove-bucket", { folder });
    toast([what(), " deleted"], kept && (async () => {
      await inBatches("restore", files);
      for (const each of moments) await post("restore-bucket", each);
    }));
  }
  if (kept && !doubt && !chosen.some(isFolder)) return run();
  const sizes = files.filter((file) => !isFolder(file)).map((file) => file.size);
  dialog(["Delete ", what(), "?"], [
    h("p", {}, `${count(sizes.length, "file")}, ${size(sum(sizes))}. `,
      kept ? doubt || `You can restore them under Deleted for ${duration(kept)}.`
        : "The trash is off, so it will not keep them."),
    buckets.length > 0 &&
      h("p.soft", {}, "A bucket's settings are deleted with it. Restoring the bucket brings them back, except public access."),
  ], "Delete", run);
}

/** A note for an address that others cannot reach. */
export const onlyHere = (address) => /^(127\.|localhost$|\[::1)/.test(new URL(address).hostname) &&
  h("p.soft", {}, "This address works on this machine only. ",
    "Others need the machine's name or network address in it, and a gateway that listens there.");

export function share(name, title) {
  const spans = choice("The link expires after", "seconds", [[86400, "1 day"], [3600, "1 hour"], [604800, "7 days"]]);
  dialog(["Share ", named(title)], spans, "Make link", async ({ seconds }) => {
    const { link: address, until } = await post("share", { name, seconds: Number(seconds) });
    const link = new URL(address, location.href).href; // only a path, if the gateway does not know its own URL
    dialog(["Link to ", named(title)], [
      copyable(link),
      h("p", {}, `Whoever has it can download this file until ${date(until)}.`),
      h("p.soft", {}, "It stops working sooner if the file is deleted or replaced, or your key is revoked."),
      onlyHere(link),
    ]);
  });
}
