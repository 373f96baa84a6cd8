"""A real node, and the mock on loopback that stands in for every upstream. One request is under way at a time."""

import json
import re
import socket
import socketserver
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from fnmatch import fnmatch
from pathlib import Path
from typing import Any, BinaryIO, NamedTuple
from urllib.parse import urlsplit

from recordings import Request, Response
from rules import Json

DOMAIN = "octelium.test"
PATIENCE_SECONDS = 60
# A node recognizes a provider by its host. The mock has another, so configurations name the provider that the real host would give.
PROVIDERS = json.loads((Path(__file__).parents[3] / "api/catalog/providers.json").read_text())


class Upstream(NamedTuple):
    url: str
    protocol: str
    is_chat_only: bool = False


@dataclass
class Result:
    response: Response
    # What reached the mock.
    forwarded: Request | None
    # The `User-Agent` by which its access record is found.
    agent: str
    # `entry.info.llm` of the access record, after `Gateway.read_records`.
    record: Json = field(default_factory=dict)

    @property
    def code(self) -> str:
        return self.response.headers.get("x-octelium-error", "")

    @property
    def error(self) -> str:
        messages = re.findall(r'"message": ?"((?:[^"\\]|\\.)*)"', self.response.body.decode(errors="replace"))
        return re.sub(r"[0-9a-f]{32}", "ID", " ".join([self.code or str(self.response.status), *messages[-1:]]))


# The standard library's HTTP needs more CPU time than the node does.
def write_message(start: str, headers: dict[str, str], body: bytes, *, is_stream: bool = False) -> bytes:
    """Adds no header but the one that frames the body. No provider knows the length of a stream when it begins."""
    framing = {"transfer-encoding": "chunked"} if is_stream else {"content-length": len(body)}
    if is_stream:
        body = b"".join(b"%x\r\n%b\r\n" % (len(chunk), chunk) for chunk in [*filter(None, [body]), b""])
    lines = [f"{name}: {value}" for name, value in (headers | framing).items()]
    return "\r\n".join([start, *lines, "", ""]).encode() + body


def read_message(stream: BinaryIO) -> tuple[str, dict[str, str], bytes]:
    """The path or status, the headers and the body."""
    start, headers, chunks = stream.readline().decode(), {}, []
    if not start:
        raise ConnectionResetError("the node closed the connection")
    while line := stream.readline().strip():
        name, _, value = line.decode().partition(":")
        headers[name.lower()] = value.strip()
    while "transfer-encoding" in headers and chunks[-1:] != [b""]:
        chunks.append(stream.read(int(stream.readline(), 16) + 2)[:-2])
    return start.split()[1], headers, b"".join(chunks) or stream.read(int(headers.get("content-length", 0)))


class Mock(socketserver.ThreadingTCPServer):
    daemon_threads = True
    respond: Callable[[Request], Response]
    received: Request | None = None


class Handler(socketserver.StreamRequestHandler):
    disable_nagle_algorithm = True
    server: Mock

    def handle(self) -> None:
        try:
            while True:
                method = self.rfile.peek().partition(b" ")[0].decode()
                request = Request(*read_message(self.rfile), method)
                if "/responses/resp_" in request.path:  # The node polls a background response at any time.
                    response = Response(200, {}, b'{"status": "cancelled"}')
                else:
                    self.server.received = request
                    response = self.server.respond(request)
                is_stream = response.status == 200 and request.is_stream
                start = f"HTTP/1.1 {response.status} Recorded"
                self.wfile.write(write_message(start, response.headers, response.body, is_stream=is_stream))
        except ConnectionError:
            return


def until(what: str, condition: Callable[[], Any]) -> Any:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not (value := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited in vain for {what}")
        time.sleep(0.02)
    return value


def resource(kind: str, name: str, spec: Json) -> Json:
    return {"kind": kind, "metadata": {"name": name}, "spec": spec}


class Gateway:
    def __init__(self, programs: Path, home: Path, mock: Mock, ports: dict[str, str]) -> None:
        self.programs, self.home, self.mock, self.ports = programs, home, mock, ports
        self.services: dict[Upstream, str] = {}
        self.sent = self.log_offset = 0
        self.connection: socket.socket | None = None
        self.apply([resource("User", "caller", {"type": "WORKLOAD"})])
        self.key = self.control("create", "key", "caller", "--user", "caller", "--expire-in", "1d").strip()

    @classmethod
    @contextmanager
    def start(cls, programs: Path, listener: str = "http://127.0.0.1:0") -> Iterator[Gateway]:
        with ExitStack() as stack:
            home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            mock = stack.enter_context(Mock(("127.0.0.1", 0), Handler))
            threading.Thread(target=mock.serve_forever, daemon=True).start()
            stack.callback(mock.shutdown)
            command = [programs / "octelium-node", "start", "--domain", DOMAIN, "--data-dir", home / "data", "--workers", "1"]
            command += ["--access-log", home / "access.log", "--listen", f"{listener},https://127.0.0.1:0"]
            errors = home / "errors"
            node = stack.enter_context(subprocess.Popen(command, env={"NO_COLOR": "1"}, stderr=stack.enter_context(errors.open("w"))))
            stack.callback(node.kill)
            ready = until("the node", lambda: node.poll() is not None or re.search(r" ready .*\n", errors.read_text()))
            if node.poll() is not None:
                raise RuntimeError(errors.read_text())
            yield cls(programs, home, mock, dict(re.findall(r"(https?)://127.0.0.1:(\d+)", ready[0])))

    def control(self, *arguments: str) -> str:
        return self.run(*arguments).stdout

    def environment(self) -> dict[str, str]:
        return {
            "OCTELIUM_HOME": str(self.home / "client"),
            "OCTELIUM_DOMAIN": DOMAIN,
            "OCTELIUM_ADDRESS": f"127.0.0.1:{self.ports['https']}",
            "OCTELIUM_CA_FILE": str(self.home / "data/ca.pem"),
            "OCTELIUM_AUTH_TOKEN": (self.home / "data/root.token").read_text().strip(),
        }

    def run(self, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
        environment = variables | self.environment()
        done = subprocess.run([self.programs / "octeliumctl", *arguments], env=environment, capture_output=True, text=True)
        if done.returncode:
            raise RuntimeError(done.stderr)
        return done

    def apply(self, documents: list[Json]) -> None:
        manifest = self.home / "manifest.yaml"
        manifest.write_text("\n---\n".join(map(json.dumps, documents)))
        self.control("apply", str(manifest), "--wait")

    def serve(self, upstreams: set[Upstream], plugin: Json | None = None, **settings: Any) -> None:
        """Gives each upstream a Service for all names of models. The settings go into its `llm`."""
        llm: Json = {"models": [{"name": "*", "targets": [{"config": "mock"}]}], "passThrough": ["AUDIO", "IMAGES", "RERANK"]}
        llm |= settings
        if plugin:
            llm["plugins"] = [{"name": "plugin", "condition": {"matchAny": True}} | plugin]
        spec = {"mode": "LLM", "isPublic": True, "authorization": {"policies": ["allow-all"]}, "config": {"llm": llm}}
        names = {upstream: self.services.setdefault(upstream, f"ai-{len(self.services)}") for upstream in sorted(upstreams)}
        if names:
            self.apply([resource("Service", names[each], spec | {"dynamicConfig": {"configs": [self.config(each)]}}) for each in names])
        self.connection = None

    def config(self, upstream: Upstream) -> Json:
        url = urlsplit(upstream.url)
        translation: Json = {"upstreamProtocol": upstream.protocol, "chatOnly": upstream.is_chat_only}
        for provider in PROVIDERS:
            if any(fnmatch(url.hostname, host) for host in provider.get("hosts", [])):
                translation["provider"] = provider["name"].upper().replace("-", "_")
        if "/publishers/" in url.path:
            translation["platform"] = "VERTEX"
        address = f"http://127.0.0.1:{self.mock.server_address[1]}{url.path}"
        return {"name": "mock", "upstream": {"url": address}, "llm": {"translation": translation}}

    def send(self, upstream: Upstream, request: Request, respond: Response | Callable[[Request], Response]) -> Result:
        self.mock.received, self.mock.respond = None, respond if callable(respond) else lambda _: respond
        if not self.connection:
            self.connection = socket.create_connection(("127.0.0.1", int(self.ports["http"])), PATIENCE_SECONDS)
            self.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sent += 1
        own = {"user-agent": f"replay/{self.sent}", "host": f"{self.services[upstream]}.{DOMAIN}", "authorization": f"Bearer {self.key}"}
        self.connection.sendall(write_message(f"POST {request.path} HTTP/1.1", request.headers | own, request.body))
        with self.connection.makefile("rb") as stream:
            status, headers, body = read_message(stream)
        if headers.get("connection") == "close":
            self.connection = None
        return Result(Response(int(status), headers, body), self.mock.received, own["user-agent"])

    def read_records(self, results: list[Result]) -> None:
        """Waits for the last access record of each of these."""
        waiting = {result.agent: result for result in results}

        def read() -> bool:
            with (self.home / "access.log").open("rb") as log:
                log.seek(self.log_offset)
                while (line := log.readline()).endswith(b"\n"):
                    self.log_offset += len(line)
                    agent = re.search(r"replay/\d+", line.decode())
                    if agent and b"STREAM_START" not in line and (result := waiting.pop(agent[0], None)):
                        result.record = json.loads(line)["entry"]["info"].get("llm", {})
            return not waiting

        until("the access records", read)
