"""A node in edition 2, the servers behind it, and a proxy on loopback by which clients reach it without DNS."""

import os
import select
import shutil
import socket
import socketserver
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
TOOLS = HERE.parents[2] / "target/tools"
PATIENCE_SECONDS = 120

sys.path.append(str(HERE.parent / "recorded"))
from gateway import DOMAIN, Gateway, resource  # noqa: E402
from gateway import until as until  # noqa: E402

HOST = f"app.{DOMAIN}"
URL = f"https://{HOST}"


class Proxy(socketserver.ThreadingTCPServer):
    daemon_threads = True
    node_port: int


class Tunnel(socketserver.StreamRequestHandler):
    """Leads every CONNECT to the node."""

    server: Proxy

    def handle(self) -> None:
        while self.rfile.readline().strip():
            pass
        with suppress(ConnectionError), socket.create_connection(("127.0.0.1", self.server.node_port)) as node:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            other = {node: self.connection, self.connection: node}
            while data := (ready := select.select(list(other), [], [])[0][0]).recv(65536):
                other[ready].sendall(data)


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Site:
    def __init__(self, gateway: Gateway, stack: ExitStack) -> None:
        self.gateway = gateway
        self.stack = stack
        self.home = gateway.home
        self.key = gateway.key
        self.ca = str(self.home / "data/ca.pem")

    @classmethod
    @contextmanager
    def start(cls, programs: Path) -> Iterator[Site]:
        """Also replaces this process's environment, so that all clients use the proxy, the node's CA and an empty home."""
        with Gateway.start(programs) as gateway, Proxy(("127.0.0.1", 0), Tunnel) as proxy, ExitStack() as stack:
            gateway.control("set", "clusterconfig", "spec.edition=2")
            proxy.node_port = int(gateway.ports["https"])
            threading.Thread(target=proxy.serve_forever, daemon=True).start()
            stack.callback(proxy.shutdown)

            site = cls(gateway, stack)
            path = os.environ["PATH"]
            address = f"http://127.0.0.1:{proxy.server_address[1]}"
            os.environ.clear()
            os.environ.update(PATH=path, HOME=str(site.home), https_proxy=address, http_proxy=address, no_proxy="127.0.0.1")
            os.environ.update(SSL_CERT_FILE=site.ca, REQUESTS_CA_BUNDLE=site.ca, AWS_EC2_METADATA_DISABLED="true")
            yield site

    def serve(self, port: int, program: str | Path, arguments: str) -> None:
        """Starts a server, which also ends if this process is killed."""
        log = self.home / f"{port}.log"
        command = ["/usr/bin/setpriv", "--pdeathsig=KILL", shutil.which(program) or program, *arguments.split()]
        with log.open("w") as output:
            server = self.stack.enter_context(subprocess.Popen(command, cwd=self.home, stdout=output, stderr=output))
        self.stack.callback(server.kill)

        until(str(program), lambda: server.poll() is not None or is_listening(port))
        assert server.poll() is None, log.read_text()

    def publish(self, port: int, **more: Any) -> None:
        """The README's five lines, and `more`."""
        spec = {"upstream": f"http://127.0.0.1:{port}", "allow": {"users": ["caller"]}}
        self.gateway.apply([resource("Service", "app", spec | more)])

    def run(self, *command: str) -> str:
        done = subprocess.run(command, cwd=self.home, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
        assert done.returncode == 0, done.stderr
        return done.stdout
