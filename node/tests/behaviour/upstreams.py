"""Mocks of applications, model providers and MCP servers. Each host has a port of its own, so `Host` needn't tell them apart."""

import base64
import hashlib
import json
import re
import ssl
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import NamedTuple

import sso

BATCH_LINE = {"custom_id": "1", "method": "POST", "url": "/v1/chat/completions"}
MESSAGES = [{"role": "user", "content": "Hi"}]
# RFC 6455, section 1.3.
WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"


class Received(NamedTuple):
    host: str
    method: str
    path: str
    headers: list
    body: str


def reply(body, status=200, headers=None):
    return status, {"Content-Type": "application/json"} | (headers or {}), json.dumps(body)


def stream(events, end=""):
    names = [f"event: {event['type']}\n" if "type" in event else "" for event in events]
    text = "".join(f"{name}data: {json.dumps(event)}\n\n" for name, event in zip(names, events, strict=True))
    return 200, {"Content-Type": "text/event-stream"}, text + end


def application(request):
    own = f"http://{request.host}"
    parent, _, last = request.path.rpartition("/")
    match last:
        case "moved":
            addresses = {"Location": f"{own}{parent}/new", "Content-Location": f"{parent}/new", "Link": f"<{own}{parent}/2>; rel=next"}
            return reply({}, 302, addresses | {"Set-Cookie": f"id=1; Domain={request.host}; Path={parent}/"})
        case "moved-to-https":
            return reply({}, 307, {"Location": f"https://{request.host}{parent}/new"})
        case "moved-away":
            return reply({}, 302, {"Location": "https://elsewhere.test/"})
        case "broken":
            return reply({}, 503)
        case "cached":
            return reply({}, 200, {"Cache-Control": "max-age=3600"})
        case "token":
            return reply({"access_token": "fetched-token", "token_type": "Bearer", "expires_in": 3600})
        case "verify":
            return reply({}, 200, {"Remote-User": "verified"})
    return reply({})


def openai(request):
    file = {"id": "file-1", "object": "file", "bytes": 1, "created_at": 1, "filename": "in.jsonl", "purpose": "batch"}
    batch = {"id": "batch_1", "object": "batch", "endpoint": BATCH_LINE["url"], "input_file_id": "file-1", "status": "in_progress"}
    match request.path.partition("?")[0].rpartition("/v1/")[2].split("/"):
        case ["models"]:
            return reply({"object": "list", "data": [{"id": "small-1"}, {"id": "large-1"}]})
        case ["files", _, "content"]:
            return reply(BATCH_LINE | {"body": {"model": "small-1", "messages": MESSAGES, "max_completion_tokens": 50}})
        case ["files", *_]:
            return reply(file | {"deleted": request.method == "DELETE"})
        case ["batches"] if request.method == "GET":
            return reply({"object": "list", "data": [batch], "has_more": False})
        case ["batches", *_]:
            return reply(batch)
        case ["responses", *_]:
            usage = {"input_tokens": 100, "output_tokens": 10}
            return reply({"id": "resp_1", "object": "response", "status": "completed", "output": [], "usage": usage})
        case ["embeddings"]:
            return reply({"object": "list", "data": [{"index": 0, "embedding": [0.5]}], "usage": {"prompt_tokens": 100}})
    return chat_completion(json.loads(request.body))


def chat_completion(call):
    if status := re.fullmatch(r"status-(\d+)", call["model"]):
        return reply({"error": {"message": "It failed."}}, int(status[1]))

    head = {"id": "chat-1", "model": call["model"]}
    message = {"role": "assistant", "content": "Hello"}
    usage = {"usage": {"prompt_tokens": 100, "completion_tokens": 10, "total_tokens": 110}}
    if call.get("stream"):
        chunk = head | {"choices": [{"index": 0, "delta": message, "finish_reason": "stop"}]}
        return stream([chunk, head | {"choices": []} | usage], "data: [DONE]\n\n")
    return reply(head | {"choices": [{"index": 0, "message": message, "finish_reason": "stop"}]} | usage)


def anthropic(request):
    call = json.loads(request.body)
    usage = {"input_tokens": 60, "cache_read_input_tokens": 40, "output_tokens": 10}
    message = {"id": "msg_1", "type": "message", "role": "assistant", "model": call["model"], "content": [], "usage": usage}
    if not call.get("stream"):
        return reply(message | {"content": [{"type": "text", "text": "Hello"}], "stop_reason": "end_turn"})

    events = [
        {"type": "message_start", "message": message},
        {"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}},
        {"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": "Hello"}},
        {"type": "content_block_stop", "index": 0},
        {"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": {"output_tokens": 10}},
        {"type": "message_stop"},
    ]
    return stream(events)


def gemini(request):
    if request.path.endswith(":batchEmbedContents"):
        return reply({"embeddings": [{"values": [0.5]}], "usageMetadata": {"promptTokenCount": 100}})

    candidate = {"content": {"role": "model", "parts": [{"text": "Hello"}]}, "finishReason": "STOP"}
    body = {"candidates": [candidate], "usageMetadata": {"promptTokenCount": 100, "candidatesTokenCount": 10, "totalTokenCount": 110}}
    return stream([body]) if "alt=sse" in request.path else reply(body)


def bedrock(_request):
    output = {"message": {"role": "assistant", "content": [{"text": "Hello"}]}}
    return reply({"output": output, "stopReason": "end_turn", "usage": {"inputTokens": 100, "outputTokens": 10, "totalTokens": 110}})


def mcp(request):
    call = json.loads(request.body)
    tools = [{"name": name, "inputSchema": {"type": "object"}} for name in ["read", "send", "erase"]]
    results = {
        "server/discover": {"supportedVersions": ["2026-07-28"], "capabilities": {"tools": {}}},
        "tools/list": {"tools": tools},
        "tools/call": {"content": [{"type": "text", "text": "Done"}]},
    }
    return reply({"jsonrpc": "2.0", "id": call["id"], "result": results[call["method"]] | {"resultType": "complete"}})


HOSTS = {
    **dict.fromkeys(["app.test", "other.test", "auth.test"], application),
    **dict.fromkeys(["openai.test", "own.test", "azure.test", "mistral.test"], openai),
    **dict.fromkeys(["web.test", "crm.test", "mail.test"], mcp),
    "anthropic.test": anthropic,
    "gemini.test": gemini,
    "bedrock.test": bedrock,
    sso.HOST: lambda request: reply(sso.respond(request)),
}


def depends_on_timing(request):
    """The node refreshes its lists of tools and models, polls batches and probes providers by its own timers."""
    if request.host == sso.HOST:
        return True
    if HOSTS[request.host] is mcp:
        return json.loads(request.body)["method"] in ["server/discover", "tools/list"]
    return request.method == "GET" and request.path.startswith(("/v1/models", "/v1/batches"))


def serve(host, received):
    """Serves `host` until the process ends, appends its requests to `received`, and returns its port."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def respond(self):
            request = Received(host, self.command, self.path, self.headers.items(), self.read_body().decode())
            if not depends_on_timing(request):
                received.append(request)

            if self.headers["Upgrade"] == "websocket":
                return self.echo()

            status, headers, body = HOSTS[host](request)
            self.send_response_only(status)
            for name, value in (headers | {"Content-Length": len(body)}).items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body.encode())

        def echo(self):
            """Accepts a WebSocket, and returns its first message, which must be a short one."""
            digest = hashlib.sha1((self.headers["Sec-WebSocket-Key"] + WEBSOCKET_GUID).encode()).digest()
            self.send_response_only(101)
            self.send_header("Connection", "Upgrade")
            self.send_header("Upgrade", "websocket")
            self.send_header("Sec-WebSocket-Accept", base64.b64encode(digest).decode())
            self.end_headers()

            kind, length, *mask = self.rfile.read(6)
            message = bytes(byte ^ mask[index % 4] for index, byte in enumerate(self.rfile.read(length & 0x7F)))
            self.wfile.write(bytes([kind, len(message)]) + message)
            self.close_connection = True

        def read_body(self):
            if "Transfer-Encoding" not in self.headers:
                return self.rfile.read(int(self.headers.get("Content-Length", 0)))
            return b"".join(iter(lambda: self.rfile.read(int(self.rfile.readline(), 16) + 2)[:-2], b""))

        def handle(self):
            # The node drops a connection whose response it doesn't need.
            with suppress(ConnectionError):
                super().handle()

        do_GET = do_POST = do_DELETE = do_OPTIONS = do_MOVE = respond

    server = ThreadingTCPServer(("127.0.0.1", 0), Handler)
    server.daemon_threads = True
    if host == sso.HOST:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(sso.PEM)
        server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_address[1]
