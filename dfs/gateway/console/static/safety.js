// The first page: one sentence, three lines for the three copies, the machines, and what to do.
// The gateway chooses the words (verdict.py); this file draws them.

import { get, post, session } from "./api.js";
import {
  $, button, copyable, count, date, dialog, facts, fill, glyph, h, named, number, size, sum, update,
} from "./ui.js";

const STATES =
  { suspect: "silent", dead: "dead", maintenance: "maintenance", draining: "draining", drained: "drained" };
const DISKS = { failed: "disk failed", "read-only": "read-only" };
const condition = (machine) => DISKS[machine.disk] ?? STATES[machine.state];
const CROWD = 8;
const MAX_ARCS = 6;
const chosen = new Set();
let health, whatIf, root;

/** Ask for ever, on every page: the mark and the tab's icon show the state too. */
export async function watchHealth() {
  try {
    health = await get("health", {}, 15);
  } catch (error) {
    const headline = "The state of the cluster is unknown.";
    health = { ...health, stale: true, verdict: { tone: "missing", headline, detail: error.message, advice: [] } };
  }
  const { tone } = health.verdict;
  setTimeout(watchHealth, document.hidden || !root?.isConnected ? 5000 : tone ? 1000 : 2000);
  update($("mark"), glyph(tone ? 2 : 3, tone), "dfs");
  $("mark").title = health.verdict.headline;
  const third = tone ? "<path fill='%23e0500f' d='M0 11h7v4H0z'/>" : "<path d='M0 11h16v4H0z'/>";
  document.querySelector("[rel=icon]").href = "data:image/svg+xml,<svg xmlns='http://www.w3.org/2000/svg'" +
    ` viewBox='0 0 16 16' fill='%2371808b'><path d='M0 1h16v4H0zM0 6h16v4H0z'/>${third}</svg>`;
  draw();
}

export function safetyPage(element, signal) {
  root = element;
  addEventListener("resize", draw, { signal });
  draw();
}

function draw() {
  if (!health || !root?.isConnected) return;
  const { verdict, picture, events = [] } = health;
  document.title = verdict.headline;
  update(root, h(`div.safety.${health.stale ? "stale" : ""}`, {},
    h("div.verdict", {}, h("h1", {}, verdict.headline), h("p", {}, verdict.detail),
      // without figures, so that a screen reader does not speak each second
      h("span.unseen", { role: "status" }, verdict.headline.replace(/;.*|\d[\d,]* /g, ""))),
    h("div.stack", {}, picture && [
      lines(whatIf?.bands ?? picture.bands),
      h("div.floor", {}, machines(picture), svg("svg", { "aria-hidden": true, "data-key": "arcs" })),
      h("div.stack", { "aria-live": "polite" }, canChoose() && about(picture.machines)),
      h("p.soft", {}, health.stale ? `As it was on ${date(picture.at)}.` : picture.metadata),
    ]),
    h("div.stack", {},
      h("section", { hidden: !verdict.advice.length }, h("h2", {}, "What to do"),
        h("ul.advice", {}, verdict.advice.map((each) => h("li", {},
          each.link ? h("a", { href: each.link }, each.text) : h("p", {}, each.text),
          each.reason && h("p.soft", {}, each.reason), each.command && copyable(each.command))))),
      events.length > 0 && [h("h2", {}, "Lately"), facts(events.map((each) => [clock(each.at), each.text]))])));
  if (picture) arcs(health.stale || chosen.size ? [] : picture.routes);
}

const canChoose = () => session.admin && !health.stale;
const clock = (ms) => new Date(ms).toLocaleString("en-GB",
  Date.now() - ms < 864e5 ? { timeStyle: "short" } : { day: "numeric", month: "short" });

/** All chunks from left to right, sorted by how many copies they have; one line for each copy. */
function lines(bands) {
  const piece = (band, row) => h(band.copies > row ? "i" : `i.${band.gap}`, { style: { flexGrow: band.chunks } });
  const drawn = bands.length ? bands : [{ chunks: 1, copies: 0, gap: "unwanted" }];
  return h("div", {},
    [0, 1, 2].map((row) => h("div.line", {}, drawn.map((band) => piece(band, row)))),
    h("p.row.legend", {}, h("span.grow", {}, whatIf?.bands ? "Chunks after that loss" : "One line for each copy"),
      bands.map((band) =>
        h("span", {}, glyph(band.copies, band.gap), h("b", {}, number(band.chunks)), ` ${band.label}`))));
}

function machines({ machines: all, routes }) {
  const crowded = all.length > CROWD, height = crowded ? 80 : 120;
  const largest = Math.max(1, ...all.map((each) => each.total));
  const groups = [...new Set(all.map((each) => each.group))];

  function machine(each) {
    const { name, folder, used, total } = each, state = each.disk === "failed" ? "dead" : each.state;
    const tall = Math.round(height * Math.max(0.25, total / largest));
    const amount = state !== "dead" ? `${size(used)} of ${size(total)}` : used ? `${size(used)} to copy` : "";
    const title = [name, folder, condition(each), amount].filter(Boolean).join(", ");
    return h(`button.machine.${state}.${routes.some((route) => route.target === name) ? "receiving" : ""}`,
      { name, title, "aria-pressed": String(chosen.has(name)), onclick: () => choose([name]) },
      h("span.disk", { style: { height: `${tall}px`, marginTop: `${height - tall}px` } },
        h("i", { style: { height: used ? `max(4px, ${Math.min(100, (100 * used) / total)}%)` : 0 } })),
      h("b", {}, named(name)),
        h(state === "dead" || DISKS[each.disk] ? "small.error" : "small", {}, condition(each)), h("small", {}, amount));
  }

  const members = (group) => health.picture.machines.filter((each) => each.group === group);
  const unwell = crowded ? all.filter(condition) : [];
  return h("div", {}, h(`div.machines.${crowded ? "crowd" : ""}`, {}, groups.map((group) =>
    h("div.group", { style: { flexGrow: members(group).length } }, h("div", {}, members(group).map(machine)),
      groups.length > 1 && group && button(group, () => choose(members(group).map((each) => each.name)), "bare")))),
    h("p.error", {}, unwell.map((each) => `${each.name}: ${condition(each)}`).join(", ")));
}

function svg(tag, attributes) {
  const node = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [key, value] of Object.entries(attributes)) node.setAttribute(key, value);
  return node;
}

/** Who copies to whom, one arc for each receiver, while all machines stand in one row. */
function arcs(routes) {
  const canvas = root.querySelector("svg"), origin = canvas.getBoundingClientRect();
  const disks = new Map([...root.querySelectorAll(".machine:not(.dead)")]
    .map((each) => [each.name, each.firstChild.getBoundingClientRect()]));
  if (new Set([...disks.values()].map((each) => Math.round(each.bottom))).size > 1) return fill(canvas);
  const sources = new Map(routes.filter(({ source, target }) => disks.has(source) && disks.has(target))
    .map(({ source, target }) => [disks.get(target), disks.get(source)]));
  const point = (disk, share) => [disk.left + disk.width * share - origin.left, disk.top - origin.top - 5];
  fill(canvas, [...sources].slice(0, MAX_ARCS).map(([target, source]) => {
    const [x1, y1] = point(source, 0.5), [x2, y2] = point(target, source.left < target.left ? 0.25 : 0.75);
    const top = Math.min(y1, y2) - 22 - (30 * Math.abs(x2 - x1)) / origin.width;
    return [svg("circle", { cx: x1, cy: y1, r: 3 }), svg("path", { d: `M${x2 - 5} ${y2 - 7}h10l-5 9z` }),
      svg("path", { class: "route", d: `M${x1} ${y1}C${x1} ${top} ${x2} ${top} ${x2} ${y2 - 6}` })];
  }));
}

async function choose(names) {
  if (!canChoose()) return;
  const all = names.every((name) => chosen.has(name));
  for (const name of names) chosen[all ? "delete" : "add"](name);
  const asked = (whatIf = chosen.size ? { headline: "Counting…" } : null);
  draw();
  if (!asked) return;
  Object.assign(asked, await post("whatif", { names: [...chosen] }).catch((error) => ({ headline: error.message })));
  draw();
}

function about(all) {
  if (!whatIf) return h("p.soft", {}, "Select machines to see what losing them would cost. This changes nothing.");
  const picked = all.filter((each) => chosen.has(each.name)), one = picked.length === 1 && picked[0];
  const changes = {
    alive: [["Drain", "drain"], ["Away for an hour", "maintenance"]],
    suspect: [["Away for an hour", "maintenance"]],
    maintenance: [["End maintenance", "end_maintenance"]],
    draining: [["Stop draining", "undrain"]],
    drained: [["Use again", "undrain"]],
  }[one.state] ?? [];
  return [
    h("div", {}, h("h2", {}, whatIf.headline), h("p", {}, whatIf.detail)),
    whatIf.command && copyable(whatIf.command),
    facts([["Holds", count(sum(picked.map((each) => each.chunks)), "chunk")],
      ...(one ? [["Address", one.address]] : []), ...(one.folder ? [["Folder", one.folder]] : [])]),
    h("div.row", {}, changes.map(([verb, change]) => button(verb, () => changeNode(verb, change))),
      button("Back to now", () => choose([...chosen]), "bare")),
  ];
}

async function changeNode(verb, change) {
  const [name] = chosen, { sentences } = await post("node", { name, change, dry_run: true });
  dialog(named(name), sentences.map((each) => h("p", {}, `${each}.`)), verb, async () => {
    await post("node", { name, change, dry_run: false });
    choose([...chosen]);
  });
}
