// Ann and Bob use the agent of server.py with the JavaScript SDK, in both versions. It takes the arguments of client.py.

import assert from "node:assert/strict";
import dns from "node:dns";
import { createRequire } from "node:module";

const require = createRequire(`${process.env.TOOLS}/`);
const { ListTasksRequest, SendMessageRequest, TaskState } = require("@a2a-js/sdk");
const { ClientFactory, DefaultAgentCardResolver, JsonRpcTransportFactory } = require("@a2a-js/sdk/client");

const [agent, annsKey, bobsKey, ...nodes] = process.argv.slice(2);
const resolve = dns.lookup;
dns.lookup = (_, ...more) => resolve("127.0.0.1", ...more);

async function connect(url, key, version) {
  const fetchImpl = (target, init = {}) => {
    assert.equal(new URL(target).origin, url);
    const headers = new Headers(init.headers);
    headers.set("authorization", `Bearer ${key}`);
    return fetch(target, { ...init, headers });
  };
  const options = { fetchImpl, legacyCompat: { enabled: version === "0.3" } };
  const cardResolver = new DefaultAgentCardResolver(options);
  const factory = new ClientFactory({ cardResolver, transports: [new JsonRpcTransportFactory(options)] });
  if (version === "1.0") return factory.createFromUrl(url);

  // The SDK prefers 1.0 wherever a card offers it.
  const card = await cardResolver.resolve(url);
  card.supportedInterfaces = card.supportedInterfaces.filter(({ protocolVersion }) => protocolVersion.startsWith(version));
  return factory.createFromAgentCard(card);
}

function request(text, ids = {}, configuration = {}) {
  const message = { messageId: crypto.randomUUID(), role: "ROLE_USER", parts: [{ text }], ...ids };
  return SendMessageRequest.fromJSON({ message, configuration });
}

const next = async (events) => (await events.next()).value.payload.value;
const last = async (events) => (await Array.fromAsync(events)).at(-1).payload.value;
const listed = async (client, contextId) => (await client.listTasks(ListTasksRequest.fromJSON({ contextId }))).tasks.map(({ id }) => id);

async function converse(version) {
  const [first, second, third] = await Promise.all(nodes.map((url) => connect(url, annsKey, version)));
  const task = await first.sendMessage(request("ask"));
  const end = await last(second.sendMessageStream(request("Rome", { taskId: task.id, contextId: task.contextId })));
  assert.deepEqual([end.taskId, end.contextId, end.status.state], [task.id, task.contextId, TaskState.TASK_STATE_COMPLETED]);

  const events = second.sendMessageStream(request("work", { referenceTaskIds: [task.id] }));
  const { id, history } = await next(events);
  assert.deepEqual(history[0].referenceTaskIds, [task.id]);
  await events.return();
  const resumed = third.resubscribeTask({ id });
  assert.equal((await next(resumed)).id, id);
  assert.equal((await first.cancelTask({ id })).status.state, TaskState.TASK_STATE_CANCELED);
  assert.equal((await last(resumed)).status.state, TaskState.TASK_STATE_CANCELED);

  const pushed = request("Rome", {}, { taskPushNotificationConfig: { url: agent } });
  await assert.rejects(first.sendMessage(pushed), /PushNotificationNotSupported/);
}

async function keepApart(version) {
  const ann = await connect(nodes[0], annsKey, version);
  const bob = await connect(nodes[1], bobsKey, version);
  const contextId = `trip ${version}`;
  const anns = await ann.sendMessage(request("ask", { contextId }));
  const bobs = await bob.sendMessage(request("ask", { contextId }));
  assert.deepEqual([anns.contextId, bobs.contextId], [contextId, contextId]);

  const { id } = anns;
  await assert.rejects(bob.getTask({ id }), /TaskNotFound/);
  await assert.rejects(bob.cancelTask({ id }), /TaskNotFound/);
  await assert.rejects(bob.sendMessage(request("Rome", { taskId: id, contextId })), /TaskNotFound/);
  await assert.rejects(next(bob.resubscribeTask({ id })), /task not found/i);
  assert.deepEqual(await ann.getTask({ id }), anns);

  if (version === "1.0") {
    assert.deepEqual([await listed(ann, contextId), await listed(bob, contextId)], [[anns.id], [bobs.id]]);
    await assert.rejects(listed(bob, ""), /UnsupportedOperation/);
  }
}

for (const version of ["1.0", "0.3"]) {
  await converse(version);
  await keepApart(version);
  console.log(version);
}
