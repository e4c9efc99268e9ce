// The state of one mirror, as Safety, Backup and the settings of a bucket show it.

import { health } from "./health.js";
import { postAgreed } from "./public.js";
import { button, count, date, h, named, printable, prose, toast } from "./ui.js";

const DISKS = {
  absent: "The disk is not plugged in.",
  writing: "The disk is being written to. Do not unplug it.",
  "safe to unplug": "The disk is safe to unplug.",
};

const capitalized = (text) => (/^\w+:\/\//.test(text) ? text : text[0].toUpperCase() + text.slice(1));

export const bucketTitle = (folder) => (folder ? named(folder) : "Files outside buckets");

export function mirrorState(mirror) {
  const { name, folder, target, progress, problem, refused, held_deletes, keeps_past, left_out, disk } = mirror;
  const copied = (mirror.state !== "current" || disk === "absent") && mirror.copied_up_to_ms;
  const held = mirror.is_repository
    ? `It keeps ${count(held_deletes, "former file")} until you confirm the loss. `
    : `${count(held_deletes, "delete")} held back, counting overwrites. `;
  const trouble = [
    held_deletes > 0 && held
      + "Most of a bucket is gone or was rewritten, as ransomware does, or a damaged file was deleted or replaced.",
    ...[problem, mirror.test_problem].map((text) => text && capitalized(text).replace(/\.?$/, ".")),
    refused > 0 && `${count(refused, "file")} could not be copied or deleted.`,
  ];
  return [
    h("p", {}, h("b", {}, named(name)), " ", h(progress.is_alarming ? "span.error" : "span", {}, `is ${progress.text}`)),
    h("p.soft", {}, folder === "*" ? "Everything" : named(folder),
      target ? [" to ", named(target)] : " has not been copied yet", mirror.is_encrypted && ", encrypted"),
    mirror.is_encrypted && !mirror.is_repository && h("p.soft", {}, "It has the format of dfs 0.8.0, which shows "
      + "the names of the files. Add a backup on an empty disk or in a new bucket, and then remove this one."),
    disk && !health?.stale && h("p", {}, DISKS[disk]),
    copied && h("p.soft", {}, `It has every change made before ${date(copied)}.`),
    left_out.length > 0 && h("p.soft", {}, "Left out: ", left_out.map((each, at) => [at > 0 && ", ", bucketTitle(each)])),
    mirror.shares_disk && h("p.error", {}, "The folder is on a disk of the cluster, so both are lost together."),
    keeps_past === false && h("p.soft", {}, "The target keeps no history."),
    target && h("p.soft", {}, mirror.tested_ms ? `Last tested on ${date(mirror.tested_ms)}.` : "Not tested yet."),
    trouble.filter(Boolean).map((sentence) => h("p.error", {}, prose(printable(sentence)))),
  ];
}

/** An admin's buttons for any mirror. `then` is called after a change. */
export function mirrorButtons({ name, held_deletes, is_repository }, then = () => {}) {
  async function confirm() {
    const body = { name, count: held_deletes }, title = "Delete at the target too?";
    if (!(await postAgreed("confirm-deletes", body, title, "Delete there too"))) return;
    toast([named(name), is_repository ? " lets the former files expire." : " carries out the deletes in its next round."]);
    await then();
  }
  async function remove() {
    if (await postAgreed("remove-mirror", { name }, ["Remove the mirror ", named(name), "?"], "Remove")) await then();
  }
  return [held_deletes > 0 && button("Delete there too", confirm, "bare"), button("Remove", remove, "bare")];
}
