"""An MCP server and an MCP client on the official SDK.

peers.py server        the tool `wait` on port 8001; like GET /events there, it never ends
peers.py client URL    prints where to log in, reads the URL that the browser returns to, and calls that tool
"""

import sys
import warnings
from collections.abc import AsyncIterator
from contextlib import suppress
from urllib.parse import parse_qsl, urlsplit

import anyio
import httpx2
import mcp
import uvicorn
from mcp.client.auth import OAuthClientProvider
from mcp.client.streamable_http import streamable_http_client
from mcp.server.mcpserver import Context, MCPServer
from mcp.shared.auth import AuthorizationCodeResult, OAuthClientInformationFull, OAuthClientMetadata, OAuthToken
from starlette.responses import StreamingResponse

TICK_SECONDS = 0.2


def serve() -> None:
    server = MCPServer("waiting")

    @server.tool()
    async def wait(context: Context) -> str:
        progress = 0
        while True:
            progress += 1
            await context.report_progress(progress)
            await anyio.sleep(TICK_SECONDS)

    async def ticks() -> AsyncIterator[str]:
        while True:
            yield "data: tick\n\n"
            await anyio.sleep(TICK_SECONDS)

    @server.custom_route("/events", methods=["GET"])
    async def events(_: object) -> StreamingResponse:
        return StreamingResponse(ticks(), media_type="text/event-stream")

    uvicorn.run(server.streamable_http_app(), port=8001, log_level="error")


class Memory:
    tokens: OAuthToken | None = None
    client: OAuthClientInformationFull | None = None

    async def get_tokens(self) -> OAuthToken | None:
        return self.tokens

    async def set_tokens(self, tokens: OAuthToken) -> None:
        self.tokens = tokens

    async def get_client_info(self) -> OAuthClientInformationFull | None:
        return self.client

    async def set_client_info(self, client_info: OAuthClientInformationFull) -> None:
        self.client = client_info


async def call(url: str) -> None:
    async def show(page: str) -> None:
        print(page, flush=True)

    async def returned() -> AuthorizationCodeResult:
        return AuthorizationCodeResult.model_validate(dict(parse_qsl(urlsplit(input()).query)))

    async def progress(*_: object) -> None:
        print("tick", flush=True)

    metadata = OAuthClientMetadata.model_validate({"client_name": "IDE", "redirect_uris": ["http://localhost:3000/callback"]})
    auth = OAuthClientProvider(url, metadata, Memory(), show, returned)
    async with httpx2.AsyncClient(auth=auth, timeout=None) as http, mcp.Client(streamable_http_client(url, http_client=http)) as client:
        with suppress(mcp.MCPError):
            await client.call_tool("wait", {}, progress_callback=progress)


warnings.simplefilter("ignore")
if sys.argv[1] == "server":
    serve()
else:
    anyio.run(call, sys.argv[2])
