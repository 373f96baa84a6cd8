// A person at Ingresses behind oauth2-proxy and a password. `extended/oauth2_proxy.rs` runs this, with the host, its local address and CA, and
// the program and address of oauth2-proxy in the variable INPUT.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { setTimeout } from "node:timers/promises";

import { SECRET, home, launch, provider } from "./setup.mjs";

const gateway = JSON.parse(process.env.INPUT);
const SITE = `https://${gateway.host}`;
const ORDERS = `${SITE}/orders?tab=open&sort=a%26b`;
const company = await provider({}, `${SITE}/oauth2/callback`);
const flags = [
  `--http-address=${gateway.proxy}`,
  "--provider=oidc",
  `--oidc-issuer-url=${company.url}`,
  "--provider-ca-file=ca.pem",
  "--client-id=gateway",
  `--client-secret=${SECRET}`,
  "--code-challenge-method=S256",
  `--cookie-secret=${"d".repeat(32)}`,
  "--email-domain=*",
  "--reverse-proxy",
  "--set-xauthrequest",
  "--upstream=static://202",
];
const proxy = spawn(gateway.program, flags, { cwd: home, env: { HOME: home }, stdio: "inherit" });
process.on("exit", () => proxy.kill());
while (!(await fetch(`http://${gateway.proxy}/ping`).catch(() => false))) {
  assert.equal(proxy.exitCode, null);
  await setTimeout(50);
}
const browser = await launch(true, { gateway });
const page = await browser.newPage({ extraHTTPHeaders: { "X-Auth-Request-Email": "forged@example.com" } });
page.setDefaultTimeout(60_000);

try {
  await page.goto(ORDERS, { waitUntil: "commit" });
  await page.getByLabel("Account").fill("alice");
  await page.keyboard.press("Enter");
  await page.getByText('{"upstream":"ok"}').waitFor();
  assert.equal(page.url(), ORDERS);
  assert.equal((await page.goto(`${SITE}/admin`)).status(), 403);

  const other = await browser.newPage({ httpCredentials: { username: "bob", password: "pässword" } });
  assert.equal((await other.goto(`${SITE}/files`)).status(), 200);
  await other.goto(ORDERS);
  await other.getByLabel("Account").waitFor();
} catch (error) {
  console.log(`At ${page.url()}:`, await page.content());
  throw error;
} finally {
  await browser.close();
  proxy.kill();
}
