// The disks that an admin has selected on the Safety page: what their loss would cost, and what can be done with one.

import { post } from "./api.js";
import { button, copyable, dialog, facts, h, named, prose } from "./ui.js";

/** By the state of a chunk server: the words on a button, and the change that it asks for. */
const CHANGES = {
  alive: [["Drain", "drain"], ["Away for an hour", "maintenance"]],
  suspect: [["Away for an hour", "maintenance"]],
  maintenance: [["End maintenance", "end_maintenance"]],
  draining: [["Stop draining", "undrain"]],
  drained: [["Use again", "undrain"]],
};

export class WhatIf {
  isAllowed = false;
  answer = null;
  #names = new Set();
  #machines = [];
  #redraw;

  constructor(redraw) {
    this.#redraw = redraw;
  }

  /** The selection ends when one of its disks leaves the cluster, or the cluster stops answering. */
  follow(machines, isAllowed) {
    this.#machines = machines;
    this.isAllowed = isAllowed;
    if (isAllowed && this.#selected().length === this.#names.size) return;
    this.#names.clear();
    this.answer = null;
  }

  has(name) {
    return this.#names.has(name);
  }

  toggleMachine(host) {
    return this.toggle(this.#machines.find((each) => each.host === host).disks.map((disk) => disk.name));
  }

  async toggle(names) {
    const hasAll = names.every((name) => this.has(name));
    for (const name of names) this.#names[hasAll ? "delete" : "add"](name);
    const answer = (this.answer = this.#names.size ? { headline: "Counting…" } : null);
    this.#redraw();
    if (!answer) return;
    const asked = post("whatif", { names: [...this.#names] });
    Object.assign(answer, await asked.catch((error) => ({ headline: error.message })));
    this.#redraw();
  }

  panel() {
    if (!this.isAllowed) return null;
    if (!this.answer) return h("p.soft", {}, "Select disks or machines to see what their loss would cost.");
    const { headline, detail, command } = this.answer, selected = this.#selected();
    const only = selected.length === 1 && selected[0];
    return h("div.stack.supposed", {},
      h("div", {}, h("h2", {}, headline), h("p", {}, detail && prose(detail))),
      command && copyable(command),
      only && facts([["Name", only.name], ["Folder", named(only.path || "not reported")], ["Address", only.address]]),
      h("div.row", {},
        (CHANGES[only.state] ?? []).map(([verb, change]) => button(verb, () => this.#change(verb, change))),
        button("Back to now", () => this.#clear(), "bare")));
  }

  #selected() {
    return this.#machines.flatMap((each) => each.disks).filter((disk) => this.has(disk.name));
  }

  #clear() {
    return this.toggle([...this.#names]);
  }

  async #change(verb, change) {
    const [{ name, title }] = this.#selected();
    const { sentences } = await post("node", { name, change, dry_run: true });
    dialog(named(title), sentences.map((each) => h("p", {}, `${each}.`)), verb, async () => {
      await post("node", { name, change, dry_run: false });
      this.#clear();
    });
  }
}
