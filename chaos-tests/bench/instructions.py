#!/usr/bin/env python3
"""Counts the instructions that a node runs for one request, under valgrind's callgrind.

Scenarios:
    h1 tls h2 h2up grpc token short hosts llm     the default; as in compare/start.py, but HTTP/2 without TLS
    defaults metered big rldeny luahdr            as the rows of the benchmark's table
    key imported dialect      llm with an API key of ours, with an imported one, and with ours and LiteLLM's dialect
    budget                    llm with a personal Budget and a guard for another model, as in the benchmark's `chats`
    short page                `upstream` and `allow` in edition 2, with a token; the same with `Origin` and `Referer` to translate
    tool toolplain            a tool call of 1 KiB through mode MCP, and through a plain Service
    paced pacedplain          a stream of 24 events that arrive one by one, through mode LLM with a Budget, and through a plain Service
    agent agenttranslated     an agent's turn of 200 KB and 500 such events, and the same translated and guarded; use few --requests
    prompt promptplain        a prompt of 2 MiB through the same two; use few --requests

The count hardly varies from run to run, so that it shows a change of a per cent, which no time on a shared machine does. It is the
worker's, and leaves out the kernel and the other threads, whose work goes with the time. So does the flushing of records: with
those on, a busy machine raises the count.

Needs valgrind and, for h2, h2up and grpc, h2load. octelium-node and octeliumctl are taken from OCTELIUM_BIN (default: target/release).
They must be built without `-C target-cpu`, as valgrind doesn't know all instructions. ACCESS_LOG names a file for access records, which
are otherwise off, except in `defaults` and `metered`. VALGRIND_OPTS passes options such as --cache-sim=yes.
"""
import argparse
import http.client
import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from io import BufferedIOBase
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
import stages  # noqa: E402
from upstream import BODY, CHAT, LARGE, LENGTHY, MESSAGE, PACED  # noqa: E402

HERE = Path(__file__).resolve().parent


class Scenario(NamedTuple):
    setup: str  # a scenario of compare/start.py
    host: str = "bench.local"  # {} is the request's number, up to 999
    path: str = "/b/1024"
    headers: tuple[str, ...] = ("User-Agent: instructions", "Accept: */*")
    body: bytes = b""
    expected: bytes = BODY  # a part of each response's body
    is_http2: bool = False
    is_limited: bool = False  # most responses have status 429


def chat(setup: str, service: str = "ai", text: str = "word " * 200, **members: object) -> Scenario:
    prompt = json.dumps({"model": "fast", "max_tokens": 256, "messages": [{"role": "user", "content": text}], **members})
    expected = b"data: [DONE]" if members.get("stream") else CHAT[CHAT.index(b'"choices"'):]
    return Scenario(setup, f"{service}.bench.local", "/v1/chat/completions", ("Content-Type: application/json",), prompt.encode(), expected)


def agent_turn(model: str) -> Scenario:
    call = {"id": "call_1", "type": "function", "function": {"name": "read", "arguments": '{"path":"main.py"}'}}
    step = [{"role": "assistant", "content": "I'll read the next module.", "tool_calls": [call]},
            {"role": "tool", "tool_call_id": "call_1", "content": 'def main():\n\tprint("Hello, world")\n' * 140}]
    messages = [{"role": "system", "content": f"Think {PACED} and {LENGTHY}."}, {"role": "user", "content": "Fix the test."}, *step * 34]
    function = {"description": "Reads a file. " * 30, "parameters": {"type": "object"}}
    tools = [{"type": "function", "function": {"name": f"tool_{number}", **function}} for number in range(30)]
    return chat("turn", model=model, messages=messages, tools=tools, stream=True)


def tool_call(service: str) -> Scenario:
    arguments = {"body": "It hasn't arrived. " * 38, "owner": "example-org", "title": "The order is late"}
    meta = {"io.modelcontextprotocol/clientCapabilities": {}, "io.modelcontextprotocol/protocolVersion": "2026-07-28"}
    message = {"id": 1, "jsonrpc": "2.0", "method": "tools/call", "params": {"_meta": meta, "arguments": arguments, "name": "few-tool_0"}}
    headers = ("User-Agent: instructions", "Accept: application/json, text/event-stream", "MCP-Protocol-Version: 2026-07-28",
               "Mcp-Method: tools/call", "Mcp-Name: few-tool_0", "Content-Type: application/json")
    body = json.dumps(message, separators=(",", ":")).encode()
    return Scenario("mcp", f"{service}.bench.local", "/few/mcp", headers, body, b"word " * 200)


USUAL_HEADERS = Scenario("h1").headers
LONG_PROMPT = "word " * (2**21 // 5)
SCENARIOS = {
    **{name: Scenario(name) for name in ("h1", "tls", "short", "defaults", "metered", "luahdr")},
    **{name: Scenario(name, headers=(), is_http2=True) for name in ("h2", "h2up")},
    **{name: chat(name) for name in ("llm", "key", "imported", "dialect")},
    "budget": chat("turn"),
    "grpc": Scenario("grpc", path="/bench.Echo/Call", headers=("content-type: application/grpc", "te: trailers"), body=MESSAGE,
                     is_http2=True),
    "token": Scenario("token", path="/api/b/1024"),
    "page": Scenario("page", headers=(*USUAL_HEADERS, "Origin: http://bench.local", "Referer: http://bench.local/page")),
    "hosts": Scenario("hosts", host="h{}.bench.local"),
    "big": Scenario("big", path="/large", expected=LARGE),
    "rldeny": Scenario("rldeny", headers=(*USUAL_HEADERS, "X-Api-Key: client-0"), is_limited=True),
    "tool": tool_call("few"),
    "toolplain": tool_call("plain"),
    "paced": chat("turn", text=PACED, stream=True),
    "pacedplain": chat("turn", "plain", PACED, stream=True),
    "agent": agent_turn("fast"),
    "agenttranslated": agent_turn("translated"),
    "prompt": chat("llm", text=LONG_PROMPT),
    "promptplain": chat("llm", "plain", LONG_PROMPT),
}
DEFAULT = ["h1", "tls", "h2", "h2up", "grpc", "token", "short", "hosts", "llm"]


class Node(NamedTuple):
    pid: int
    directory: Path
    port: int
    tls_port: int

    def control(self, option: str) -> None:
        subprocess.run(["callgrind_control", option, str(self.pid)], capture_output=True, check=True)


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def started(setup: str) -> Iterator[Node]:
    """A node under callgrind, which doesn't count yet: the start would take a minute."""
    upstream = subprocess.Popen([sys.executable, HERE / "upstream.py"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    with upstream, tempfile.TemporaryDirectory() as directory:
        assert upstream.stdout
        address = f"127.0.0.1:{int(upstream.stdout.readline())}"
        ports = free_port(), free_port()
        valgrind = (f"valgrind --tool=callgrind --callgrind-out-file={directory}/callgrind.out "
                    "--instr-atstart=no --separate-threads=yes --collect-systime=yes")
        log = Path(directory, "node.log")
        with log.open("w") as file:
            node = subprocess.Popen([sys.executable, HERE / "compare/start.py", setup, *map(str, ports), address, directory],
                                    env={**os.environ, "WRAPPER": valgrind}, stdout=file, stderr=file)

        try:
            deadline = time.monotonic() + 600
            while not is_listening(ports[0]):
                if node.poll() is not None or time.monotonic() > deadline:
                    sys.exit(f"the node did not start for {setup}:\n{log.read_text()[-4000:]}")
                time.sleep(0.2)
            yield Node(node.pid, Path(directory), *ports)
        except (AssertionError, OSError):
            print(f"the node's exit status: {node.poll()}; its log:\n{log.read_text()[-4000:]}", file=sys.stderr)
            raise
        finally:
            node.kill()
            node.wait()


def send_http2(node: Node, scenario: Scenario, count: int) -> None:
    command = ["h2load", "-t1", "-c1", "-m1", f"-n{count}", f"--header=:authority: {scenario.host}"]
    command += [f"--header={header}" for header in scenario.headers]
    if scenario.body:
        (node.directory / "body").write_bytes(scenario.body)
        command.append(f"--data={node.directory / 'body'}")

    out = subprocess.run([*command, f"http://127.0.0.1:{node.port}{scenario.path}"], capture_output=True, text=True, check=False).stdout
    # A gRPC error has status 200, and no body.
    assert f"{count} succeeded" in out and f"({count * len(scenario.expected)}) data" in out, out


def connect(node: Node, is_tls: bool) -> socket.socket:
    stream = socket.create_connection(("127.0.0.1", node.tls_port if is_tls else node.port))
    stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if not is_tls:
        return stream

    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context.wrap_socket(stream, server_hostname="bench.local")


def read_body(reader: BufferedIOBase) -> bytes:
    """Reads what follows a status line."""
    if length := http.client.parse_headers(reader)["content-length"]:
        return reader.read(int(length))

    body = b""
    while size := int(reader.readline(), 16):
        body += reader.read(size)
        reader.readline()
    reader.readline()
    return body


def send_http1(node: Node, scenario: Scenario, count: int) -> None:
    headers = list(scenario.headers)
    if scenario.body:
        headers.append(f"Content-Length: {len(scenario.body)}")
    if (tokens := node.directory / "tokens.json").exists():
        headers.append("Authorization: Bearer " + json.loads(tokens.read_text())["good"])
    start = f"{'POST' if scenario.body else 'GET'} {scenario.path} HTTP/1.1"

    with connect(node, scenario.setup == "tls") as stream, stream.makefile("rb") as reader:
        for number in range(count):
            head = "\r\n".join([start, f"Host: {scenario.host.format(number % 1000)}", *headers, "\r\n"])
            stream.sendall(head.encode() + scenario.body)

            status = reader.readline()
            body = read_body(reader)
            is_rejected = scenario.is_limited and b" 429 " in status
            assert is_rejected or (b" 200 " in status and scenario.expected in body), (status, body[:200])


def instructions(profile: Path) -> int:
    found = re.search(r"^totals: (\d+)", profile.read_text(), re.MULTILINE)
    return int(found[1]) if found else 0


def measure(node: Node, scenario: Scenario, count: int) -> list[Path]:
    """Sends requests one after the other over one connection. Returns each thread's profile, the busiest first: that is the worker."""
    send = send_http2 if scenario.is_http2 else send_http1
    for option in ("--instr=on", "--zero"):
        send(node, scenario, min(count, 200))
        node.control(option)

    send(node, scenario, count)
    node.control("--dump")
    return sorted(node.directory.glob("callgrind.out.*"), key=instructions, reverse=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("scenarios", nargs="*", metavar="SCENARIO", default=DEFAULT)
    parser.add_argument("--requests", type=int, default=1000, help="how many are counted; default: %(default)s")
    parser.add_argument("--keep", type=Path, metavar="DIRECTORY",
                        help="save the profiles: SCENARIO.0 is the worker's, SCENARIO.1 that of the next busiest thread, and so on")
    parser.add_argument("--stages", action="store_true", help="print a table by stage; see stages.py")
    options = parser.parse_args()
    if unknown := set(options.scenarios) - set(SCENARIOS):
        parser.error(f"no such scenario: {', '.join(sorted(unknown))}")
    if options.requests < 1:
        parser.error("--requests must be at least 1")

    for name in options.scenarios:
        with started(SCENARIOS[name].setup) as node:
            profiles = measure(node, SCENARIOS[name], options.requests)
            print(f"{name:11} {instructions(profiles[0]) / options.requests:9.0f} instructions for each request", flush=True)
            if options.stages:
                print(f"\n{stages.table(profiles[0], options.requests)}\n", flush=True)
            if options.keep:
                options.keep.mkdir(parents=True, exist_ok=True)
                for rank, profile in enumerate(filter(instructions, profiles)):
                    shutil.copyfile(profile, options.keep / f"{name}.{rank}")


if __name__ == "__main__":
    main()
