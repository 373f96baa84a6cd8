// The playground shows a model's Markdown, which runs nothing and loads nothing. `system/people/chromium.rs` runs this.

/* global document, window -- in functions that the page runs */

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import { json } from "node:stream/consumers";

import { audit } from "./audit.mjs";
import { person, step } from "./person.mjs";
import { PORTAL, ctl, launch, listen } from "./setup.mjs";

/** Where the answers' links and images lead. Nothing may even connect to it. */
const elsewhere = http.createServer((_, response) => response.end());
let connections = 0;
elsewhere.on("connection", () => connections++);
const ELSEWHERE = `http://127.0.0.1:${await listen(elsewhere)}`;

/** The model streams the pieces of `answer`, and waits at a `null` for the event `go on`. */
let answer = [];
let lastMessages = [];
const provider = http.createServer(async (request, response) => {
  if (request.method === "GET") return response.end('{"data": []}');
  lastMessages = (await json(request)).messages;
  response.writeHead(200, { "Content-Type": "text/event-stream" });
  const send = (choice) => response.write(`data: ${JSON.stringify({ id: "1", object: "chat.completion.chunk", choices: [{ index: 0, ...choice }] })}\n\n`);
  for (const content of answer) {
    if (content === null) await once(provider, "go on");
    else send({ delta: { content } });
  }
  send({ delta: {}, finish_reason: "stop" });
  response.end("data: [DONE]\n\n");
});

const commands = [
  "set clusterconfig spec.authenticator.enablePasskeyLogin=true",
  "create user dev --email dev@example.com",
  `create provider own --url http://127.0.0.1:${await listen(provider)} --targets-only`,
  "create model fast --target own/small --price 1/2 --allow-user dev",
];
for (const command of commands) await ctl(...command.split(" "));

const browser = await launch(true);
const dev = await person(browser, await ctl("invite", "dev"));
await dev.open("/playground");
const requests = [];
dev.page.on("request", (request) => {
  // The whole Chromium fetches the page's icon whenever it likes.
  if (request.url() !== `${PORTAL}/assets/icon.svg`) requests.push(`${request.method()} ${request.url()}`);
});
const said = dev.page.locator("#turns .said").last();
const pieces = (text, length = 3) => text.match(new RegExp(`.{1,${length}}`, "gsu"));

async function ask(parts) {
  answer = parts;
  await dev.fill({ Message: "Go on" });
  await dev.click("Send");
}
const end = () => dev.page.locator('.turn:last-child[aria-busy="false"]').waitFor();

await step("it is formatted while it arrives, and goes back to the model as it was written", async () => {
  const start = "# Plan\n\nSome **bold**, *slanted* and `code`.\n\n3. one\n   - two\n\n```sh\nls *.rs <b>\n```\n\n";
  const rest = "| Model | Price | A rather long heading | Another long heading |\n|---|--:|---|---|\n| fast | $1 |\n\n> Quoted\n";
  await ask([...pieces(start), null, ...pieces(rest)]);
  await said.locator("pre", { hasText: "ls *.rs <b>" }).waitFor();
  assert.equal(await said.locator("strong").innerText(), "bold");
  provider.emit("go on");
  await end();
  const texts = (selector) => said.locator(selector).allInnerTexts();
  assert.deepEqual(await texts('h2, em, code, ol[start="3"] ul li, td.right, blockquote'), ["Plan", "slanted", "code", "two", "$1", "Quoted"]);
  await audit(dev.page);

  await ask(["Done"]);
  await end();
  assert.equal(lastMessages[1].content, start + rest);
});

await step("HTML stays text, images aren't loaded, and links show where they lead", async () => {
  const html = [
    "<script>window.ran = 1</script>",
    `<img src="${ELSEWHERE}/a" onerror="window.ran = 1">`,
    `<iframe src="${ELSEWHERE}/b"></iframe><link rel="preconnect" href="${ELSEWHERE}">`,
    `<meta http-equiv="refresh" content="0; url=${ELSEWHERE}/c"><svg onload="window.ran = 1">`,
  ];
  const markdown = [
    `![chart](${ELSEWHERE}/d) ![own](/assets/console.svg) ![data](data:image/svg+xml,x) ![far][far]`,
    "[a](javascript:window.ran=1) [b](JaVa&#9;Script:x) [c](data:text/html,x) [d](/logout) [e](//a.test) [f](https://bank.test@a.test) [g](http://[)",
    `[https://bank.test](${ELSEWHERE}/e "title") [![badge](${ELSEWHERE}/f)](${ELSEWHERE}/g) <${ELSEWHERE}/h> [look-alike](https://\u0430.test)`,
    `[far]: ${ELSEWHERE}/i`,
  ];
  await ask(pieces([...html, ...markdown].join("\n\n")));
  await end();
  const text = await said.innerText();
  for (const line of [...html, "[Image: chart] [Image: own] [Image: data] [Image: far]", "a b c d e f g"]) assert.ok(text.includes(line), line);
  const links = `https://bank.test (${ELSEWHERE}/e) [Image: badge] (${ELSEWHERE}/g) ${ELSEWHERE}/h look-alike (https://xn--80a.test/)`;
  assert.ok(text.includes(links), text);
  const names = await said.locator("*").evaluateAll((all) => all.map((element) => element.localName));
  assert.deepEqual([new Set(names), names.filter((name) => name === "a").length], [new Set(["p", "a", "span"]), 4]);
  await audit(dev.page);
});

await step("deep, crowded and long answers lose no text", async () => {
  for (const text of [">".repeat(20_000), "- ".repeat(10_000), "[".repeat(20_000), "*a* ".repeat(8000), "word ".repeat(20_000)]) {
    await dev.click("New chat");
    await ask(pieces(`${text}end`, 5000));
    await end();
    assert.ok((await said.textContent()).trimEnd().endsWith("end"), text.slice(0, 9));
    assert.equal(await said.locator(Array(18).fill("*").join(" > ")).count(), 0);
    assert.ok(await dev.page.evaluate(() => document.documentElement.scrollWidth <= window.innerWidth));
  }
});

await step("nothing has run, and only the calls have left the page", async () => {
  assert.deepEqual([await dev.page.evaluate(() => window.ran), connections, new Set(requests)], [undefined, 0, new Set([`POST ${PORTAL}/playground`])]);
});

await browser.close();
