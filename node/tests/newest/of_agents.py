"""The betas, headers and routes that Claude Code and Codex use on their default models."""

import tempfile
import threading
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path

from agent_programs import Agent, ClaudeCode, Codex, CodexForGpt
from gateway import Gateway, resource
from harness import entry
from names import Kind, Name, literals, some
from provider import KEY
from recordings import Request, Response
from scripted import TASKS, Scripted, Task

BETA = Kind("beta", "beta of an agent", "Say in api/catalog/rules.json whether Bedrock and Vertex AI take it")
HEADER = Kind("header", "header of an agent", "If the body depends on it, pass it in node/proxy/src/upstream/caller_headers.rs")
ROUTE = Kind("route", "route of an agent", "Serve it, as docs/src/developing.md says under `Adding a model route`")


class Witness(Scripted):
    """A provider that an agent calls directly, so that it sees all that the agent sends."""

    def __init__(self, name: str) -> None:
        super().__init__(name, {})
        self.requests: list[Request] = []

    def respond(self, request: Request) -> Response:
        self.requests.append(request)
        # Claude Code sends its key as a bearer token.
        return super().respond(Request(request.path, request.headers | {"x-api-key": KEY}, request.body, request.method))


def converse(kind: type[Agent], provider: Witness) -> list[Request]:
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home:
        agent = kind(Path(home), provider.url, KEY)
        task = Task([])
        TASKS[task.prompt] = task
        assert task.answer in agent.say("", task.prompt), provider.refusals
    return list(provider.requests)


def is_served(gateway: Gateway, request: Request) -> bool:
    connection = HTTPConnection("127.0.0.1", int(gateway.ports["http"]))
    headers = {"authorization": f"Bearer {gateway.key}", "content-type": "application/json"}
    connection.request(request.method, request.path, request.body or None, headers)
    response = connection.getresponse()
    response.read()
    connection.close()
    return response.status not in (404, 405) or response.headers.get("x-octelium-error") in (None, "MODEL_UNKNOWN")


def names(programs: Path) -> Iterator[Name]:
    betas = literals("api/catalog/rules.json")
    # A pattern such as `x-openai-*` passes a header only to the caller's own account, so it has decided nothing for other keys.
    headers = literals("node/proxy/src/upstream/caller_headers.rs", "node/proxy/src/llm/outgoing.rs")
    with Gateway.start(programs, "http://127.0.0.1:0?service=ai.default") as gateway:
        for kind, name in ((ClaudeCode, "anthropic"), (Codex, "openai"), (CodexForGpt, "openai")):
            provider = Witness(name)
            threading.Thread(target=provider.serve_forever, daemon=True).start()
            requests = converse(kind, provider)
            origin = kind.__name__

            for header in some((header for request in requests for header in request.headers), f"headers of {origin}"):
                yield Name(HEADER, header, origin, header in headers)
            values = [value for request in requests for header, value in request.headers.items() if "beta" in header]
            for beta in {beta.strip() for value in values for beta in value.split(",")}:
                yield Name(BETA, beta, origin, beta in betas)

            llm = {"providers": [entry(provider)]}
            spec = {"mode": "LLM", "isPublic": True, "authorization": {"policies": ["allow-all"]}, "config": {"llm": llm}}
            gateway.apply([resource("Secret", "provider-key", {}) | {"data": {"value": KEY}}, resource("Service", "ai", spec)])
            for request in requests:
                yield Name(ROUTE, f"{request.method}:{request.path.partition('?')[0]}", origin, is_served(gateway, request))
