#!/usr/bin/env python3
"""Measures voice conversations through a node and through nginx.

DIRECTORY holds octelium-node, octeliumctl and octelium-voice-load. Needs nginx and openssl. README.md has the method.
"""

import argparse
import os
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

sys.dont_write_bytecode = True
import pgo  # noqa: E402
from records import Site, row, wait  # noqa: E402

MESSAGES_A_SECOND = 100


class Provider(NamedTuple):
    address: str
    certificate: Path


class Gateway(NamedTuple):
    pid: int
    port: int
    authority: Path
    key: str

    def cpu_ns(self) -> int:
        return time.clock_gettime_ns(~self.pid << 3 | 2)

    def heap_kib(self) -> int:
        return int(Path(f"/proc/{self.pid}/status").read_text().split("RssAnon:")[1].split()[0])


class Figures(NamedTuple):
    cpu_us: float
    p99_ms: float
    memory_kib: float
    delivered_percent: float


def create_certificate(directory: Path) -> Path:
    file = directory / "tls.pem"
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=bench.local"]
    command += ["-addext", "subjectAltName=DNS:bench.local,DNS:voice.bench.local,IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
    subprocess.run([*command, "-out", file, "-keyout", f"{file}.key"], check=True, capture_output=True)
    return file


@contextmanager
def node(binaries: Path, provider: Provider) -> Iterator[Gateway]:
    trusted = {"SSL_CERT_FILE": str(provider.certificate)}
    with pgo.started(binaries, "llm", provider.address, is_logged=True, variables=trusted) as started:
        site = Site(binaries, started.directory)
        site.tls_port = started.tls_port
        site.ctl("apply", "-", stdin=(pgo.HERE / "compare/voice.yaml").read_text().replace("UPSTREAM", provider.address))
        key = site.ctl("create", "key", "voice", "--user=good", "--expire-in=1d", "--budget=100000/day").strip()
        yield Gateway(started.process.pid, started.tls_port, site.data / "ca.pem", key)

        if '"cost' not in site.log.read_text():
            sys.exit("voice.py: the node has charged no response")


@contextmanager
def nginx(provider: Provider) -> Iterator[Gateway]:
    port = pgo.free_ports()[0]
    text = (pgo.HERE / "compare/nginx-llm.conf").read_text().replace("user root;", "")
    text = text.replace('Connection "";', "Connection upgrade; proxy_set_header Upgrade websocket;")
    text = text.replace("UPSTREAM", provider.address).replace("%ADDRESS%", f"127.0.0.1:{port}")
    file = provider.certificate.with_name("nginx.conf")
    file.write_text(text.replace("%CERTIFICATE%", str(provider.certificate)))

    with subprocess.Popen(["nginx", "-e", file.with_name("error.log"), "-p", file.parent, "-c", file]) as process:
        try:
            os.sched_setaffinity(process.pid, pgo.CORES[:1])
            wait("nginx", lambda: process.poll() is not None or pgo.is_listening(port), 0.02)
            if process.poll() is not None:
                sys.exit("voice.py: nginx did not start")
            yield Gateway(process.pid, port, provider.certificate, "unchecked")
        finally:
            process.terminate()


def measure(options: argparse.Namespace, provider: Provider, gateway: Gateway, conversations: int) -> Figures:
    command = [options.binaries / "octelium-voice-load", *provider, f"127.0.0.1:{gateway.port}", gateway.authority, gateway.key]
    idle_kib = gateway.heap_kib()
    with subprocess.Popen([*command, str(conversations), str(options.seconds)], stdout=subprocess.PIPE, text=True) as load:
        try:
            assert load.stdout
            load.stdout.readline()
            began_ns = gateway.cpu_ns()
            result = load.stdout.readline()
            used_ns = gateway.cpu_ns() - began_ns
            grown_kib = gateway.heap_kib() - idle_kib
        finally:
            load.kill()
    if not result:
        sys.exit("voice.py: the conversations failed")

    messages, p99_us = map(int, result.split())
    due = conversations * options.seconds * MESSAGES_A_SECOND
    return Figures(used_ns / 1000 / messages, p99_us / 1000, grown_kib / conversations, 100 * messages / due)


def compare(options: argparse.Namespace, provider: Provider, conversations: int) -> None:
    ours: list[Figures] = []
    theirs: list[Figures] = []
    for _ in range(options.rounds):
        with node(options.binaries, provider) as gateway:
            ours.append(measure(options, provider, gateway, conversations))
        with nginx(provider) as gateway:
            theirs.append(measure(options, provider, gateway, conversations))

    print(f"\n| {conversations} conversations | Median (range) |\n|---|---|")
    for name, rounds in (("Node", ours), ("nginx", theirs)):
        row(f"{name}: CPU for a message", [one.cpu_us for one in rounds], "µs", 1)
        row(f"{name}: delay at p99", [one.p99_ms for one in rounds], "ms", 2)
        row(f"{name}: memory for a conversation", [one.memory_kib for one in rounds], "KiB")
        row(f"{name}: messages delivered", [one.delivered_percent for one in rounds], "%")
    pairs = list(zip(ours, theirs, strict=True))
    row("The node's CPU beside nginx's", [one.cpu_us / other.cpu_us for one, other in pairs], "times", 2)
    row("The node's p99 above nginx's", [one.p99_ms - other.p99_ms for one, other in pairs], "ms", 2)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=Path, metavar="DIRECTORY")
    parser.add_argument("--conversations", type=pgo.positive, nargs="+", default=[100, 500], help="default: 100 500")
    parser.add_argument("--seconds", type=pgo.positive, default=5, help="of each round; default: %(default)s")
    parser.add_argument("--rounds", type=pgo.positive, default=3, help="default: %(default)s")
    options = parser.parse_args()
    for program in ("nginx", "openssl", options.binaries / "octelium-voice-load"):
        if not shutil.which(program):
            parser.error(f"{program} is missing")

    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    os.sched_setaffinity(0, pgo.CORES[-1:])
    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with tempfile.TemporaryDirectory() as directory:
        provider = Provider(f"127.0.0.1:{pgo.free_ports()[0]}", create_certificate(Path(directory)))
        for conversations in options.conversations:
            compare(options, provider, conversations)


if __name__ == "__main__":
    main()
