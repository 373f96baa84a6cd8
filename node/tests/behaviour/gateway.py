"""A real node with a stopped clock, and the two ways to call it: HTTPS and octeliumctl."""

import http.client
import io
import json
import os
import queue
import re
import shlex
import socket
import ssl
import subprocess
import threading
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import NamedTuple

import upstreams

ROOT = Path(__file__).resolve().parents[3]
FAKETIME = ROOT / "target/tools/faketime/libfaketimeMT.so.1"
DOMAIN = "gateway.test"
TRUSTED_HOP = "127.0.0.2"
PATIENCE_SECONDS = 120
X509_V_FLAG_NO_CHECK_TIME = 0x200000


class Request(NamedTuple):
    """`$name` in the path, a header or the body stands for what the release handed out, and `$token` for the caller's token.

    An empty `service` stands for the domain itself.
    """

    service: str
    method: str
    path: str
    headers: dict
    body: str
    source: str = "127.0.0.1"
    is_http2: bool = False


class Response(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: str


def follow(pipe):
    """A queue of the pipe's lines, which ends with an empty one."""
    lines = queue.SimpleQueue()

    def read():
        for line in pipe:
            lines.put(line)
        lines.put("")

    threading.Thread(target=read, daemon=True).start()
    return lines


@contextmanager
def start(programs, home, time, handed_out):
    """Runs a node on `home/data`, and its upstreams."""
    environment = {"LD_PRELOAD": str(FAKETIME), "FAKETIME": time, "FAKETIME_DONT_FAKE_MONOTONIC": "1", "TZ": "UTC", "NO_COLOR": "1"}
    environment["OCTELIUM_RETIREMENTS_AS_OF"] = "2020-01-01"
    command = [programs / "octelium-node", "start", "--domain", DOMAIN, "--data-dir", home / "data", "--workers", "1"]
    command += ["--listen", "https://127.0.0.1:0", "--tunnel-listen", "off", "--trusted-hops", TRUSTED_HOP]
    # On a busy machine, a commit can take longer than a strict limit waits by default.
    command += ["--rate-limit-wait", "60s"]

    with ExitStack() as stack:
        received = []
        command += ["--resolve", ",".join(f"{host}=127.0.0.1:{upstreams.serve(host, received)}" for host in upstreams.HOSTS)]
        node = subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, encoding="utf-8")
        stack.callback(node.wait)
        stack.callback(node.kill)

        yield stack.enter_context(closing(Gateway(node, programs, home, environment, received, handed_out)))


def wait_for_port(log):
    seen = ""
    while line := log.get(timeout=PATIENCE_SECONDS):
        if ready := re.search(r" ready .*https://127.0.0.1:(\d+)", line):
            return int(ready[1])
        seen += line
    raise SystemExit(f"The node didn't start:\n{seen}")


def exchange_message(websocket):
    """Sends a text with a mask of zeros, and returns the payload of the next frame."""
    websocket.sendall(b"\x81\x82\0\0\0\0Hi")
    with websocket.makefile("rb") as frames:
        _, length = frames.read(2)
        return frames.read(length)


class Gateway:
    def __init__(self, node, programs, home, environment, received, handed_out):
        self.node = node
        self.programs = programs
        self.home = home
        self.environment = environment
        self.received = received
        self.handed_out = handed_out
        self.connections = {}

        self.access_log = follow(node.stdout)
        self.log = follow(node.stderr)
        self.port = wait_for_port(self.log)

        # This process has the real time, at which the node's certificate may have expired.
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.load_verify_locations(home / "data/ca.pem")
        self.tls.verify_flags |= X509_V_FLAG_NO_CHECK_TIME

    def control(self, command, login):
        """What an octeliumctl command prints for the User whose authentication token is `login`."""
        environment = self.environment | {
            "OCTELIUM_HOME": str(self.home / f"client-{hash(login)}"),
            "OCTELIUM_DOMAIN": DOMAIN,
            "OCTELIUM_ADDRESS": f"127.0.0.1:{self.port}",
            "OCTELIUM_CA_FILE": str(self.home / "data/ca.pem"),
            "OCTELIUM_AUTH_TOKEN": login,
        }
        arguments = [self.programs / "octeliumctl", *shlex.split(command)]
        done = subprocess.run(arguments, env=environment, cwd=Path(__file__).parent, capture_output=True, text=True)
        if done.returncode:
            raise SystemExit(f"octeliumctl {command}\n{done.stderr}")
        return done.stdout.strip()

    def send(self, caller, request):
        def fill(text):
            return re.sub(r"\$([a-z_]+)", lambda name: self.handed_out[caller if name[1] == "token" else name[1]], text)

        headers = {name: fill(value) for name, value in request.headers.items()}
        if caller != "anonymous" and "$token" not in str(request):
            headers["Authorization"] = f"Bearer {self.handed_out[caller]}"

        host = f"{request.service}.{DOMAIN}".lstrip(".")
        filled = request._replace(path=fill(request.path), headers=headers, body=fill(request.body))
        return self.send_http2(host, filled) if request.is_http2 else self.send_http1(host, filled)

    def send_http1(self, host, request):
        connection = self.connect(host, request.source)
        connection.request(request.method, request.path, request.body.encode() or None, request.headers)
        response = connection.getresponse()
        body = response.read()
        if response.status == 101:
            body = exchange_message(connection.sock)
            connection.close()
        return Response(response.status, response.headers, body.decode())

    def send_http2(self, host, request):
        """Python's library has no HTTP/2."""
        command = ["curl", "--disable", "--silent", "--show-error", "--include", "--http2", "--path-as-is", "--request", request.method]
        command += ["--cacert", self.home / "data/ca.pem", "--capath", self.home, "--connect-to", f"::127.0.0.1:{self.port}"]
        command += [f"https://{host}{request.path}", *(["--data-raw", request.body] if request.body else [])]
        for name, value in ({"User-Agent": "", "Accept": ""} | request.headers).items():
            command += ["--header", f"{name}: {value}".rstrip()]

        environment = self.environment | {"PATH": os.environ["PATH"]}
        output = io.BytesIO(subprocess.check_output(command, env=environment, timeout=PATIENCE_SECONDS))
        version, status, *_ = output.readline().split()
        assert version == b"HTTP/2", version
        return Response(int(status), http.client.parse_headers(output), output.read().decode())

    def connect(self, host, source):
        connection = self.connections.setdefault((host, source), http.client.HTTPSConnection(host, context=self.tls))
        if not connection.sock:
            plain = socket.create_connection(("127.0.0.1", self.port), PATIENCE_SECONDS, (source, 0))
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            connection.sock = self.tls.wrap_socket(plain, server_hostname=host)
        return connection

    def read_log(self):
        return "".join(self.log.get() for _ in range(self.log.qsize()))

    def close(self):
        for connection in self.connections.values():
            connection.close()

    def stop(self):
        """Stops the node gracefully, which flushes its access log, and returns the records by their IDs."""
        self.close()
        self.node.terminate()
        self.node.wait(PATIENCE_SECONDS)

        records = map(json.loads, iter(self.access_log.get, ""))
        return {record["metadata"]["id"]: record for record in records}
