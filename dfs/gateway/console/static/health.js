// Asks for the health of the cluster for as long as the console is open. The mark and the tab's icon show it on
// every page.

import { get } from "./api.js";
import { $, glyph, update } from "./ui.js";

const SLOW = 5000, CALM = 2000, URGENT = 1000;  // milliseconds between two questions
let listener = null;

/** The latest answer, as health.py makes it. */
export let health = null;

/** Call `changed` after each answer, until the signal says that its page is left. */
export function followHealth(changed, signal) {
  listener = changed;
  signal.addEventListener("abort", () => (listener = null));
}

export async function watchHealth() {
  health = await get("health", {}, 15).catch(unknown);
  const { tone, headline } = health.verdict;
  setTimeout(watchHealth, document.hidden || !listener ? SLOW : tone ? URGENT : CALM);
  update($("mark"), glyph(tone ? 2 : 3, tone), "dfs");
  $("mark").title = headline;
  document.querySelector("[rel=icon]").href = icon(tone);
  listener?.();
}

/** The gateway itself does not answer. The last picture stays. */
function unknown(error) {
  const headline = "The state of the cluster is unknown.";
  const verdict = { tone: "missing", headline, detail: error.message, advice: [], problems: [] };
  return { mirrors: [], ...health, stale: true, verdict };
}

function icon(tone) {
  const third = tone ? "<path fill='%23e0500f' d='M0 11h7v4H0z'/>" : "<path d='M0 11h16v4H0z'/>";
  return "data:image/svg+xml,<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 16' fill='%2371808b'>" +
    `<path d='M0 1h16v4H0zM0 6h16v4H0z'/>${third}</svg>`;
}
