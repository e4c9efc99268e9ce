// Lists, makes and revokes keys, and shows a new one as each tool takes it.

import { get, post, session } from "./api.js";
import { button, choice, copyable, date, dialog, field, fill, h } from "./ui.js";

/** Show a new key as each tool takes it. Only a temporary key has a token. */
export function keyDialog(title, note, { key, secret, login, token = "" }) {
  const { endpoint } = session;
  const tools = {
    aws: `export AWS_ACCESS_KEY_ID=${key}\nexport AWS_SECRET_ACCESS_KEY=${secret}\n` +
      (token && `export AWS_SESSION_TOKEN=${token}\n`) + `export AWS_ENDPOINT_URL=${endpoint}\naws s3 ls`,
    rclone: `rclone config create dfs s3 provider=Other \\\n  endpoint=${endpoint} \\\n` +
      (token && `  session_token=${token} \\\n`) +
      `  access_key_id=${key} \\\n  secret_access_key=${secret}\nrclone lsd dfs:`,
    Python: `import boto3\n\ns3 = boto3.client("s3", endpoint_url="${endpoint}",\n` +
      (token && `    aws_session_token="${token}",\n`) +
      `    aws_access_key_id="${key}",\n    aws_secret_access_key="${secret}")`,
    dfs: `export DFS_LOGIN='${login}'\ndfs ls`,
    ...(!token && { Browser: `${endpoint}/_console/\nAccess key: ${key}\nSecret key: ${secret}` }),
  };
  const lines = h("div"), tabs = Object.keys(tools).map((tool) => button(tool, () => {
    for (const tab of tabs) tab.ariaCurrent = tab.name === tool ? "true" : null;
    fill(lines, copyable(tools[tool]));
  }, "bare"));
  tabs[0].click();
  dialog(title, [h("p", {}, note), h("div.tabs", {}, tabs), lines], "I have it");
}

const keyNotes = ({ label, policy, disabled, at, until }) => [
  label, disabled && "disabled", policy && `within ${policy.includes(" ") ? "its own policy" : policy}`,
  until ? `expires ${date(until)}` : `made ${date(at)}`,
].filter(Boolean).join(", ");

export function keyRows({ name, keys }, reload) {
  const change = (action, body) => post(action, { name, ...body }).finally(reload);
  const revoke = (key, shown) => dialog(`Revoke ${shown}?`,
    h("p", {}, "Programs and links that use it stop working within seconds. Files stay."),
    "Revoke", () => change("revoke", { key }));
  return keys.map(({ key, chosen, ...terms }) => h("div.row", {}, h("code", {}, chosen || key),
    h("small.grow", {}, keyNotes(terms)),
    h("div.row", {},
      button(terms.disabled ? "Enable" : "Disable", () => change("enable", { key, on: terms.disabled }), "bare"),
      button("Revoke", () => revoke(key, chosen || key), "bare"))));
}

export function newKey(name, reload) {
  const days = [[0, "never"], [1, "after a day"], [30, "after 30 days"], [90, "after 90 days"], [365, "after a year"]];
  dialog(`New key for ${name}`, [
    field("For what", { name: "label", placeholder: "laptop" }),
    choice("It expires", "days", days),
    h("label", {}, "Limit it by one rule on each line, or by an IAM document; empty for all rights of the user",
      h("textarea", { name: "text", rows: 4, placeholder: "reports/:read,list" })),
  ], "Make key", async ({ label, days, text }) => {
    const made = await post("key", { name, label: label.trim(), seconds: 86400 * days, text });
    keyDialog(`The key of ${name}`, "The secret is shown only now.", made);
    reload();
  });
}

/** The page of everyone's own keys.  The cluster says why a sign-in may not manage lasting ones. */
export async function keysPage(root) {
  const reload = () => keysPage(root), own = await get("keys").catch((error) => ({ refused: error.message }));
  fill(root, h("h1.unseen", {}, "Keys"), h("div.stack", {},
    h("div.row", {}, h("h2", {}, "Your further keys"),
      own.keys && button("New key", () => newKey(own.name, reload), "primary")),
    own.keys?.length ? keyRows(own, reload) : h("p.soft", {}, own.refused ?? "There are none yet."),
    h("p", {}, button("Temporary keys", temporaryKeys))));
}

function temporaryKeys() {
  dialog("Temporary keys", [
    h("p", {}, "They let a program use your files. They cannot manage anything."),
    choice("They expire after", "seconds", [[3600, "1 hour"], [43200, "12 hours"], [604800, "7 days"]]),
    h("p.soft", {}, "They expire sooner if your own key, or your sign-in with a provider, expires."),
  ], "Make keys", async ({ seconds }) => {
    const made = await post("temporary-key", { seconds: Number(seconds) });
    keyDialog("Your temporary keys", `They work until ${date(made.until)}.`, made);
  });
}
