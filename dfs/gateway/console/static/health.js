// Asks for the health of the cluster for as long as the console is open. The mark and the tab's icon show it on
// every page.

import { get } from "./api.js";
import { icon, logo, sign } from "./signs.js";
import { $, update } from "./ui.js";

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
  const { tone, headline, sign: kind } = health.verdict;
  setTimeout(watchHealth, document.hidden || !listener ? SLOW : tone ? URGENT : CALM);
  update($("mark"), logo(), "dfs", sign(kind));
  $("mark").title = headline;
  document.querySelector("[rel=icon]").href = icon(kind);
  listener?.();
}

/** The health to show while the gateway itself does not answer. The last picture stays. */
function unknown(error) {
  const headline = "The state of the cluster is unknown.";
  const verdict = { tone: "missing", sign: "problem", headline, detail: error.message, advice: [], problems: [] };
  return { mirrors: [], ...health, stale: true, verdict };
}
