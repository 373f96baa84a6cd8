// A developer's first month, from a first key to a lost laptop, with no administrator. `system/people/chromium.rs` runs this.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { promisify } from "node:util";

import { audit } from "./audit.mjs";
import { callModel, dollarProvider } from "./models.mjs";
import { person, step } from "./person.mjs";
import { PORTAL, ctl, home, launch } from "./setup.mjs";

const url = await dollarProvider();

const commands = [
  "set clusterconfig spec.authenticator.enablePasskeyLogin=true",
  `create provider own --url ${url} --targets-only`,
  "create model fast --target own/small --price 1/2",
  "create model smart --target own/large --price 10/20",
  "create model secret --target own/huge --price 99/99",
  "create user dev --email dev@example.com",
  "create user lea --email lea@example.com",
  "create user wendy --email wendy@example.com",
  "create team payments --owner lea --member dev --share ai --model fast,smart",
  "create budget payments --team payments --total 500/month --per-user 12/month",
  `create service wiki --web --upstream ${url} --allow-user dev,wendy`,
];
for (const command of commands) await ctl(...command.split(" "));

const browser = await launch(true);
const dev = await person(browser, await ctl("invite", "dev"), { timezoneId: "Asia/Tokyo" });
const text = (selector) => dev.page.locator(selector).first().innerText();
const cells = async (region) => (await dev.page.getByRole("region", { name: region }).locator("tbody tr").allInnerTexts()).map((row) => row.split(/\s+/).join(" "));

let laptop;

await step("somebody with only web applications gets no steps, and no further script", async () => {
  const wendy = await person(browser, await ctl("invite", "wendy"));
  await wendy.sees("wiki");
  assert.deepEqual([await wendy.page.locator("#start, .overview").count(), await wendy.page.locator("script, [rel=stylesheet]").count()], [0, 2]);
});

await step("he sees his models, their prices, what is left, and whom to ask for keys", async () => {
  await dev.sees("Ask an administrator");
  assert.match(await text(".offer tbody"), /^fast\s+\$1\.00\s+\$2\.00\s+smart\s+\$10\.00\s+\$20\.00$/);
  await dev.sees("$12.00 left of $12.00");
  await dev.sees("09:00 GMT+9");
  await audit(dev.page);
  await ctl(...(await text("#switch-on")).split(" ").slice(1));
});

await step("one click makes a key, and the lines beside it call a model", async () => {
  await dev.open("/");
  await audit(dev.page);
  await dev.page.getByRole("button", { name: "Make my first key" }).dblclick();
  const token = await text("#token");
  await audit(dev.page);

  const [download] = await Promise.all([dev.page.waitForEvent("download"), dev.click("Download ca.pem")]);
  await download.saveAs(`${home}/ca.pem`);
  const toNode = `curl() { command curl --connect-to ::${process.argv[4]} "$@"; }`;
  const script = [toNode, await text("#shell"), await text("#curl")].join("\n");
  const { stdout } = await promisify(execFile)("bash", ["-ec", script], { cwd: home, env: { PATH: process.env.PATH, HOME: home } });
  assert.match(stdout, /Good morning/);

  await dev.page.reload();
  assert.ok(!(await dev.page.content()).includes(token));
  await dev.open("/");
  await dev.sees("1 key");
  assert.equal(await dev.page.locator("#start").count(), 0);
  await audit(dev.page);
});

await step("he names a second key, and sees what each has spent", async () => {
  await dev.click("Last failed call");
  await dev.sees("None of your calls has failed");
  await dev.click("Keys");
  await dev.fill({ "What is it for?": "My laptop", "ai": true });
  await dev.click("Make the key");
  laptop = await text("#token");
  assert.deepEqual([await callModel(laptop, "smart"), await callModel(laptop, "fast")], [200, 200]);

  await dev.click("Usage");
  await dev.sees("Nothing left of $12.00");
  assert.deepEqual(await cells("Usage by key"), ["My laptop ai $11.00 2", "First key ai $1.00 1"]);
  assert.match(await dev.page.locator(".chart > svg").getAttribute("aria-label"), /^Spending per day .* The highest is \$12\.00\.$/);
  assert.match(await text("figcaption"), /smart \$10\.00\s+fast \$2\.00/);
  await audit(dev.page);

  await dev.click("First key");
  await dev.sees("Usage of First key");
  assert.deepEqual(await cells("Usage by day"), [`${new Date().toISOString().slice(0, 10)} $1.00 1`]);
  await audit(dev.page);
  await dev.click("See its calls");
  await dev.sees("key First key");
  assert.equal(await dev.page.locator(".calls li").count(), 1);
  await audit(dev.page);
});

await step("he finds out why a call has failed, without its ID", async () => {
  assert.equal(await callModel(laptop, "fast"), 429);
  // A record is written a moment after its response.
  do await dev.open("/calls");
  while (!(await text(".calls li")).includes("429"));
  const time = dev.page.locator(".calls time").first();
  const inTokyo = new Date(await time.getAttribute("datetime")).toLocaleTimeString("en-GB", { timeZone: "Asia/Tokyo" });
  assert.ok((await time.innerText()).endsWith(inTokyo));

  await dev.click("Last failed call");
  assert.match(await text(".verdict"), /payments/);
  assert.doesNotMatch(await text("main"), /UTC/);
  await audit(dev.page);
  await dev.click("See your budgets");
  assert.match(await text(".refusing"), /For more, ask .* to run octeliumctl /);
});

await step("without JavaScript, the pages work and say that times are in UTC", async () => {
  const context = await browser.newContext({ javaScriptEnabled: false, storageState: await dev.page.context().storageState() });
  const page = await context.newPage();
  for (const [path, expected] of [["/", "00:00 UTC"], ["/usage", "Spending per day"], ["/calls", "Times are in UTC"], ["/calls?last=failed", "payments"]]) {
    await page.goto(PORTAL + path);
    assert.ok((await page.locator("main").innerText()).includes(expected), path);
  }
});

await step("he revokes his laptop's key, and one that was issued to him", async () => {
  const issued = await ctl("create", "key", "nightly", "--user", "dev", "--expire-in", "30d");
  assert.deepEqual([await callModel(laptop, "fast"), await callModel(issued, "fast")], [429, 429]);
  await dev.click("Keys");
  await audit(dev.page);
  for (const name of ["My laptop", "nightly"]) {
    const row = dev.page.locator(".rows li", { hasText: name });
    await row.locator("summary").click();
    await Promise.all([dev.page.waitForEvent("load"), row.getByRole("button").click()]);
  }
  assert.deepEqual([await callModel(laptop, "fast"), await callModel(issued, "fast")], [401, 401]);
});

await browser.close();
