// The page of admins: users with their rights and keys, groups, policies, buckets with their quotas.

import { newFolder } from "./actions.js";
import { get, post } from "./api.js";
import { keyDialog, keyRows, newKey } from "./keys.js";
import { folderLink, settingsLink } from "./links.js";
import { makePublic, publicLines, publicRules, publicTag } from "./public.js";
import { quotaMeter } from "./settings.js";
import {
  button, cells, choice, dialog, field, fill, h, named, prose, size, table, tag, toast,
} from "./ui.js";

const RIGHTS = { read: 1, list: 4, write: 2, delete: 8, manage: 16 };
const PRESETS = [[15, "read, write and delete"], [7, "read and write"], [5, "read only"]];
let root, current;

export async function accessPage(element) {
  root = element;
  await load();
}

async function load() {
  const rules = await publicRules(), exposed = publicLines(rules, "", load);
  const { users, groups, policies, buckets, more } = await get("access");
  const focused = document.activeElement.ariaLabel;
  const user = users.find((each) => each.name === current) ?? users[0];
  const rights = user && !role(user) && await get("rights", { name: user.name });
  const open = async (name) => {
    current = name;
    await load();
    root.querySelector(".chosen-user h2")?.scrollIntoView({ block: "nearest" });  // on a phone it lies below the list
  };
  fill(root, h("h1.unseen", {}, "Access"), h("div.access", {},
    h("div.stack", {},
      h("div.row", {}, h("h2", {}, "Users"), button("New user", newUser, "primary")),
      table(["Name", "May use"], users.map((each) => h(each === user ? "tr.chosen" : "tr", {}, cells(
        [button(each.name, () => open(each.name), "bare"), each.disabled && tag("disabled")],
        role(each) || [each.rules.map((rule) => h("div", {}, place(rule))),
          each.policies.map((policy) => h("div", {}, `policy ${policy}`)),
          each.groups.map((group) => h("div", {}, `group ${group}`))]))))),
    user && userDetails(user, policies, rights),
    h("div.stack", {},
      h("div.row", {}, h("h2", {}, "Groups"), button("New group", newGroup)),
      groups.length ? table(["Name", "Members", "Policies"], groups.map((each) => groupRow(each, users, policies)))
        : h("p.soft", {}, "There are none yet."),
      h("div.row", {}, h("h2", {}, "Buckets"), button("New bucket", () => newFolder("", load))),
      buckets.length ? table(["Name", "Stored", "Quota"], buckets.map((each) => bucketRow(each, rules)))
        : h("p.soft", {}, "There are none yet."),
      more && h("p.soft", {}, "There are more: dfs du shows all."),
      h("div.row", {}, h("h2", {}, "Public access"), button("Make public", () => makePublic("", load))),
      exposed.length ? exposed : h("p.soft", {}, "Nothing is public."),
      h("div.row", {}, h("h2", {}, "Policies"), button("New policy", () => editPolicy())),
      table(["Name", "Allows"], policies.map(policyRow)))),
    h("datalist", { id: "buckets" }, buckets.map((each) => h("option", { value: each.folder }))));
  if (focused) root.querySelector(`[aria-label="${CSS.escape(focused)}"]`)?.focus();
}

const change = (action, body) => post(action, body).finally(load);
const role = (user) => (user.admin && "everything, as an admin") || (user.gateway && "everything, as a gateway")
  || (user.is_invitation && "nothing but let one new machine join, as an invitation");
const place = ({ prefix }) => (prefix ? named(prefix.endsWith("/") ? prefix : `${prefix}*`) : "all files");
const ruleFields = () => [
  field("Bucket or folder", { name: "folder", list: "buckets", placeholder: "empty: all files" }),
  choice("May", "rights", PRESETS),
];
const ruleOf = ({ folder, rights }) =>
  ({ prefix: folder.trim() && folder.trim().replace(/\/?$/, "/"), rights: Number(rights) });

function bucketRow(bucket, rules) {
  const { folder, bytes, quota, in_s3, exists } = bucket;
  const limit = quota === null ? "" : size(quota);
  const edit = () => dialog(["Quota of ", named(folder)],
    field("At most, as in 50 GiB; empty for no limit", { name: "quota", value: limit }),
    "Save", (values) => values.quota !== limit && change("quota", { folder, ...values }));
  return h("tr", {}, cells(
    [h("a", { href: folderLink(folder) }, named(folder)), " ", publicTag(rules, folder),
      h("p", {}, h("small", {}, exists ? h("a", { href: settingsLink(folder) }, "Settings") : "Does not exist now")),
      !in_s3 && h("div.soft", {}, "S3 does not list this name")],
    limit ? quotaMeter(bucket) : size(bytes),
    button(limit || "Set a quota", edit, "bare")));
}

function policyRow(policy) {
  const { name, rights, built_in } = policy;
  const remove = () => dialog(`Delete the policy ${name}?`, h("p", {}, "That works only while nobody has it."),
    "Delete", () => change("remove-policy", { name }));
  return h("tr", {}, cells(
    built_in ? name
      : h("div.row.apart", {}, button(name, () => editPolicy(policy), "bare"), button("Delete", remove, "bare")),
    rights.length ? rights.map((line) => h("div", {}, line.replaceAll(",", ", "))) : "no files"));
}

function newGroup() {
  dialog("New group", field("Name", { name: "name", required: true }),
    "Create", ({ name }) => change("group", { name: name.trim(), step: "create", word: "" }));
}

function groupRow({ name, members, policies: own, disabled }, users, policies) {
  const step = (step, word = "") => change("group", { name, step, word });
  const list = (kind, present, all, add, drop) => {
    const others = all.filter((each) => !present.includes(each)).map((each) => [each, each]);
    const choose = () => dialog(`Add a ${kind} to ${name}`,
      choice(`Which ${kind}`, "word", [["", "choose one"], ...others]), "Add", ({ word }) => word && step(add, word));
    return [present.map((word) => h("div", {}, word, " ", button("Remove", () => step(drop, word), "bare"))),
      button(`Add a ${kind}`, choose, "bare")];
  };
  return h("tr", {}, cells(
    [h("div", {}, name, " ", disabled && tag("disabled")), disabled && h("div.soft", {}, "Its members are shut out."),
      button(disabled ? "Enable" : "Disable", () => step(disabled ? "enable" : "disable"), "bare"), " ",
      !members.length && button("Delete", () => step("remove"), "bare")],
    list("member", members, users.map((each) => each.name).filter((each) => each !== "admin"), "add", "drop"),
    list("policy", own, policies.map((each) => each.name), "attach", "detach")));
}

function editPolicy(policy) {
  const text = policy ? JSON.stringify(JSON.parse(policy.text), null, 1) : "";
  dialog(policy ? `The policy ${policy.name}` : "New policy", [
    !policy && field("Name", { name: "name", required: true }),
    h("label", {}, "One rule on each line, or an IAM document",
      h("textarea", { name: "text", rows: 12, required: true, placeholder: "reports/:read,list" }, text)),
    policy && h("p.soft", {}, "A change applies at once to everyone who has this policy."),
  ], "Save", (values) =>
    change("policy", { name: policy?.name ?? values.name.trim(), text: values.text, confirmed: Boolean(policy) }));
}

function attached({ name, policies: own }, policies) {
  const others = policies.filter((each) => !own.includes(each.name)).map((each) => [each.name, each.name]);
  const attach = () => dialog(`Attach a policy to ${name}`, choice("Policy", "policy", [["", "choose one"], ...others]),
    "Attach", ({ policy }) => policy && change("attach", { name, policy, on: true }));
  return [
    own.map((policy) => h("div.row", {}, h("span.grow", {}, `Policy ${policy}`),
      button("Detach", () => change("attach", { name, policy, on: false }), "bare"))),
    h("p", {}, button("Attach a policy", attach, "bare")),
  ];
}

/** What a user can really do. Rights with the same outcome and reason share a line. */
function outcomes({ places, more }) {
  const line = (same) => h("p", {}, same[0].allowed ? "May " : "May not ", same.map(({ right }) => right).join(", "),
    h("br"), h("small", {}, same[0].why));
  const lines = (rights) => [...Map.groupBy(rights, ({ allowed, why }) => allowed + why).values()].map(line);
  const where = (each) => (each.pattern ? named(each.pattern) : place(each));
  const rows = places.map((each) => h("tr", {}, cells(where(each), lines(each.rights))));
  return [
    h("h3", {}, "In effect"),
    places.length ? table(["In", "What, and why"], rows, "effect")
      : h("p.soft", {}, "No rule or policy gives a right to a whole folder."),
    more && h("p.soft", {}, prose("There are more folders. `dfs user why` tells the rights to any name.")),
  ];
}

/** Say whether a user has a right now. A change of the user's own rule may not decide that. */
async function outcomeOf(name, word, rule, isTicked) {
  const { places } = await get("rights", { name, prefix: rule.prefix });
  const { allowed = false, why } = places[0]?.rights.find(({ right }) => right === word) ?? {};
  const verb = allowed ? (isTicked ? "may" : "may still") : "may not";
  return [`${name} ${verb} ${word} in `, place(rule), allowed !== isTicked && why && `: ${why}`];
}

function userDetails(user, policies, rights) {
  const { name } = user;
  // One right at a time, so that a page that is out of date gives back nothing that another admin took away.
  const allow = (prefix, rights, on) => change("rights", { name, prefix, rights, on });
  const tick = (rule, word, bit) => h("input", {
    type: "checkbox", checked: (rule.rights & bit) > 0, "aria-label": `${word} in ${rule.prefix || "all files"}`,
    onchange: async ({ target: { checked } }) => {
      await allow(rule.prefix, bit, checked);
      toast(await outcomeOf(name, word, rule, checked), () => allow(rule.prefix, bit, !checked));
    },
  });
  const addRule = () => dialog(`Let ${name} use more`, ruleFields(), "Allow",
    (values) => change("rights", { name, ...ruleOf(values), on: true }));
  const remove = () => dialog(`Remove ${name}?`,
    h("p", {}, "Programs and links that use it stop working within seconds. Files stay."),
    "Remove", () => change("remove-user", { name }));
  const toggle = () => change("enable", { name, key: "", on: user.disabled });
  return h("section.stack.chosen-user", {},
    h("div.row.selection", {}, h("h2", {}, name),
      name !== "admin" && button(user.disabled ? "Enable" : "Disable", toggle, "bare"),
      name !== "admin" && button("Remove", remove, "bare")),
    role(user) ? h("p.soft", {}, `May do ${role(user)}.`) : [
      table(["In", ...Object.keys(RIGHTS)], user.rules.map((rule) => h("tr", {},
        cells(place(rule), ...Object.entries(RIGHTS).map(([word, bit]) => tick(rule, word, bit))))), "rights"),
      h("p", {}, button("Add a folder", addRule, "bare")),
      attached(user, policies),
      outcomes(rights),
    ],
    h("h3", {}, "Keys"),
    name === "admin" &&
      h("p.soft", {}, prose("Its first key comes from the cluster key. `dfs login --s3` prints it.")),
    keyRows(user, load),
    user.keys.length > 0 && h("p.soft", {}, "dfs does not record when a key was last used. ",
      "The audit log shows which key made each change."),
    h("p", {}, button("Add a key", () => newKey(name, load), "bare")));
}

function newUser() {
  const who = field("For whom or what", { name: "name", required: true, placeholder: "anna, nightly-backup" });
  dialog("New user", [who, ruleFields()], "Create", async (values) => {
    const name = values.name.trim(), made = await post("user", { name, ...ruleOf(values) });
    current = name;
    showKey(name, made);
  });
}

function showKey(name, made) {
  keyDialog(`The key of ${name}`, "The secret is shown only now.", made);
  load();
}
