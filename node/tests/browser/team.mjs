// A team's owner in the console. `system/teams/reports.rs` runs this, with her link and the pages in the variable INPUT.

import assert from "node:assert/strict";

import { PORTAL, launch } from "./setup.mjs";

const { link, pages } = JSON.parse(process.env.INPUT);
const browser = await launch(false);
const page = await browser.newPage({ ignoreHTTPSErrors: true, viewport: { width: 1280, height: 800 } });
page.setDefaultTimeout(30_000);
try {
  await page.goto(link, { waitUntil: "commit" });
  await page.waitForURL(`${PORTAL}/console`);
  for (const [index, [rest, own]] of pages.entries()) {
    await page.goto(`${PORTAL}/console${rest}`);
    assert.ok((await page.locator("main").innerText()).includes(own), `${rest} lacks ${own}`);
    // SCREENSHOTS names a folder, for whoever wants to look at the pages.
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${index}.png`, fullPage: true });
  }
  const navigation = page.getByRole("navigation", { name: "Console" });
  assert.deepEqual(await navigation.locator("> a").allInnerTexts(), ["Overview", "Services", "AI", "Keys", "People", "Activity", "System"]);
  const sections = await navigation.locator("div a").allTextContents();
  assert.deepEqual(sections, ["Models", "Spending", "Users and Groups", "Teams", "Access", "Traffic", "Tasks", "Why", "Changes", "Notifications", "Resources"]);
} finally {
  await browser.close();
}
