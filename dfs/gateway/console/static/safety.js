// An admin's first page: one sentence, one picture, and what to do. The words come from dfs.health.

import { followHealth, health } from "./health.js";
import { lines } from "./lines.js";
import { settingsLink } from "./links.js";
import { drawArcs, machines } from "./machines.js";
import { mirrorState } from "./mirrors.js";
import { sign } from "./signs.js";
import { copyable, date, facts, h, named, prose, size, update } from "./ui.js";
import { WhatIf } from "./whatif.js";

const DAY = 86400e3;

export function safetyPage(root, signal) {
  const whatIf = new WhatIf(draw);
  function draw() {
    if (!health || signal.aborted) return;
    document.title = health.verdict.headline;
    whatIf.follow(health.picture?.machines ?? [], !health.stale);
    update(root, page(health, whatIf));
    if (health.picture) drawArcs(root, health.stale || whatIf.answer ? [] : health.picture.routes);
  }
  followHealth(draw, signal);
  addEventListener("resize", draw, { signal });
  draw();
}

function page({ verdict, picture, mirrors, no_backup, events = [], stale }, whatIf) {
  return h(stale ? "div.safety.stale" : "div.safety", {},
    h(`div.verdict.${verdict.sign}`, {},
      h("h1", {}, sign(verdict.sign), h("span", {}, verdict.headline)),
      h("p", {}, prose(verdict.detail)),
      h("span.unseen", { role: "status" }, withoutFigures(verdict.headline)),
      h("ul.alarms", { "aria-label": "Problems", hidden: !verdict.problems.length }, verdict.problems.map(problem))),
    section("What to do", verdict.advice, h("ul.advice", {}, verdict.advice.map(advice))),
    h("div.stack.picture", {}, picture && [
      stale && h("h2", {}, `As it was on ${date(picture.at)}`),
      lines(whatIf.answer?.lines ?? picture.lines),
      machines(picture.machines, whatIf),
      h("div.stack", { "aria-live": "polite" }, whatIf.panel()),
      !stale && h("p.soft", {}, prose(picture.metadata)),
    ]),
    h("div.aside", {},
      no_backup && section("No backup", no_backup.buckets, noBackup(no_backup, mirrors)),
      section("Mirrors", mirrors, h("ul.advice.mirrors", {}, mirrors.map((each) => h("li", {}, mirrorState(each),
        each.held_deletes > 0 && h("p", {}, h("a", { href: "#/backup" }, "Confirm the loss on the Backup page")))))),
      section("Lately", events, facts(events.map((event) => [clock(event.at), event.text])))));
}

/** A headline without its numbers, so that a screen reader does not speak each second while one counts down. */
const withoutFigures = (headline) => headline.replace(/(^| )\d[\d,.]*(?= )/g, "");

const section = (title, items, content) => h("section", { hidden: !items.length }, h("h2", {}, title), content);

function problem({ summary, effect }) {
  return h("li", {}, h("p", {}, h("b", {}, prose(summary))), effect && h("p", {}, prose(effect)));
}

function advice({ text, reason, command, link }) {
  return h("li", {},
    h("p", {}, link ? h("a", { href: link }, text) : prose(text)),
    reason && h("p.soft", {}, prose(reason)),
    command && copyable(command));
}

const MAX_NAMED = 8;

/** The largest buckets that have no finished backup. Each links to its settings, where it can be marked. */
function noBackup({ buckets, more }, mirrors) {
  const canAddMirror = !mirrors.some((each) => each.folder === "*");
  const largest = [...buckets].sort((one, other) => other.bytes - one.bytes);
  const others = largest.slice(MAX_NAMED), over = more ? "over " : "";
  const title = (folder) => (folder ? h("a", { href: settingsLink(folder) }, named(folder)) : "Files outside buckets");
  return h("div.stack.tight.no-backup", {},
    largest.slice(0, MAX_NAMED).map(({ folder, bytes }) => h("p", {}, title(folder), ` ${size(bytes)}`)),
    others.length > 0 && h("p.soft", {},
      `And ${over}${others.length} more, with ${over}${size(others.reduce((sum, each) => sum + each.bytes, 0))}.`),
    canAddMirror && h("p", {}, h("a", { href: "#/backup" }, "Set up a backup")));
}

function clock(ms) {
  const format = Date.now() - ms < DAY ? { timeStyle: "short" } : { day: "numeric", month: "short" };
  return new Date(ms).toLocaleString("en-GB", format);
}
