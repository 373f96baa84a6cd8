// A provider with round bills, and calls to it through the Service `ai`.

import http from "node:http";
import { json } from "node:stream/consumers";

import { DOMAIN, fetchFromNode, listen } from "./setup.mjs";

/** Starts a provider whose every call has a million tokens of input, and so costs its model's price. Returns its URL. */
export async function dollarProvider() {
  const provider = http.createServer(async (request, response) => {
    const send = (body) => response.writeHead(200, { "Content-Type": "application/json" }).end(JSON.stringify(body));
    if (request.method === "GET") return send({ data: [] });
    const choices = [{ index: 0, message: { role: "assistant", content: "Good morning" }, finish_reason: "stop" }];
    send({ model: (await json(request)).model, choices, usage: { prompt_tokens: 1_000_000, completion_tokens: 0 } });
  });
  return `http://127.0.0.1:${await listen(provider)}`;
}

/** Returns the response's status. */
export async function callModel(key, model) {
  const body = JSON.stringify({ model, messages: [{ role: "user", content: "Hello" }] });
  const headers = { "Authorization": `Bearer ${key}`, "Content-Type": "application/json" };
  const response = await fetchFromNode(`https://ai.${DOMAIN}/v1/chat/completions`, { method: "POST", headers, body });
  await response.text();
  return response.status;
}
