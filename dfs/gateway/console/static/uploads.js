// The queue of uploads and its tray. It goes on while other pages are shown.

import { failure, post, session, url } from "./api.js";
import { $, button, count, h, meter, shortened, size, sum, update } from "./ui.js";

const PARALLEL = 3;
const ASK_FIRST = 1 << 20;  // bytes: a browser reads no refusal before it has sent the whole file
const SHOWN = 5;
const NOTES = { failed: "", taken: "This name is taken.", sending: "", waiting: "waits", stored: "stored" };
let jobs = [], drawing = false;

const inState = (...states) => jobs.filter((job) => states.includes(job.state));

/** Store [path, File] pairs below a folder. `taken` has the names that are known to be there. */
export function upload(folder, files, taken) {
  if (inState("stored").length === jobs.length) jobs = [];
  for (const [path, file] of files) {
    const name = folder + path;
    jobs.push({ file, name, wanted: name, known: taken, sent: 0, state: taken.has(name) ? "taken" : "waiting" });
  }
  advance();
}

/** The [path, File] pairs of a drop, with all that lies in dropped folders. */
export async function dropped(transfer) {
  const found = [];
  async function walk(entry) {
    if (entry.isFile) return found.push([entry.fullPath.slice(1), await new Promise(entry.file.bind(entry))]);
    const reader = entry.createReader();
    for (let some; (some = await new Promise(reader.readEntries.bind(reader))).length; ) {
      for (const each of some) await walk(each);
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
    if (job.state === "taken" && job.copy) keepBoth(job);
  }
  advance();
  if (!inState("sending").length) dispatchEvent(new Event("stored"));
}

const put = (job) => new Promise((resolve, reject) => {
  const request = (job.request = new XMLHttpRequest());  // fetch() tells no progress
  request.open("PUT", url("file", { name: job.name, replace: job.replace ? "yes" : "" }));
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
  const title = open.length ? `Uploading, ${size(sum(open.map((job) => job.file.size - job.sent)))} to go`
    : `${stored < jobs.length ? `${stored} of ` : ""}${count(jobs.length, "file")} stored`;
  const forAll = (text, state, change) => button(text, () => {
    inState(state).forEach(change);
    advance();
  });
  $("uploads").hidden = !jobs.length;
  update($("uploads"),
    h("div.row", {}, h("h2", {}, title), button(open.length ? "Cancel" : "Close", close, "bare")),
    h("ul", {},
      h("li.row", { hidden: !taken },
        forAll(taken > 1 ? `Replace ${taken}` : "Replace", "taken",
          (job) => Object.assign(job, { replace: true, state: "waiting" })),
        forAll("Keep both", "taken", keepBoth)),
      h("li", { hidden: !inState("failed").length }, forAll("Try again", "failed", (job) => (job.state = "waiting"))),
      Object.keys(NOTES).flatMap((state) => inState(state)).slice(0, SHOWN).map((job) => h("li", {},
        shortened(job.name), " ", h(job.state === "failed" ? "small.error" : "small", {}, job.note || NOTES[job.state]),
        job.state === "sending" && meter(job.sent / (job.file.size || 1)))),
      jobs.length > SHOWN && h("li.soft", {}, `and ${jobs.length - SHOWN} more`)));
}

addEventListener("beforeunload", (event) => inState("sending").length && event.preventDefault());
