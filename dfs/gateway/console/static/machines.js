// The machines of the Safety page with their disks, and the arcs that show who copies to whom.

import { fill, h, named, printable, size, svg } from "./ui.js";

const CROWD = 16;  // more disks than this are drawn small
const MAX_ARCS = 6;
const MIN_HEIGHT = 0.3;  // of the largest disk

/** Draw the machines. `selection` says which disks are selected, and is called when one is pressed. */
export function machines(all, selection) {
  const disks = all.flatMap((each) => each.disks);
  const largest = Math.max(1, ...disks.map((each) => each.total ?? each.used));
  return h("div.floor", {},
    h(disks.length > CROWD ? "div.machines.crowd" : "div.machines", {},
      all.map((each) => machine(each, largest, selection))),
    svg("svg", { "aria-hidden": true, "data-key": "arcs" }));
}

function machine({ host, name, rack, is_down, disks }, largest, selection) {
  const address = [name !== host && host, rack && `rack ${rack}`].filter(Boolean).join(", ");
  const caption = [
    h("b", {}, named(name)),
    is_down && h("b.error", {}, " does not answer"),
    h("small", {}, address && ` ${address}`),
  ];
  const isSelected = disks.every((each) => selection.has(each.name));
  const width = (each) => `calc(${disks.length} * ${each})`;
  const style = { flexGrow: disks.length, flexBasis: width("var(--disk-width)"), maxWidth: width("14rem") };
  return h("div.machine", { role: "group", "aria-label": name, style },
    h("div.disks", {}, disks.map((each) => disk(each, largest, selection))),
    selectable("caption", selection, { name: host, isSelected, toggle: () => selection.toggleMachine(host) }, caption));
}

/** Draw one disk. If its size is not known, it is drawn as large as the largest. */
function disk(facts, largest, selection) {
  const { name, title, path, hardware, state, look, trouble, has_alarm, used, total, tight } = facts;
  const stored = total === null || tight ? `${size(used)} stored` : `${size(used)} of ${size(total)}`;
  const amount = state === "dead" ? used > 0 && `${size(used)} to heal` : stored, drawn = total ?? largest;
  const height = `${100 * Math.max(MIN_HEIGHT, drawn / largest)}%`;
  const share = tight?.taken ?? (used && used / drawn);
  const filled = share ? `max(3px, ${Math.min(100, 100 * share)}%)` : 0;
  const choice = { name, isSelected: selection.has(name), toggle: () => selection.toggle([name]) };
  return selectable(`disk.${look}.${has_alarm ? "alarmed" : ""}`, selection, choice, [
    h("span.stand", {}, h("span.box", { style: { height } }, h("i", { style: { height: filled } }))),
    h("b", {}, tail(title)),
    path && path !== title && h("small", {}, tail(path)),
    hardware && h("small", {}, tail(hardware)),
    trouble && h(look === "lost" || has_alarm ? "b.trouble.error" : "b.trouble", {}, trouble),
    amount && h("small", {}, amount),
    tight && h("small", {}, `${size(tight.free)} left`),
  ]);
}

/** A button for those who may ask "what if", and plain text for the others. */
function selectable(classes, selection, { name, isSelected, toggle }, content) {
  if (!selection.isAllowed) return h(`div.${classes}`, { "data-name": name }, content);
  const attributes = { type: "button", name, "data-name": name, "aria-pressed": String(isSelected), onclick: toggle };
  return h(`button.${classes}`, attributes, content);
}

/** Shorten a long path at its beginning, because disks differ at the end. */
const tail = (path) => h("span.tail", { title: printable(path) }, h("bdi", { dir: "ltr" }, printable(path)));

/** One arc for each disk that receives, as long as all disks stand in one row. */
export function drawArcs(root, routes) {
  const canvas = root.querySelector(".floor svg"), origin = canvas.getBoundingClientRect();
  const boxes = new Map([...root.querySelectorAll(".disk")]
    .map((each) => [each.dataset.name, each.querySelector(".box").getBoundingClientRect()]));
  const rows = new Set([...boxes.values()].map((box) => Math.round(box.bottom)));
  const drawn = routes.filter(({ source, target }) => rows.size === 1 && boxes.has(source) && boxes.has(target));
  const sources = new Map(drawn.map(({ source, target }) => [boxes.get(target), boxes.get(source)]));
  fill(canvas, [...sources].slice(0, MAX_ARCS).map(([target, source]) => arc(source, target, origin)));
}

function arc(source, target, origin) {
  const above = (box, share) => [box.left + box.width * share - origin.left, box.top - origin.top - 5];
  const [x1, y1] = above(source, 0.5), [x2, y2] = above(target, source.left < target.left ? 0.25 : 0.75);
  const top = Math.min(y1, y2) - 20 - (30 * Math.abs(x2 - x1)) / origin.width;
  return [
    svg("circle", { cx: x1, cy: y1, r: 3 }),
    svg("path", { class: "route", d: `M${x1} ${y1}C${x1} ${top} ${x2} ${top} ${x2} ${y2 - 6}` }),
    svg("path", { d: `M${x2 - 5} ${y2 - 7}h10l-5 9z` }),
  ];
}
