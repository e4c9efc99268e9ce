// The state of one mirror, as the Safety page and the Backup page show it.

import { health } from "./health.js";
import { count, date, h, named } from "./ui.js";

const DISKS = {
  absent: "The disk is not plugged in.",
  writing: "The disk is being written to. Do not unplug it.",
  "safe to unplug": "The disk is safe to unplug.",
};

export const bucketTitle = (folder) => (folder ? named(folder) : "Files outside buckets");

export function mirrorState(mirror) {
  const { name, folder, target, state, lag, problem, refused, held_deletes, keeps_past, left_out, disk } = mirror;
  const current = problem && disk !== "absent" ? "failing" : "up to date"; // the target may be gone, with all its files
  const progress = { current, "first round": `in its first round for ${lag}` }[state] ?? `${lag} behind`;
  const trouble = [
    problem,
    mirror.test_problem && `${mirror.test_problem[0].toUpperCase()}${mirror.test_problem.slice(1)}.`,
    refused > 0 && `${count(refused, "file")} could not be copied or deleted.`,
    held_deletes > 0 && `${count(held_deletes, "delete")} held back.`,
  ];
  return [
    h("p", {}, h("b", {}, named(name)), " ", h(state === "behind" ? "span.error" : "span", {}, `is ${progress}`)),
    h("p.soft", {}, folder === "*" ? "Everything" : named(folder),
      target ? [" to ", named(target)] : " has not been copied yet", mirror.is_encrypted && ", encrypted"),
    disk && !health.stale && h("p", {}, DISKS[disk],
      disk === "absent" && mirror.copied_up_to_ms && ` It was last updated on ${date(mirror.copied_up_to_ms)}.`),
    left_out.length > 0 && h("p.soft", {}, "Left out: ", left_out.map((each, at) => [at > 0 && ", ", bucketTitle(each)])),
    mirror.shares_disk && h("p.error", {}, "This is no backup, because the folder is on a disk of the cluster."),
    keeps_past === false && h("p.soft", {}, "The target keeps no history."),
    target && h("p.soft", {}, mirror.tested_ms ? `Last tested on ${date(mirror.tested_ms)}.` : "Not tested yet."),
    trouble.filter(Boolean).map((sentence) => h("p.error", {}, named(sentence))),
  ];
}
