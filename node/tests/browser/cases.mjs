// What people do in a real browser. `system/people/chromium.rs` runs this. By hand, after `.ci/tools/browser` and `.ci/tools/mcp`:
//
//   target/debug/octelium-node start --domain octelium.test --data-dir NEW --listen https://127.0.0.1:8443 &
//   target/tools/browser/node/bin/node node/tests/browser/cases.mjs target/debug/octeliumctl NEW 127.0.0.1:8443

import assert from "node:assert/strict";
import { createPrivateKey } from "node:crypto";
import { once } from "node:events";
import { test } from "node:test";

import { drive } from "./drive.mjs";
import { UnauthorizedError, ide, mcpServer } from "./mcp.mjs";
import { DOMAIN, PORTAL, SECRET, addAuthenticator, application, apply, ctl, launch, logInCommandLine, provider, resource } from "./setup.mjs";

const [WIKI, PAYROLL, BLOG] = ["wiki", "payroll", "blog"].map((name) => `https://${name}.${DOMAIN}`);
const [upstream, company] = await Promise.all([application(), provider()]);
const always = { matchAny: true };
const web = (name, more) => resource("Service", name, { mode: "WEB", isPublic: true, config: { upstream: { url: upstream } }, ...more });
const allowingIf = (match) => ({ authorization: { inlinePolicies: [{ spec: { rules: [{ effect: "ALLOW", condition: { match } }] } }] } });
const allowing = (group) => allowingIf(`"${group}" in ctx.user.spec.groups`);
const isLocalClient = 'has(ctx.session.status.oauthClient) && ctx.session.status.oauthClient.redirectHost == "localhost"';
const settings = (enablePasskeyLogin) =>
  resource("ClusterConfig", "default", {
    authenticator: { enablePasskeyLogin, authenticationEnforcementRules: [{ condition: always, effect: "ENFORCE" }] },
    authentication: { personalKeyDuration: { days: 30 } },
  });

const [browser] = await Promise.all([
  launch(true),
  apply(
    settings(false),
    { ...resource("Secret", "sso", {}), data: { value: SECRET } },
    resource("Group", "staff", {}),
    resource("User", "carol", { type: "HUMAN", email: "carol@example.com" }),
    resource("User", "dana", { type: "HUMAN", groups: ["staff"] }),
    resource("IdentityProvider", "company", {
      oidc: { issuerURL: company.url, clientID: "gateway", clientSecret: { fromSecret: "sso" }, logOutAtProvider: true },
      tls: { trustedCAs: [company.ca] },
      admission: always,
      createUsers: true,
      groupRules: [{ group: "staff", from: "/staff" }],
    }),
    web("wiki", allowing("staff")),
    web("docs", { mode: "MCP", config: { upstream: { url: await mcpServer() } }, ...allowingIf(isLocalClient) }),
    web("payroll", allowing("finance")),
    web("blog", { isAnonymous: true }),
  ),
]);

/** What pages have written to the console, which includes violations of their CSP. */
const complaints = [];

async function newTab(context) {
  const page = await context.newPage();
  page.setDefaultTimeout(30_000);
  page.on("pageerror", (error) => complaints.push(String(error)));
  page.on("console", (message) => {
    const isRefusal = /responded with a status of 40[13]/.test(message.text()) && !message.location().url.includes("/assets/");
    if (["error", "warning"].includes(message.type()) && !isRefusal) complaints.push(message.text());
  });
  return page;
}

/** Runs a case in a browser without cookies. */
const inBrowser = (name, steps) =>
  test(name, async () => {
    const context = await browser.newContext();
    const page = await newTab(context);
    try {
      await steps(page);
      assert.deepEqual(complaints, []);
    } catch (error) {
      console.log(`At ${page.url()}:`, await page.evaluate(() => document.body?.innerText), complaints);
      throw error;
    } finally {
      complaints.length = 0;
      await context.close();
    }
  });

const click = (page, name) => page.locator("a, button").getByText(name, { exact: true }).click();
const sees = (page, title) => page.locator("h1").getByText(title, { exact: true }).waitFor();

async function signInAtProvider(page, name) {
  await page.getByLabel("Account").fill(name);
  await page.keyboard.press("Enter");
}

const ES256 = -7;
const RS256 = -257;

// The authenticator takes the first algorithm that is offered.
const offerFirst = (page, algorithm) =>
  page.locator("[data-options]").evaluate(({ dataset }, algorithm) => {
    const options = JSON.parse(dataset.options);
    options.pubKeyCredParams.sort((one, other) => (other.alg === algorithm) - (one.alg === algorithm));
    dataset.options = JSON.stringify(options);
  }, algorithm);

const keyTypes = (keys) =>
  keys.map((key) => createPrivateKey({ key: key.privateKey, encoding: "base64", format: "der", type: "pkcs8" }).asymmetricKeyType);

await inBrowser("a person logs in, is denied, adds a passkey, logs out and shows it", async (page) => {
  const keys = await addAuthenticator(page);
  const url = `${WIKI}/a?next=https://b/c#d`;
  await page.goto(url, { waitUntil: "commit" });
  await signInAtProvider(page, "alice");
  await sees(page, "The application");
  assert.equal(page.url(), url);
  assert.equal(await page.textContent("#cookies"), "none");

  assert.equal((await page.goto(PAYROLL)).status(), 403);
  await sees(page, "You don't have access");
  assert.equal(page.url(), `${PAYROLL}/`);
  assert.equal(await page.evaluate(() => getComputedStyle(document.body).display), "flex", "it has the portal's style");
  await click(page, "See what you can open");
  await sees(page, "Services");
  assert.deepEqual(await page.locator(".cards strong").allTextContents(), ["blog", "wiki"]);
  for (const tab of ["Sessions", "My calls", "Usage", "Keys", "Security"]) {
    await click(page, tab);
    await sees(page, tab);
  }

  await click(page, "Add a passkey or app");
  await offerFirst(page, ES256);
  await click(page, "Create a passkey");
  await click(page, "I have saved them");
  await sees(page, "Security");
  assert.deepEqual(keyTypes(await keys()), ["ec"]);

  const wiki = await newTab(page.context());
  await wiki.goto(WIKI);
  const socket = await wiki.evaluateHandle(() => new WebSocket("/live"));
  const socketIs = (state) => wiki.waitForFunction(([socket, state]) => socket.readyState === WebSocket[state], [socket, state], { polling: 50 });
  await page.bringToFront();
  await socketIs("OPEN");
  await click(page, "Log out");
  await click(page, "Sign out");
  await sees(page, "You are logged out");
  await socketIs("CLOSED");
  assert.equal(await wiki.evaluate(async () => (await fetch("/")).status), 401);

  await page.goto(url);
  await click(page, "Continue with company");
  await signInAtProvider(page, "alice");
  await click(page, "Use a passkey");
  await sees(page, "The application");
  assert.equal(page.url(), url);

  await page.goto(BLOG);
  await page.setContent(`<form method="post" action="${WIKI}/delete"><button>Win a prize</button></form>`);
  const [forged] = await Promise.all([page.waitForResponse(`${WIKI}/delete`), click(page, "Win a prize")]);
  assert.equal(forged.headers()["x-octelium-error"], "ORIGIN_DENIED");
});

await inBrowser("a person connects their account, whose token is renewed, and revoked when they end that", async (page) => {
  const { url, provider, refuseOnce } = await drive();
  const userToken = { clientID: "gateway", clientSecret: { fromSecret: "sso" }, scopes: ["files.read", "offline_access"] };
  await apply(web("files", { config: { upstream: { url }, http: { auth: { userToken } } }, ...allowing("staff") }));
  await page.goto(`https://files.${DOMAIN}/a`, { waitUntil: "commit" });
  await signInAtProvider(page, "erin");
  await sees(page, "Connect files?");
  await click(page, "Continue to the provider");
  await sees(page, "erin-at-drive by authorization_code");
  refuseOnce();
  await page.reload();
  await sees(page, "erin-at-drive by authorization_code refresh_token");

  await page.goto(PORTAL);
  await click(page, "Connections");
  await Promise.all([once(provider, "grant.revoked", { signal: AbortSignal.timeout(30_000) }), click(page, "End")]);
  await page.goto(`https://files.${DOMAIN}/a`);
  await sees(page, "Connect files?");
  await ctl("delete", "service", "files");
});

await inBrowser("the MCP SDK needs only the URL, refreshes its token, and asks again once the portal has ended it", async (page) => {
  const client = await ide("<i>Test</i> IDE", `https://docs.${DOMAIN}/mcp`);
  await assert.rejects(client.call("token"), UnauthorizedError);
  await page.goto(client.kept.open, { waitUntil: "commit" });
  await signInAtProvider(page, "carol");
  await sees(page, "Let this program act as you?");
  const shown = await page.locator("#client, #redirect, #service, #person").allTextContents();
  assert.deepEqual(shown, ["<i>Test</i> IDE", "localhost", `docs.${DOMAIN}`, "carol@example.com"]);
  await click(page, "Approve");
  await sees(page, "Back in the IDE");
  await client.finish(page.url());
  assert.equal(await client.call("token"), "none");
  assert.match(await ctl("get", "session", "--user", "carol"), /OAuth: <i>Test<\/i> IDE/);

  const first = client.kept.tokens.refresh_token;
  client.kept.tokens.access_token = "expired";
  assert.equal(await client.call("token"), "none");
  assert.notEqual(client.kept.tokens.refresh_token, first);

  await page.goto(`${PORTAL}/sessions`);
  const row = page.locator("li", { hasText: "<i>Test</i> IDE" });
  await row.getByRole("button").click();
  await row.waitFor({ state: "detached" });
  await assert.rejects(client.call("token"), UnauthorizedError);
  await page.goto(client.kept.open);
  await click(page, "Deny");
  await sees(page, "Back in the IDE");
  assert.equal(new URL(page.url()).searchParams.get("error"), "access_denied");
});

await apply(settings(true));

await inBrowser("an invitation leads to an RS256 passkey, which only the portal's pages can use", async (page) => {
  const keys = await addAuthenticator(page);
  await page.goto(await ctl("invite", "dana"), { waitUntil: "commit" });
  await sees(page, "Welcome, dana");
  await page.waitForLoadState();
  assert.equal(page.url(), `${PORTAL}/invite`);
  await offerFirst(page, RS256);
  await page.locator(":focus").press("Enter");
  await sees(page, "Services");
  assert.deepEqual(keyTypes(await keys()), ["rsa"]);
  await click(page, "Log out");
  await sees(page, "You are logged out");

  // The domain is a valid relying party for its subdomains too, so the browser signs for them.
  async function logInWithAnswerFrom(url) {
    await page.goto(`${PORTAL}/login`);
    const [state, options] = [await page.inputValue("[name=state]"), await page.getAttribute("[name=response]", "data-options")];
    await page.goto(url);
    const response = await page.evaluate(async (options) => {
      const publicKey = PublicKeyCredential.parseRequestOptionsFromJSON(JSON.parse(options));
      return JSON.stringify(await navigator.credentials.get({ publicKey }));
    }, options);
    await page.goto(`${PORTAL}/login`);
    await page.locator("[data-passkey]").evaluate((form, fields) => {
      for (const [name, value] of Object.entries(fields)) form.elements[name].value = value;
      form.submit();
    }, { state, response });
  }
  await logInWithAnswerFrom(BLOG);
  assert.equal(await page.textContent("#reason"), "PASSKEY_INVALID");
  await logInWithAnswerFrom(`${PORTAL}/logout`);
  await sees(page, "Services");
  await click(page, "Log out");
  await sees(page, "You are logged out");

  await page.goto(`${WIKI}/b#c`);
  await click(page, "Log in with a passkey");
  await sees(page, "The application");
  assert.equal(page.url(), `${WIKI}/b#c`);

  await page.goto(`${PORTAL}/device`);
  await page.locator(":focus").pressSequentially("BCDF-GHJK\n");
  await page.getByRole("alert").waitFor();
  // `form-action` would block a redirect from the approval to the command line.
  const printed = await logInCommandLine(async (url) => {
    await page.goto(url);
    await click(page, "Approve");
    await sees(page, "Services");
  });
  assert.match(printed, /as dana/);

  await page.goto(BLOG);
  assert.deepEqual(complaints, []);
  const blocked = page.waitForEvent("console", (message) => message.text().includes("frame-ancestors"));
  await page.setContent(`<iframe src="${PORTAL}/sessions"></iframe>`);
  await blocked;
  assert.ok(complaints.splice(0).length > 0, "a violation counts as a complaint");
});

await browser.close();

await test("with a certificate that the browser doesn't trust, the page names that cause", async () => {
  const wary = await launch(false, { isWhole: true });
  try {
    // No virtual authenticator: with one, Chromium doesn't look at the certificate.
    const page = await newTab(await wary.newContext({ ignoreHTTPSErrors: true }));
    await page.goto(`${PORTAL}/login`);
    await click(page, "Log in with a passkey");
    assert.match(await page.getByRole("alert").textContent(), /need a certificate that your browser trusts/);
  } finally {
    await wary.close();
  }
});
