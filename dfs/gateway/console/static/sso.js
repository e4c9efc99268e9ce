// Single sign-on: the way to a provider and back. Only this tab knows the seed of its attempt.

import { post } from "./api.js";
import { button, fill, h } from "./ui.js";

const SEED = "dfs-sign-on";
const redirectOf = (provider) => new URL(`sso/${provider}`, location.href).href;

/** A button for each provider. There are none while the cluster is away, and keys work without them. */
export function providerButtons() {
  const row = h("div.stack", { hidden: true });
  post("sso-providers").then(({ providers }) => {
    fill(row, providers.map((name) => button(`Sign in with ${name}`, () => leaveFor(name), "primary")));
    row.hidden = !providers.length;
  }, () => row.remove());
  return row;
}

async function leaveFor(provider) {
  const { url, seed } = await post("sso-begin", { provider, redirect: redirectOf(provider) });
  sessionStorage.setItem(SEED, seed);
  location.assign(url);
}

/** The arguments to sign in with, if a provider has just sent the browser back. */
export function providerAnswer() {
  const [, provider, response] = location.hash.match(/^#sso=([\w-]+)&(.*)/) ?? [];
  if (!provider) return null;
  const seed = sessionStorage.getItem(SEED) ?? "";
  sessionStorage.removeItem(SEED);
  return { provider, response, seed, redirect: redirectOf(provider) };
}
