// Ten tasks of a developer's and a lead's first month, with no administrator, YAML or field path. `system/people/chromium.rs` runs this.
// All ten are done on the command line, and the lead's four in Chromium too. `start.mjs` does the developer's six in Chromium.

import assert from "node:assert/strict";

import { audit } from "./audit.mjs";
import { callModel, dollarProvider } from "./models.mjs";
import { person, step } from "./person.mjs";
import { commandLine, ctl, launch, logInCommandLine } from "./setup.mjs";

const setUp = [
  "set clusterconfig --personal-keys 90d spec.authenticator.enablePasskeyLogin=true",
  `create provider own --url ${await dollarProvider()} --targets-only`,
  "create model fast --target own/small --price 1/2",
  "create model smart --target own/large --price 10/20",
  "create model lab --target own/huge --price 3/3",
  ...["dev", "lea", "mia", "kim"].map((name) => `create user ${name} --email ${name}@example.com`),
  "create team payments --owner lea --member dev --share ai --model fast,smart --budget 500/month --owners-manage-members",
  "create team research --member dev,mia,kim --share ai --model lab",
];
for (const command of setUp) await ctl(...command.split(" "));
const issued = await ctl("create", "key", "nightly", "--user", "dev", "--expire-in", "1y");
const browser = await launch(true);

/** A person who has logged in, in a browser and in a terminal. From here on, no administrator does anything. */
async function colleague(name) {
  const it = await person(browser, await ctl("invite", name));
  await logInCommandLine(async (url) => {
    await it.page.goto(url);
    await it.click("Approve");
  }, name);
  await it.page.waitForLoadState();
  return { ...it, ...terminal(name) };
}

function terminal(name, variables = {}) {
  const run = (line, ...more) => commandLine(name, [...line.split(" "), ...more], variables);
  return {
    run,
    prints: async (line, ...more) => (await run(line, ...more)).stdout,
    refusal: (line) => run(line).then(({ stdout }) => assert.fail(stdout), ({ stderr }) => stderr),
    key: async (line, ...more) => (await run(line, ...more)).stdout.trim(),
  };
}

const dev = await colleague("dev");
const lea = await colleague("lea");
const mia = await colleague("mia");
const kim = await colleague("kim");
const keys = {};

await step("1. he finds his Services and models, with their prices", async () => {
  assert.match(await dev.prints("get services"), /^ai +LLM/m);
  assert.match(await dev.prints("get models"), /^fast +ai .*1\.00 +2\.00\n(.*\n)?smart +ai .*10\.00 +20\.00/m);
  assert.doesNotMatch(await mia.prints("get models"), /fast|smart/);
});

await step("2. he makes a key with a name of his own, and gets the lines for an SDK", async () => {
  const { stdout, stderr } = await dev.run("create key --service ai", "My laptop");
  keys.laptop = stdout.trim();
  assert.match(stderr, /OpenAI\(/);
  assert.equal(await callModel(keys.laptop, /"model": ?"(\w+)"/.exec(stderr)[1]), 200);
});

await step("3. he sees what he has spent, and what is left", async () => {
  assert.deepEqual([await callModel(keys.laptop, "smart"), await callModel(issued, "lab")], [200, 200]);
  const usage = await dev.prints("get usage --by model,key");
  assert.match(usage, /My laptop .* 10\.00/);
  assert.match(usage, /nightly .* 3\.00/);
  assert.match(await dev.prints("get budgets"), /^payments +team\/payments +489\.00 +500\.00/m);
});

await step("4. he learns why his last call failed, and whom to ask", async () => {
  assert.equal(await callModel(keys.laptop, "lab-next"), 403);
  const explained = await dev.prints("why");
  assert.match(explained, /lab-next/);
  assert.match(explained, /get models/);
});

await step("5. a program reads its own balance and calls with its key alone", async () => {
  const program = terminal("program", { OCTELIUM_ACCESS_TOKEN: keys.laptop });
  assert.match(await program.prints("get budgets"), /^payments .* 489\.00/m);
  const seen = (await program.prints("get usage --by key,model")) + (await program.prints("logs"));
  assert.match(seen, /smart/);
  assert.doesNotMatch(seen, /nightly|huge|lab /);
  assert.match(await program.refusal("create key other --service ai"), /log ?in/);
});

await step("6. he revokes his laptop's key, and one that was issued to him", async () => {
  assert.match(await dev.prints("get keys"), /^My laptop +personal/m);
  await dev.run("delete key", "My laptop");
  await dev.run("delete key nightly");
  assert.deepEqual([await callModel(keys.laptop, "fast"), await callModel(issued, "lab")], [401, 401]);
});

await step("7. she adds a colleague, who agrees, and the team pays", async () => {
  keys.mia = await mia.key("create key own --service ai");
  await lea.run("create member Mia@Example.com --team payments");
  assert.equal(await callModel(keys.mia, "fast"), 403);
  assert.match(await mia.prints("get invitations"), /^payments +lea/m);
  await mia.run("join payments --yes");
  assert.match(await mia.prints("get teams"), /^payments +member\nresearch +member/m);
  keys.miaForTeam = await mia.key("create key work --service ai --team payments");
  assert.deepEqual([await callModel(keys.miaForTeam, "fast"), await callModel(keys.mia, "lab")], [200, 200]);
  assert.match(await lea.prints("get usage --team payments --by user"), /^mia .* 1\.00/m);
});

await step("8. she gives each member an amount, within the team's", async () => {
  await lea.run("set team payments --per-member 50/month");
  await lea.run("set member mia --team payments --amount 100");
  assert.match(await dev.prints("get budgets"), /^members\.payments +you +39\.00 +50\.00/m);
  assert.match(await mia.prints("get budgets"), /^members\.payments +you +99\.00 +100\.00/m);
  assert.match(await lea.refusal("set member mia --team payments --amount 600"), /\$500 a month/);
});

await step("9. she sees who spent the team's money and why a member's call failed, but no other work", async () => {
  await lea.run("set member mia --team payments --amount 1");
  assert.equal(await callModel(keys.miaForTeam, "fast"), 429);
  assert.match(await mia.prints("why"), /members\.payments/);

  const usage = await lea.prints("get usage --by user,model");
  assert.match(usage, /^dev .* 10\.00/m);
  assert.doesNotMatch(usage + (await lea.prints("logs")), /huge|lab /);
  const failed = JSON.parse((await lea.prints("logs --team payments --user mia --failed -o json")).trim().split("\n").at(-1));
  assert.match(await lea.prints("why", failed.metadata.id), /members\.payments/);
});

await step("10. she removes a member, whose other keys and log-in keep working", async () => {
  await lea.run("delete member mia --team payments");
  assert.deepEqual([await callModel(keys.miaForTeam, "fast"), await callModel(keys.mia, "lab")], [403, 200]);
  assert.match(await mia.prints("whoami"), /mia/);
});

async function openTeam(button) {
  await lea.open("/");
  await lea.click("Console");
  await lea.open("/console/teams");
  await lea.click("payments");
  await lea.click(button);
}

await step("7. in a browser", async () => {
  await openTeam("Invite or remove members");
  await lea.fill({ "Email addresses to invite": "Kim@Example.com" });
  await audit(lea.page);
  await lea.click("Save");
  await lea.sees("invited to team payments");

  await kim.open("/");
  await kim.click("Review the invitation");
  await audit(kim.page);
  await kim.click("Join payments");
  await kim.sees("You have joined");
  keys.kim = await kim.key("create key work --service ai --team payments");
  assert.equal(await callModel(keys.kim, "smart"), 200);
});

await step("8. in a browser", async () => {
  await openTeam("Members' amounts");
  await lea.fill({ "For each member": "40/month", "Another amount for kim": "600" });
  await lea.click("Save");
  await lea.sees("$500 a month");
  await audit(lea.page);
  await lea.fill({ "Another amount for kim": "10" });
  await lea.click("Save");
  await lea.sees("are saved");
  await kim.open("/usage");
  await kim.sees("Nothing left of $10.00");
});

await step("9. in a browser", async () => {
  assert.equal(await callModel(keys.kim, "fast"), 429);
  await openTeam("Failed calls");
  // A record is written a moment after its response.
  const row = lea.page.locator("tbody tr", { hasText: "kim" });
  while (!(await row.count())) await lea.page.reload();
  await row.locator("a").first().click();
  await lea.sees("members.payments");

  await lea.open("/console/team?name=payments");
  const spenders = await lea.page.locator("section", { hasText: "This month by person" }).last().innerText();
  assert.match(spenders, /dev\s+\$11\.00\s+kim\s+\$10\.00\s+mia\s+\$1\.00/);
  await audit(lea.page);
});

await step("10. in a browser", async () => {
  await openTeam("Invite or remove members");
  await lea.fill({ kim: true });
  await lea.click("Save");
  await lea.sees("removed from team payments");
  assert.equal(await callModel(keys.kim, "fast"), 403);
  await kim.open("/keys");
  await kim.sees("work");
});

await browser.close();
