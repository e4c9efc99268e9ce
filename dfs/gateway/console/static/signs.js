// The logo, and the signs of trouble. Their shapes differ, so that nobody depends on their colours.

import { fill, svg } from "./ui.js";

// Each is one path in a square of 16, whose inner shapes are holes.
const DISKS = "M1.5 3.5a6.5 2.75 0 0 1 13 0a6.5 2.75 0 0 1-13 0z" +
  "M1.5 5.6a7 3.4 0 0 0 13 0v2.6a6.5 2.75 0 0 1-13 0zM1.5 10.3a7 3.4 0 0 0 13 0v2.4a6.5 2.75 0 0 1-13 0z";
const SIGNS = {
  warning: { label: "Warning", colour: "#c98a00", path: "M8 .5L16 15H0zM7.1 5.5v5h1.8v-5zM7.1 11.7v1.8h1.8v-1.8z" },
  problem: {
    label: "Problem", colour: "#e0500f",
    path: "M4.7 0h6.6L16 4.7v6.6L11.3 16H4.7L0 11.3V4.7zM7 3.2v6.2h2V3.2zM7 10.8v2h2v-2z",
  },
};

const picture = (path, attributes) =>
  fill(svg("svg", { viewBox: "0 0 16 16", ...attributes }), svg("path", { d: path, "fill-rule": "evenodd" }));

export const logo = () => picture(DISKS, { class: "logo", "aria-hidden": true });

/** The sign that a verdict names: "warning", "problem", or none. */
export const sign = (kind) =>
  kind && picture(SIGNS[kind].path, { class: `sign ${kind}`, role: "img", "aria-label": SIGNS[kind].label });

/** The address of the tab's icon: that sign, or else the logo. */
export function icon(kind) {
  const { path, colour } = SIGNS[kind] ?? { path: DISKS, colour: "#71808b" };
  const drawing = `<path fill="${colour}" fill-rule="evenodd" d="${path}"/>`;
  const image = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 16 16">${drawing}</svg>`;
  return `data:image/svg+xml,${encodeURIComponent(image)}`;
}
