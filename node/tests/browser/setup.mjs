// What surrounds the node: a provider, an application, octeliumctl and Chromium. All listen on loopback only.

import { execFile } from "node:child_process";
import { createHash, generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import http from "node:http";
import https from "node:https";
import { createRequire } from "node:module";
import os from "node:os";
import path from "node:path";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { promisify } from "node:util";

const require = createRequire(new URL("../../../target/tools/browser/tests/", import.meta.url));
export const { Provider } = require("oidc-provider");
export const AXE = fs.readFileSync(require.resolve("axe-core/axe.min.js"), "utf8");
const { chromium } = require("playwright-core");

const [octeliumctl, dataDir, address] = process.argv.slice(2).map((text, at) => (at < 2 ? path.resolve(text) : text));
export const PORTAL = process.env.PORTAL ?? "https://octelium.test";
export const DOMAIN = new URL(PORTAL).hostname;
export const SECRET = "dummy-client-secret";

export const home = fs.mkdtempSync(path.join(os.tmpdir(), "browser-"));
process.on("exit", () => fs.rmSync(home, { recursive: true, force: true, maxRetries: 3 }));
const read = (name) => fs.readFileSync(path.resolve(home, name), "utf8");
const env = { PATH: process.env.PATH, HOME: home };

const run = (program, args, more = {}) => promisify(execFile)(program, args, { cwd: home, env: { ...env, ...more }, timeout: 60_000 });
const cluster = { OCTELIUM_DOMAIN: DOMAIN, OCTELIUM_ADDRESS: address, OCTELIUM_CA_FILE: path.join(dataDir, "ca.pem") };

/** Runs octeliumctl as the root User. */
export async function ctl(...args) {
  const root = { OCTELIUM_HOME: path.join(home, "root"), OCTELIUM_AUTH_TOKEN: read(path.join(dataDir, "root.token")).trim() };
  return (await run(octeliumctl, args, { ...cluster, ...root })).stdout.trim();
}

/** Runs octeliumctl in the home of somebody with this name. */
export const commandLine = (name, args, variables = {}) => run(octeliumctl, args, { ...cluster, OCTELIUM_HOME: path.join(home, name), ...variables });

/** Runs a person's `octeliumctl login`, and hands the URL that it shows to `approve`. Returns what it prints. */
export async function logInCommandLine(approve, name = "person") {
  const running = commandLine(name, ["login", "--web"], { BROWSER: "true" });
  const shown = new Promise((resolve) => {
    createInterface(running.child.stderr).on("line", (line) => line.trim().startsWith(PORTAL) && resolve(line.trim()));
  });
  return (await Promise.all([running, shown.then(approve)]))[0].stdout;
}

export const resource = (kind, name, spec, metadata = {}) => ({ kind, metadata: { name, ...metadata }, spec });

export async function apply(...documents) {
  fs.writeFileSync(path.join(home, "all.yaml"), documents.map((one) => JSON.stringify(one)).join("\n---\n"));
  await ctl("apply", "all.yaml", "--wait");
}

export async function listen(server) {
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return server.address().port;
}

/** `fetch` for a program that finds every host at the node. */
export async function fetchFromNode(url, init) {
  const request = new Request(url, init);
  const { host, hostname, pathname, search } = new URL(request.url);
  const headers = { ...Object.fromEntries(request.headers), host };
  const options = { method: request.method, headers, servername: hostname, ca: read(cluster.OCTELIUM_CA_FILE), agent: false, signal: init?.signal };
  const sending = https.request(`https://${address}${pathname}${search}`, options).end(await request.text());
  const [response] = await once(sending.on("error", () => {}), "response");
  return new Response(Readable.toWeb(response), { status: response.statusCode, headers: response.headers });
}

export const page = (body) => `<!doctype html><link rel="icon" href="data:,">${body}`;

/** Starts an application that shows the cookies that it gets, and accepts WebSockets. Returns its URL. */
export async function application() {
  const server = http.createServer((request, response) => {
    response.setHeader("Content-Type", "text/html");
    response.end(page(`<h1>The application</h1><p id="cookies">${request.headers.cookie ?? "none"}</p>`));
  });
  server.on("upgrade", (request, socket) => {
    const key = `${request.headers["sec-websocket-key"]}258EAFA5-E914-47DA-95CA-C5AB0DC85B11`;
    const accept = `Sec-WebSocket-Accept: ${createHash("sha1").update(key).digest("base64")}`;
    socket.on("error", () => {}).unref();
    socket.write(`HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n${accept}\r\n\r\n`);
  });
  return `http://127.0.0.1:${await listen(server)}`;
}

/** Starts a provider at which everybody is NAME@example.com, in the group `/staff`, unless `accounts` has other claims. Returns its URL and its CA. */
export async function provider(accounts = {}, callback = `${PORTAL}/callback`) {
  const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1";
  await run("openssl", `${request} -subj /CN=authority -keyout ca.key -out ca.pem`.split(" "));
  const leaf = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE -CA ca.pem -CAkey ca.key";
  await run("openssl", `${request} -subj /CN=provider ${leaf} -keyout provider.key -out provider.pem`.split(" "));
  const server = https.createServer({ key: read("provider.key"), cert: read("provider.pem") });
  const url = `https://127.0.0.1:${await listen(server)}`;
  const client = { client_id: "gateway", client_secret: SECRET };
  const provider = new Provider(url, {
    clients: [{ ...client, redirect_uris: [callback], post_logout_redirect_uris: [`${PORTAL}/logout`] }],
    jwks: { keys: [generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" })] },
    cookies: { keys: ["dummy"] },
    claims: { email: ["email", "email_verified"], profile: ["groups"] },
    findAccount: (_, sub) => ({
      accountId: sub,
      claims: () => ({ sub, email: `${sub}@example.com`, email_verified: true, groups: ["/staff"], ...accounts[sub] }),
    }),
    ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
    // Its own pages load fonts from the internet.
    renderError: (ctx, error) => void (ctx.body = error),
    features: {
      devInteractions: { enabled: false },
      rpInitiatedLogout: {
        logoutSource(ctx, form) {
          ctx.body = page(`${form}<button form="op.logoutForm" name="logout" value="yes">Sign out</button>`);
        },
      },
    },
  });
  const serve = provider.callback();
  server.on("request", async (request, response) => {
    const { pathname, searchParams } = new URL(request.url, url);
    if (!pathname.startsWith("/interaction/")) return serve(request, response);
    const accountId = searchParams.get("name");
    response.setHeader("Content-Type", "text/html");
    if (!accountId) return response.end(page('<form><input name="name" aria-label="Account"></form>'));
    const grant = new provider.Grant({ accountId, clientId: client.client_id });
    grant.addOIDCScope("openid email profile");
    await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
  });
  return { url, ca: read("ca.pem") };
}

/**
 * Starts Chromium, which finds the domain's hosts at the node, and no others but loopback. `trusts`: whether it imports the node's CA and the provider's.
 * With `gateway`, it also finds port 443 of that `host` at its `address`, and imports its `ca`.
 * Unless `isWhole`, it is the headless shell: the same engine without windows and toolbars, which takes far less CPU.
 */
export async function launch(trusts, { gateway = undefined, isWhole = process.env.CI_TIER === "full" } = {}) {
  const HOME = fs.mkdtempSync(path.join(home, "chromium-"));
  fs.mkdirSync(path.join(HOME, ".pki/nssdb"), { recursive: true });
  const authorities = trusts ? [path.join(dataDir, "ca.pem"), "ca.pem"].filter((file) => fs.existsSync(path.resolve(home, file))) : [];
  const rules = [`MAP ${DOMAIN} ${address}`, `MAP *.${DOMAIN} ${address}`];
  if (gateway) {
    fs.writeFileSync(path.join(home, "gateway.pem"), gateway.ca);
    authorities.push("gateway.pem");
    rules.push(`MAP ${gateway.host}:443 ${gateway.address}`);
  }
  for (const file of authorities) {
    await run("certutil", ["-A", "-d", `sql:${HOME}/.pki/nssdb`, "-t", "C,,", "-n", file, "-i", file]);
  }
  const folders = process.env.PATH.split(path.delimiter);
  const programs = isWhole ? ["chromium"] : ["chromium-headless-shell", "chromium"];
  return chromium.launch({
    executablePath: programs.flatMap((program) => folders.map((folder) => path.join(folder, program))).find((file) => fs.existsSync(file)),
    env: { ...env, HOME, DBUS_SYSTEM_BUS_ADDRESS: "disabled:", DBUS_SESSION_BUS_ADDRESS: "disabled:" },
    args: [
      ...["background-networking", "component-update", "sync", "quic", "gpu"].map((name) => `--disable-${name}`),
      "--no-proxy-server",
      `--host-resolver-rules=${rules.join(",")},MAP * ~NOTFOUND,EXCLUDE 127.0.0.1,EXCLUDE localhost`,
    ],
  });
}

/** Gives a page a virtual authenticator. Returns a function that lists its keys. */
export async function addAuthenticator(page) {
  const session = await page.context().newCDPSession(page);
  await session.send("WebAuthn.enable");
  const options = { protocol: "ctap2", transport: "internal", hasResidentKey: true, hasUserVerification: true, isUserVerified: true };
  const { authenticatorId } = await session.send("WebAuthn.addVirtualAuthenticator", { options });
  return async () => (await session.send("WebAuthn.getCredentials", { authenticatorId })).credentials;
}
