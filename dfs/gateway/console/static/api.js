// Calls to the gateway. A failure is an Error with a message for people and the HTTP status.

/** The session of the signed-in user: name, admin, the token that each change carries, and the gateway's address. */
export const session = {};

const NOT_KEPT = "The sign-in was accepted, but its cookie did not come back. "
  + "Allow cookies for this site, then sign in again. A proxy must pass them on.";

export const url = (name, query = {}) => `api/${name}?${new URLSearchParams(query)}`;

export function failure(status, sentence) {
  if (status === 401 && session.name) location.reload();
  const message = sentence?.trim() || "The gateway does not answer. Check that it is running, then try again.";
  return Object.assign(new Error(message), { status });
}

export async function request(address, options = {}) {
  const response = await fetch(address, options).catch(() => Promise.reject(failure(0)));
  if (!response.ok) throw failure(response.status, await response.text());
  return response;
}

export async function get(name, query, seconds = 60) {
  return (await request(url(name, query), { signal: AbortSignal.timeout(1000 * seconds) })).json();
}

export async function post(name, body = {}) {
  const headers = { "X-Dfs-Token": session.token ?? "" };
  return (await request(url(name), { method: "POST", headers, body: JSON.stringify(body) })).json();
}

/** Sign in, and return the session. It is asked for again, because a browser drops a cookie without a word. */
export async function signIn(proof) {
  await post("login", proof);
  return get("session").catch((error) => {
    throw error.status === 401 ? failure(401, NOT_KEPT) : error;
  });
}
