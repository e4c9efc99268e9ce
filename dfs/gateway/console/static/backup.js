// The page on which an admin sees the mirrors, and sets up a backup of everything. `dfs mirror add --to` does the same.

import { get, post } from "./api.js";
import { followHealth, health } from "./health.js";
import { bucketTitle, mirrorState } from "./mirrors.js";
import { button, choice, copyable, dialog, field, fill, form, h, named, option, prose, size, toast, update } from "./ui.js";

const KEY_FILE = "backup.key";

export async function backupPage(root, signal) {
  const { buckets } = await get("backup-buckets");
  const verdict = h("div.verdict"), list = h("section.stack"), adding = h("section.stack");
  const drawForm = (newName) => fill(adding, h("h2", {}, "Add a backup"), addForm(buckets, newName, drawForm));
  let hadKey = false;
  function draw() {
    if (!health || signal.aborted) return;
    const { mirrors } = health;
    const hasKey = mirrors.some((each) => each.folder === "*");
    if (!adding.firstChild || (hadKey && !hasKey)) drawForm();  // without a backup, the form makes a new key
    hadKey = hasKey;
    update(verdict, h("h1", {}, mirrors.length ? "Backup" : "There is no backup yet."),
      h("p", {}, "A backup keeps a copy of all buckets and users in another place, and dfs tests it each week."));
    list.hidden = !mirrors.length;
    update(list, h("h2", {}, health.stale ? "Mirrors, as they were when the cluster last answered" : "Mirrors"),
      h("ul.advice.mirrors", {}, mirrors.map((each) => row(each, buckets))));
  }
  fill(root, h("div.growth", {}, verdict, h("div.pair", {}, list, adding)));
  followHealth(draw, signal);
  draw();
}

function row(mirror, buckets) {
  const { name } = mirror;
  async function remove() {
    const { ask } = await post("remove-mirror", { name });
    dialog(["Remove the mirror ", named(name), "?"], h("p", {}, ask), "Remove",
      () => post("remove-mirror", { name, confirmed: true }));
  }
  async function copyNow() {
    await post("copy-now", { name });
    toast([named(name), " begins to copy within seconds."]);
  }
  const hasWaitingChanges = ["copying", "behind"].includes(mirror.state);
  const canCopyNow = hasWaitingChanges && Boolean(mirror.machine) && !["absent", "writing"].includes(mirror.disk);
  // The key changes with the buttons and with what they act on, so that no button keeps the listener of another.
  const key = JSON.stringify([name, mirror.left_out, canCopyNow]);
  return h("li", {}, mirrorState(mirror), h("div.row", { "data-key": key },
    canCopyNow && button("Copy now", copyNow, "bare"),
    mirror.folder === "*" && button("Choose buckets", () => chooseBuckets(mirror, buckets), "bare"),
    button("Remove", remove, "bare")));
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
    "A file that is overwritten here is then lost there too. Cloudflare R2 and Garage need this.");
  const service = h("fieldset", {},
    field("Bucket at the service", { name: "bucket", required: true, placeholder: "backup" }),
    field("URL of the service (empty for Amazon)", { name: "endpoint_url", placeholder: "https://s3.example.com" }),
    field("Access key", { name: "access_key", required: true }),
    field("Secret key", { name: "secret_key", type: "password", required: true, autocomplete: "new-password" }),
    field("Region (optional)", { name: "region" }), noHistory);
  const folder = h("fieldset", {},
    field("Folder on the server", { name: "folder", required: true, placeholder: "/mnt/usb" }),
    machines.length > 1 && choice("Machine that has the folder", "machine", machines));
  const name = field("Name of the mirror", { name: "name", required: true });
  const encrypt = option({ type: "checkbox", name: "encrypt", checked: true }, "Encrypt the files",
    "Names and sizes stay visible. Without the backup key nothing can be restored.");
  const hasKey = Boolean(newName) || health.mirrors.some((each) => each.folder === "*");
  const savedKey = hasKey && field("Backup key that you saved for your other backups",
    { name: "key", type: "password", required: true, autocomplete: "off", placeholder: `The last line of ${KEY_FILE}` });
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
    const history = service.disabled || !noHistory.control.checked;
    return { ...values, address, encrypt: encrypt.control.checked, history, leave_out: checkedIn(boxes) };
  }
  /** Test the target, and show the outcome. Resolves to whether it can be used. */
  async function test(backup) {
    fill(outcome, h("p.soft", {}, "Testing the target…"));
    try {
      fill(outcome, (await post("test-target", backup)).messages.map((text) => h("p", {}, prose(text))));
      return true;
    } catch (failure) {
      fill(outcome, h("p.error", {}, prose(failure.message)));
      return false;
    }
  }
  let made;  // a second try gets the same key, because its file may be saved already
  async function begin() {
    const backup = wanted();
    if (!(await test(backup))) return;
    if (hasKey) return addBackup(backup, added);
    made = await post("backup-key", { ...backup, key: made?.key ?? "" });
    offerKey(backup, made, added);
  }

  choose(false);
  const node = form([
    h("fieldset", {}, h("legend", {}, "Where to"), kind("An S3 service", false), kind("A folder, such as a USB disk", true)),
    service, folder, encrypt, savedKey,
    buckets.length > 0 && h("details", {}, h("summary", {}, "Leave buckets out"), boxes),
    name, outcome,
  ], "Begin the backup", begin, button("Test the target", () => node.reportValidity() && test(wanted())));
  return node;
}

async function addBackup(backup, added) {
  const { messages } = await post("add-backup", backup);
  toast(prose(messages.at(-1)));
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
