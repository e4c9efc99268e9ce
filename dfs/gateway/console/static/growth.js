// When the disks will be full, and how to add a disk or a machine. The gateway writes the commands (growth.py).

import { get, post, session } from "./api.js";
import { spaceGraph, trafficGraph } from "./graphs.js";
import { choice, copyable, field, fill, form, h, prose } from "./ui.js";

const REFRESH = 10000;

export async function growthPage(root, signal) {
  const report = h("div.stack"), first = await get("growth");
  fill(root, h("div.growth", {}, fill(report, trends(first)), ways(first)));
  const timer = setInterval(async () => document.hidden || fill(report, trends(await get("growth"))), REFRESH);
  if (signal.aborted) clearInterval(timer);
  signal.addEventListener("abort", () => clearInterval(timer));
}

function trends({ headline, detail, space, traffic, minute }) {
  return [
    h("div.verdict", {}, h("h1", {}, headline), h("p", {}, detail)),
    h("div.pair", {}, spaceGraph(space), trafficGraph(traffic, minute)),
  ];
}

function ways({ starter, machines }) {
  if (!session.admin) return h("p.soft", {}, "An admin can add disks and machines here.");
  return h("div.pair", {}, addDisk(machines), addMachine(starter === "serve"));
}

const folderField = (label, placeholder) => field(label, { name: "folder", required: true, placeholder });

function addDisk(machines) {
  const machine = machines.length > 1 && choice("Machine", "host", machines.map(({ host, name }) => [host, name]));
  const ask = (values) => post("add-disk", { host: machines[0]?.host ?? "", ...values });
  const fields = [machine, folderField("Where the new disk is mounted", "/mnt/disk5")];
  return way("Add a disk", fields, "Show the command", ask);
}

function addMachine(needsInvitation) {
  const fields = folderField("Where its first disk is mounted", "/mnt/disk1");
  const verb = needsInvitation ? "Make an invitation" : "Show the command";
  return way("Add a machine", fields, verb, (values) => post("add-machine", values));
}

/** A form, and below it the steps that `ask` answers with. */
function way(title, fields, verb, ask) {
  const answer = h("div.stack", { "aria-live": "polite" });
  async function submit(values) {
    fill(answer);
    const { steps, warning } = await ask(values);
    fill(answer, h("p.error", {}, prose(warning ?? "")),
      steps.map(({ text, command }) => [h("p", {}, prose(text)), copyable(command)]));
  }
  return h("section.stack", { "aria-label": title }, h("h2", {}, title), form(fields, verb, submit), answer);
}
