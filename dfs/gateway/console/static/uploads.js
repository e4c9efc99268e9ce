// The queue of uploads and its tray. It goes on while other pages are shown.

import { failure, post, session, url } from "./api.js";
import { folderLink, isFolder } from "./links.js";
import { byText } from "./listing.js";
import { $, button, count, h, meter, named, number, size, sum, toast, update } from "./ui.js";

const PARALLEL = 3;
const ASK_FIRST = 1 << 20;  // bytes: a browser reads no refusal before it has sent the whole file
const NAMED = 500;  // entries in each list of the tray
const NOTES = {
  failed: "", unread: "is left out: the browser cannot read it, or its name is not in UTF-8.",
  taken: "This name is taken.", sending: "",
};
// A page is not told of these, so it cannot name them.
const UNSEEN = {
  dropped: "A browser skips symbolic links. The command dfs put -r keeps them.",
  chosen: "\"Upload folder\" skips empty folders, symbolic links and names that are not in UTF-8. "
    + "Drop the folder on the page to keep its empty folders.",
};
const MAYBE_STORED = "It was cancelled before the answer came, so it may have been stored.";
const readings = new Set();  // for each drop that is being read, the pairs that were found so far
let jobs = [], drawing = false;
let hasRun = false;  // since the tray last told of an end

const inState = (...states) => jobs.filter((job) => states.includes(job.state));
const isLeftOut = (job) => job.state === "failed" || job.state === "unread";
const isNearlySent = (job) => job.file.size - job.sent <= ASK_FIRST;
const isRunning = () => readings.size > 0 || inState("sending").length > 0;

/**
 * Store [path, File] pairs below a folder. A path that ends in / is an empty folder, and one without a File could not
 * be read. `taken` has the names that are known to be there. `way` is "dropped" or "chosen".
 */
export function upload(folder, files, taken, way) {
  const again = new Set(files.map(([path]) => folder + path));
  if (inState("stored").length === jobs.length) jobs = [];
  jobs = jobs.filter((job) => ["waiting", "sending"].includes(job.state) || !again.has(job.wanted));
  for (const [path, file] of files.toSorted(([a], [b]) => byText(a, b))) {
    const name = folder + path, state = !file ? "unread" : taken.has(name) && !isFolder({ name }) ? "taken" : "waiting";
    jobs.push({ file, folder, name, wanted: name, known: taken, sent: 0, state, unseen: path.includes("/") && UNSEEN[way] });
  }
  advance();
}

/** Store what was dropped, with all that lies in dropped folders. */
export async function uploadDropped(folder, transfer, taken) {
  const found = [];
  readings.add(found);
  drawSoon();
  async function walk(entry) {
    if (!readings.has(found)) return;
    drawSoon();
    const path = entry.fullPath.slice(1) + (entry.isFile ? "" : "/"), before = found.length;
    // Chromium gives a name that is not in UTF-8 as "", and then reads the folder that holds it.
    if (!entry.name) return found.push([`${entry.fullPath.slice(1)}\ufffd`, null]);
    try {
      if (entry.isFile) return found.push([path, await new Promise(entry.file.bind(entry))]);
      const reader = entry.createReader();
      for (let some; (some = await new Promise(reader.readEntries.bind(reader))).length; ) {
        for (const each of some) await walk(each);
      }
      if (found.length === before) found.push([path, new File([], "", { lastModified: 0 })]);
    } catch {
      found.push([path, null]);
    }
  }
  // The items are gone after the first await.
  for (const [entry, file] of [...transfer.items].map((item) => [item.webkitGetAsEntry(), item.getAsFile()])) {
    if (entry?.isDirectory) await walk(entry);
    else if (file) found.push([file.name, file]);
  }
  if (readings.delete(found)) upload(folder, found, taken, "dropped");
}

function advance() {
  inState("waiting").slice(0, PARALLEL - inState("sending").length).forEach(send);
  drawSoon();
}

function drawSoon() {
  if (!drawing) setTimeout(draw, 100);
  drawing = true;
  hasRun ||= isRunning();
}

async function send(job) {
  Object.assign(job, { state: "sending", sent: 0, note: "", request: null, isCancelled: false });
  const { name, file, replace = false } = job;
  try {
    if (file.size > ASK_FIRST) await post("check-upload", { name, size: file.size, replace });
    const answer = !job.isCancelled && await put(job);
    if (answer.degraded) job.note = "A copy is still missing.";
    job.state = answer ? "stored" : "cancelled";
  } catch (error) {
    Object.assign(job, error.status === 409 ? { state: "taken" } : { state: "failed", note: error.message });
    if (job.state === "taken" && isFolder(job)) job.state = "stored";
    if (job.state === "taken" && job.copy && !job.isCancelled) keepBoth(job);
  }
  advance();
  if (!inState("sending").length) dispatchEvent(new Event("stored"));
}

/** Resolves to the answer, or to false if the job was cancelled with a part of the file unsent. */
const put = (job) => new Promise((resolve, reject) => {
  const request = (job.request = new XMLHttpRequest());  // fetch() tells no progress
  const modified = Math.max(0, job.file.lastModified);
  request.open("PUT", url("file", { name: job.name, replace: job.replace ? "yes" : "", modified }));
  request.setRequestHeader("X-Dfs-Token", session.token);
  request.upload.onprogress = (event) => {
    job.sent = event.loaded;
    advance();
  };
  request.onabort = () => (isNearlySent(job) ? reject(new Error(MAYBE_STORED)) : resolve(false));
  request.onloadend = ({ target: { status, responseText } }) =>
    (status === 200 ? resolve(JSON.parse(responseText)) : reject(failure(status, responseText)));
  request.send(job.file);
});

function keepBoth(job) {
  do {
    job.copy = (job.copy ?? 1) + 1;
    job.name = job.wanted.replace(/(\.[^./]*)?$/, ` (${job.copy})$1`);
  } while (job.known.has(job.name));
  job.state = "waiting";
}

/** A file that is nearly sent may be stored whatever the page does, so only a second Cancel stops waiting for it. */
function cancel() {
  if (readings.size) toast("Cancelled. Nothing of the dropped folder was stored.");
  readings.clear();
  for (const job of inState("waiting")) job.state = "cancelled";
  for (const job of inState("sending")) {
    if (job.isCancelled || !isNearlySent(job)) job.request?.abort();
    job.isCancelled = true;
  }
  draw();
}

function close() {
  if (!isRunning()) jobs = [];
  draw();
}

function title() {
  const open = inState("sending", "waiting"), stored = inState("stored").length;
  if (readings.size) return `Reading what was dropped, ${number(sum([...readings].map((found) => found.length)))} so far`;
  if (open.length && open.every((job) => job.state === "sending" && job.isCancelled)) return "Cancelling…";
  if (open.length) return `Uploading, ${size(sum(open.map((job) => job.file.size - job.sent)))} to go`;
  const whole = jobs.some(isFolder) ? count(jobs.length, "entry", "entries") : count(jobs.length, "file");
  return `${stored < jobs.length ? `${number(stored)} of ` : ""}${whole} stored`;
}

/** The rows of these jobs, as far as they are named. */
function rows(some) {
  return [
    some.slice(0, NAMED).map((job) => h("li", {}, named(job.name), " ",
      h(isLeftOut(job) ? "small.error" : "small", {}, job.note || NOTES[job.state]),
      job.state === "sending" && meter(job.sent / (job.file.size || 1)))),
    some.length > NAMED && h("li.soft", {}, `and ${number(some.length - NAMED)} more`),
  ];
}

/** What an upload has stored and what was cancelled, as lists that unfold, and a link to where it went. */
function outcome() {
  const folded = (text, some) => some.length > 0 &&
    h("details", {}, h("summary", {}, `${text}: ${number(some.length)}`), h("ul", { tabindex: 0 }, rows(some)));
  const stored = inState("stored"), degraded = stored.filter((job) => job.note).length;
  return [
    folded("Cancelled, and not stored", inState("cancelled")),
    folded("Stored", stored),
    degraded > 0 && h("p.soft", {}, `A copy of ${count(degraded, "file")} is still missing.`),
    [...new Set(stored.map((job) => job.folder))].map((folder) =>
      h("p", {}, h("a", { href: folderLink(folder) }, "Go to ", named(folder || "Files")))),
  ];
}

/** The tray floats while it runs. Afterwards it stands above the page, where it covers nothing. */
function draw() {
  drawing = false;
  const tray = $("uploads"), running = isRunning(), hasEnded = hasRun && !running;
  hasRun = running;
  const taken = inState("taken").length, listed = Object.keys(NOTES).flatMap((state) => inState(state));
  const forAll = (text, state, change) => inState(state).length > 0 && button(text, () => {
    inState(state).forEach(change);
    advance();
  });
  const queue = (job) => (job.state = "waiting");
  const hadFocus = tray.contains(document.activeElement);
  tray.hidden = !running && !jobs.length;
  tray.classList.toggle("running", running);
  update(tray,
    h("div.row", {}, h("h2", { "aria-live": running ? "off" : "polite" }, title()),
      running ? button("Cancel", cancel, "bare") : button("Close", close, "bare")),
    h("div.row", {},
      forAll(taken > 1 ? `Replace ${taken}` : "Replace", "taken",
        (job) => Object.assign(job, { replace: true, state: "waiting" })),
      forAll("Keep both", "taken", keepBoth),
      forAll("Try again", "failed", queue),
      forAll("Upload the rest", "cancelled", queue)),
    h("ul", { tabindex: 0 }, rows(listed)),
    h("small", {}, jobs.findLast((job) => job.unseen)?.unseen),
    !running && outcome());
  if (hadFocus && !tray.contains(document.activeElement)) tray.focus({ preventScroll: true });  // its button has gone
  if (!hasEnded || !jobs.length || tray.getBoundingClientRect().top >= 0) return;
  // It has ended out of view. What was not stored must not be missed.
  if (inState("stored").length < jobs.length) tray.scrollIntoView();
  else toast(title());
}

addEventListener("beforeunload", (event) => isRunning() && event.preventDefault());
