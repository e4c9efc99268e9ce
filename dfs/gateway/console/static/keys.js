// Shows a new key as each tool takes it, and makes temporary keys.

import { post, session } from "./api.js";
import { button, choice, copyable, date, dialog, fill, h } from "./ui.js";

/** Only a temporary key has a token. */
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

export function temporaryKeys() {
  dialog("Temporary keys", [
    h("p", {}, "They let a program use your files. They cannot manage anything."),
    choice("They end after", "seconds", [[3600, "1 hour"], [43200, "12 hours"], [604800, "7 days"]]),
    h("p.soft", {}, "They end sooner if your own key, or your sign-in with a provider, expires."),
  ], "Make keys", async ({ seconds }) => {
    const made = await post("temporary-key", { seconds: Number(seconds) });
    keyDialog("Your temporary keys", `They work until ${date(made.until)}.`, made);
  });
}
