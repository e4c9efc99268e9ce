// The settings of a bucket, on one page. Each section says what is set, and lets those who have the right change it.

import { get } from "./api.js";
import { lockText } from "./details.js";
import { folderLink } from "./links.js";
import { mirrorButtons, mirrorState } from "./mirrors.js";
import { makePublic, postAgreed, publicLines } from "./public.js";
import {
  UNITS, button, copyable, count, dialog, duration, exactDate, field, fill, h, meter, named, number, option, size,
  unitOf,
} from "./ui.js";

const SECTIONS = [access, cors, redundancy, history, snapshots, versioning, locks, quota, expiry, events, mirrors];
const AFTER_DELETION = [history, snapshots];
const WHO = {
  admin: "Ask an admin to change this.",
  manage: "Ask an admin to change this, or for the right manage.",
  write: "Ask an admin to change this, or for the right write.",
  delete: "Ask an admin to change this, or for the right delete.",
};

export async function settingsPage(root, signal, path) {
  const folder = path.replace(/\/?$/, "/");
  async function reload() {
    const bucket = { folder, reload, ...(await get("settings", { folder })) }, { usage } = bucket;
    fill(root, h("div.stack.settings", {},
      h("h1.path", {}, h("a", { href: folderLink("") }, "Files"), " / ",
        h("a", { href: folderLink(folder) }, named(folder.slice(0, -1))), " / Settings"),
      bucket.exists ? h("p.soft", {}, `This bucket holds ${size(usage.bytes)}.`)
        : h("p", {}, "This bucket does not exist now. Only its history and its snapshots are kept."),
      h("div", {}, (bucket.exists ? SECTIONS : AFTER_DELETION).map((describe) => section(describe(bucket), bucket.may)))));
  }
  await reload();
}

function section({ title, right, content, actions }, may) {
  return h("section", { "aria-label": title }, h("h2", {}, title),
    h("div.stack.tight", {}, content, right && !may[right] && h("small", {}, WHO[right])),
    h("div.row", {}, may[right] && actions));
}

const note = (...text) => h("p.soft", {}, text);
const value = (...text) => h("p", {}, text);

/** Make a change and show the page anew. `title` and `verb` are for the gateway's question, if it has one. */
async function change(bucket, route, body, title = "", verb = "") {
  const isMade = await postAgreed(route, { folder: bucket.folder, ...body }, title, verb);
  if (isMade) await bucket.reload();
  return isMade;
}

/** A number and its unit. */
function ageField(label, name, ms, required = false) {
  const [, chosen, length] = unitOf(ms);
  return h("div.age", {},
    field(label, { type: "number", name, min: 0, step: "any", value: ms ? ms / length : "", required }),
    h("select", { name: `${name}-unit`, "aria-label": `Unit of: ${label}` },
      UNITS.map(([word, unit]) => h("option", { value: unit, selected: unit === chosen }, `${word}s`))));
}

/** What was entered in an ageField, as in "30d", or "" for nothing. */
const ageOf = (values, name) => (Number(values[name]) ? Number(values[name]) + values[`${name}-unit`] : "");

// ---- the sections

function access(bucket) {
  const lines = publicLines(bucket.public, bucket.folder, bucket.may.manage && bucket.reload);
  return {
    title: "Public access", right: "manage",
    content: lines.length ? [lines, note("All else needs a key.")] : value("Private. Every file needs a key."),
    actions: button("Make public", () => makePublic(bucket.folder, bucket.reload)),
  };
}

function cors(bucket) {
  const { rules, origins } = bucket.cors;
  const save = (values) => change(bucket, "cors", values, "Replace the rules?", "Replace");
  const edit = () => dialog("Allow other sites", [
    field("Sites, as in https://app.example.org; * for all",
      { name: "origins", value: (origins ?? rules.flatMap((rule) => rule.origins)).join(", "), required: true }),
    note("Separate several by commas. What is not public still needs a key or a signed link."),
  ], "Save", save);
  return {
    title: "Other sites (CORS)", right: "write",
    content: !rules.length ? value("Scripts on other sites cannot use this bucket.")
      : origins?.includes("*") ? value("Pages of every site may use this bucket.")
      : rules.map((rule) => value("Pages of ", named(rule.origins.join(", ")), ` may ${rule.methods.join(", ")}.`)),
    actions: [button("Change", edit), rules.length > 0 && button("Turn off", () => save({ origins: "" }))],
  };
}

const schemeName = ({ name, coded }) => (coded ? `Erasure code ${name}` : name);

/**
 * Describe the space that a scheme takes. With a code the total is a lower bound, because small files keep whole
 * copies.
 */
function schemeCost({ overhead, coded, disks, machines }, bytes) {
  const total = bytes ? `, ${coded ? "at least " : ""}${size(Math.round(bytes * overhead))}` : "";
  const space = `${Number(overhead.toFixed(2))}× the space${total}`;
  const lost = count(disks, "disk") + (machines ? ` or ${count(machines, "machine")}` : "");
  return `${disks ? `Survives the loss of ${lost}` : "Survives no lost disk"}. Takes ${space}.`;
}

function redundancy(bucket) {
  const { scheme, own, disks, waiting, obstacle } = bucket.redundancy;
  return {
    title: "Redundancy", right: "admin",
    content: [
      value(schemeName(scheme), !own && ", the cluster's default"),
      note(schemeCost(scheme, bucket.usage.space), scheme.limits && ` ${scheme.limits}`),
      disks < scheme.pieces && h("p.error", {}, `That needs ${scheme.pieces} disks, and only ${disks} are in service. `,
        h("a", { href: "#/" }, "See how safe the files are now")),
      waiting > 0 &&
        note(`In the whole cluster ${size(waiting)} wait for their conversion`, obstacle && `: ${obstacle}`, "."),
    ],
    actions: button("Change", () => chooseScheme(bucket)),
  };
}

function chooseScheme(bucket) {
  const { scheme, own, offered, default: usual } = bucket.redundancy;
  const radio = (each, word, checked, label) =>
    option({ type: "radio", name: "scheme", value: word, checked, required: true }, label,
      schemeCost(each, bucket.usage.space));
  dialog("Redundancy", [
    h("fieldset", {}, h("legend.unseen", {}, "Scheme"),
      radio(usual, "", !own, `The cluster's default, now ${usual.name}`),
      offered.map((each) => radio(each, each.word, own && each.word === scheme.word, schemeName(each)))),
    note("Stored files are converted in the background. With an erasure code, small files keep whole copies.",
      [...new Set(offered.map((each) => each.limits))].map((limits) => limits && ` ${limits}`)),
  ], "Save", (values) => change(bucket, "redundancy", values, "Lower the redundancy?", "Lower it"));
}

/**
 * Say how a setting of a bucket stands to the default of all buckets. `usual` is that default in words, or "" if there
 * is none. `inherit` makes the bucket follow it again.
 */
function defaultNote(bucket, isInherited, usual, inherit) {
  if (!usual) return null;
  if (isInherited) return note("This is the default of all buckets, and changes with it.");
  return note(`This bucket does not follow the default of all buckets (${usual}). `,
    bucket.may.admin && button("Use the default", inherit, "bare"));
}

/** The lines of a dialog that say what a change does to inheriting, and how to set the default instead. */
function forAllBuckets(isInherited, command) {
  const consequence = isInherited && "After a change here, this bucket no longer follows the default. ";
  return [note(consequence, "This command sets the default of all present and future buckets:"), copyable(command)];
}

function history(bucket) {
  const { window_ms, trash_ms, complete_from, past, inherits, default: usual } = bucket;
  const inherit = () => change(bucket, "inherit-window", {}, "Keep less?", "Keep less");
  const edit = () => dialog("History", [
    ageField("Keep every change for", "keep", window_ms),
    note("Leave it empty to rely on the trash alone. Unlike the trash, this never yields to a full disk."),
    forAllBuckets(inherits.window && usual.window_ms > 0, "dfs history set / --keep 30d"),
  ], "Save", (values) => change(bucket, "window", { keep: ageOf(values, "keep") }, "Keep less?", "Keep less"));
  const trash = trash_ms ? `The trash keeps deleted and replaced files for up to ${duration(trash_ms)}.`
    : "The trash is off.";
  return {
    title: "History", right: "admin",
    content: [
      value(window_ms ? `Every change is kept for ${duration(window_ms)}.` : trash),
      defaultNote(bucket, inherits.window, usual.window_ms ? duration(usual.window_ms) : "", inherit),
      note(`You can go back to any moment since ${exactDate(complete_from)}.`,
        past.held > 0 && ` History and snapshots hold ${size(past.held_bytes)}.`),
    ],
    actions: button("Change", edit),
  };
}

const period = (every_ms) => duration(every_ms).replace(/^1 /, "");

function snapshots(bucket) {
  const usual = bucket.default.schedules
    .map(({ every_ms, count: kept }) => `the last ${number(kept)}, one every ${period(every_ms)}`).join("; ");
  const inherit = () => change(bucket, "inherit-schedules", {}, "Keep fewer snapshots?", "Keep fewer");
  const end = (every_ms) => change(bucket, "schedule", { every: `${every_ms}ms`, count: 0 });
  const schedules = bucket.schedules.map(({ every_ms, count: kept, after_rounds }) => h("p.row", {},
    `One every ${period(every_ms)}; the last ${number(kept)} are kept.`,
    after_rounds && " Each waits for the mirror to finish a round.",
    bucket.may.admin && [
      button("Change", () => editSchedule(bucket, { every_ms, count: kept }), "bare"),
      button("Remove", () => end(every_ms), "bare"),
    ]));
  return {
    title: "Snapshots", right: "admin",
    content: [
      schedules.length ? schedules : usual && value("No schedule."),
      defaultNote(bucket, bucket.inherits.schedules, usual, inherit),
      bucket.snapshots.length
        ? h("ul.versions.scrolling", {}, bucket.snapshots.map((each) => snapshotRow(bucket, each)))
        : [!schedules.length && !usual && value(bucket.may.admin ? "None." : "None that you may open."),
          note("A snapshot keeps one moment of the bucket. It copies nothing.")],
    ],
    actions: bucket.exists && [
      button("Take one", () => takeSnapshot(bucket)),
      button("Schedule", () => editSchedule(bucket)),
    ],
  };
}

function snapshotRow(bucket, { label, at, lock }) {
  const remove = () =>
    change(bucket, "delete-snapshot", { label }, ["Delete the snapshot ", named(label), "?"], "Delete");
  return h("li.row", {},
    h("div.grow", {}, h("p", {}, h("a", { href: folderLink(bucket.folder, label) }, named(label))),
      h("small", {}, exactDate(at), lock && ` · ${lockText(lock)}`)),
    bucket.may.admin && button("Delete", remove, "bare"));
}

function takeSnapshot(bucket) {
  const label = `snap-${new Date().toISOString().slice(0, 19).replace(/[-:]/g, "").replace("T", "-")}`;
  dialog("Take a snapshot", field("Name", { name: "label", value: label, required: true, dir: "auto" }), "Take it",
    (values) => change(bucket, "snapshot", values));
}

/** The dialog that adds a schedule, or changes the `present` one. */
function editSchedule(bucket, present) {
  const schedule = present ?? { every_ms: 86400000, count: 30 }, instead_of = present ? `${present.every_ms}ms` : "";
  dialog("Take snapshots regularly", [
    ageField("One every", "every", schedule.every_ms, true),
    field("Keep the last", { type: "number", name: "count", min: 1, value: schedule.count, required: true }),
    !present && bucket.schedules.length > 0 && note("Another period adds a schedule. The present ones stay."),
    forAllBuckets(bucket.inherits.schedules && bucket.schedules.length > 0,
      "dfs snapshot schedule / --every 1d --count 30"),
  ], "Save", (values) => change(bucket, "schedule",
    { every: ageOf(values, "every"), count: Number(values.count), instead_of }, "Change the schedule?", "Change it"));
}

function versioning(bucket) {
  const isOn = bucket.versioning === "enabled", { versions, version_bytes } = bucket.past;
  const explained = "S3 versions keep each replaced and deleted file until it is erased. They count for the quota.";
  const verb = isOn ? "Suspend" : "Turn on";
  const edit = () => dialog(`${verb} versioning?`,
    value(isOn ? "Uploads then make no new versions. The versions that were made while it was on stay. "
      + "But an upload or a delete replaces the version of that name that was stored while it was off or suspended."
      : `${explained} Versioning can be suspended later, but not turned off.`),
    verb, () => change(bucket, "versioning", { on: !isOn }));
  return {
    title: "Versioning", right: bucket.locking ? "" : "manage",
    content: [
      value({ off: "Off.", enabled: "On.", suspended: "Suspended. No new versions are made." }[bucket.versioning],
        bucket.locking && " It stays on, because this bucket allows locks."),
      note(versions ? `Older versions and delete markers: ${number(versions)}, with ${size(version_bytes)}.`
        : explained),
    ],
    actions: button(verb, edit),
  };
}

function locks(bucket) {
  const { locking } = bucket;
  const state = !locking ? "Off." : locking.default_ms
    ? `Each new version is locked in ${locking.mode} mode for ${duration(locking.default_ms)}.`
    : "Allowed. A version is locked only if its writer asks for that.";
  return {
    title: "Lock", right: "manage",
    content: [value(state), note("A locked version cannot be erased before its date.")],
    actions: button(locking ? "Change" : "Turn on", () => chooseLock(bucket)),
  };
}

function chooseLock(bucket) {
  const { mode = "governance", default_ms } = bucket.locking ?? {};
  const radio = (word, ...text) =>
    option({ type: "radio", name: "mode", value: word, checked: word === mode }, ...text);
  dialog("Lock new versions", [
    h("fieldset", {}, h("legend.unseen", {}, "Mode"),
      radio("governance", "Governance", "Whoever has the right manage can remove a lock early."),
      radio("compliance", "Compliance", "Nobody can remove a lock early, not even an admin."),
      radio("none", "Only on request", "Programs can lock the versions that they write.")),
    ageField("Lock each for", "length", default_ms || 30 * 86400000),
  ], "Save", (values) =>
    change(bucket, "locking", { mode: values.mode, length: ageOf(values, "length") }, "This cannot be undone", "Lock"));
}

/** How much of its quota a bucket has used. */
export function quotaMeter({ bytes, counted, quota: limit }) {
  return h("div", {}, `${size(counted)} of ${size(limit)} used`,
    meter(counted / (limit || 1), counted > 0.9 * limit ? "full" : ""),
    counted > bytes && h("small", {}, `Older versions take ${size(counted - bytes)} of that.`));
}

function quota(bucket) {
  const { usage } = bucket, limit = usage.quota === null ? "" : size(usage.quota);
  const edit = () => dialog("Quota",
    field("At most, as in 50 GiB; empty for no limit", { name: "quota", value: limit }),
    "Save", (values) => values.quota === limit || change(bucket, "quota", values));
  return {
    title: "Quota", right: "admin",
    content: limit ? quotaMeter(usage) : value("No limit."),
    actions: button("Change", edit),
  };
}

function expiry(bucket) {
  const rules = bucket.expiry?.map((rule) => h("p.row", {},
    h("span", {}, "In ", named(rule.prefix), ` ${expiryText(rule)}`,
      rule.only && [", if they are ", named(rule.only)], !rule.enabled && " (switched off)", "."),
    bucket.may.delete && [
      button("Change", () => editExpiry(bucket, rule), "bare"),
      button("Remove", () =>
        change(bucket, "expiry", { prefix: rule.prefix, rule: rule.name, after: "", versions_after: "" }), "bare"),
    ]));
  return {
    title: "Expiry", right: "delete",
    content: !rules ? note("You may not see these rules.")
      : rules.length ? rules : value("Files stay until someone deletes them."),
    actions: button("Add a rule", () => editExpiry(bucket)),
  };
}

function expiryText({ after_ms, uploads_after_ms, older_after_ms, keep_older, lone_markers, keeps_only_newest }) {
  return [
    after_ms && `files are deleted after ${duration(after_ms)}`,
    uploads_after_ms && `unfinished uploads are aborted after ${duration(uploads_after_ms)}`,
    older_after_ms && `older versions are erased${keeps_only_newest ? "" : ` after ${duration(older_after_ms)}`}`,
    older_after_ms && keep_older && `the newest ${keep_older} older versions stay`,
    lone_markers && !older_after_ms && "delete markers go with the last version",
  ].filter(Boolean).join(", ");
}

function editExpiry(bucket, rule) {
  const hasVersions = bucket.versioning !== "off" || rule?.older_after_ms > 0;
  const versionsAge = rule && !rule.keeps_only_newest ? rule.older_after_ms : 0;
  dialog("Delete old files", [
    rule && !rule.enabled && note("This rule is switched off, and stays so."),
    field("In the folder",
      { name: "prefix", value: rule?.prefix ?? bucket.folder, readonly: !!rule, required: true, dir: "auto" }),
    ageField("Delete files that are older than", "after", rule?.after_ms ?? 0, !hasVersions),
    hasVersions && ageField("Erase older versions after", "versions", versionsAge),
    rule ? rule.only && note("Only if they are ", named(rule.only), ".") : [
      field("Only with these tags, as in kind=draft, team=web (optional)", { name: "tags", dir: "auto" }),
      field("Only if larger than, as in 100 MiB (optional)", { name: "larger_than" }),
      field("Only if smaller than (optional)", { name: "smaller_than" }),
    ],
  ], "Save", (values) => {
    const prefix = rule?.prefix ?? values.prefix.replace(/\/?$/, "/");
    const ages = { after: ageOf(values, "after"), versions_after: ageOf(values, "versions") };
    const { tags, larger_than, smaller_than } = values;
    const body = { prefix, rule: rule?.name ?? "", ...ages, tags, larger_than, smaller_than };
    if (!body.after && !body.versions_after) throw new Error("Enter an age above 0.");
    return change(bucket, "expiry", body, "Apply the rule?", "Apply it");
  });
}

function events(bucket) {
  const kind = (name, checked, label) => option({ type: "checkbox", name, checked }, label);
  const add = () => dialog("Send events to a webhook", [
    field("Name of the target", { name: "target", required: true }),
    note("An admin adds targets on the page Notifications."),
    h("fieldset", {}, h("legend.unseen", {}, "Events"),
      kind("put", true, "New files"), kind("delete", true, "Deletes"), kind("tag", false, "Changes of tags")),
    field("Only names that begin with (optional)", { name: "prefix", dir: "auto" }),
    field("Only names that end with (optional)", { name: "suffix", dir: "auto" }),
  ], "Add", ({ target, prefix, suffix, ...kinds }) =>
    change(bucket, "event-rule", { target, prefix, suffix, events: Object.keys(kinds).join() }));
  const rules = bucket.events.map((rule) => h("p.row", {},
    h("span", {}, named(rule.target), ` gets ${rule.events.replaceAll(",", ", ")} of `,
      rule.prefix || rule.suffix ? named(`${rule.prefix}*${rule.suffix}`) : "all files", "."),
    bucket.may.manage &&
      button("Remove", () => change(bucket, "remove-event-rule", rule, "Remove the rule?", "Remove"), "bare")));
  return {
    title: "Events", right: "manage",
    content: rules.length ? rules : value("No webhook is told of changes."),
    actions: button("Send events", add),
  };
}

function mirrors(bucket) {
  const add = () => dialog("Add a mirror", [
    field("Name", { name: "name", value: "offsite", required: true }),
    field("User who may run it besides admins (optional)", { name: "user" }),
    note("Next you get the command that does the copying. It names the target, so no key of the target is kept here."),
  ], "Add", (values) => change(bucket, "mirror", values));
  return {
    title: "Mirror", right: "admin",
    content: [
      h(bucket.backup.is_alarming && !bucket.exempt ? "p.error" : "p", {}, bucket.backup.text),
      bucket.exempt && note("This bucket is marked as needing no backup."),
      bucket.mirrors.map((mirror) => mirrorLines(bucket, mirror)),
      bucket.may.admin && value(h("a", { href: "#/backup" }, "Backups of all buckets")),
    ],
    actions: [
      button("Add a mirror", add),
      button(bucket.exempt ? "Needs a backup" : "Needs no backup",
        () => change(bucket, "exempt", { on: !bucket.exempt })),
    ],
  };
}

function mirrorLines(bucket, mirror) {
  const isOwn = mirror.folder === bucket.folder;
  return h("div.stack.tight", {}, mirrorState(mirror),
    isOwn && !mirror.target && [
      note("Run this on a machine that reaches both sides, and keep it running:"),
      copyable(`dfs mirror run ${mirror.name} s3://BUCKET/PREFIX --no-encrypt`),
    ],
    isOwn && bucket.may.admin && h("div.row", {}, mirrorButtons(mirror, bucket.reload)));
}
