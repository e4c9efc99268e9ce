// Signing in, and which page is shown.

import { accessPage } from "./access.js";
import { get, session, signIn } from "./api.js";
import { backupPage } from "./backup.js";
import { deletedPage } from "./deleted.js";
import { disksPage } from "./disks.js";
import { filesPage } from "./files.js";
import { growthPage } from "./growth.js";
import { watchHealth } from "./health.js";
import { helpPage } from "./help.js";
import { keysPage } from "./keys.js";
import { folderLink } from "./links.js";
import { notificationsPage } from "./notifications.js";
import { safetyPage } from "./safety.js";
import { searchPage } from "./search.js";
import { settingsPage } from "./settings.js";
import { signInPage, signOut } from "./signin.js";
import { logo } from "./signs.js";
import { providerAnswer } from "./sso.js";
import { $, blank, button, fill, h, toast } from "./ui.js";

const PAGES = new Map([
  ["", ["Safety", safetyPage]],
  ["files", ["Files", filesPage]],
  ["settings", ["Settings", settingsPage, "files"]],  // it has no link of its own, and lies within Files
  ["search", ["Search", searchPage, "files"]],
  ["deleted", ["Deleted", deletedPage]],
  ["disks", ["Disks", disksPage]],
  ["growth", ["Growth", growthPage]],
  ["backup", ["Backup", backupPage]],
  ["access", ["Access", accessPage]],
  ["keys", ["Keys", keysPage, "keys"]],  // its link stands beside the user's name
  ["help", ["Help", helpPage, "help"]],  // its link is in the footer
  ["notifications", ["Notifications", notificationsPage]],
]);
const FOR_ADMINS = ["", "disks", "growth", "backup", "access", "notifications"];
let leaving = new AbortController();

/**
 * Show the page of the present address. It gets its element, a signal for when it is left, and the path and query of
 * the address.
 */
async function route() {
  if (location.hash.startsWith("#login=")) return location.reload();
  if (!session.name) return;
  const [address, query] = location.hash.split("?"), [, wanted, ...rest] = address.split("/");
  const known = PAGES.has(wanted) ? wanted : "", [title, page, current = known] = PAGES.get(known);
  const mayOpen = (key) => session.admin || !FOR_ADMINS.includes(key);
  if (!mayOpen(known)) return location.replace(folderLink(session.home));
  const root = h("div.stack");
  leaving.abort();
  leaving = new AbortController();
  document.title = `${title} · dfs`;
  fill($("pages"), [...PAGES].map(([key, [text, , within]]) => !within && mayOpen(key) &&
    h("a", { href: `#/${key}`, "aria-current": key === current && "page" }, text)));
  fill($("main"), fill(root, h("h1", {}, "Asking the cluster…")));
  try {
    await page(root, leaving.signal, decodeURIComponent(rest.join("/")), new URLSearchParams(query));
  } catch (error) {
    const away = error.status === 503 && session.admin && h("a", { href: "#/" }, "See what to do");
    fill(root, h("h1.unseen", {}, title), blank("This page cannot be shown.", error.message, " ", away));
  }
}

function manualLink() {
  return h("a", { href: "manual/" }, "Manual");
}

function enter(answer) {
  Object.assign(session, answer);
  session.endpoint ||= location.origin; // behind a proxy the gateway may not know it
  fill($("user"), session.name, " · ", button("Keys", () => location.assign("#/keys"), "bare"), " · ",
    button("Sign out", signOut, "bare"));
  fill($("footer"), `dfs ${session.version} · `, h("a", { href: "#/help" }, "Help"), " · ", manualLink());
  watchHealth();
  route();
}

function askToSignIn(problem) {
  fill($("mark"), logo(), "dfs");
  fill($("footer"), manualLink());
  fill($("main"), signInPage(problem, enter));
}

addEventListener("hashchange", route);
addEventListener("unhandledrejection", (event) => {
  toast(event.reason.message);
  if ("status" in event.reason) event.preventDefault();  // a refusal, and no defect of the page
});
// A file that is dropped on another page must not replace the console.
for (const kind of ["dragenter", "dragover", "drop"]) addEventListener(kind, (event) => event.preventDefault());

const ticket = location.hash.match(/^#login=(.*)/)?.[1], proof = ticket ? { ticket } : providerAnswer();
if (proof) history.replaceState(null, "", "#/");
// A link that was used already leads a browser that is signed in to the console.
const orSession = (error) => (ticket ? get("session").catch(() => Promise.reject(error)) : Promise.reject(error));
(proof ? signIn(proof).catch(orSession) : get("session"))
  .then(enter, (error) => askToSignIn((proof || error.status !== 401) && error.message));
