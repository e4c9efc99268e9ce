// Pictures and videos that fill the screen, one after the other. The browser decodes and scales them.

import { download } from "./actions.js";
import { get, url } from "./api.js";
import { lastPart } from "./links.js";
import { button, date, fill, h, named, number, printable } from "./ui.js";

const VIEWING = "viewing";  // the state of the browser's history while the viewer is open
const SWIPE = 50;  // pixels
const CONTROLS = 80;  // pixels at the foot of a video, where a finger seeks
const STEPS = { ArrowLeft: -1, ArrowRight: 1 };

export const isViewable = (entry) => entry.size > 0 && ["image", "video"].includes(entry.media);

/** Show `first`, and let the user step through `files`. Afterwards call onclose(the last file shown, wantsDetails). */
export function view(files, first, moment, onclose) {
  let index = files.indexOf(first), loaded = new Map(), wantsDetails = false;
  const page = location.hash, caption = h("div.grow", { role: "status" }), stage = h("div.stage");
  const previous = button("Previous", () => step(-1)), next = button("Next", () => step(1));
  const close = () => box.close();
  const details = () => {
    wantsDetails = true;
    close();
  };
  const box = h("dialog.viewer", { "aria-label": "Pictures and videos", "data-page": page, tabindex: -1, onkeydown },
    h("div.row", {}, caption, button("Close", close)),
    stage,
    h("div.row", {}, previous, button("Details", details, "bare"), next));

  function step(by) {
    if (!files[index + by]) return;
    index += by;
    const file = files[index];
    stage.querySelector("video")?.removeAttribute("src");
    stage.querySelector("video")?.load();  // ends its download
    // The neighbouring pictures load meanwhile. They are kept here, because the browser may not cache them.
    const near = [file, files[index + 1], files[index - 1]].filter((each) => each === file || each?.media === "image");
    loaded = new Map(near.map((each) => [each, loaded.get(each) ?? frame(each, moment)]));
    fill(stage, loaded.get(file));
    fill(caption, h("h2", {}, named(lastPart(file.name))),
      h("small", {}, `${number(index + 1)} of ${number(files.length)} · ${date(file.at)}`));
    previous.ariaDisabled = index === 0 || null;  // a disabled button would lose the focus
    next.ariaDisabled = index === files.length - 1 || null;
    if (!box.contains(document.activeElement)) box.focus();
  }

  function onkeydown(event) {
    const isTaken = event.altKey || event.metaKey || event.target.matches("video");  // Back, or seeking
    if (STEPS[event.key] && !isTaken) step(STEPS[event.key]);
  }

  // The viewer has an entry in the browser's history, so that Back closes it. Any other way out goes back too.
  if (history.state !== VIEWING) history.pushState(VIEWING, "");
  box.addEventListener("close", () => {
    box.remove();
    if (history.state === VIEWING) history.back();
  });
  addEventListener("popstate", () => {
    close();
    // The browser restores its scroll position after this event.
    if (location.hash === page) setTimeout(() => onclose(files[index], wantsDetails));
  }, { once: true });
  onSwipe(stage, step);
  document.querySelector(".pane :is(video, audio)")?.pause();
  document.body.append(box);
  box.showModal();
  step(0);
}

/** The picture or the video of a file. If it cannot be shown, the frame says why. */
function frame({ name, version, media }, moment) {
  const src = url("file", { name, version, moment });
  async function onerror() {
    const undecoded = [h("p", {}, "This browser cannot show this file."), button("Download", () => download("", [name], moment))];
    const why = await get("check-download", { name, moment }).then(() => undecoded, (error) => h("p", {}, error.message));
    fill(element, h("div.stack", { role: "alert" }, why));
  }
  const label = printable(lastPart(name));
  const element = h("div", {}, media === "image" ? h("img", { src, alt: label, draggable: "false", onerror })
    : h("video", { src, "aria-label": label, controls: true, playsinline: true, preload: "metadata", onerror }));
  return element;
}

/** Call step(1) for a swipe to the left, and step(-1) for one to the right. Zooming and panning are no swipes. */
function onSwipe(element, step) {
  let start;
  element.addEventListener("touchstart", ({ touches, target }) => {
    const seeks = target.matches("video") && touches[0].clientY > target.getBoundingClientRect().bottom - CONTROLS;
    start = touches.length === 1 && !seeks && touches[0];
  }, { passive: true });
  element.addEventListener("touchend", ({ changedTouches: [end] }) => {
    if (!start || visualViewport.scale > 1.01) return;
    const left = start.clientX - end.clientX, up = start.clientY - end.clientY;
    if (Math.abs(left) > Math.max(SWIPE, Math.abs(up))) step(Math.sign(left));
  });
}
