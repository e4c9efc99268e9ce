// A certified OpenID provider for browser_sso.py: node provider.mjs FOLDER_OF_NPM ISSUER REDIRECT
// Any password is right. A person's one group is the part of the name after the dot.

import { createRequire } from "node:module";

const [folder, issuer, redirect] = process.argv.slice(2);
const { default: Provider } = await import(createRequire(`${folder}/`).resolve("oidc-provider"));

const provider = new Provider(issuer, {
  clients: [{
    client_id: "dfs",
    client_secret: "a secret: 100%",
    redirect_uris: [redirect],
    grant_types: ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code"],
  }, {
    client_id: "job", client_secret: "job", grant_types: ["client_credentials"], response_types: [],
  }],
  claims: { profile: ["preferred_username"], groups: ["groups"] },
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({ sub, preferred_username: sub.split(".")[0], groups: sub.split(".").slice(1) }),
  }),
  pkce: { required: () => true },
  features: {
    deviceFlow: { enabled: true },
    clientCredentials: { enabled: true },
    resourceIndicators: { getResourceServerInfo: () => ({ scope: "", audience: "dfs", accessTokenFormat: "jwt" }) },
  },
});

// Its pages would load a font from the internet.
provider.use(async (context, next) => {
  await next();
  if (typeof context.body === "string") context.body = context.body.replace(/@import url\(.*?\);/g, "");
});

const { hostname, port } = new URL(issuer);
provider.listen(port, hostname, () => console.log("listening"));
