#!/usr/bin/env python3
"""Measures what a node takes at rest: its file, a lone idle node, and three nodes with many Services.

    size.py [--seconds 20] [--services 10000]

Needs Linux and strip. octelium-node and octeliumctl are taken from OCTELIUM_BIN (default: target/release).
"""
import argparse
import contextlib
import glob
import json
import os
import socket
import subprocess
import sys
import tempfile
import time

BIN = os.environ.get("OCTELIUM_BIN", os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "target", "release"))
NODE, CTL = os.path.join(BIN, "octelium-node"), os.path.join(BIN, "octeliumctl")
DOMAIN = "example.com"
SETTLE_SECONDS = 5
SERVICES_AT_ONCE = 2500


def free_address():
    with socket.socket() as s:
        s.bind(("127.0.0.1", 0))
        return "127.0.0.1:%d" % s.getsockname()[1]


def run(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, **options)
    if done.returncode:
        sys.exit(f"{command[0]} failed: {done.stderr}")
    return done.stdout.strip()


class Node:
    """A node that listens, with default settings but for its addresses and its own log."""

    def __init__(self, stack, *settings):
        self.directory = stack.enter_context(tempfile.TemporaryDirectory())
        self.data, self.address = os.path.join(self.directory, "data"), free_address()
        self.process = subprocess.Popen([NODE, "start", "--domain", DOMAIN, "--data-dir", self.data, "--log", "error",
                                         "--listen", f"https://{self.address}", *settings], stdout=subprocess.DEVNULL)
        stack.callback(self.process.wait)
        stack.callback(self.process.kill)
        until = time.monotonic() + 30
        while not self.listens():
            if self.process.poll() is not None or time.monotonic() > until:
                sys.exit("octelium-node doesn't listen")
            time.sleep(0.05)

    def listens(self):
        host, port = self.address.split(":")
        with socket.socket() as s:
            return s.connect_ex((host, int(port))) == 0

    def apply(self, documents):
        with open(os.path.join(self.data, "root.token")) as file:
            environment = {**os.environ, "OCTELIUM_AUTH_TOKEN": file.read().strip()}
        run(CTL, "--homedir", self.directory, "--domain", DOMAIN, "--address", self.address, "--ca-file", os.path.join(self.data, "ca.pem"),
            "apply", "-", input="\n---\n".join(map(json.dumps, documents)), env=environment)

    def memory(self):
        with open(f"/proc/{self.process.pid}/status") as file:
            mebibytes = {line.split(":")[0]: int(line.split()[1]) / 1024 for line in file if line.endswith(" kB\n")}
        return "{VmRSS:.1f} MiB resident: {RssAnon:.1f} of its own, {RssFile:.1f} of files".format(**mebibytes)

    def cpu_seconds(self):
        """By the scheduler's nanoseconds: the ticks of /proc/PID/stat are too coarse for an idle process."""
        nanoseconds = 0
        for path in glob.glob(f"/proc/{self.process.pid}/task/*/schedstat"):
            with open(path) as file:
                nanoseconds += int(file.read().split()[0])
        return nanoseconds / 1e9


def service(number):
    spec = {"mode": "HTTP", "isPublic": True, "config": {"upstream": {"url": "http://127.0.0.1:9"}}, "authorization": {"policies": ["allow-all"]}}
    return {"kind": "Service", "metadata": {"name": f"svc-{number}"}, "spec": spec}


def measure_file():
    with tempfile.TemporaryDirectory() as directory:
        stripped = os.path.join(directory, "octelium-node")
        run("strip", "-o", stripped, NODE)
        print(f"octelium-node, stripped: {os.path.getsize(stripped) / 2**20:.1f} MiB", flush=True)


def measure_idle(seconds):
    with contextlib.ExitStack() as stack:
        node = Node(stack)
        # Threads that the start has left idle end after 10 s, and would take their CPU time out of the sum.
        time.sleep(12)
        before, began = node.cpu_seconds(), time.monotonic()
        time.sleep(seconds)
        share = (node.cpu_seconds() - before) / (time.monotonic() - began)
        print(f"a lone node, idle: {node.memory()}; {100 * share:.2f} % of a core", flush=True)


def measure_cluster(services):
    with contextlib.ExitStack() as stack:
        nodes = [Node(stack, "--cluster-listen", free_address())]
        for _ in range(2):
            token = run(NODE, "token", "create", "--data-dir", nodes[0].data)
            nodes.append(Node(stack, "--cluster-listen", free_address(), "--join", token))
        for first in range(0, services, SERVICES_AT_ONCE):
            nodes[0].apply(map(service, range(first, min(first + SERVICES_AT_ONCE, services))))
        time.sleep(SETTLE_SECONDS)
        for number, node in enumerate(nodes, 1):
            print(f"node {number} of 3, {services} Services: {node.memory()}", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--seconds", type=float, default=20, help="how long the idle node's CPU time is counted")
    parser.add_argument("--services", type=int, default=10_000)
    options = parser.parse_args()
    measure_file()
    measure_idle(options.seconds)
    measure_cluster(options.services)


if __name__ == "__main__":
    main()
