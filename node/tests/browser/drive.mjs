// An API that takes each person's own token, with `oidc-provider` as its provider.

import { generateKeyPairSync } from "node:crypto";
import http from "node:http";

import { PORTAL, Provider, SECRET, listen, page } from "./setup.mjs";

/** Starts both. Returns the API's URL, the provider, and `refuseOnce`, which makes the API answer its next request with 401. */
export async function drive() {
  const [ofProvider, ofApi] = [http.createServer(), http.createServer()];
  const [issuer, url] = (await Promise.all([ofProvider, ofApi].map(listen))).map((port) => `http://127.0.0.1:${port}`);
  const client = { client_id: "gateway", client_secret: SECRET, grant_types: ["authorization_code", "refresh_token"] };
  const provider = new Provider(issuer, {
    clients: [{ ...client, redirect_uris: [`${PORTAL}/connect/callback/127.0.0.1`] }],
    jwks: { keys: [generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" })] },
    // Cookies don't tell ports apart, and the company's provider has the same host.
    cookies: { keys: ["dummy"], names: { session: "drive", interaction: "drive_interaction", resume: "drive_resume" } },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub }) }),
    pkce: { required: () => true },
    rotateRefreshToken: true,
    ttl: { AccessToken: 600, Grant: 600, Interaction: 600, RefreshToken: 600, Session: 600 },
    renderError: (ctx, error) => void (ctx.body = error),
    features: {
      devInteractions: { enabled: false },
      revocation: { enabled: true },
      resourceIndicators: { getResourceServerInfo: () => ({ scope: "files.read", accessTokenFormat: "opaque" }) },
    },
  });
  const serve = provider.callback();
  ofProvider.on("request", async (request, response) => {
    if (!request.url.startsWith("/interaction/")) return serve(request, response);
    const grant = new provider.Grant({ accountId: "erin-at-drive", clientId: client.client_id });
    grant.addOIDCScope("offline_access");
    grant.addResourceScope(url, "files.read");
    await provider.interactionFinished(request, response, { login: { accountId: grant.accountId }, consent: { grantId: await grant.save() } });
  });
  let refuses = false;
  ofApi.on("request", async (request, response) => {
    if (request.url === "/.well-known/oauth-protected-resource") {
      return response.end(JSON.stringify({ resource: url, authorization_servers: [issuer] }));
    }
    const token = await provider.AccessToken.find(request.headers.authorization?.replace("Bearer ", ""));
    response.writeHead(token?.aud === url && !refuses ? 200 : 401, { "Content-Type": "text/html" });
    refuses = false;
    response.end(page(`<h1>${token?.accountId} by ${token?.gty}</h1>`));
  });
  return { url, provider, refuseOnce: () => void (refuses = true) };
}
