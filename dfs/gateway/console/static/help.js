// The version of this gateway, and where to read on.

import { session } from "./api.js";
import { copyable, facts, fill, h, prose } from "./ui.js";

const MANUAL = [
  ["A disk has failed, or status shows a problem", "doc/something-is-wrong.md"],
  ["Add or remove disks and machines", "doc/grow.md"],
  ["Back up and restore", "doc/backups.md"],
  ["The trash, history and snapshots", "doc/history.md"],
  ["Users, keys and encryption", "doc/security.md"],
  ["These pages", "doc/console.md"],
];

export function helpPage(root) {
  fill(root, h("div.stack.help", {},
    h("h1", {}, `dfs ${session.version}`),
    h("h2", {}, "The manual"),
    h("p", {}, prose("It is the folder `doc/` in the source of dfs.")),
    facts(MANUAL.map(([topic, page]) => [topic, h("code", {}, page)])),
    h("h2", {}, "On the server"),
    h("p", {}, "This says whether the files are safe, and what to do if not:"),
    copyable("dfs status"),
    h("p", {}, "This lists all commands:"),
    copyable("dfs --help all")));
}
