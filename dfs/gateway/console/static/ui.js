// Elements, figures and dialogs that all pages use. Strings become text nodes here and are never parsed as HTML.

export const $ = (id) => document.getElementById(id);

/** An element, as in h("p.soft", { onclick }, "text", [more]). Children that are false or null are left out. */
export function h(selector, attributes = {}, ...children) {
  const [tag, ...classes] = selector.split(".");
  const node = document.createElement(tag);
  node.classList.add(...classes.filter(Boolean));
  for (const [key, value] of Object.entries(attributes)) {
    if (key.startsWith("on")) node.addEventListener(key.slice(2), value);
    else if (key === "style") Object.assign(node.style, value);
    else if (value !== false && value != null) node.setAttribute(key, value === true ? "" : value);
  }
  return fill(node, children);
}

export function svg(tag, attributes) {
  const node = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [key, value] of Object.entries(attributes)) node.setAttribute(key, value);
  return node;
}

export function fill(node, ...children) {
  node.replaceChildren(...children.flat(Infinity).filter(Boolean));
  return node;
}

/** As fill(), but elements that are there already stay, and with them the focus, the selection and their listeners. */
export function update(node, ...children) {
  const wanted = [...h("div", {}, children).childNodes];
  wanted.forEach((fresh, index) => {
    const old = node.childNodes[index];
    if (!old) return node.append(fresh);
    if (old.isEqualNode(fresh) || (fresh.dataset?.key && old.dataset?.key === fresh.dataset.key)) return;
    if (!fresh.tagName || old.tagName !== fresh.tagName || old.name !== fresh.name || fresh.dataset.key) {
      return old.replaceWith(fresh);
    }
    for (const key of old.getAttributeNames()) if (!fresh.hasAttribute(key)) old.removeAttribute(key);
    for (const { name, value } of fresh.attributes) {
      if (name === "style") old.style.cssText = value;
      else old.setAttribute(name, value);
    }
    update(old, [...fresh.childNodes]);
  });
  while (node.childNodes.length > wanted.length) node.lastChild.remove();
}

export const number = (value) => value.toLocaleString("en");
export const count = (value, one, more = `${one}s`) => `${number(value)} ${value === 1 ? one : more}`;
export const sum = (values) => values.reduce((total, value) => total + value, 0);
const DATES = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "short" });
export const date = (ms) => DATES.format(ms);

const TIMES = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" });
export const exactDate = (ms) => TIMES.format(ms);

/** The units of a length of time: the word, how the gateway reads it, and its milliseconds. */
export const UNITS = [["day", "d", 86400000], ["hour", "h", 3600000], ["minute", "min", 60000], ["second", "s", 1000]];
export const unitOf = (ms) => UNITS.find(([, , length]) => ms % length === 0) ?? UNITS.at(-1);

/** A length of time in the largest unit that gives it exactly, as in "36 hours". */
export function duration(ms) {
  const [word, , length] = unitOf(ms);
  return count(ms / length, word);
}

export function size(bytes) {
  const power = Math.floor(Math.log2(Math.max(1, bytes)) / 10);
  return `${(bytes / 1024 ** power).toFixed(power ? 1 : 0)}\u00a0${power ? `${"KMGTPE"[power - 1]}iB` : "B"}`;
}

/** Control characters, and those that turn the direction of text, are shown by their number. */
export const printable = (text) =>
  text.replace(/[\p{Cc}\u202a-\u202e\u2066-\u2069]/gu, (each) => `\\u{${each.charCodeAt(0).toString(16)}}`);

/** An element that shows a name which a user chose, within running text. */
export const named = (text) => h("bdi", {}, printable(text));

/** Such a name on one line; a long name is cut before its extension. */
export function shortened(text) {
  const [, stem, extension] = printable(text).match(/^(.*?)(\.\w{1,8})?$/s);
  return h("bdi.name", { title: printable(text) }, h("span", {}, stem), h("span", {}, extension));
}

export const button = (text, onclick, kind = "") => h(`button.${kind}`, { type: "button", name: text, onclick }, text);
export const field = (label, attributes) =>
  h("label", {}, label, h("input", { type: "text", autocomplete: "off", spellcheck: "false", ...attributes }));
export const choice = (label, name, options, chosen) => h("label", {}, label,
  h("select", { name }, options.map(([value, text]) => h("option", { value, selected: value === chosen }, text))));

/** A checkbox or a radio button, with its label and a line that explains it. */
export const option = (attributes, label, note) =>
  h("label.option", {}, h("input", attributes), h("span", {}, label, note && h("small", {}, note)));
export const tag = (text, kind = "") => h(`span.tag.${kind}`, {}, text);

/** Terms and their values. A pair without a value is left out. */
export const facts = (pairs) =>
  h("dl", {}, pairs.map(([term, value]) => value && [h("dt", {}, term), h("dd", {}, value)]));
export const cells = (...values) => values.map((value) => h("td", {}, value));
export const table = (heads, rows, kind = "") =>
  h(`table.${kind}`, {}, h("thead", {}, h("tr", {}, heads.map((head) => h("th", {}, head)))), h("tbody", {}, rows));
export const meter = (share, kind = "") =>
  h(`div.meter.${kind}`, {}, h("i", { style: { width: `${Math.min(100, 100 * share)}%` } }));
export const blank = (title, ...more) => h("div.stack.narrow", {}, h("h2", {}, title), h("p.soft", {}, more));

/** A sentence in which commands stand between backticks. */
export const prose = (text) => text.split(/`([^`]+)`/).map((part, index) => (index % 2 ? h("code", {}, part) : part));

export function copyable(text) {
  const code = h("code", {}, text);
  const copy = button("Copy", () => {
    getSelection().selectAllChildren(code);
    // navigator.clipboard is missing on plain HTTP
    copy.textContent = document.execCommand("copy") ? "Copied" : "Selected";
    setTimeout(() => (copy.textContent = "Copy"), 1500);
  }, "bare");
  return h("div.command", { "data-key": text }, code, copy);
}

let toastTimer;

/** Show a message for some seconds. Without a text it hides the last one. */
export function toast(text, undo) {
  const hide = () => fill($("toast"));
  fill($("toast"), text && h("span", {}, text), undo && button("Undo", () => hide() && undo(), "bare"));
  clearTimeout(toastTimer);
  toastTimer = setTimeout(hide, 12000);
}

/** A form that calls submit(values) and shows what that throws. */
export function form(content, verb, submit, ...otherButtons) {
  const error = h("p.error", { role: "alert" }), send = h("button.primary", {}, verb);
  async function onsubmit(event) {
    event.preventDefault();
    if (send.ariaDisabled) return;
    send.ariaDisabled = "true";  // a disabled button would lose the focus
    error.textContent = "";
    try {
      await submit(Object.fromEntries(new FormData(event.target)));
    } catch (failure) {
      if (error.isConnected) error.textContent = failure.message;
      else toast(failure.message);
    }
    send.ariaDisabled = null;
  }
  return h("form.stack", { onsubmit }, content, error, h("div.row.end", {}, otherButtons, send));
}

/**
 * A modal form, which every dialog is. Escape and Back close it. Without `submit` it only shows something. It stays
 * open if `submit` returns false. For a question that the gateway asks, `submit` calls postAgreed().
 */
export function dialog(title, content, verb = "Done", submit = null) {
  const heading = h("h2", {}, title), cancel = submit && button("Cancel", () => box.close());
  const box = h("dialog", { "aria-label": heading.textContent, "data-page": location.hash, onclose: () => box.remove() });
  async function done(values) {
    if (!submit) return box.close();
    cancel.disabled = true;  // neither it nor Escape can take back what has been sent
    box.closedBy = "none";
    try {
      if ((await submit(values)) !== false) box.close();
    } finally {
      cancel.disabled = false;
      box.closedBy = "closerequest";
    }
  }
  // The second half of a double click must not answer the dialog that the first half has opened.
  box.addEventListener("click", (event) => event.detail > 1 && event.target.matches(".primary") && event.preventDefault());
  document.body.append(fill(box, form([heading, content], verb, done, cancel)));
  box.showModal();
  box.querySelector("[type=text], [type=number]")?.select();
  return box;
}

export const openDialogs = () => [...document.querySelectorAll("dialog[open]")];

// Pages listen for keys on the window, so none reaches them while a dialog is open, wherever the focus is.
document.addEventListener("keydown", (event) => openDialogs().length && event.stopPropagation());
addEventListener("hashchange", () => openDialogs().forEach((box) => box.dataset.page === location.hash || box.close()));

/** Resolves to whether the user agrees. The focus is on Cancel. */
export function agree(title, content, verb) {
  return new Promise((resolve) => {
    dialog(title, content, verb, () => resolve(true)).addEventListener("close", () => resolve(false));
  });
}
