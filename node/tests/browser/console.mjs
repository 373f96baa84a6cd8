// An operator in the console. `system/console/chromium.rs` runs this, with ten refusals in the variable INPUT.

import assert from "node:assert/strict";
import { test } from "node:test";

import { DESKTOP, PHONE, audit, watch } from "./audit.mjs";
import { DOMAIN, PORTAL, ctl, fetchFromNode, launch } from "./setup.mjs";

const refusals = JSON.parse(process.env.INPUT);
const [browser, link] = await Promise.all([launch(false), ctl("console")]);
const key = await ctl("create", "key", "nightly", "--user", "ci", "--expire-in", "1d");
const page = await browser.newPage({ ignoreHTTPSErrors: true, viewport: DESKTOP, timezoneId: "Asia/Kolkata" });
page.setDefaultTimeout(30_000);

const complaints = [];
watch(page, complaints);

const open = (rest) => page.goto(`${PORTAL}/console${rest}`);
const order = async (path) => (await fetchFromNode(`https://orders.${DOMAIN}${path}`, { headers: { authorization: `Bearer ${key}` } })).status;

const step = (name, steps) =>
  test(name, async () => {
    await steps();
    assert.deepEqual(complaints.splice(0), []);
  });

await step("the link opens the console, and leaves no secret in the address", async () => {
  await page.goto(link, { waitUntil: "commit" });
  await page.waitForURL(`${PORTAL}/console`);
  await page.getByText("Traffic on 3 nodes").waitFor();
});

await step("a click leads from each refusal to its reason", async () => {
  await open("/traffic");
  const rows = refusals.map(({ id }) => page.locator(`#r${id} a`));
  const links = await Promise.all(rows.map((row) => row.getAttribute("href")));
  for (const [index, { cause, summary }] of refusals.entries()) {
    await (index === 0 ? rows[0].click() : page.goto(PORTAL + links[index]));
    assert.equal(await page.locator(".verdict .summary").innerText(), summary.replaceAll("`", ""));
    await page.getByRole("link", { name: "See the rules that decided" }).click();
    await page.locator(`[data-cause="${cause}"]`).waitFor();
  }
});

await step("every page shows its content, and is accessible", async () => {
  const pages = [
    ["", "Busiest Services"],
    ["/services", `https://orders.${DOMAIN}`],
    ["/services?name=orders", "only-admins-delete"],
    ["/traffic", "RATE_LIMITED"],
    [`/why?id=${refusals[0].id}`, "matches and decides"],
    ["/models", "Ready"],
    ["/models?by=model", "gpt-ok"],
    ["/people?tab=sessions", "this Session"],
    ["/cluster", "Leader"],
    ["/changes?kind=Policy", "Policy orders"],
  ];
  for (const [rest, text] of pages) {
    await open(rest);
    await page.locator("main").getByText(text).filter({ visible: true }).first().waitFor();
    await audit(page);
  }
});

await step("traffic arrives by itself, but not in a hidden tab, and a half-filled form stays", async () => {
  await open("/traffic");
  await page.getByLabel("User").fill("half");
  assert.equal(await order("/just-now"), 200);
  await page.getByText("/just-now").waitFor();
  // Only the page of the link has left records: those of its assets.
  assert.ok((await page.locator("tbody tr", { hasText: /\/(assets|console)/ }).count()) < 8);
  assert.equal(await page.evaluate(() => document.activeElement.value), "half");
  const fetchesWhenHidden = await page.evaluate(async () => {
    let count = 0;
    window.fetch = () => new Promise(() => count++);
    Object.defineProperty(document, "hidden", { value: true });
    await window.update();
    return count;
  });
  assert.equal(fetchesWhenHidden, 0);
});

await step("times are the browser's, also after an update", async () => {
  await open("/traffic");
  await page.evaluate(() => window.update());
  const [written, shown] = await page.locator("time").first().evaluate((time) => [time.dateTime, time.textContent]);
  assert.ok(shown.endsWith(new Date(Date.parse(written) + 5.5 * 3600_000).toISOString().slice(11, 19)), `${written} as ${shown}`);
  for (const rest of ["", "/changes"]) {
    await open(rest);
    assert.match(await page.locator(".times").first().innerText(), /GMT\+5:30/);
    assert.doesNotMatch(await page.locator("main").textContent(), /\d UTC/);
  }
});

await step("on a phone, the frame is small and a menu has the forms", async () => {
  await page.setViewportSize(PHONE);
  await open("/people");
  assert.ok((await page.locator("h1").boundingBox()).y < PHONE.height / 4);
  await open("");
  const link = page.getByRole("link", { name: "Set a budget" });
  await page.getByText("Add", { exact: true }).click();
  await link.waitFor();
  await audit(page);
  await page.keyboard.press("Escape");
  await link.waitFor({ state: "hidden" });
});

await step("a key is revoked after a confirmation", async () => {
  await open("/keys");
  await page.getByLabel("Revoke nightly").click();
  await page.getByText("Its token never works again").waitFor();
  await audit(page);
  assert.equal(await order("/"), 200);
  await page.getByRole("button", { name: "Revoke" }).click();
  await page.getByText("The key nightly is revoked.").waitFor();
  assert.equal(await order("/"), 401);
});

await browser.close();
