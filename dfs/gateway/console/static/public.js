// Public access without a key: the tags that show it, and the dialog that changes it.

import { onlyHere } from "./actions.js";
import { get, post, session } from "./api.js";
import { publicAddress } from "./links.js";
import { agree, button, copyable, dialog, field, h, named, option, tag, toast } from "./ui.js";

const RIGHTS = {
  read: ["Download files", "Whoever knows a file's address can read it."],
  list: ["List the names", "Whoever knows the folder can see what is in it."],
  write: ["Upload and replace files"],
  delete: ["Delete files"],
};
const words = new Intl.ListFormat("en-GB");

export const publicRules = async () => (await get("public")).rules;
export const isReadable = (rules, name) =>
  rules.some(({ prefix, rights }) => name.startsWith(prefix) && rights.includes("read"));

/** The mark of a file or folder that is public, or that has something public in it. */
export function publicTag(rules, name) {
  if (rules.some(({ prefix }) => name.startsWith(prefix))) return tag("public", "public");
  return name.endsWith("/") && rules.some(({ prefix }) => prefix.startsWith(name)) && tag("partly public", "public");
}

/** One line for each rule that covers this folder or lies in it. With `then` the rule can be changed there. */
export function publicLines(rules, folder, then) {
  return rules.filter(({ prefix }) => prefix.startsWith(folder) || folder.startsWith(prefix)).map((rule) =>
    h("p.row", {},
      h("span", {}, tag("public", "public"), ` Anyone may ${words.format(rule.rights)} in `, named(rule.prefix)),
      then && [
        button("Change", () => makePublic(rule.prefix, then, rule.rights), "bare"),
        button("Make private", () => makePrivate(rule.prefix, then), "bare"),
      ]));
}

/** Post a change of a setting. The user answers the gateway's question, if any. Returns whether it is made. */
export async function postAgreed(route, body, title, verb) {
  const { ask } = await post(route, body);
  if (!ask) return true;
  if (!(await agree(title, h("p", {}, ask), verb))) return false;
  await post(route, { ...body, confirmed: true });
  return true;
}

/** The dialog that makes a prefix public. With the `rights` of a rule that exists, it changes that rule. */
export function makePublic(prefix, then, rights) {
  const boxes = Object.entries(RIGHTS).map(([name, [label, note]]) =>
    option({ type: "checkbox", name, checked: (rights ?? ["read"]).includes(name) }, label, note));
  dialog(rights ? "Change what is public" : "Make public", [
    field("Folder", { name: "folder", value: prefix, required: true, readonly: !!rights, dir: "auto" }),
    h("fieldset", {}, h("legend", {}, "Without a key, anyone who reaches the gateway may"), boxes),
    !rights && h("p.soft", {}, "This covers all files in the folder, also those that are stored later.",
      " For all names that begin alike, end with *, as in photos/2026-*."),
  ], rights ? "Save" : "Make public", async ({ folder, ...ticked }) => {
    const body = { prefix: rights ? prefix : prefixOf(folder), rights: Object.keys(ticked).join(",") };
    if (rights) body.is_change = "yes";
    if (!body.rights) throw new Error("Tick at least one thing that anyone may do.");
    if (!(await postAgreed("public", body, "Change what anyone may do?", "Allow it"))) return false;
    toast([named(body.prefix), " is public"]);
    await then();
    if (!rights) showAddress(body.prefix);
  });
}

const prefixOf = (typed) => (typed.endsWith("*") ? typed.slice(0, -1) : typed.replace(/\/?$/, "/"));

function showAddress(prefix) {
  const address = publicAddress(session.endpoint, prefix);
  dialog([named(prefix), " is public"], [
    h("p", {}, "The address of each file begins like this, and goes on with the file's name:"),
    copyable(address),
    h("p.soft", {}, "Open a file under Files to copy its whole address."),
    onlyHere(address),
  ]);
}

async function makePrivate(prefix, then) {
  const { wider } = await post("public", { prefix, rights: "" });
  const left = wider.map((rule) => [` Anyone may still ${words.format(rule.rights)} in all of `, named(rule.prefix), "."]);
  toast(left.length ? ["The rule of ", named(prefix), " is removed.", left]
    : [named(prefix), " and all below it is private again"]);
  await then();
}
