"""Ann and Bob use the agent of server.py with the Python SDK, in both versions.

client.py AGENT_URL ANNS_KEY BOBS_KEY NODE_URL NODE_URL NODE_URL
"""

import asyncio
import socket
import sys
import uuid

import httpx
from a2a import types
from a2a.client import A2ACardResolver, ClientConfig, ClientFactory
from a2a.types import TaskState
from a2a.utils import errors

AGENT, ANN, BOB, *NODES = sys.argv[1:]
resolve = socket.getaddrinfo
socket.getaddrinfo = lambda _, *more, **named: resolve("127.0.0.1", *more, **named)


async def connect(url, key, version, streaming=False):
    http = httpx.AsyncClient(headers={"authorization": f"Bearer {key}"}, timeout=60)
    factory = ClientFactory(ClientConfig(httpx_client=http, streaming=streaming))
    if version == "1.0":
        return await factory.create_from_url(url)

    # The SDK prefers 1.0 wherever a card offers it.
    card = await A2ACardResolver(http, url).get_agent_card()
    [current] = [interface for interface in card.supported_interfaces if interface.protocol_version == "1.0"]
    card.supported_interfaces.remove(current)
    return factory.create(card)


def stream(client, text, configuration=None, **ids):
    message = types.Message(message_id=str(uuid.uuid4()), role="ROLE_USER", parts=[{"text": text}], **ids)
    return client.send_message(types.SendMessageRequest(message=message, configuration=configuration))


async def send(client, text, **more):
    return await anext(stream(client, text, **more))


async def listed(client, context):
    return (await client.list_tasks(types.ListTasksRequest(context_id=context))).tasks


async def refused(error, call):
    try:
        result = await call
    except error:
        return
    raise AssertionError(f"expected {error.__name__}, but got {result}")


async def converse(version):
    first, second, third = [await connect(url, ANN, version, streaming=url != NODES[0]) for url in NODES]
    assert (await send(first, "hello")).message.parts[0].text == "hi"

    task = (await send(first, "ask")).task
    assert task.status.state == TaskState.TASK_STATE_INPUT_REQUIRED
    assert {(message.task_id, message.context_id) for message in [task.status.message, *task.history]} == {(task.id, task.context_id)}

    text = "Zürich " * 100_000
    *_, artifact, end = [event async for event in stream(second, text, task_id=task.id, context_id=task.context_id)]
    assert artifact.artifact_update.artifact.parts[0].text == text
    assert artifact.artifact_update.task_id == end.status_update.task_id == task.id
    assert (await third.get_task(types.GetTaskRequest(id=task.id))).status.state == TaskState.TASK_STATE_COMPLETED

    events = stream(second, "work", reference_task_ids=[task.id])
    running = (await anext(events)).task
    assert running.history[0].reference_task_ids == [task.id]
    await events.aclose()
    events = third.subscribe(types.SubscribeToTaskRequest(id=running.id))
    assert (await anext(events)).task.id == running.id
    assert (await first.cancel_task(types.CancelTaskRequest(id=running.id))).status.state == TaskState.TASK_STATE_CANCELED
    *_, end = [event.status_update async for event in events]
    assert (end.task_id, end.status.state) == (running.id, TaskState.TASK_STATE_CANCELED)

    push = {"task_push_notification_config": {"url": AGENT}}
    await refused(errors.PushNotificationNotSupportedError, send(first, "Rome", configuration=push))
    card = await first.get_extended_agent_card(types.GetExtendedAgentCardRequest())
    assert {(interface.url, interface.protocol_binding) for interface in card.supported_interfaces} == {(NODES[0] + "/", "JSONRPC")}
    assert list(card.security_schemes) == ["octelium"] and not card.signatures and not card.capabilities.push_notifications


async def keep_apart(version):
    ann = await connect(NODES[0], ANN, version)
    bob = await connect(NODES[1], BOB, version, streaming=True)
    context = str(uuid.uuid4())
    anns = (await send(ann, "ask", context_id=context)).task
    bobs = (await send(bob, "ask", context_id=context)).task
    assert anns.context_id == bobs.context_id == context

    # Without the gateway, anybody finds her task.
    everybodys = await listed(await connect(AGENT, "none", "1.0"), "")
    [raw] = [task for task in everybodys if task.history[0].message_id == anns.history[0].message_id]
    assert raw.id != anns.id and raw.context_id != context and len(raw.context_id) == 36

    for task in [anns.id, raw.id]:
        await refused(errors.TaskNotFoundError, bob.get_task(types.GetTaskRequest(id=task)))
        await refused(errors.TaskNotFoundError, bob.cancel_task(types.CancelTaskRequest(id=task)))
        await refused(errors.TaskNotFoundError, anext(bob.subscribe(types.SubscribeToTaskRequest(id=task))))
        await refused(errors.TaskNotFoundError, send(bob, "Rome", task_id=task, context_id=context))
        await refused(errors.TaskNotFoundError, send(bob, "Rome", reference_task_ids=[task]))
    assert await ann.get_task(types.GetTaskRequest(id=anns.id)) == anns

    if version == "1.0":
        chosen = (await send(ann, "ask")).task
        for client, task in [(ann, anns), (ann, chosen), (bob, bobs)]:
            assert [found.id for found in await listed(client, task.context_id)] == [task.id]
        assert not await listed(bob, raw.context_id) and not await listed(bob, chosen.context_id)
        await refused(errors.UnsupportedOperationError, listed(bob, ""))


async def main():
    for version in ["1.0", "0.3"]:
        await converse(version)
        await keep_apart(version)
        print(version)

    async with httpx.AsyncClient(headers={"a2a-version": "1.0"}) as http:
        assert (await http.get(f"{AGENT}/rest/tasks")).json()["tasks"]
        assert (await http.get(f"{NODES[0]}/rest/tasks", headers={"authorization": f"Bearer {BOB}"})).status_code == 404
        assert (await http.get(f"{NODES[0]}/.well-known/agent-card.json")).status_code == 401


asyncio.run(main())
