"""Builds requests for applications, models, tools and the control API."""

import json

from gateway import Request
from upstreams import BATCH_LINE, MESSAGES


def http(method, url, body=None, headers=None):
    """`url` is a Service's name and a path."""
    service, _, path = url.partition("/")
    if body is None:
        return Request(service, method, f"/{path}", headers or {}, "")
    return Request(service, method, f"/{path}", {"Content-Type": "application/json"} | (headers or {}), json.dumps(body))


def get(url, headers=None):
    return http("GET", url, None, headers)


def post(url, body, headers=None):
    return http("POST", url, body, headers)


def http2(request):
    return request._replace(is_http2=True)


def websocket(url, headers=None):
    key = "dGhlIHNhbXBsZSBub25jZQ=="
    handshake = {"Connection": "Upgrade", "Upgrade": "websocket", "Sec-WebSocket-Version": "13", "Sec-WebSocket-Key": key}
    return get(url, handshake | (headers or {}))


def chat(model, service="ai", headers=None, **members):
    return post(f"{service}/v1/chat/completions", {"model": model, "messages": MESSAGES} | members, headers)


def upload(model):
    line = json.dumps(BATCH_LINE | {"body": {"model": model, "messages": MESSAGES, "max_completion_tokens": 50}})
    part = "--part\r\nContent-Disposition: form-data; name="
    body = f'{part}"purpose"\r\n\r\nbatch\r\n{part}"file"; filename="in.jsonl"\r\n\r\n{line}\r\n--part--\r\n'
    return Request("ai", "POST", "/v1/files", {"Content-Type": "multipart/form-data; boundary=part"}, body)


def batch():
    return post("ai/v1/batches", {"input_file_id": "$file", "endpoint": BATCH_LINE["url"], "completion_window": "24h"})


def mcp(method, url="tools/mcp", headers=None, **params):
    version = "2026-07-28"
    params["_meta"] = {"io.modelcontextprotocol/protocolVersion": version, "io.modelcontextprotocol/clientCapabilities": {}}
    required = {"Accept": "application/json, text/event-stream", "MCP-Protocol-Version": version, "Mcp-Method": method}
    return post(url, {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}, required | (headers or {}))


def tool(name, url="tools/mcp", headers=None, **arguments):
    return mcp("tools/call", url, {"Mcp-Name": name} | (headers or {}), name=name, arguments=arguments)


def api(method, **message):
    """`method` starts with `auth.`, `core.`, `user.` or `control.`."""
    package, name = method.split(".")
    service = "control.v1.ControlService" if package == "control" else f"api.main.{package}.v1.MainService"
    return post(f"octelium-api/octelium.{service}/{name}", message)
