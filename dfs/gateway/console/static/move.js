// Moving files and folders, into a folder that the user picks in a dialog.

import { described, list, newFolder } from "./actions.js";
import { get } from "./api.js";
import { isFolder, lastPart, parentOf } from "./links.js";
import { publicLines, publicRules, publicTag } from "./public.js";
import { button, count, dialog, fill, h, named, number, openDialogs, shortened } from "./ui.js";
import { Work } from "./work.js";

/** Ask where the entries go, beginning in the folder `start`, and move them. */
export async function move(start, chosen) {
  const rules = await publicRules(), picker = h("div.stack.tight"), problem = h("p.error", { role: "alert" });
  let picked, wanted, mayWrite;

  /** Show the folders in a folder. `known` are those before the name `from`. */
  async function show(folder, known = [], from = "") {
    wanted = folder;
    const [{ entries, after }, { may }] = await Promise.all([list(folder, { after: from }), get("may", { folder })]);
    if (folder !== wanted) return;
    picked = folder;
    mayWrite = may.write;
    const folders = [...known, ...entries.filter((each) => isFolder(each) && !chosen.some(({ name }) => name === each.name))];
    const row = (onclick, ...content) => h("li", {}, h("button.bare", { type: "button", onclick }, content));
    const here = h("h3", { tabindex: -1 }, "Into ", folder ? named(folder) : "which bucket?");
    fill(problem);
    fill(picker,
      here,
      folder && publicLines(rules.filter(({ prefix }) => folder.startsWith(prefix)), folder),
      h("ul.picker.scrolling", {},
        folder && row(() => open(parentOf(folder)), "↑ Up to ", shortened(lastPart(parentOf(folder)) || "all buckets")),
        folders.map(({ name }) => row(() => open(name), shortened(lastPart(name)), publicTag(rules, name))),
        after && row(() => open(folder, folders, after), "Load more")),
      folder && h("p.soft", {},
        mayWrite ? button("New folder", () => newFolder(folder, open), "bare") : "You may not write in this folder."));
    here.focus();
  }
  const open = (...where) => show(...where).catch((error) => fill(problem, error.message));

  await show(start);
  if (openDialogs().length) return;  // Move was pressed twice
  dialog(["Move ", described(chosen)], [picker, problem], "Move here", () => {
    const elsewhere = chosen.filter(({ name }) => parentOf(name) !== picked);
    if (!picked) throw new Error("Choose a bucket, or a folder in one.");
    if (!mayWrite) throw new Error("You may not write here. Choose another folder.");
    if (!elsewhere.length) throw new Error("Choose another folder than the present one.");
    moveAll(new Map([[picked, elsewhere]]), ["to ", named(picked)], true);
  });
}

/**
 * `moves` has the entries for each folder. The cluster moves a folder as a whole, so each has a request of its own.
 * The report and Undo include the entries that `earlier` tries have moved.
 */
async function moveAll(moves, where, mayUndo, earlier = []) {
  const rest = [...moves.values()].flat(), work = new Work("Moving…", rest.length);
  await work.run(async () => {
    for (const [to, entries] of moves) {
      await work.send("move", entries.filter((entry) => !isFolder(entry)), { to });
      await work.send("move", entries.filter(isFolder), { to }, 1);
    }
  });

  const [to] = moves.keys(), back = new Map(), all = [...earlier, ...rest], done = [...earlier, ...work.done];
  for (const entry of done) {
    const from = parentOf(entry.name);
    if (!back.has(from)) back.set(from, []);
    back.get(from).push({ ...entry, name: to + lastPart(entry.name) });
  }
  const what = work.isWhole ? described(all) : `${number(done.length)} of ${count(all.length, "entry", "entries")}`;
  const left = new Map([...moves].map(([folder, entries]) => [folder, work.restOf(entries)]));
  work.tell([what, " moved ", where], {
    undo: mayUndo && back.size && !back.has("") && (() => moveAll(back, "back", false)),
    again: () => moveAll(left, where, mayUndo, done),
  });
}
