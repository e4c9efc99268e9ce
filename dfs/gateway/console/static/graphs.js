// The small graphs of the Growth page. Each has its figures in words too, for those who cannot see it.

import { date, h, size, sum, svg } from "./ui.js";

const HOUR = 3600e3;
const MINUTES = 60;
const WIDTH = 600, HEIGHT = 100;  // of the drawing; the browser stretches it

/** The graph of used space. `samples` have an hour and the bytes used, the oldest first. The last one is of now. */
export function spaceGraph(samples) {
  const first = samples[0], last = samples.at(-1), summary = `${size(last.used)} now, with all copies and shards`;
  if (first === last) return figure("Used space", summary, empty("The graph gets a point every hour."));
  const top = scaleFor(samples.map((each) => each.used));
  const x = (hour) => (WIDTH * (hour - first.hour)) / (last.hour - first.hour);
  const points = samples.map(({ hour, used }) => `${x(hour)} ${HEIGHT * (1 - used / top)}`).join("L");
  const shapes = [
    svg("path", { class: "area", d: `M0 ${HEIGHT}L${points}V${HEIGHT}z` }),
    svg("path", { class: "curve", d: `M${points}` }),
  ];
  const since = date(first.hour * HOUR);
  const description = `From ${size(first.used)} on ${since} to ${size(last.used)} now`;
  return figure("Used space", summary, plot(shapes, { description, top: size(top), since }));
}

/** The graph of traffic. `samples` have a minute and the bytes received and sent in it. `now` is the present minute. */
export function trafficGraph(samples, now) {
  const title = "Traffic of S3 and the console";
  const [received, sent] = ["received", "sent"].map((way) => sum(samples.map((each) => each[way])));
  const measured = samples.length ? Math.max(1, now - samples[0].minute + 1) : 1;
  const period = measured === 1 ? "in this minute" : `in the last ${measured} minutes`;
  if (!received && !sent) return figure(title, `None ${period}`, empty("No file was uploaded or downloaded."));
  const top = scaleFor(samples.map((each) => each.received + each.sent));
  const summary = [key("received"), `${size(received)} in, `, key("sent"), `${size(sent)} out ${period}`];
  const width = WIDTH * Math.max(0, 1 - measured / MINUTES);
  const unmeasured = svg("rect", { class: "unmeasured", width, height: HEIGHT });
  const shapes = [unmeasured, ...samples.map((each) => bars(each, now, top))];
  const scale = `${size(top)} a minute`, since = width ? "an hour ago; grey is not measured" : "an hour ago";
  return figure(title, summary, plot(shapes, { description: `Less than ${scale}`, top: scale, since }));
}

function bars({ minute, received, sent }, now, top) {
  const step = WIDTH / MINUTES, x = WIDTH - step * (now - minute + 1), height = (bytes) => (HEIGHT * bytes) / top;
  const bar = (way, bytes, below) =>
    svg("rect", { class: way, x, width: 0.75 * step, y: HEIGHT - height(below + bytes), height: height(bytes) });
  return [bar("received", received, 0), bar("sent", sent, received)];
}

/** A round size well above the values, so that the curve does not look as if it had reached a limit. */
const scaleFor = (values) => 2 ** Math.ceil(Math.log2(1.25 * Math.max(1024, ...values)));

const key = (way) => h(`i.key.${way}`);
const empty = (sentence) => h("p.plot.soft", {}, sentence);
const figure = (title, summary, content) =>
  h("figure", {}, h("figcaption", {}, h("h2", {}, title), h("p.soft", {}, summary)), content);

function plot(shapes, { description, top, since }) {
  const frame = { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none" };
  const drawing = svg("svg", { class: "plot", role: "img", "aria-label": description, ...frame });
  drawing.append(...shapes.flat());
  return [h("small", {}, top), drawing, h("div.axis", {}, h("small", {}, since), h("small", {}, "now"))];
}
