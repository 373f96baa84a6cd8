// A team's member comes and leaves, and a namesake follows her. `system/people/chromium.rs` runs this, with a model's URL in the variable INPUT.

import assert from "node:assert/strict";

import { DOMAIN, PORTAL, SECRET, apply, ctl, fetchFromNode, launch, provider, resource } from "./setup.mjs";

const email = "ann@example.com";
const accounts = { leaver: { email, groups: ["/support"] }, namesake: { email, groups: [] } };
const company = await provider(accounts);
const ann = resource("User", "ann", { type: "HUMAN", email });
const models = [{ name: "ok", targets: [{ config: "default", price: { request: 1 } }] }];
const team = (more) => resource("Namespace", "support", { team: { members: { groups: ["support"] }, sharedServices: [{ name: "ai" }], ...more } });

await apply(
  resource("ClusterConfig", "default", { authentication: { personalKeyDuration: { days: 30 } } }),
  { ...resource("Secret", "sso", {}), data: { value: SECRET } },
  resource("Group", "support", {}),
  resource("IdentityProvider", "company", {
    oidc: { issuerURL: company.url, clientID: "gateway", clientSecret: { fromSecret: "sso" } },
    tls: { trustedCAs: [company.ca] },
    admission: { matchAny: true },
    groupRules: [{ group: "support", from: "/support" }],
  }),
  // It has no rule of its own, so only the team's share opens it.
  resource("Service", "ai", { mode: "LLM", isPublic: true, config: { upstream: { url: process.env.INPUT }, llm: { models } } }),
  resource("Budget", "support", { for: { team: "support" }, every: "MONTH", total: 500, perUser: 2 }),
  team({}),
  ann,
);
const browser = await launch(true);

const sees = (page, text) => page.locator("main").getByText(text).first().waitFor();
const statusOf = async (page, path) => (await page.goto(PORTAL + path)).status();
const printedBy = async (...command) => JSON.parse(await ctl(...command, "-o", "json"));

async function logIn(account) {
  const page = await browser.newPage();
  page.setDefaultTimeout(30_000);
  await page.goto(PORTAL, { waitUntil: "commit" });
  await page.getByLabel("Account").fill(account);
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: "Services", exact: true }).waitFor();
  return page;
}

async function chat(page) {
  await page.goto(`${PORTAL}/playground?service=ai`);
  await page.getByLabel("Message", { exact: true }).fill("Hello");
  await page.getByRole("button", { name: "Send", exact: true }).click();
  await page.locator("#turns small").filter({ hasText: /[0-9a-f]{32}/ }).waitFor();
}

async function makeKey(page) {
  await page.goto(`${PORTAL}/keys`);
  await page.getByLabel("What is it for?").fill("My agent");
  await page.getByRole("checkbox", { name: /^ai\b/ }).check();
  await page.getByRole("button", { name: "Make the key" }).click();
  return page.locator("#token").innerText();
}

async function callWith(key) {
  const headers = { Authorization: `Bearer ${key}`, "Content-Type": "application/json" };
  const body = JSON.stringify({ model: "ok", messages: [{ role: "user", content: "Hello" }] });
  const response = await fetchFromNode(`https://ai.${DOMAIN}/v1/chat/completions`, { method: "POST", headers, body });
  await response.text();
  return response.status;
}

async function assertTeamHasPaid(dollars) {
  const { rows } = await printedBy("usage", "get", "--by", "team");
  assert.deepEqual(rows.map((row) => [row.team, row.microDollars]), [["support", dollars * 1e6]]);
  assert.equal((await printedBy("get", "budget", "support")).status.total.spent, String(dollars));
}

try {
  // The provider's group makes her a member. She uses up her allowance.
  const leaver = await logIn("leaver");
  await chat(leaver);
  const key = await makeKey(leaver);
  assert.deepEqual([await callWith(key), await callWith(key)], [200, 429]);
  await assertTeamHasPaid(2);
  await leaver.goto(`${PORTAL}/usage`);
  assert.match(await leaver.locator(".totals").innerText(), /\$2\b/);
  assert.match(await leaver.locator(".allowances").innerText(), /support/);

  // She becomes the lead, by name.
  assert.equal(await statusOf(leaver, "/console/teams"), 403);
  await apply(team({ owners: { users: ["ann"] } }));
  assert.equal(await statusOf(leaver, "/console/teams"), 200);

  // She leaves, and a new hire gets her name and her address.
  await ctl("delete", "user", "ann");
  await apply(ann);
  const namesake = await logIn("namesake");
  assert.equal(await callWith(key), 401);
  // The provider still knows the leaver, but that doesn't make her the new User.
  const refusal = leaver.waitForResponse((response) => response.url().startsWith(`${PORTAL}/callback`));
  await leaver.goto(`${PORTAL}/usage`, { waitUntil: "commit" });
  assert.equal((await refusal).status(), 403);

  await sees(namesake, "Nothing is shared with you yet");
  assert.equal(await statusOf(namesake, "/console/teams"), 403);
  await namesake.goto(`${PORTAL}/keys`);
  await sees(namesake, "You have no keys");
  await sees(namesake, "There is no service that a key of yours could call");
  await namesake.goto(`${PORTAL}/usage`);
  await sees(namesake, "No request of yours was counted this month");
  await assertTeamHasPaid(2);

  // Once she joins the team herself, she has a whole allowance, and still no role.
  accounts.namesake.groups = ["/support"];
  const member = await logIn("namesake");
  await chat(member);
  await assertTeamHasPaid(3);
  assert.equal(await statusOf(member, "/console/teams"), 403);
} catch (error) {
  for (const page of browser.contexts().flatMap((context) => context.pages())) {
    console.log(`At ${page.url()}:`, await page.locator("body").innerText());
  }
  throw error;
} finally {
  await browser.close();
}
