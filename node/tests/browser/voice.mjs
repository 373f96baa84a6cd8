// A page of another origin converses with a client secret. `system/voice/chromium.rs` runs this and plays the provider. INPUT is the backend's key.

import assert from "node:assert/strict";
import fs from "node:fs";

import { DOMAIN, application, ctl, fetchFromNode, launch } from "./setup.mjs";

const guide = fs.readFileSync(new URL("../../../docs/src/voice.md", import.meta.url), "utf8");
const example = guide.match(/```js\n(.*?)```/s)[1].replace("example.com", DOMAIN);

const response = await fetchFromNode(`https://ai.${DOMAIN}/v1/realtime/client_secrets`, {
  method: "POST",
  headers: { "authorization": `Bearer ${process.env.INPUT}`, "content-type": "application/json" },
  body: JSON.stringify({ session: { type: "realtime", model: "voice", instructions: "Be brief." } }),
});
const secret = await response.json();
assert.equal(response.status, 200, JSON.stringify(secret));

const browser = await launch(true);
const page = await browser.newPage();
await page.goto(await application());
await page.exposeFunction("endTask", () => ctl("delete", "task", response.headers.get("x-octelium-task")));

/** Runs in the page: speaks for two seconds, has the task ended after the response, and returns all that happened. */
function converse({ example, value }) {
  const socket = new Function("value", `${example} return socket;`)(value);
  const seen = [];
  socket.onopen = () => {
    seen.push(socket.protocol);
    socket.send(JSON.stringify({ type: "input_audio_buffer.append", audio: "AAAA".repeat(32_000) }));
  };
  socket.onmessage = ({ data }) => {
    seen.push(JSON.parse(data).type);
    if (seen.at(-1) === "response.done") globalThis.endTask();
  };
  return new Promise((resolve) => (socket.onclose = ({ code, reason }) => resolve([...seen, code, reason.split(":")[0]])));
}

const run = () => page.evaluate(converse, { example, value: secret.value });
assert.deepEqual(await run(), ["realtime", "response.created", "response.output_audio.delta", "response.done", "error", 1008, "SESSION_REVOKED"]);
assert.deepEqual(await run(), [1006, ""]);
await browser.close();
