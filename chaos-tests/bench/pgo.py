#!/usr/bin/env python3
"""The load of packaging/train and pgo.sh: trains an instrumented node, or compares two builds. Needs h2load and openssl.

Each DIRECTORY holds octelium-node and octeliumctl. A node runs on one core; h2load and the upstream share another.
"""
import argparse
import json
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import geometric_mean, median
from typing import NamedTuple

sys.dont_write_bytecode = True
from upstream import LENGTHY, MESSAGE, PACED  # noqa: E402

HERE = Path(__file__).resolve().parent
CORES = sorted(os.sched_getaffinity(0))


class Load(NamedTuple):
    scenario: str  # of compare/start.py
    connections: int = 32
    streams: int = 0  # 0 is HTTP/1.1
    is_tls: bool = False
    path: str = "/b/1024"
    body: bytes = b""
    headers: tuple = ()
    share: float = 1  # of the usual number of requests


def chat(connections, streams=0, turns=1, share=0.5, **members):
    """A load for mode LLM, with about 1 KiB of prompt in each turn. HTTP/2 is over TLS."""
    turn = [{"role": "assistant", "content": "How can I help?"},
            {"role": "user", "content": 'The customer wrote: "My order from the café is late."\nSuggest a reply. ' * 12}]
    body = json.dumps({"messages": turn * turns, "model": "fast", "max_tokens": 256, **members}, ensure_ascii=False, separators=(",", ":"))
    headers = (":authority: ai.bench.local", "content-type: application/json")
    return Load("llm", connections, streams, streams > 0, "/v1/chat/completions", body.encode(), headers, share)


def agent_turn(scenario, model, service="ai"):
    """An agent's turn with tools, whose events arrive one by one. TLS is on both sides or on none."""
    call = {"id": "call_1", "type": "function", "function": {"name": "read", "arguments": '{"path":"main.py"}'}}
    step = [{"role": "assistant", "content": None, "tool_calls": [call]},
            {"role": "tool", "tool_call_id": "call_1", "content": 'def main():\n\tprint("café")\n' * 60}]
    messages = [{"role": "system", "content": f"Think {PACED}."}, {"role": "user", "content": "Fix the test."}, *step * 10]
    tools = [{"type": "function", "function": {"name": "read", "description": "Reads a file.", "parameters": {"type": "object"}}}]
    load = chat(16, share=0.05, model=model, messages=messages, tools=tools, stream=True, stream_options={"include_usage": True})
    return load._replace(scenario=scenario, is_tls=scenario == "turntls", headers=(f":authority: {service}.bench.local", *load.headers[1:]))


def events(connections, path="/v1/chat/completions", model="fast"):
    """Many streams of 500 events that arrive one by one."""
    load = chat(connections, share=0.005, model=model, stream=True, messages=[{"role": "user", "content": f"Think {PACED} and {LENGTHY}."}])
    return load._replace(scenario="turn", path=path)


def mcp(service, method, share, **params):
    """A load for mode MCP."""
    meta = {"io.modelcontextprotocol/protocolVersion": "2026-07-28", "io.modelcontextprotocol/clientCapabilities": {}}
    body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": {**params, "_meta": meta}})
    headers = [f":authority: {service}.bench.local", "content-type: application/json", "accept: application/json, text/event-stream",
               "mcp-protocol-version: 2026-07-28", f"mcp-method: {method}"]
    headers += [f"mcp-name: {params['name']}"] if params else []
    return Load("mcp", 4, path="/mcp", body=body.encode(), headers=tuple(headers), share=share)


GRPC = ("content-type: application/grpc", "te: trailers")
BROWSER = ("accept: text/html,application/xhtml+xml,*/*;q=0.8", "accept-encoding: gzip, br", "accept-language: en-US,en;q=0.5",
           "cookie: theme=dark; visitor=0123456789abcdef", "referer: https://bench.local/start?page=2")
COMPARED = {
    "HTTP/1.1": Load("h1"),
    "HTTP/1.1 over TLS": Load("h1", is_tls=True),
    "HTTP/2 over TLS, 10 streams": Load("h1", 4, 10, True),
    "HTTP/1.1, a token and three rules": Load("token", path="/api/b/1024"),
    "HTTP/2 over TLS to HTTP/2": Load("h2up", 4, 64, True),
    "gRPC": Load("grpc", 4, 64, path="/bench.Echo/Call", body=MESSAGE, headers=GRPC),
    "A chat of 1 KiB": chat(32),
    "A paced turn": agent_turn("turn", "fast"),
    "A tool call": mcp("few", "tools/call", 0.5, name="few-tool_0", arguments={"owner": "example-org", "body": "It hasn't arrived. " * 40}),
}
# The compiler takes a branch that the training never runs for a rare one, so this also has a little of the less common paths.
TRAINED = [
    *COMPARED.values(),
    Load("h1", 16, 1, True),
    Load("h1", 4, 100, True),
    Load("h1", body=MESSAGE, share=0.5),
    Load("h1", 4, 10, True, body=MESSAGE, share=0.5),
    Load("h1", headers=("connection: close",), share=0.1),
    Load("h1", is_tls=True, headers=("connection: close",), share=0.02),
    Load("h1", 4, path="/large", share=0.01),
    Load("h1", 2, 2, True, path="/large", share=0.01),
    Load("token", is_tls=True, path="/api/items?page=2", headers=BROWSER, share=0.5),
    Load("token", 4, 10, True, path="/api/items?page=2", headers=BROWSER),
    Load("defaults"),
    Load("metered", share=0.5),
    Load("h2up", share=0.5),
    Load("grpc", 4, 10, True, path="/bench.Echo/Call", body=MESSAGE, headers=GRPC, share=0.5),
    Load("hdr", headers=("x-drop-me: 1",), share=0.5),
    Load("hosts", headers=(":authority: h500.bench.local",), share=0.5),
    Load("paths", path="/svc500/b/1024", share=0.5),
    Load("rl", headers=("x-api-key: client",), share=0.25),
    Load("rldeny", headers=("x-api-key: client",), share=0.5),
    Load("smooth", headers=("x-api-key: client",), share=0.25),
    Load("smoothdeny", headers=("x-api-key: client",), share=0.5),
    Load("cache", share=0.25),
    Load("luahdr", share=0.25),
    chat(4, share=0.25, stream=True),
    chat(4, 10, share=0.1, stream=True, stream_options={"include_usage": True}),
    chat(4, turns=100, share=0.02, stream=True),
    chat(1, turns=2000, share=0.001),
    chat(16, share=1)._replace(scenario="turn"),
    chat(16, share=1)._replace(scenario="turntls", is_tls=True),
    # Neither its accounts nor its edit can be remembered.
    chat(16, share=0.25, user="customer", metadata={"note": "x" * 1024})._replace(scenario="turn"),
    events(50),
    events(50, "/v1/messages", "messages"),
    events(50)._replace(scenario="turntls", is_tls=True),
    agent_turn("turn", "translated"),
    *(agent_turn("turntls", model) for model in ("fast", "translated")),
    *(agent_turn(scenario, "fast", "plain") for scenario in ("turn", "turntls")),
    mcp("many", "tools/list", 0.05),
]
# These nodes write access records while they are trained.
LOGGED = {"token", "hdr", "rl", "llm", "turn", "turntls", "mcp"}


def free_ports():
    with socket.socket() as one, socket.socket() as other:
        for probe in (one, other):
            probe.bind(("127.0.0.1", 0))
        return one.getsockname()[1], other.getsockname()[1]


class Node(NamedTuple):
    process: subprocess.Popen
    directory: Path
    port: int
    tls_port: int

    def cpu_ns(self):
        """The CPU time of all threads, also of those that ended. This is the clock id that clock_getcpuclockid(3) returns."""
        return time.clock_gettime_ns(~self.process.pid << 3 | 2)

    def ask(self, load, requests):
        """Sends about so many requests, checks the responses, and returns the node's CPU µs for one."""
        requests = max(round(requests * load.share), load.connections * max(1, load.streams))
        command = ["h2load", "-t1", f"-n{requests}", f"-c{load.connections}", f"-m{load.streams}" if load.streams else "--h1"]
        headers = list(load.headers)
        if not any(header.startswith(":authority") for header in headers):
            headers.append(":authority: bench.local")
        if (self.directory / "tokens.json").exists():
            headers.append("authorization: Bearer " + json.loads((self.directory / "tokens.json").read_text())["good"])
        command += [f"--header={header}" for header in headers]
        if load.body:
            (self.directory / "body").write_bytes(load.body)
            command.append(f"--data={self.directory / 'body'}")
        command.append((f"https://127.0.0.1:{self.tls_port}" if load.is_tls else f"http://127.0.0.1:{self.port}") + load.path)
        before = self.cpu_ns()
        output = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120).stdout
        used = self.cpu_ns() - before
        # A gRPC error has status 200, and no body.
        found = re.search(r"status codes: (\d+) 2xx.*\((\d+)\) data", output, re.DOTALL)
        if load.scenario in ("rldeny", "smoothdeny"):
            is_right = bool(found) and int(found[1]) < requests and f"{requests - int(found[1])} 4xx" in output
        else:
            is_right = bool(found) and int(found[1]) == requests and int(found[2]) >= requests * len(MESSAGE)
        if not is_right:
            sys.exit(f"pgo.py: requests failed: {load}\n{output}")
        return used / 1000 / requests


@contextmanager
def started(binaries, scenario, upstream, is_logged=False, variables=()):
    with tempfile.TemporaryDirectory() as name:
        directory, ports = Path(name), free_ports()
        environment = {"OCTELIUM_BIN": str(binaries.resolve()), "ACCESS_LOG": str(directory / "access.log") if is_logged else "off"}
        environment.update(variables)
        log = directory / "node.log"
        with log.open("w") as file:
            process = subprocess.Popen([sys.executable, HERE / "compare/start.py", scenario, *map(str, ports), upstream, directory],
                                       env=os.environ | environment, stdout=subprocess.DEVNULL, stderr=file,
                                       preexec_fn=lambda: os.sched_setaffinity(0, CORES[:1]))
        try:
            deadline = time.monotonic() + 120
            while not all(map(is_listening, ports)):
                if process.poll() is not None or time.monotonic() > deadline:
                    sys.exit(f"pgo.py: the node in {binaries} did not start for {scenario}")
                time.sleep(0.05)
            yield Node(process, directory, *ports)
        except SystemExit:
            print(log.read_text()[-4000:], file=sys.stderr)
            raise
        finally:
            # A node writes its profile only when it ends in order.
            process.terminate()
            try:
                process.wait(60)
            except subprocess.TimeoutExpired:
                process.kill()
        if process.wait():
            sys.exit(f"pgo.py: the node in {binaries} ended with {process.returncode} after {scenario}:\n{log.read_text()[-4000:]}")


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def started_upstream(*certificate):
    command = [sys.executable, HERE / "upstream.py", *certificate]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as upstream:
        yield f"127.0.0.1:{int(upstream.stdout.readline())}"


@contextmanager
def started_for_training(binaries, scenario, upstream):
    variables = {}
    with ExitStack() as stack:
        if scenario == "turntls":
            certificate = stack.enter_context(tempfile.TemporaryDirectory()) + "/certificate"
            subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-out", certificate, "-keyout", f"{certificate}.key",
                            "-subj", "/CN=upstream", "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"],
                           capture_output=True, check=True)
            upstream = stack.enter_context(started_upstream(certificate, f"{certificate}.key"))
            variables["SSL_CERT_FILE"] = certificate
        yield stack.enter_context(started(binaries, scenario, upstream, scenario in LOGGED, variables))


def train(options, upstream):
    for scenario in dict.fromkeys(load.scenario for load in TRAINED):
        print(f"training on {scenario}", file=sys.stderr)
        with started_for_training(options.binaries, scenario, upstream) as node:
            for load in TRAINED:
                if load.scenario == scenario:
                    node.ask(load, options.requests)


def compare(options, upstream):
    print("| CPU for one request | Profile-guided | Plain release | Ratio |\n|---|---|---|---|")
    medians = []
    for title, load in COMPARED.items():
        with ExitStack() as stack:
            nodes = [stack.enter_context(started(binaries, load.scenario, upstream)) for binaries in (options.binaries, options.plain)]
            figures = [[], []]
            for number in range(options.rounds + 1):
                for index in (0, 1) if number % 2 else (1, 0):
                    figures[index].append(nodes[index].ask(load, options.requests))
        # The first round warms up.
        guided, plain = figures[0][1:], figures[1][1:]
        ratios = [one / other for one, other in zip(guided, plain)]
        medians.append(median(ratios))
        print(f"| {title} | {median(guided):.1f} µs | {median(plain):.1f} µs | {medians[-1]:.2f} ({min(ratios):.2f}–{max(ratios):.2f}) |", flush=True)
    mean = geometric_mean(medians)
    print(f"\nThe profile-guided node uses {abs(1 - mean) * 100:.1f} % {'less' if mean <= 1 else 'more'} CPU than the plain one.")
    print(f"That is the geometric mean of the rows. Each is the median of {options.rounds} rounds of up to {options.requests:,} requests, kernel included.")


def positive(text):
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(required=True, metavar="{train,compare}")
    training, comparing = commands.add_parser("train"), commands.add_parser("compare")
    for command, function, requests in ((training, train, 20_000), (comparing, compare, 10_000)):
        command.set_defaults(function=function)
        command.add_argument("binaries", type=Path, metavar="DIRECTORY")
        command.add_argument("--requests", type=positive, default=requests, help="for each load and round; default: %(default)s")
    comparing.add_argument("plain", type=Path, metavar="PLAIN_DIRECTORY")
    comparing.add_argument("--rounds", type=positive, default=10, help="default: 10")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    os.sched_setaffinity(0, CORES[-1:])
    with started_upstream() as upstream:
        options.function(options, upstream)


if __name__ == "__main__":
    main()
