"""Serves the operations of an OpenAPI document as tools, with FastMCP's cheapest settings.

start_fastmcp.py DOCUMENT UPSTREAM PORT
"""

import json
import sys
from pathlib import Path

import httpx2  # type: ignore[import-not-found]
import uvicorn  # type: ignore[import-not-found]
from fastmcp import FastMCP  # type: ignore[import-not-found]

file, upstream, port = sys.argv[1:]
document = json.loads(Path(file).read_text())
client = httpx2.AsyncClient(base_url=f"http://{upstream}", trust_env=False)
# The name that the node gives this tool.
names = {"issues/create": "issues_create"}
server = FastMCP.from_openapi(document, client, mcp_names=names, validate_output=False, forward_client_headers=False)
application = server.http_app(stateless_http=True, json_response=True)
uvicorn.run(application, host="127.0.0.1", port=int(port), log_level="warning", access_log=False)
