// What every page must pass.

/* global document, innerWidth, window -- in functions that the page runs */

import assert from "node:assert/strict";

import { AXE } from "./setup.mjs";

export const [DESKTOP, PHONE] = [{ width: 1280, height: 800 }, { width: 375, height: 700 }];
let pictures = 0;

/** Adds to `complaints` what the page writes to the browser's console, which includes violations of its CSP. */
export function watch(page, complaints, expected = undefined) {
  page.on("pageerror", (error) => complaints.push(String(error)));
  page.on("console", (message) => {
    if (["error", "warning"].includes(message.type()) && !expected?.test(message.text())) complaints.push(message.text());
  });
}

/** Checks the page that is open in the light, and then in the dark on a phone. SCREENSHOTS names a folder for pictures of both. */
export async function audit(page) {
  await page.evaluate(AXE);
  for (const [colorScheme, viewport, runOnly] of [["light", DESKTOP], ["dark", PHONE, ["color-contrast", "target-size", "link-in-text-block"]]]) {
    await Promise.all([page.emulateMedia({ colorScheme }), page.setViewportSize(viewport)]);
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${pictures++}-${colorScheme}.png`, fullPage: true });
    const { violations } = await page.evaluate((options) => window.axe.run(options), { runOnly, resultTypes: ["violations"] });
    const serious = violations.filter(({ impact }) => ["serious", "critical"].includes(impact));
    assert.deepEqual(serious.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`), [], `${page.url()}, ${colorScheme}`);
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${page.url()} is too wide`);
  }
  await Promise.all([page.emulateMedia({ colorScheme: "light" }), page.setViewportSize(DESKTOP)]);
}
