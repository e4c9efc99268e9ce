// The version of this gateway, and where to read on.

import { session } from "./api.js";
import { copyable, fill, h } from "./ui.js";

const MANUAL = [
  ["A disk has failed, or status shows a problem", "something-is-wrong.md"],
  ["Add or remove disks and machines", "grow.md"],
  ["Back up and restore", "backups.md"],
  ["The trash, history and snapshots", "history.md"],
  ["Users, keys and encryption", "security.md"],
  ["The pages of this console", "console.md"],
  ["All pages of the manual", "index.md"],
];

export function helpPage(root) {
  fill(root, h("div.stack.help", {},
    h("h1", {}, `dfs ${session.version}`),
    h("h2", {}, "The manual"),
    h("ul.stack.tight", {}, MANUAL.map(([topic, page]) =>
      h("li", {}, h("a", { href: `manual/doc/${page}` }, topic)))),
    h("h2", {}, "On the server"),
    h("p", {}, "This says whether the files are safe, and what to do if not:"),
    copyable("dfs status"),
    h("p", {}, "This lists all commands:"),
    copyable("dfs --help all"),
    h("p", {}, "This shows the manual, also while dfs is not running:"),
    copyable("dfs manual")));
}
