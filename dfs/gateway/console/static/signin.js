// The page for signing in. On a connection that is not encrypted it leads to HTTPS before it asks for a secret.

import { get, post, signIn } from "./api.js";
import { providerButtons } from "./sso.js";
import { copyable, field, fill, form, h, prose } from "./ui.js";

/** End the session. If the cluster could not record that, the page for signing in says so. */
export async function signOut() {
  const { note } = await post("logout");
  if (note) sessionStorage.setItem("signed-out", note);
  history.replaceState(null, "", "#/");  // the next user begins at their own first page
  location.reload();
}

/** Build the page. `problem` is why the last try failed, and `enter` gets the new session. */
export function signInPage(problem, enter) {
  problem ||= sessionStorage.getItem("signed-out");
  sessionStorage.removeItem("signed-out");
  const byKey = form([
    field("Access key", { name: "key", autocomplete: "username" }),
    field("Secret key, or only your login line",
      { name: "secret", type: "password", required: true, autocomplete: "current-password" }),
  ], "Sign in", async (values) => enter(await signIn(values)));
  const byCommand = [h("p", {}, "On the server, this prints a link that signs you in:"), copyable("dfs console")];
  return h("div.stack.narrow.sign-in", {},
    h("h1", {}, "Sign in"),
    h("p.error", {}, problem && prose(problem)),
    isSecureContext
      ? [providerButtons(), byCommand, h("p", {}, "Or use the key that you were given."), byKey]
      : [wayToHttps(), byCommand, withoutEncryption(providerButtons(), byKey)]);
}

function wayToHttps() {
  const way = h("div.stack");
  get("https").then(({ url, host, port, note }) => {
    const address = url ?? (port && `https://${host || location.hostname}:${port}${location.pathname}`);
    fill(way,
      address && h("div.row", {}, h("a.button.primary", { href: address + location.hash }, "Continue with HTTPS")),
      port && h("p.soft", {}, prose("The browser may warn that it does not know the certificate. "
        + "`dfs console` prints its fingerprint. If the browser shows the same one, choose \"Advanced\" and go on.")),
      note && h("p", {}, prose(note)));
  }, (error) => fill(way, h("p.error", {}, error.message)));
  return [h("p", {}, "This connection is not encrypted."), way];
}

/** The ways in that send a secret or get a session in the clear. A VPN may make that safe, so they stay possible. */
function withoutEncryption(...ways) {
  return h("details", {}, h("summary", {}, "Sign in without encryption"),
    h("div.stack", {}, h("p.error", {}, "Others on the network could read your secret key and your files."), ways));
}
