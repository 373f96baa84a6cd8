"""Holds voice conversations with the official SDKs, for node/tests/extended/voice.

Each line of input is a list of an SDK's name, a method of its class here, and the arguments. Each line of output is the result.
"""

import asyncio
import base64
import contextlib
import json
import socket
import sys

import openai
from google import genai
from websockets.exceptions import ConnectionClosed

resolve = socket.getaddrinfo
# The gateway's names are in no DNS, and the SDKs must reach no other host.
socket.getaddrinfo = lambda _host, *arguments, **options: resolve("127.0.0.1", *arguments, **options)


class OpenAi(contextlib.AsyncExitStack):
    async def connect(self, url, key, agent, model, _setup):
        if url.startswith("https://azure."):
            client = openai.AsyncAzureOpenAI(azure_endpoint=url, api_key=key, api_version="2025-04-01-preview")
        else:
            client = openai.AsyncOpenAI(base_url=f"{url}/v1", api_key=key)
        self.connection = await self.enter_async_context(client.realtime.connect(model=model, extra_headers={"User-Agent": agent}))

    async def send(self, message):
        await self.connection.send(message)

    async def receive(self):
        return (await self.connection.recv()).to_dict(mode="json", warnings=False)


class Gemini(contextlib.AsyncExitStack):
    async def connect(self, url, key, agent, model, setup):
        self.client = genai.Client(api_key=key, http_options={"base_url": url, "headers": {"user-agent": agent}})
        config = setup.pop("generationConfig", {}) | {name: value for name, value in setup.items() if name != "model"}
        self.session = await self.enter_async_context(self.client.aio.live.connect(model=model, config=config))

    async def send(self, message):
        match message:
            case {"client_content": content}:
                await self.session.send_client_content(turns=content.get("turns"), turn_complete=content["turnComplete"])
            case {"tool_response": response}:
                await self.session.send_tool_response(function_responses=response["functionResponses"])
            case {"realtime_input": {"audio": audio}}:
                await self.session.send_realtime_input(audio=audio | {"data": base64.urlsafe_b64decode(audio["data"])})
            case _:
                await self.session.send_realtime_input(**message["realtime_input"])

    async def receive(self):
        return (await anext(self.session.receive())).model_dump(mode="json", by_alias=True, exclude_none=True)


async def main():
    sdks = {"OpenAi": OpenAi(), "Gemini": Gemini()}
    print("null", flush=True)
    while line := await asyncio.to_thread(sys.stdin.readline):
        sdk, method, arguments = json.loads(line)
        try:
            result = await getattr(sdks[sdk], method)(*arguments)
        except (ConnectionClosed, genai.errors.APIError) as error:
            result = {"raised": str(error)}
        print(json.dumps(result), flush=True)


asyncio.run(main())
