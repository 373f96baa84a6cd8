// A caller and an administrator find their pages in the manual. `system/manual.rs` runs this, with the node's version in INPUT.

import assert from "node:assert/strict";

import { DESKTOP, PHONE, watch } from "./audit.mjs";
import { DOMAIN, PORTAL, ctl, launch } from "./setup.mjs";

const browser = await launch(false);
const complaints = [];

async function picture(page, name) {
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/manual-${name}.png` });
}

try {
  const page = await browser.newPage({ ignoreHTTPSErrors: true, viewport: DESKTOP });
  page.setDefaultTimeout(30_000);
  const follow = (name) => page.getByRole("link", { name, exact: true }).first().click();

  await ctl("create", "service", "shop", "--upstream", "http://127.0.0.1:9", "--allow-user", "root");
  await page.goto(`https://shop.${DOMAIN}/`);
  watch(page, complaints, /status of 401/);
  page.on("request", (request) => new URL(request.url()).hostname.endsWith(DOMAIN) || complaints.push(request.url()));
  await follow("UNAUTHENTICATED");
  await page.locator("#unauthenticated:target").waitFor();
  assert.equal(await page.title(), `Errors - Octelium gateway ${process.env.INPUT}`);
  await picture(page, "error");

  await page.getByRole("button", { name: /search/i }).click();
  await page.getByRole("searchbox").pressSequentially("wrap sealing key");
  await page.locator("#mdbook-searchresults a[href*='rotation.html']").first().waitFor();
  await picture(page, "search");
  await page.locator("#mdbook-searchresults a[href*='rotation.html']").first().click();
  await page.locator("#wrap-the-sealing-key:target").waitFor();

  // A page in a folder finds the scripts and the contents too.
  await page.goto(`${PORTAL}/manual/reference/budget.html`);
  await page.locator("#mdbook-sidebar a[href$='quick-start.html']").click();
  await page.waitForURL(`${PORTAL}/manual/quick-start.html`);

  await page.goto(await ctl("console"), { waitUntil: "commit" });
  await page.waitForURL(`${PORTAL}/console`);
  await follow("Help");
  await picture(page, "help");
  await follow("Changes");
  await follow("Manual");
  await page.waitForURL(`${PORTAL}/manual/changing.html#history`);
  await page.setViewportSize(PHONE);
  await page.reload();
  await picture(page, "phone");
  assert.deepEqual(complaints, []);
} finally {
  await browser.close();
}
