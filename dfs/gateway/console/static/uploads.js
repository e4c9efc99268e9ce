// The queue of uploads and its tray. It goes on while other pages are shown.

import { failure, post, session, url } from "./api.js";
import { isFolder } from "./links.js";
import { $, button, count, h, meter, named, shortened, size, sum, update } from "./ui.js";

const PARALLEL = 3;
const ASK_FIRST = 1 << 20;  // bytes: a browser reads no refusal before it has sent the whole file
const SHOWN = 5;
const NAMED = 500;  // entries that were not stored
const NOTES = {
  failed: "", unread: "is left out: the browser cannot read it, or its name is not in UTF-8.",
  taken: "This name is taken.", sending: "", waiting: "waits", stored: "stored",
};
// A page is not told of these, so it cannot name them.
const UNSEEN = {
  dropped: "A browser skips symbolic links. The command dfs put -r keeps them.",
  chosen: "\"Upload folder\" skips empty folders, symbolic links and names that are not in UTF-8. "
    + "Drop the folder on the page to keep its empty folders.",
};
let jobs = [], drawing = false;

const inState = (...states) => jobs.filter((job) => states.includes(job.state));
const isLeftOut = (job) => job.state === "failed" || job.state === "unread";

/**
 * Store [path, File] pairs below a folder. A path that ends in / is an empty folder, and one without a File could not
 * be read. `taken` has the names that are known to be there. `way` is "dropped" or "chosen".
 */
export function upload(folder, files, taken, way) {
  if (inState("stored").length === jobs.length) jobs = [];
  for (const [path, file] of files) {
    const name = folder + path, state = !file ? "unread" : taken.has(name) && !isFolder({ name }) ? "taken" : "waiting";
    jobs.push({ file, name, wanted: name, known: taken, sent: 0, state, unseen: path.includes("/") && UNSEEN[way] });
  }
  advance();
}

/** The pairs of a drop, with all that lies in dropped folders. */
export async function dropped(transfer) {
  const found = [];
  async function walk(entry) {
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
  return found;
}

function advance() {
  inState("waiting").slice(0, PARALLEL - inState("sending").length).forEach(send);
  if (!drawing) setTimeout(draw, 100);
  drawing = true;
}

async function send(job) {
  Object.assign(job, { state: "sending", sent: 0, note: "" });
  const { name, file, replace = false } = job;
  try {
    if (file.size > ASK_FIRST) await post("check-upload", { name, size: file.size, replace });
    if (jobs.includes(job) && (await put(job)).degraded) job.note = "stored; a copy is still missing";
    job.state = "stored";
  } catch (error) {
    Object.assign(job, error.status === 409 ? { state: "taken" } : { state: "failed", note: error.message });
    if (job.state === "taken" && isFolder(job)) job.state = "stored";
    if (job.state === "taken" && job.copy) keepBoth(job);
  }
  advance();
  if (!inState("sending").length) dispatchEvent(new Event("stored"));
}

const put = (job) => new Promise((resolve, reject) => {
  const request = (job.request = new XMLHttpRequest());  // fetch() tells no progress
  const modified = Math.max(0, job.file.lastModified);
  request.open("PUT", url("file", { name: job.name, replace: job.replace ? "yes" : "", modified }));
  request.setRequestHeader("X-Dfs-Token", session.token);
  request.upload.onprogress = (event) => {
    job.sent = event.loaded;
    advance();
  };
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

function close() {
  const running = inState("sending");
  jobs = [];
  for (const job of running) job.request?.abort();
  draw();
}

function draw() {
  drawing = false;
  const open = inState("sending", "waiting"), taken = inState("taken").length, stored = inState("stored").length;
  const whole = jobs.some(isFolder) ? count(jobs.length, "entry", "entries") : count(jobs.length, "file");
  const shown = SHOWN + Math.min(NAMED, jobs.filter(isLeftOut).length);
  const title = open.length ? `Uploading, ${size(sum(open.map((job) => job.file.size - job.sent)))} to go`
    : `${stored < jobs.length ? `${stored} of ` : ""}${whole} stored`;
  const forAll = (text, state, change) => button(text, () => {
    inState(state).forEach(change);
    advance();
  });
  $("uploads").hidden = !jobs.length;
  update($("uploads"),
    h("div.row", {}, h("h2", {}, title), button(open.length ? "Cancel" : "Close", close, "bare")),
    h("ul", { tabindex: 0 },
      h("li.row", { hidden: !taken },
        forAll(taken > 1 ? `Replace ${taken}` : "Replace", "taken",
          (job) => Object.assign(job, { replace: true, state: "waiting" })),
        forAll("Keep both", "taken", keepBoth)),
      h("li", { hidden: !inState("failed").length }, forAll("Try again", "failed", (job) => (job.state = "waiting"))),
      Object.keys(NOTES).flatMap((state) => inState(state)).slice(0, shown).map((job) => h("li", {},
        (isLeftOut(job) ? named : shortened)(job.name), " ",
        h(isLeftOut(job) ? "small.error" : "small", {}, job.note || NOTES[job.state]),
        job.state === "sending" && meter(job.sent / (job.file.size || 1)))),
      jobs.length > shown && h("li.soft", {}, `and ${jobs.length - shown} more`)),
    h("small", {}, jobs.findLast((job) => job.unseen)?.unseen));
}

addEventListener("beforeunload", (event) => inState("sending").length && event.preventDefault());
