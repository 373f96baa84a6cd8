"""An agent on the SDK's default server, which shows every task to everybody. It prints its URL.

The text `ask` leaves a task waiting for input, `work` runs until it is cancelled, and `hello` makes no task. Any other completes one.
"""

import asyncio
import socket

import uvicorn
from a2a.server.agent_execution import AgentExecutor
from a2a.server.request_handlers import DefaultRequestHandler
from a2a.server.routes import create_agent_card_routes, create_jsonrpc_routes, create_rest_routes
from a2a.server.tasks import InMemoryTaskStore, TaskUpdater
from a2a.types import AgentCard, Part, Task
from starlette.applications import Starlette


class Agent(AgentExecutor):
    async def execute(self, call, queue):
        task = TaskUpdater(queue, call.task_id, call.context_id)
        text = call.get_user_input()
        if text == "hello":
            return await queue.enqueue_event(task.new_agent_message([Part(text="hi")]))
        if not call.current_task:
            status = {"state": "TASK_STATE_SUBMITTED"}
            await queue.enqueue_event(Task(id=call.task_id, context_id=call.context_id, status=status, history=[call.message]))

        if text == "ask":
            await task.requires_input(task.new_agent_message([Part(text="where?")]))
        elif text == "work":
            await task.start_work()
            await asyncio.Event().wait()
        else:
            await task.add_artifact([Part(text=text)])
            await task.complete()

    async def cancel(self, call, queue):
        await TaskUpdater(queue, call.task_id, call.context_id).cancel()


listener = socket.create_server(("127.0.0.1", 0))
url = f"http://127.0.0.1:{listener.getsockname()[1]}"
card = AgentCard(
    name="travel",
    description="Books trips",
    version="1",
    default_input_modes=["text/plain"],
    default_output_modes=["text/plain"],
    skills=[{"id": "book", "name": "Book", "description": "Books a trip", "tags": ["travel"]}],
    capabilities={"streaming": True, "push_notifications": True, "extended_agent_card": True},
    signatures=[{"protected": "e30", "signature": "c2lnbmVk"}],
    supported_interfaces=[
        {"url": url + path, "protocol_binding": binding, "protocol_version": version}
        for binding, path in [("HTTP+JSON", "/rest"), ("JSONRPC", "/")]
        for version in ["1.0", "0.3"]
    ],
)
handler = DefaultRequestHandler(agent_executor=Agent(), task_store=InMemoryTaskStore(), agent_card=card, extended_agent_card=card)
routes = create_agent_card_routes(card) + create_jsonrpc_routes(handler, "/", enable_v0_3_compat=True)
app = Starlette(routes=routes + create_rest_routes(handler, path_prefix="/rest"))
print(url, flush=True)
uvicorn.Server(uvicorn.Config(app, lifespan="off", log_level="error")).run([listener])
