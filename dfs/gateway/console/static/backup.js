// The page on which an admin sees the mirrors, and sets up a backup of everything. `dfs mirror add --to` does the same.

import { get, post } from "./api.js";
import { followHealth, health } from "./health.js";
import { bucketTitle, mirrorButtons, mirrorState } from "./mirrors.js";
import {
  agree, button, cells, choice, copyable, count, date, dialog, field, fill, form, h, named, number, option, prose, size,
  table, tag, toast, update,
} from "./ui.js";

const KEY_FILE = "backup.key";
const DAY = 86400e3;

export async function backupPage(root, signal) {
  const { buckets } = await get("backup-buckets");
  const verdict = h("div.verdict"), list = h("section.stack"), adding = h("section.stack");
  const drawForm = (newName) => fill(adding, h("h2", {}, "Add a backup"), addForm(buckets, newName, drawForm));
  const histories = new Map();
  let hadKey = false;
  function draw() {
    if (!health || signal.aborted) return;
    const { mirrors } = health;
    const hasKey = mirrors.some((each) => each.folder === "*");
    if (!adding.firstChild || (hadKey && !hasKey)) drawForm();  // without a backup, the form needs no key
    hadKey = hasKey;
    update(verdict, h("h1", {}, mirrors.length ? "Backup" : "There is no backup yet."),
      h("p", {}, "A backup keeps a copy of all buckets and users in another place, and dfs tests it each week."));
    list.hidden = !mirrors.length;
    update(list, h("h2", {}, health.stale ? "Mirrors, as they were when the cluster last answered" : "Mirrors"),
      h("ul.advice.mirrors", {}, mirrors.map((each) => row(each, buckets, histories.get(each.name)))));
  }
  async function refresh() {
    draw();
    if (!health || health.stale) return;
    const ask = async ({ name }) => histories.set(name, await get("backup-history", { name }));
    await Promise.allSettled(health.mirrors.filter((each) => each.is_repository).map(ask));  // an outage keeps the last
    draw();
  }
  fill(root, h("div.growth", {}, verdict, h("div.pair", {}, list, adding)));
  followHealth(refresh, signal);
  await refresh();
}

/** How far a backup reaches back, and its snapshots. */
function snapshots({ count: all, listed, command }) {
  const oldest = listed.at(-1).time_ms, days = Math.floor((listed[0].time_ms - oldest) / DAY);
  const rows = listed.map((each) => h("tr", {}, cells([date(each.time_ms), " ", each.is_held && tag("held")],
    number(each.files), size(each.size), size(each.added))));
  return h("details.snapshots", { "data-key": JSON.stringify([all, listed]) },
    h("summary", {}, `${count(all, "snapshot")} can be restored, back to ${date(oldest)}`,
      days > 0 && ` (${count(days, "day")})`),
    table(["Time", "Files", "Size", "Added"], rows),
    all > listed.length && [h("p.soft", {}, "This command lists the times between these too:"), copyable(command)]);
}

function row(mirror, buckets, history) {
  const { name } = mirror;
  async function copyNow() {
    await post("copy-now", { name });
    toast([named(name), " begins to copy within seconds."]);
  }
  const hasWaitingChanges = ["copying", "behind"].includes(mirror.state);
  const canCopyNow = hasWaitingChanges && Boolean(mirror.machine) && !["absent", "writing"].includes(mirror.disk);
  // The key changes with the buttons and with what they act on, so that no button keeps the listener of another.
  const key = JSON.stringify([name, mirror.left_out, canCopyNow, mirror.held_deletes, mirror.target]);
  return h("li", {}, mirrorState(mirror), h("div", {}, history?.count && snapshots(history)), h("div.row", { "data-key": key },
    canCopyNow && button("Copy now", copyNow, "bare"),
    mirror.folder === "*" && button("Choose buckets", () => chooseBuckets(mirror, buckets), "bare"),
    mirror.is_stored && button("Restore", () => showRestore(name), "bare"),
    mirror.is_stored && mirror.target.startsWith("s3:") && button("Change keys", () => changeKeys(name), "bare"),
    mirrorButtons(mirror)));
}

async function showRestore(name) {
  const commands = await get("backup-target", { name });
  dialog(["Restore from ", named(name)], [
    h("p", {}, "To fetch one folder or file, type this on the server:"), copyable(commands.folder),
    h("p", {}, "To bring back the files that cannot be read:"), copyable(commands.lost),
    commands.all && [
      h("p", {}, `If the server is lost, start a new cluster, and type this in the folder that has ${KEY_FILE}:`),
      copyable(commands.all),
    ],
    h("p", {}, h("a", { href: "manual/doc/backups.md", target: "_blank" }, "Backups in the manual")),
  ]);
}

const keyFields = (access_key = "") => [
  field("Access key", { name: "access_key", value: access_key, required: true }),
  field("Secret key", { name: "secret_key", type: "password", required: true, autocomplete: "new-password" }),
];

async function changeKeys(name) {
  const { access_key } = await get("backup-target", { name });
  const note = h("p.soft", {}, "The keys of the S3 service are tested first. Nothing is copied again.");
  dialog(["Keys of the target of ", named(name)], [keyFields(access_key), note], "Save", async (values) => {
    await post("target-keys", { name, ...values });
    toast([named(name), " uses the new keys."]);
  });
}

function bucketBoxes(buckets, leftOut = []) {
  return h("div.stack.tight.scrolling", {}, buckets.map(({ folder, bytes }) =>
    option({ type: "checkbox", name: "leave_out", value: folder, checked: leftOut.includes(folder) },
      [bucketTitle(folder), " ", h("span.soft", {}, size(bytes))])));
}

const checkedIn = (node) => [...node.querySelectorAll("[name=leave_out]:checked")].map((box) => box.value);

function chooseBuckets({ name, left_out }, buckets) {
  const gone = left_out.filter((folder) => !buckets.some((each) => each.folder === folder));
  const boxes = bucketBoxes([...buckets, ...gone.map((folder) => ({ folder, bytes: 0 }))], left_out);
  const note = h("p.soft", {}, "The target keeps what it has of a bucket that is left out.");
  dialog("Buckets to leave out", [boxes, note], "Save", () => {
    const leave_out = checkedIn(boxes);
    return post("leave-out", { name, leave_out, include: left_out.filter((each) => !leave_out.includes(each)) });
  });
}

/** A name that no mirror has. The health may not know yet of the one that was just added as `newName`. */
function freeName(stem, newName, number = 1) {
  const name = number > 1 ? `${stem}${number}` : stem;
  const isTaken = name === newName || health.mirrors.some((each) => each.name === name);
  return isTaken ? freeName(stem, newName, number + 1) : name;
}

function addForm(buckets, newName, added) {
  const machines = (health.picture?.machines ?? []).map(({ name }) => [name, name]);
  const noHistory = option({ type: "checkbox" }, "Accept a bucket without history",
    "A file that is overwritten here is then lost there too. Without encryption, Cloudflare R2 and Garage need this.");
  noHistory.hidden = true;  // an encrypted backup has its history in its snapshots
  const service = h("fieldset", {},
    field("Bucket at the service", { name: "bucket", required: true, placeholder: "backup" }),
    field("URL of the service (empty for Amazon)", { name: "endpoint_url", placeholder: "https://s3.example.com" }),
    keyFields(),
    field("Region (optional)", { name: "region" }), noHistory);
  const folder = h("fieldset", {},
    field("Folder on the server", { name: "folder", required: true, placeholder: "/mnt/usb" }),
    machines.length > 1 && choice("Machine that has the folder", "machine", machines));
  const name = field("Name of the mirror", { name: "name", required: true });
  const onchange = () => { noHistory.hidden = encrypt.control.checked; };
  const encrypt = option({ type: "checkbox", name: "encrypt", checked: true, onchange }, "Encrypt the files",
    "That hides their names too. Without the backup key nothing can be restored.");
  const hasKey = Boolean(newName) || health.mirrors.some((each) => each.folder === "*");
  const savedKey = field(`Backup key that you saved${hasKey ? " for your other backups" : " (empty for a new one)"}`,
    { name: "key", type: "password", required: hasKey, placeholder: `The last line of ${KEY_FILE}` });
  const takeOver = option({ type: "checkbox", name: "take_over" }, "Write over the copy of another mirror",
    "Restore from it first. The other mirror ends, and files that this cluster lacks may be deleted at the target.");
  const boxes = bucketBoxes(buckets), outcome = h("div.stack.tight.outcome", { "aria-live": "polite" });

  function choose(isFolder) {
    service.hidden = service.disabled = isFolder;
    folder.hidden = folder.disabled = !isFolder;
    name.control.defaultValue = freeName(isFolder ? "usb" : "cloud", newName);
    fill(outcome);
  }
  const kind = (label, isFolder) =>
    option({ type: "radio", name: "kind", checked: !isFolder, onchange: () => choose(isFolder) }, label);

  function wanted() {
    const values = Object.fromEntries(new FormData(node));
    const address = values.folder ?? `s3://${values.bucket.trim().replace(/^s3:\/\//, "")}`;
    const history = service.disabled || noHistory.hidden || !noHistory.control.checked;
    return { ...values, address, encrypt: encrypt.control.checked, history, leave_out: checkedIn(boxes) };
  }
  async function test() {
    fill(node.querySelector("[role=alert]"));  // the error of an earlier try
    fill(outcome, h("p.soft", {}, "Testing the target…"));
    try {
      const { warning, messages } = await post("test-target", wanted());
      fill(outcome, warning && h("p.error", {}, warning), messages.map((text) => h("p", {}, prose(text))));
    } catch (failure) {
      fill(outcome, h("p.error", {}, failure.message));
    }
  }
  let made;  // a second try gets the same key, because its file may be saved already
  async function begin() {
    const backup = wanted();
    fill(outcome, h("p.soft", {}, "Testing the target…"));
    const { ask } = await post("check-backup", backup).finally(() => fill(outcome));
    if (ask && !(await agree("Use this folder?", h("p", {}, ask), "Use it anyway"))) return;
    if (backup.key.trim()) return addBackup(backup, added);
    made = await post("backup-key", { ...backup, key: made?.key ?? "" });
    offerKey(backup, made, added);
  }

  choose(false);
  const node = form([
    h("fieldset", {}, h("legend", {}, "Where to"), kind("An S3 service", false), kind("A folder, such as a USB disk", true)),
    service, folder, encrypt, savedKey,
    buckets.length > 0 && h("details", {}, h("summary", {}, "Leave buckets out"), boxes),
    h("details", {}, h("summary", {}, "Take the target over"), takeOver),
    name, outcome,
  ], "Begin the backup", begin, button("Test the target", () => node.reportValidity() && test()));
  return node;
}

async function addBackup(backup, added) {
  const { message } = await post("add-backup", backup);
  toast(prose(message));
  added(backup.name.trim());
}

/** Show a new backup key, and add the mirror once the admin has saved it. */
function offerKey(backup, { key, text }, added) {
  const file = URL.createObjectURL(new Blob([text], { type: "application/octet-stream" }));
  const without = backup.encrypt ? "nothing can be restored" : "a restore brings the files, but no users and no keys";
  const box = dialog("Save the backup key", [
    h("p", {}, `It is shown only this once. Without it ${without}. Keep it in another place than the server, `
      + "together with the address and the keys of the target."),
    copyable(key),
    h("p", {}, h("a", { href: file, download: KEY_FILE }, `Download ${KEY_FILE}`)),
    option({ type: "checkbox", required: true }, "I have saved the key"),
  ], "Begin", () => addBackup({ ...backup, key }, added));
  box.addEventListener("close", () => URL.revokeObjectURL(file));
}
