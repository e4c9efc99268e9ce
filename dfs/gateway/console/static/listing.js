// A table of files and folders that can be sorted and chosen. Its rows are drawn as they come into view.

import { button, fill, h, printable, table } from "./ui.js";

const DRAWN = 200;  // rows that are added when the end of the table comes into view
export const byText = new Intl.Collator(undefined, { numeric: true }).compare;
const byNumber = (a = 0, b = 0) => a - b;
const identity = (entry) => `${entry.version ?? entry.at} ${entry.name}`;

export class Listing {
  element = h("div.stack");
  entries = [];
  chosen = new Set();
  #focused;  // the row, the column and the file's version that had the focus last
  #anchor;  // the identity of the entry that was ticked last, where a range begins
  #end = new IntersectionObserver((seen) => seen.some((each) => each.isIntersecting) && this.#drawMore());

  /**
   * Each of `columns` has a `title`, the `key` of the entries by which it sorts, and a function that gives its `cell`.
   * `label` gives an entry's name for screen readers, and `rank` sorts before any column does.
   */
  constructor({ kind, columns, order, label, onchoose, rank = () => 0 }) {
    Object.assign(this, { kind, columns, order, label, onchoose, rank });
    this.element.addEventListener("keydown", (event) => this.#press(event));
    this.element.addEventListener("focusin", ({ target }) => {
      const cell = target.closest("td, th"), row = cell?.parentNode.rowIndex;
      this.#focused = cell && [row, cell.cellIndex, this.entries[row - 1]?.version];
    });
  }

  /** Show these entries, or `empty` if there are none. Those that were chosen stay chosen. */
  show(entries, empty) {
    const { key, sign } = this.order, compare = key === "name" ? byText : byNumber;
    const chosen = new Set([...this.chosen].map(identity));
    this.entries = entries.toSorted((a, b) => this.rank(a) - this.rank(b) || sign * compare(a[key], b[key]));
    const onchange = () => this.choose(this.all.checked ? this.entries : []);
    this.all = h("input", { type: "checkbox", "aria-label": "Choose all", onchange });
    const first = [this.all, h("span.unseen", {}, "Chosen")];
    const drawn = table([first, ...this.columns.map((each) => this.#head(each))], [], `entries.${this.kind}`);
    this.rows = drawn.tBodies[0];
    fill(this.element, entries.length ? drawn : empty);
    this.#drawMore();
    this.choose(this.entries.filter((entry) => chosen.has(identity(entry))));
    if (this.#focused && document.activeElement === document.body) this.#refocus(drawn, ...this.#focused);
  }

  /** Drawing anew drops the focus. Give it back to the same file, even if that was renamed, or else to the same place. */
  #refocus(drawn, row, column, version) {
    const same = version ? this.entries.findIndex((entry) => entry.version === version) : -1;
    const last = same >= 0 ? same + 1 : Math.min(row, this.entries.length);  // the head is row 0
    while (drawn.rows.length <= last) this.#drawMore();
    drawn.rows[last].cells[column].querySelector("input, a, button")?.focus({ preventScroll: true });
  }

  choose(entries) {
    this.chosen = new Set(entries);
    this.all.checked = entries.length === this.entries.length;
    [...this.rows.children].forEach((row, index) => {
      row.querySelector("input").checked = row.classList.toggle("chosen", this.chosen.has(this.entries[index]));
    });
    this.onchoose([...this.chosen]);
  }

  /** Bring an entry's row into view, and give it the focus. */
  reveal(entry) {
    const index = this.entries.indexOf(entry);
    while (this.rows.children.length <= index) this.#drawMore();
    this.rows.children[index]?.querySelector("a, button").focus();
  }

  #head({ title, key }) {
    if (!key) return h("span.unseen", {}, title);
    const { sign } = this.order, sorts = key === this.order.key;
    const sort = () => {
      this.order = { key, sign: sorts ? -sign : 1 };
      this.show(this.entries);
    };
    const text = sorts ? `${title} ${sign > 0 ? "↑" : "↓"}` : title;
    return h(key === "name" ? "div" : "div.number", {}, button(text, sort, "bare"));
  }

  #drawMore() {
    const from = this.rows.children.length;
    this.rows.append(...this.entries.slice(from, from + DRAWN).map((entry) => this.#row(entry)));
    this.#end.disconnect();
    if (from + DRAWN < this.entries.length) this.#end.observe(this.rows.lastChild);
  }

  #row(entry) {
    const checked = this.chosen.has(entry), label = `Choose ${printable(this.label(entry))}`;
    const onclick = (event) => this.#tick(entry, event.shiftKey);
    return h(checked ? "tr.chosen" : "tr", {},
      h("td", {}, h("input", { type: "checkbox", checked, onclick, "aria-label": label })),
      this.columns.map(({ key, cell }) => h(key === "name" ? "td" : "td.number", {}, cell(entry))));
  }

  /** Choose an entry, or take it out of the choice. A range does the same to all entries from the one ticked last. */
  #tick(entry, isRange) {
    const to = this.entries.indexOf(entry);
    const anchor = isRange ? this.entries.findIndex((each) => identity(each) === this.#anchor) : -1;
    const from = anchor < 0 ? to : anchor;
    const range = new Set(this.entries.slice(Math.min(from, to), Math.max(from, to) + 1));
    this.#anchor = identity(entry);
    this.choose([...(this.chosen.has(entry) ? this.chosen.difference(range) : this.chosen.union(range))]);
  }

  #press(event) {
    const row = event.target.closest("tbody tr");
    const next = { ArrowDown: row?.nextSibling, ArrowUp: row?.previousSibling }[event.key];
    if (!next) return;
    next.querySelector("a, button").focus();
    event.preventDefault();
  }
}
