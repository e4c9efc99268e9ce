// The page with a row for each disk: its model, space, errors, damaged copies, last scrub and sync time.

import { followHealth, health } from "./health.js";
import { blank, date, h, meter, named, number, prose, size, table, update } from "./ui.js";

const DAYS = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium" });
const soft = (text) => h("span.soft", {}, text);

/** The title of each column after the first, and what gives its cell. That is nothing if the value is not known. */
const COLUMNS = [
  ["State", state],
  ["Space", ({ space }) => space && spaceCell(space)],
  ["Errors", ({ stats }) => stats && [figure(stats.errors), h("small", {}, `since ${DAYS.format(stats.since)}`)]],
  ["Damaged copies", ({ stats }) => stats && [figure(stats.damaged), stats.damaged > 0 && repairNote(stats)]],
  ["Last scrub ended", ({ stats }) => stats && (stats.scrub_ended ? date(stats.scrub_ended) : soft("not yet"))],
  ["Sync time", ({ sync }) => sync && h(sync.is_slow ? "b.warning" : "span", {}, sync.time)],
];

export function disksPage(root, signal) {
  function draw() {
    if (health && !signal.aborted) update(root, page(health));
  }
  followHealth(draw, signal);
  draw();
}

function page({ verdict, picture, stale }) {
  const toSafety = h("a", { href: "#/" }, "See what to do");
  const title = h("h1", {}, "Disks");
  if (!picture) return [title, blank("The disks are not known.", prose(verdict.headline), " ", toSafety)];
  return [
    title,
    verdict.sign && h(verdict.sign === "problem" ? "p.error" : "p", {}, prose(verdict.headline), " ", toSafety),
    stale && h("h2", {}, `As it was on ${date(picture.at)}`),
    table(["Disk", ...COLUMNS.map(([title]) => title)], picture.disks.map(row), "disk-table"),
    h("p.soft.help", {},
      "Errors are reads and writes that failed. A scrub reads all that a disk holds, to find damage. ",
      "The sync time is how long a small write takes. Replace a disk whose counts keep growing, or that stays slow. ",
      h("a", { href: "manual/doc/monitoring.md#disks" }, "More about disks")),
  ];
}

function row(disk) {
  return h("tr", { "data-name": disk.name },
    h("th", { scope: "row" },
      h("b", {}, named(disk.title)), " on ", named(disk.machine),
      h("small", {}, disk.hardware ? named(disk.hardware) : "model not known")),
    COLUMNS.map(([title, cell]) => h("td", { "data-title": title }, h("div", {}, cell(disk) || soft("not known")))));
}

function state({ trouble, is_alarming, reason }) {
  if (!trouble) return "working";
  return [h(is_alarming ? "b.error" : "b", {}, trouble), reason && h("small", {}, named(reason))];
}

function spaceCell({ used, free, is_tight }) {
  const bar = meter(used / (used + free || 1), is_tight ? "full" : "");
  return [`${size(used)} used`, h("small", {}, `${size(free)} free`), bar];
}

const figure = (value) => h(value ? "b.warning" : "span", {}, number(value));

/** The cluster knows that damaged copies are repaired only while no file lacks a copy. */
const repairNote = ({ repaired }) => h("small", {}, repaired === null ? "repair not confirmed" : "all repaired");
