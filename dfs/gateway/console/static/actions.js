// The actions on the selected entries of a folder: download, rename and delete.

import { get, post, url } from "./api.js";
import { bucketOf, isFolder, lastPart, parentOf } from "./links.js";
import { agree, count, dialog, duration, field, h, named, size, sum, toast } from "./ui.js";
import { BATCH, Work, changed, filesOf, refusalOf } from "./work.js";

const LOADED = 10000;  // names that are fetched without asking
const LONGEST_ADDRESS = 30000;  // characters; the gateway takes about twice as many

/** The name of the only entry, or their number. */
export const described = (entries) =>
  (entries.length > 1 ? count(entries.length, "entry", "entries") : named(lastPart(entries[0].name)));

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

export function newFolder(parent, then) {
  dialog(parent ? "New folder" : "New bucket", [
    field("Name", { name: "name", required: true, dir: "auto" }),
    !parent && h("p.soft", {}, "A bucket is a folder at the top. S3 programs see it, and it has its own settings."),
  ], "Create", async ({ name }) => void then((await post("folder", { parent, name })).folder));
}

/** Download the selection: one file as it is, and anything else as a ZIP. `names` are relative to the folder. */
export async function download(folder, names, moment = "") {
  const save = (href) => h("a", { href, download: true }).click();
  if (names.length === 1 && /[^/]$/.test(names[0])) {
    const file = { name: folder + names[0], moment };
    return get("check-download", file).then(() => save(url("file", file)), (error) => {
      toast([named(names[0]), " cannot be downloaded. ", error.message]);
      if (error.status === 404) changed();
    });
  }
  const query = { folder, names: JSON.stringify(names), moment };
  if (url("zip", query).length > LONGEST_ADDRESS) return toast("Choose fewer entries, or download the whole folder.");
  const found = await get("zip-size", query);
  save(url("zip", query));
  toast([`Downloading ${count(found.files, "file")}, ${size(found.size)}, as one ZIP`, found.notes &&
    `. ${count(found.changed, "name is", "names are")} left out or changed: see "${found.notes}" in it.`]);
}

export function rename(entry) {
  const value = lastPart(entry.name).replace(/\/$/, "");
  const input = field("New name", { name: "name", value, required: true, dir: "auto" });
  dialog("Rename", input, "Rename", ({ name }) => name === value || giveName(entry, name, true));
  if (!isFolder(entry) && value.lastIndexOf(".") > 0) input.control.setSelectionRange(0, value.lastIndexOf("."));
}

/** Rename an entry within its folder. Returns false if the user declines the gateway's question. */
async function giveName({ name: source, version }, name, mayUndo) {
  const body = { source, version, parent: parentOf(source), name, is_exact: !mayUndo };
  let answer = await post("rename", body);
  if (answer.ask) {
    if (!(await agree("Rename it?", h("p", {}, answer.ask), "Rename"))) return false;
    answer = await post("rename", { ...body, confirmed: true });
  }

  const former = lastPart(source), undo = mayUndo && (() => giveName({ name: answer.name, version }, former, false));
  if (answer.left) toast(`${count(answer.left, "file")} kept the old name: the new one is taken, too long or over a quota.`);
  else toast([named(former), " renamed to ", named(lastPart(answer.name))], undo);
  changed();
  return true;
}

/** Find the chosen files, all files in the chosen folders, and what the trash keeps. It is null after a refusal. */
async function survey(chosen) {
  const files = chosen.filter((entry) => !isFolder(entry)), work = new Work("Counting the files…", 0);
  let trash;
  await work.run(async () => {
    for (const { name } of chosen.filter(isFolder)) {
      let page = { after: "" };
      do {
        if (!work.goesOn()) return;
        page = await get("files", { folder: name, deep: "yes", after: page.after });
        files.push(...page.entries);
        work.advance(page.entries.length);
      } while (page.after);
    }
    files.reverse();  // a folder's marker goes last
    trash = await get("retention");
    if (work.goesOn() && !files.length) throw new Error("It was deleted or moved meanwhile.");
  });
  if (work.isWhole) return { files, ...trash };
  toast(["Nothing was deleted. ", work.problem]);
  changed();
  return null;
}

/**
 * Delete the selection: files at once if that can be undone. Otherwise, and for folders, ask the user first. Undo also
 * restores what `earlier` tries have deleted.
 */
export async function remove(chosen, earlier = { done: [], moments: [] }) {
  const found = await survey(chosen);
  if (!found) return;
  const { files, keep_ms: kept, room, warning } = found;
  const doubt = warning || (room !== null && files.length > room &&
    `The trash can take ${count(room, "more file")}. Beyond that it erases the oldest after ten minutes.`);
  const buckets = chosen.map(({ name }) => name).filter((name) => name === bucketOf(name));
  const sizes = files.filter((file) => !isFolder(file)).map((file) => file.size);
  const isAgreed = (kept && !doubt && !chosen.some(isFolder)) || await agree(["Delete ", described(chosen), "?"], [
    h("p", {}, `${count(sizes.length, "file")}, ${size(sum(sizes))}. `,
      kept ? doubt || `You can restore them under Deleted for ${duration(kept)}.`
        : "The trash is off, so it will not keep them."),
    buckets.length > 0 &&
      h("p.soft", {}, "A bucket's settings are deleted with it. Restoring the bucket brings them back, except public access."),
  ], "Delete");
  if (!isAgreed) return;

  const work = new Work("Deleting…", files.length), moments = [...earlier.moments];
  await work.run(async () => {
    for (const folder of buckets.filter((name) => !moments.some((each) => each.folder === name))) {
      moments.push({ folder, moment: (await get("moment", { folder, when: "now" })).token });
    }
    await work.send("delete", files);
    const isEmptied = work.isWhole;
    for (const { name } of chosen.filter(isFolder)) {
      if (!isEmptied && !buckets.includes(name)) continue;
      const { remains } = await post("end-delete", { folder: name });
      if (remains && isEmptied) work.advance(0, [{ name, reason: "The folder is still there, with files that came meanwhile." }]);
    }
  });
  const done = [...earlier.done, ...work.done];
  work.tell([work.isWhole ? described(chosen) : filesOf(work.done, files), " deleted"], {
    undo: kept && done.length && (() => undelete(done, moments)),
    again: () => remove(work.restOf(chosen), { done, moments }),
  });
}

/**
 * Restore deleted files. Each bucket gets the settings of its moment with its first files, because the tab may be closed.
 */
async function undelete(files, moments) {
  const work = new Work("Restoring…", files.length);
  await work.run(async () => {
    const rest = new Set(files);
    for (const each of moments) {
      const isInside = ({ name }) => name.startsWith(each.folder), first = files.filter(isInside).slice(0, BATCH);
      for (const file of first) rest.delete(file);
      await work.send("restore", first);
      if (!work.done.some(isInside)) continue;
      await post("restore-bucket", each).catch((error) => work.advance(0, refusalOf([{ name: each.folder }], error).failures));
    }
    await work.send("restore", [...rest]);
  });
  work.tell(work.isWhole && files.every(isFolder) ? "Restored" : `${filesOf(work.done, files)} restored`,
    { again: () => undelete(work.restOf(files), moments) });
}

/** A note for an address that others cannot reach. */
export const onlyHere = (address) => /^(127\.|localhost$|\[::1)/.test(new URL(address).hostname) &&
  h("p.soft", {}, "This address works on this machine only. ",
    "Others need the machine's name or network address in it, and a gateway that listens there.");
