// People who click through the portal and the console.

import assert from "node:assert/strict";
import { test } from "node:test";

import { watch } from "./audit.mjs";
import { PORTAL, addAuthenticator } from "./setup.mjs";

const complaints = [];

/** A person with a browser of their own, who has accepted this invitation if there is one. `options` are those of the browser's page. */
export async function person(browser, invitation = undefined, options = {}) {
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 }, timezoneId: "UTC", ...options });
  page.setDefaultTimeout(30_000);
  // Chromium reports each page with an error status.
  watch(page, complaints, /status of 4\d\d/);
  page.on("request", (request) => request.url().includes("pixel") && complaints.push(`${request.url()} was loaded`));
  await addAuthenticator(page);
  const control = (name) => page.getByRole("button", { name, exact: true }).or(page.getByRole("link", { name, exact: true })).first();
  const it = {
    page,
    open: (path) => page.goto(PORTAL + path),
    /** Opens the menu that has the link, if it is in one. */
    async click(name) {
      const link = page.getByRole("link", { name, exact: true, includeHidden: true });
      const menu = page.locator(".menu:not([open])", { has: link }).locator("summary");
      await control(name).or(menu).first().waitFor();
      if (!(await control(name).isVisible())) await menu.click();
      await control(name).click();
    },
    sees: (text) => page.locator("main").getByText(text).filter({ visible: true }).first().waitFor(),
    product: () => page.locator("#product").innerText(),
    /** Fills in fields by their labels: `true` ticks a box, and an array chooses from a menu. */
    async fill(fields) {
      await page.waitForLoadState();
      for (const [label, value] of Object.entries(fields)) {
        const field = value === true ? page.getByLabel(new RegExp(`^\\s*${label}`)) : page.getByLabel(label, { exact: true });
        await field.waitFor({ state: "attached" });
        if (!(await field.isVisible())) await page.locator("details", { has: field }).locator("summary").click();
        await (value === true ? field.check() : Array.isArray(value) ? field.selectOption(value) : field.fill(value));
        // A picker's menu would cover what follows.
        await field.blur();
      }
    },
    /** Goes from the Overview through a form, which must show its YAML. */
    async task(name, fields, button, yaml) {
      await it.open("/console");
      await it.click(name);
      await it.fill(fields);
      await control(button).dblclick();
      await page.locator(".note.good").waitFor();
      await page.locator("#applied summary").click();
      await it.sees(yaml);
    },
    /** Its link would open another tab. */
    openCall: async () => it.open(await page.locator("#turns small a").getAttribute("href")),
    async chat(service, model, text) {
      await it.open(`/playground?service=${service}`);
      await it.fill({ "Model": [""], "Name of the model": model, "Message": text });
      await it.click("Send");
      await page.locator("#turns small").filter({ hasText: /[0-9a-f]{32}/ }).waitFor();
    },
  };
  if (!invitation) return it;
  await page.goto(invitation, { waitUntil: "commit" });
  await it.sees("Welcome, ");
  await page.waitForLoadState();
  await page.locator(":focus").press("Enter");
  await control("Log out").waitFor();
  return it;
}

/** A test in which no page may complain. */
export const step = (name, steps) =>
  test(name, { timeout: 120_000 }, async () => {
    await steps();
    assert.deepEqual(complaints.splice(0), []);
  });
