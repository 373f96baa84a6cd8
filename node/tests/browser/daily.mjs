// The day's work with only a browser, on the quickstart: as its administrator, a team's owner and a viewer.
// `system/quickstart_ai.rs` runs this, with the printed invitation in the variable INPUT.

import assert from "node:assert/strict";
import http from "node:http";
import { json } from "node:stream/consumers";

import { audit } from "./audit.mjs";
import { person, step } from "./person.mjs";
import { fetchFromNode, launch, listen } from "./setup.mjs";

const MARKUP = '<img src="/pixel.png"> ![pixel](/pixel.png) <b>bold</b>';
const usage = { prompt_tokens: 700, completion_tokens: 150, total_tokens: 850 };
const messages = [];

/** A provider whose calls cost $0.85 at the price below, an API, and a receiver of messages. */
const server = http.createServer(async (request, response) => {
  const send = (status, body) => response.writeHead(status, { "Content-Type": "application/json" }).end(JSON.stringify(body));
  if (request.method === "GET") return send(200, { data: [{ id: "small" }], credential: request.headers.authorization });
  const body = await json(request);
  if (request.url === "/hook") return send(200, messages.push(body));
  if (body.model === "strict") return send(400, { error: { type: "invalid_request_error", message: "This model takes no system messages." } });
  const message = { role: "assistant", content: MARKUP };
  if (!body.stream) return send(200, { model: body.model, choices: [{ index: 0, message, finish_reason: "stop" }], usage: { prompt_tokens: 1, completion_tokens: 1 } });
  const chunks = [{ choices: [{ index: 0, delta: message }] }, { choices: [{ index: 0, delta: {}, finish_reason: "stop" }] }, { choices: [], usage }];
  const events = chunks.map((chunk) => `data: ${JSON.stringify({ id: "1", object: "chat.completion.chunk", model: body.model, ...chunk })}\n\n`);
  response.writeHead(200, { "Content-Type": "text/event-stream" }).end(`${events.join("")}data: [DONE]\n\n`);
});
const HOST = `127.0.0.1:${await listen(server)}`;

const browser = await launch(true);

/** Waits for a message that has all these texts. */
async function message(...texts) {
  while (!messages.some((one) => texts.every((text) => JSON.stringify(one).includes(text)))) {
    await new Promise((resolve) => server.once("request", (_, response) => response.once("close", resolve)));
  }
}

const provider = {
  "Provider": ["openai-compatible"],
  "API key": "dummy-provider-key",
  "URL": `http://${HOST}/v1`,
  "Record prompts and answers": true,
  "Price of input": "1000",
  "Price of output": "1000",
};
const admin = await person(browser, process.env.INPUT);
let [owner, viewer] = [];

await step("the administrator adds a provider, sets a budget, chats and is warned", async () => {
  await admin.task("Add a provider", provider, "Add and check", "kind: Service");
  await admin.sees("Worked: ");
  assert.ok(!(await admin.page.content()).includes("dummy-provider-key"));
  await audit(admin.page);
  await admin.task("Add a Notifier", { "Name": "alerts", "Webhook URL": `http://${HOST}/hook` }, "Add the Notifier", "kind: Notifier");
  await admin.click("Send a test");
  await admin.sees("Delivered");
  await admin.task("Set a budget", { "For": ["user"], "Name": "admin", "Amount": "1" }, "Set the budget", "kind: Budget");
  await admin.chat("ai", "custom/small", `Say ${MARKUP}`);
  assert.equal(await admin.page.locator("#turns .said").last().innerText(), MARKUP.replace("![pixel](/pixel.png)", "[Image: pixel]"));
  await audit(admin.page);
  await admin.openCall();
  await admin.sees(`Say ${MARKUP}`);
  await admin.sees("$0.85");
  await audit(admin.page);
  await message("budget", "admin");
  await admin.open("/console/budgets?q=admin");
  await admin.page.getByLabel(/^Raise admin/).click();
  await admin.fill({ "New amount": "50" });
  await admin.click("Save");
  await admin.sees("in place of $1");
});

await step("one click leads from a failed call to its cause", async () => {
  await admin.chat("ai", "custom/strict", "Hello");
  await admin.openCall();
  assert.match(await admin.page.locator(".provider-error").innerText(), /This model takes no system messages/);
  await audit(admin.page);
});

await step("the playground calls a tool", async () => {
  await admin.open("/playground?service=tools&tool=demo_add");
  await admin.fill({ Arguments: '{"a": 40, "b": 2}' });
  await admin.click("Call the tool");
  await admin.page.locator("#turns").getByText("42").first().waitFor();
});

await step("the editor points at a mistake, and then creates a team, to which colleagues are invited", async () => {
  const manifest = (field) => `kind: Namespace\nmetadata: {name: shop}\nspec:\n  team:\n    upstreams: ["${HOST}"]\n    ${field}: true\n`;
  await admin.open("/console/edit");
  await admin.fill({ Manifest: manifest("allowPeeple") });
  await admin.click("Preview");
  await admin.sees("Line 6");
  await audit(admin.page);
  await admin.fill({ Manifest: manifest("allowPeople") });
  await admin.click("Preview");
  await admin.sees("What will change");
  await admin.click("Apply");
  await admin.sees("Your change is in effect.");
  const invited = async (name, role) => {
    await admin.task("Invite a person", { "Name": name, "Role in a team": [`${role}/shop`] }, "Invite", "kind: User");
    return person(browser, await admin.product());
  };
  [owner, viewer] = [await invited("olga", "owners"), await invited("vic", "viewers")];
});

await step("the owner fills in each form", async () => {
  await owner.task("Add a provider", provider, "Add and check", "name: ai.shop");
  await owner.task("Invite a person", { Name: "ann" }, "Invite", "name: ann.shop");
  await owner.task("Add a Notifier", { "Name": "alerts", "Webhook URL": `http://${HOST}/hook` }, "Add the Notifier", "name: alerts.shop");
  await owner.task("Set a budget", { "Amount": "1" }, "Set the budget", "team: shop");
  const api = { "Name": "orders", "URL of the server": `http://${HOST}`, "Token for the server": "dummy-token" };
  await owner.task("Publish an API", api, "Publish", "name: orders.shop");
  const url = await owner.product();
  const order = (key) => fetchFromNode(url, { headers: { authorization: `Bearer ${key}` } });
  await owner.task("Create a key", { "Name of the key": "nightly" }, "Create the key", "name: nightly.shop");
  const first = await owner.product();
  assert.equal((await (await order(first)).json()).credential, "Bearer dummy-token");
  await owner.click("Show this key");
  await owner.click("Rotate");
  await owner.click("Rotate the key");
  await owner.sees("is rotated");
  assert.deepEqual([(await order(await owner.product())).status, (await order(first)).status], [200, 401]);
  await owner.chat("ai.shop", "custom/small", "Hello");
  await message("budget", "shop");
});

await step("the owner edits a manifest and rolls it back", async () => {
  await owner.open("/console/edit?kind=Budget&name=shop.shop");
  const text = await owner.page.getByLabel("Manifest").inputValue();
  await owner.fill({ Manifest: text.replace("MONTH", "WEEK") });
  await owner.click("Preview");
  await owner.sees("WEEK");
  await audit(owner.page);
  await owner.click("Apply");
  await owner.sees("Your change is in effect.");
  await owner.open("/console/changes");
  await owner.page.getByLabel(/^Roll back/).first().click();
  await owner.page.getByRole("button", { name: "Roll back", exact: true }).click();
  await owner.sees("is rolled back");
  await owner.open("/console/edit?kind=Budget&name=shop.shop");
  assert.equal(await owner.page.getByLabel("Manifest").inputValue(), text);
});

await step("the viewer has no buttons, and is refused at each form", async () => {
  await viewer.open("/console");
  assert.equal(await viewer.page.getByRole("navigation", { name: "Tasks" }).count(), 0);
  for (const form of ["provider", "invite", "notifier", "budget", "budget?name=shop.shop", "publish", "new-key", "rotate-key?name=nightly.shop", "edit"]) {
    assert.equal((await viewer.open(`/console/${form}`)).status(), 403, form);
  }
});

await step("the other pages are accessible", async () => {
  const pages = [
    ["/console/provider", "API key"],
    ["/console/spending?by=user", "olga"],
    ["/console/budgets", "daily-budget"],
    ["/console/team?name=shop", "orders.shop"],
    ["/console/access", "orders.shop"],
    ["/console/resources", "tools"],
    ["/console/notifications", "alerts.shop"],
    ["/services/ai", "/v1"],
    ["/usage", "daily-budget"],
  ];
  for (const [path, text] of pages) {
    await admin.open(path);
    await admin.sees(text);
    await audit(admin.page);
  }
});

await browser.close();
