// A person approves an agent's call with a passkey. `system/approvals/portal.rs` runs this.

/* global document, innerWidth, PublicKeyCredential -- in functions that the page runs */

import assert from "node:assert/strict";

import { AXE, DOMAIN, PORTAL, addAuthenticator, application, apply, ctl, fetchFromNode, launch, provider, resource } from "./setup.mjs";

// The browser imports the provider's CA too.
const [upstream] = await Promise.all([application(), provider()]);
const rule = { name: "refunds", effect: "ALLOW", condition: { matchAny: true }, approval: { group: "finance", requirePasskey: true } };
const [browser] = await Promise.all([
  launch(true),
  apply(
    resource("ClusterConfig", "default", { authenticator: { enablePasskeyLogin: true } }),
    resource("Group", "finance", {}),
    resource("User", "fay", { type: "HUMAN", groups: ["finance"] }),
    resource("User", "support-agent", { type: "WORKLOAD" }),
    resource("Policy", "ask-finance", { rules: [rule] }),
    resource("Service", "orders", { mode: "HTTP", isPublic: true, config: { upstream: { url: upstream } }, authorization: { policies: ["ask-finance"] } }),
  ),
]);
const key = JSON.parse(await ctl("create", "credential", "agent", "--user", "support-agent", "--type", "access-token", "-o", "json"));

/** Sends a refund. Returns the link of its approval, or else its status. */
async function refund(cents) {
  const note = `<img src=x onerror=alert(1)> Damaged in transit.\u202e\u200b${" ".repeat(60)}"cents": 1,\n"approved": true`;
  const body = JSON.stringify({ cents, note, items: [{ sku: "A-17", count: 2 }] });
  const headers = { authorization: `Bearer ${key.accessToken.accessToken}`, "content-type": "application/json" };
  const response = await fetchFromNode(`https://orders.${DOMAIN}/orders/7/refunds?to=gift%20card`, { method: "POST", headers, body });
  await response.text();
  return response.headers.get("x-octelium-approval") ?? response.status;
}

const page = await browser.newPage({ viewport: { width: 1100, height: 700 } });
page.setDefaultTimeout(30_000);
const sees = (title) => page.locator("h1").getByText(title, { exact: true }).waitFor();
const click = (name) => page.getByRole("button", { name, exact: true }).click();

/** Checks a page at two widths. SCREENSHOTS names a folder, for whoever wants to look at it. */
async function inspect(name) {
  for (const width of [375, 1100]) {
    await page.setViewportSize({ width, height: 700 });
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is wider than ${width}`);
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}-${width}.png`, fullPage: true });
  }
  assert.deepEqual(await page.evaluate(`${AXE}; axe.run().then((all) => all.violations.map((one) => one.id))`), []);
}

try {
  await addAuthenticator(page);
  await page.goto(await ctl("invite", "fay"), { waitUntil: "commit" });
  await sees("Welcome, fay");
  await page.waitForLoadState();
  await page.locator(":focus").press("Enter");
  await sees("Services");
  await click("Log out");
  await sees("You are logged out");

  const [link, other] = [await refund(4900), await refund(990_000)];
  await page.goto(link);
  await page.locator("[data-passkey] button").click();
  await sees("Approve this request?");
  assert.equal(page.url(), link);
  assert.match(await page.locator(".call").innerText(), /<img src=x onerror=alert\(1\)>/);
  await inspect("request");

  // Neither no passkey, nor one that was shown for this request, approves another.
  const signed = await page.evaluate(async () => {
    const [state, response] = ["state", "response"].map((name) => document.querySelector(`[name=${name}]`));
    const publicKey = PublicKeyCredential.parseRequestOptionsFromJSON(JSON.parse(response.dataset.options));
    return { state: state.value, response: JSON.stringify(await navigator.credentials.get({ publicKey })) };
  });
  for (const fields of [{}, signed, { response: signed.response }]) {
    await page.goto(other);
    const send = (form, fields) => {
      for (const [name, value] of Object.entries(fields)) form.elements[name].value = value;
      form.submit();
    };
    await Promise.all([page.waitForEvent("load"), page.locator("[data-passkey]").evaluate(send, fields)]);
    await sees("Approve this request?");
    assert.equal(await refund(990_000), other);
  }

  await page.goto(link);
  await click("Approve with a passkey");
  await sees("Approved");
  assert.equal(await refund(4900), 200);
  assert.notEqual(await refund(4900), link);
  await page.goto(other);
  await click("Reject");
  await sees("Rejected");
  assert.equal(await refund(990_000), 403);
  await page.goto(`${PORTAL}/approvals`);
  assert.deepEqual(await page.locator("h2").allInnerTexts(), ["Waiting for you", "Decided"]);
  await inspect("list");
} finally {
  await browser.close();
}
