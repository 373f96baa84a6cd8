// An administrator and a team's lead look for money, keys and calls. `system/console/chromium.rs` runs this, with the lead's link in INPUT.

import assert from "node:assert/strict";

import { DESKTOP, PHONE, audit, watch } from "./audit.mjs";
import { PORTAL, ctl, launch } from "./setup.mjs";

const browser = await launch(false);
const complaints = [];

async function enter(link) {
  const page = await browser.newPage({ ignoreHTTPSErrors: true, viewport: DESKTOP });
  page.setDefaultTimeout(30_000);
  watch(page, complaints);
  await page.goto(link, { waitUntil: "commit" });
  await page.waitForURL(`${PORTAL}/console`);
  return page;
}

const follow = (page, name) => page.getByRole("link", { name, exact: true }).first().click();

async function shows(page, text) {
  await page.locator("main").getByText(text).filter({ visible: true }).first().waitFor();
  await audit(page);
}

try {
  const lea = await enter(process.env.INPUT);
  await lea.goto(`${PORTAL}/console/team?name=payments`);
  await shows(lea, "This month by person");
  await follow(lea, "Failed calls");
  await shows(lea, "429");
  await lea.locator("tbody a").first().click();
  await shows(lea, "Call to a model");

  const admin = await enter(await ctl("console"));
  await shows(admin, "Fullest budgets");
  await follow(admin, "Keys");
  await shows(admin, "The costliest keys");
  await admin.goto(`${PORTAL}/console/personal-keys`);
  await shows(admin, "People make their own keys");
  await admin.getByRole("searchbox", { name: "Search everything" }).fill("pay");
  await admin.keyboard.press("Enter");
  await shows(admin, "Teams and Namespaces");
  await follow(admin, "payments");
  await shows(admin, "ai (only the model gpt-*)");
  await follow(admin, "Help");
  await shows(admin, "Your pages");
  for (const [rest, text] of [["team-settings?name=payments", "Models that it may use"], ["access?user=dev", "Last use"]]) {
    await admin.goto(`${PORTAL}/console/${rest}`);
    await shows(admin, text);
  }

  // On a phone, a link stands in for the field.
  await admin.setViewportSize(PHONE);
  await follow(admin, "Search");
  await admin.getByLabel("Name, address or request ID").fill("dev");
  await admin.keyboard.press("Enter");
  await shows(admin, "People and programs");
  assert.deepEqual(complaints, []);
} finally {
  await browser.close();
}
