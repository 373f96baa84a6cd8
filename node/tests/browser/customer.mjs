// A customer of an API, from its public documentation to a used-up plan. `system/people/chromium.rs` runs this.

import assert from "node:assert/strict";
import fs from "node:fs";
import http from "node:http";
import path from "node:path";

import { audit } from "./audit.mjs";
import { person, step } from "./person.mjs";
import { ctl, fetchFromNode, home, launch, listen } from "./setup.mjs";

let served = 0;
const upstream = `http://127.0.0.1:${await listen(http.createServer((_, response) => response.end(`{"served":${++served}}`)))}`;
const responses = { 200: { description: "The places" } };
const geo = {
  openapi: "3.1.0",
  info: { title: "Geocoding", version: "1", description: "Finds places by <b>name</b>." },
  servers: [{ url: upstream }],
  paths: {
    "/places": { get: { operationId: "listPlaces", summary: "List places", responses } },
    "/towns": { get: { operationId: "listTowns", summary: "List towns", deprecated: true, responses } },
  },
};
fs.writeFileSync(path.join(home, "geo.json"), JSON.stringify(geo));

const commands = [
  "set clusterconfig spec.authenticator.enablePasskeyLogin=true spec.authentication.personalKeyDuration=90d",
  "create group free",
  `create service geo --upstream ${upstream} --openapi-file geo.json --public-docs --allow-group free --rate-limit 100/minute`,
  "set service geo spec.price=0.002",
  "create budget free --group free --service geo --per-user 5requests/month",
  "create user carol --email carol@example.com --group free",
];
for (const command of commands) await ctl(...command.split(" "));
const invitation = await ctl("invite", "carol");

const browser = await launch(true);
let url;
let carol;
let key;

await step("a stranger reads the documentation", async () => {
  const stranger = await person(browser);
  await stranger.open("/apis/geo");
  await stranger.sees("Finds places by <b>name</b>.");
  assert.match(await stranger.page.getByRole("link", { name: /List towns/ }).innerText(), /deprecated/);
  assert.ok(!(await stranger.page.content()).includes(upstream));
  await audit(stranger.page);

  await stranger.page.getByRole("link", { name: /List places/ }).click();
  await stranger.sees("to your API key");
  [, url] = (await stranger.page.locator("#curl").innerText()).match(/^curl '([^']+)'/);
  await audit(stranger.page);
});

await step("she accepts her invitation with a passkey, and makes a key", async () => {
  carol = await person(browser, invitation);
  await carol.click("Keys");
  await carol.fill({ "What is it for?": "My shop", "geo": true });
  await carol.click("Make the key");
  key = await carol.page.locator("#token").innerText();

  await carol.click("Usage");
  await carol.sees("5 left of 5 requests");
  await carol.sees("$0.002 for each request · rate limit 100/minute");
  await audit(carol.page);
});

await step("she uses up her plan, and sees why her requests fail", async () => {
  const statuses = [];
  let refusal;
  for (let count = 0; count < 6; count++) {
    const response = await fetchFromNode(url, { headers: { Authorization: `Bearer ${key}` } });
    statuses.push(response.status);
    refusal = await response.text();
  }
  assert.deepEqual([statuses, served], [[200, 200, 200, 200, 200, 429], 5]);
  assert.match(refusal, /used up/);

  await carol.open("/usage");
  const now = new Date();
  const next = new Date(Date.UTC(now.getUTCFullYear(), now.getUTCMonth() + 1)).toLocaleString("en-US", { month: "short", timeZone: "UTC" });
  await carol.sees(new RegExp(`Used up: requests get 429 until it renews at ${next} 1, (\\d{4}, )?00:00 UTC`));
  await carol.sees("Nothing left of 5 requests");
  const cells = (noun) => carol.page.getByRole("region", { name: `Usage by ${noun}` }).locator("tbody :is(th, td)").allInnerTexts();
  assert.match((await cells("key")).join(" "), /^My shop\s+geo\s+\$0\.01 5$/);
  assert.deepEqual(await cells("day"), [now.toISOString().slice(0, 10), "$0.01", "5"]);
  assert.doesNotMatch(await carol.page.locator("main").innerText(), /token|model/i);
  await audit(carol.page);
});

await browser.close();
