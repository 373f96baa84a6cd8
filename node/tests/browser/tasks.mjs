// A task on the quickstart, in the portal and the console. `extended/console.rs` runs this, with the printed invitation in the variable INPUT.

import assert from "node:assert/strict";

import { audit } from "./audit.mjs";
import { person, step } from "./person.mjs";
import { DOMAIN, PORTAL, application, apply, ctl, fetchFromNode, launch, resource } from "./setup.mjs";

const browser = await launch(true);
const admin = await person(browser, process.env.INPUT);
const { page } = admin;
const follow = (link) => Promise.all([page.waitForEvent("load"), admin.click(link)]);
const figures = async () => (await page.locator(".totals dd").allInnerTexts()).slice(1);

async function post(service, path, token, body = {}, more = {}) {
  const headers = { "authorization": `Bearer ${token}`, "content-type": "application/json", "accept": "application/json, text/event-stream", ...more };
  const response = await fetchFromNode(`https://${service}.${DOMAIN}${path}`, { method: "POST", headers, body: JSON.stringify(body) });
  return { status: response.status, headers: response.headers, text: await response.text() };
}

async function start(token, limits) {
  const { status, text } = await post("octelium-api", "/octelium.control.v1.ControlService/CreateTask", token, limits);
  assert.equal(status, 200, text);
  return JSON.parse(text).accessToken;
}

const chat = (token) => post("ai", "/v1/chat/completions", token, { model: "demo", messages: [{ role: "user", content: "Fix the build" }] });

async function callTool(token, name) {
  const ask = (method, params, headers) => post("tools", "/mcp", token, { jsonrpc: "2.0", id: 1, method, params }, headers);
  const { headers } = await ask("initialize", { protocolVersion: "2025-06-18", capabilities: {}, clientInfo: { name: "agent", version: "1" } });
  await ask("tools/call", { name, arguments: { text: "Hi" } }, { "mcp-session-id": headers.get("mcp-session-id"), "mcp-protocol-version": "2025-06-18" });
}

const at = (path, more) => ({ effect: "ALLOW", condition: { match: `ctx.request.http.path == "${path}"` }, ...more });
const rules = [at("/inbox", { mark: "untrusted" }), at("/contacts", { mark: "private" }), at("/send", { approval: {} })];
await apply(resource("Service", "mail", { mode: "HTTP", isPublic: true, upstream: await application(), authorization: { inlinePolicies: [{ spec: { rules } }] } }));
await apply(resource("User", "ann", { type: "HUMAN" }));
const key = await ctl("create", "key", "laptop", "--user", "admin", "--expire-in", "1d");
let task = "";

await step("a person follows a task, approves its request and clears its marks", async () => {
  await admin.open("/tasks");
  await admin.sees("No tasks yet");
  await audit(page);
  task = await start(key, { name: "fix-4711", budget: "5", services: ["ai", "tools", "mail"], tools: ["demo_e*"] });
  await chat(task);
  await callTool(task, "demo_echo");
  await chat(await start(task, { name: "review", budget: "1" }));
  for (const path of ["/inbox", "/contacts", "/%3Cb%3Eadmin", "/send"]) await post("mail", path, task);
  await follow("Tasks");
  await follow("fix-4711");
  await admin.sees("POST /<b>admin");
  await follow("Open the approval");
  await audit(page);
  await follow("Approve");
  assert.equal((await post("mail", "/send", task)).status, 200);
  await page.goto(page.url());
  await follow("fix-4711");
  assert.deepEqual(await figures(), ["2", "1", "1", "1"]);
  await audit(page);
  await follow("POST /inbox");
  await follow("See its task");
  await follow("review");
  await admin.sees("can be cleared there");
  await follow("fix-4711");
  await follow("Clear marks");
  await admin.sees("untrusted, cleared");
});

await step("the console leads from a task to its calls and back", async () => {
  await post("mail", "/inbox", task);
  await admin.open("/console/tasks");
  await follow("fix-4711");
  await page.getByText("End task").click();
  await audit(page);
  await follow("Search its traffic");
  await admin.sees("task review");
  await audit(page);
  await follow("POST /contacts");
  await follow("The task");
  assert.match(await ctl("logs", "--task", "review"), /^.* starts task review +key laptop\n.* in task review +demo .*$/);
});

await step("an ended task stays in the lists, and so does one from a token exchange", async () => {
  const form = { grant_type: "urn:ietf:params:oauth:grant-type:token-exchange", subject_token: key, subject_token_type: "urn:ietf:params:oauth:token-type:access_token" };
  const exchanged = await (await fetchFromNode(`${PORTAL}/oauth2/token`, { method: "POST", body: new URLSearchParams(form) })).json();
  for (const [name, token] of [["task", exchanged.access_token], ["fix-4711", task]]) {
    await admin.open(`/tasks?id=${name}`);
    await page.getByText("End task").click();
    await follow("End it now");
    assert.equal(await page.locator("#state").innerText(), "Ended");
    assert.equal((await chat(token)).status, 401);
  }
  assert.deepEqual(await figures(), ["2", "1", "1", "1"]);
  await admin.sees("demo_e*");
  await start(key, { name: "nightly", budget: "20" });
  for (const path of ["/tasks", "/console/tasks"]) {
    await admin.open(path);
    assert.deepEqual(await page.locator(".task-rows a").allInnerTexts(), ["nightly", "task", "review", "fix-4711"]);
    await audit(page);
    assert.equal((await admin.open(`${path}?id=unknown`)).status(), 404);
  }
});

await step("a person without any rule for the API has her own tasks, and no others", async () => {
  await admin.open("/tasks");
  const others = await page.locator(".task-rows a").evaluateAll((links) => links.map((link) => link.getAttribute("href")));
  const [invitation] = (await ctl("invite", "ann")).match(/https:\S+/);
  const ann = await person(browser, invitation);
  await post("mail", "/inbox", await start(await ctl("create", "key", "anns", "--user", "ann", "--expire-in", "1d"), { name: "hers" }));
  for (const link of others) assert.equal((await ann.open(link)).status(), 404);
  assert.equal((await ann.open("/console/tasks")).status(), 403);
  await ann.open("/tasks");
  assert.deepEqual(await ann.page.locator(".task-rows a").allInnerTexts(), ["hers"]);
  await ann.click("hers");
  await ann.click("Clear marks");
  await ann.sees("untrusted, cleared");
  await ann.page.getByText("End task").click();
  await ann.click("End it now");
  await ann.sees(/^Ended$/);
  await ann.sees("POST /inbox");
});

await browser.close();
