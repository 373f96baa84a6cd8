"""Measures the node beside nginx and HAProxy in one run, and prints a Markdown table. Progress goes to standard error."""
import argparse
import atexit
import json
import os
import re
import resource
import shutil
import signal
import socket
import subprocess
import sys
import time
from statistics import median
from typing import NamedTuple

import http2
import peers
import perfcore
import scenarios

WARM_SECONDS = 0.15
# A window for p99.9 is so many times longer, which leaves about ten requests above the percentile.
LATENCY_FACTOR = 3
# With more of the gateway's core used by other programs, a row is marked as disturbed.
OTHER_SHARE_MAX = 0.1
PEERS = {"haproxy": "HAProxy", "nginx": "nginx"}


class Row(NamedTuple):
    scenario: str
    peer: str
    goal: float
    title: str
    figure: str = "cpu_us"
    rate: int = 0


ROWS = {
    "h2s1": Row("h2s1", "haproxy", 0.90, "CPU, HTTP/2 over TLS to HTTP/1.1, 16 connections with 1 stream"),
    "h2s10": Row("h2s10", "haproxy", 0.90, "CPU, HTTP/2 over TLS to HTTP/1.1, 4 connections with 10 streams"),
    "h2s100": Row("h2s100", "haproxy", 0.90, "CPU, HTTP/2 over TLS to HTTP/1.1, 4 connections with 100 streams"),
    "h2up": Row("h2up", "haproxy", 0.90, "CPU, HTTP/2 over TLS to HTTP/2, 4 connections with 64 streams"),
    "grpc": Row("grpc", "haproxy", 0.90, "CPU, gRPC, 1 KiB each way, 4 connections with 64 streams"),
    "h1": Row("h1", "nginx", 0.80, "CPU, HTTP/1.1, 64 connections"),
    "tls": Row("tls", "nginx", 0.60, "CPU, HTTP/1.1 over TLS 1.3, 64 connections"),
    "hosts": Row("hosts", "haproxy", 0.75, "CPU, 1,000 hosts"),
    "paths": Row("paths", "haproxy", 0.75, "CPU, 1,000 path rules"),
    "p999": Row("h1", "nginx", 1.0, "p99.9 at 4,000 requests/s, HTTP/1.1, 32 connections", "p999_us", 4000),
}


def say(text):
    print(text, file=sys.stderr, flush=True)


def expect_free_ports(gateways):
    """The harness has fixed ports, and would take the servers of another run for its own."""
    for port in [perfcore.UP, perfcore.UP2, *(21000 + 20 * slot for slot in range(gateways))]:
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                sys.exit(f"port {port} is taken: is another comparison running?")


def measure(harness, row, names, rounds, seconds):
    """Returns the rounds, each with a window for each gateway, and what went wrong. A round with a failed request is left out."""
    scenario = scenarios.ALL[row.scenario]
    result = {"rounds": [], "problems": []}

    def window(instance, seconds):
        if scenario.kind == "h2load":
            return http2.window(instance, scenario, seconds, WARM_SECONDS)
        return harness.window(instance, scenario, servers, seconds, WARM_SECONDS, row.rate)

    try:
        servers = harness.servers(scenario)
        instances = [harness.start(name, peers.PEERS[name], scenario, slot) for slot, name in enumerate(names)]
        result["problems"] = [f"{instance.peer}: {instance.why}" for instance in instances if not instance.proc]
        if result["problems"]:
            return result
        # Round 0 fills pools and caches, and isn't counted.
        for number in range(rounds + 1):
            windows = {}
            try:
                for instance in instances if number % 2 else instances[::-1]:
                    found = windows[instance.peer] = window(instance, seconds if number else min(seconds, 0.3))
                    if number and (found["bad"] or found["errs"] or not found["n"]):
                        raise RuntimeError(f"{found['bad'] + found['errs']} of {found['n']} requests failed")
            except (RuntimeError, ValueError, subprocess.TimeoutExpired) as error:
                result["problems"].append(f"round {number}, {instance.peer}: {error}")
                if len(result["problems"]) > 3:
                    break
            else:
                if number:
                    result["rounds"].append(windows)
        return result
    finally:
        perfcore.stop_all()


def ratios(row, rounds, other):
    return [windows["octelium"][row.figure] / windows[other][row.figure] for windows in rounds]


def spread(values):
    return f"{median(values):.2f} ({min(values):.2f}–{max(values):.2f})"


def version(program, flag):
    done = perfcore.sh([shutil.which(program) or f"/usr/sbin/{program}", flag])
    return re.search(r"\d+\.\d+\.\d+", done.stdout + done.stderr)[0]


def report(run):
    others = [name for name in run["builds"] if name != "octelium"]
    header = ["Row", "Measured", "Node", "Peer", "Ratio", "Goal", *(cell for name in others for cell in (name, f"Ratio to {name}"))]
    lines, notes = [header, ["---"] * len(header)], []
    for key, result in run["rows"].items():
        row, rounds = ROWS[key], result["rounds"]
        notes += [f"`{key}`: {' '.join(problem.split())}" for problem in result["problems"]]
        if not rounds:
            lines.append([f"`{key}`", row.title, "failed", *[""] * (len(header) - 3)])
            continue
        if len(rounds) < run["rounds"]:
            notes.append(f"`{key}` has only {len(rounds)} rounds.")
        if (share := median(window["other"] for windows in rounds for window in windows.values())) > OTHER_SHARE_MAX:
            notes.append(f"`{key}` was disturbed: other programs used {share:.0%} of the gateway's core.")
        figures = {name: f"{median(windows[name][row.figure] for windows in rounds):,.{0 if row.rate else 1}f} µs" for name in rounds[0]}
        to_peer = ratios(row, rounds, row.peer)
        goal = f"{row.goal:.2f}" + (", **missed**" if round(median(to_peer), 2) > row.goal else "")
        lines.append([f"`{key}`", row.title, figures["octelium"], f"{PEERS[row.peer]}: {figures[row.peer]}", spread(to_peer), goal,
                      *(cell for name in others for cell in (figures[name], spread(ratios(row, rounds, name))))])
    for cells in lines:
        print(f"| {' | '.join(cells)} |")
    print(f"\nFigures are for one request. They are medians of {run['rounds']} rounds, and ratios have their range in parentheses.")
    print(f"A window takes {run['seconds']:.2f} s, or {run['seconds'] * LATENCY_FACTOR:.2f} s for p99.9. The run took {run['took_seconds']:.0f} s.")
    print(f"{', '.join(f'{name} {number}' for name, number in run['versions'].items())}; {run['cpu']}.")
    if notes:
        print("", *(f"- {note}" for note in notes), sep="\n")


def main(harness, builds, arguments):
    target = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "target")
    parser = argparse.ArgumentParser(prog="compare.py HARNESS [--build NAME=DIRECTORY] table", description=__doc__)
    parser.add_argument("--rows", default=",".join(ROWS), help="default: %(default)s")
    parser.add_argument("--rounds", type=int, default=20, help="default: 20")
    parser.add_argument("--secs", type=float, help="length of a window; default: 0.8, or less with --build, so that a round takes no longer")
    parser.add_argument("--out", default=os.path.join(target, "compare.json"), help="file for all windows; default: target/compare.json")
    options = parser.parse_args(arguments)
    keys = options.rows.split(",")
    if unknown := [key for key in keys if key not in ROWS]:
        parser.error(f"there is no row {unknown[0]}, only {', '.join(ROWS)}")
    if options.rounds < 1 or (options.secs is not None and options.secs < 0.05):
        parser.error("it takes at least one round, and windows of 0.05 s")
    seconds = options.secs or max(0.3, 2 * (0.8 + WARM_SECONDS) / (len(builds) + 1) - WARM_SECONDS)

    files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    for directory in (perfcore.RUN, os.path.dirname(os.path.abspath(options.out))):
        os.makedirs(directory, exist_ok=True)
    atexit.register(perfcore.stop_all)
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    cpu = re.search(r"^model name\s*: (.*)", open("/proc/cpuinfo").read(), re.MULTILINE)
    run = {"builds": builds, "rounds": options.rounds, "seconds": seconds, "cpu": cpu[1] if cpu else os.uname().machine, "rows": {},
           "versions": {"HAProxy": version("haproxy", "-v"), "nginx": version("nginx", "-v"), "h2load": version("h2load", "--version")}}
    with harness.Lock():
        expect_free_ports(len(builds) + 1)
        start = time.monotonic()
        for key in keys:
            row = ROWS[key]
            result = run["rows"][key] = measure(harness, row, [*builds, row.peer], options.rounds, seconds * (LATENCY_FACTOR if row.rate else 1))
            run["took_seconds"] = time.monotonic() - start
            with open(options.out, "w") as file:
                json.dump(run, file)
            say(f"{run['took_seconds']:4.0f} s  {key}: {spread(ratios(row, result['rounds'], row.peer)) if result['rounds'] else 'failed'}")
    report(run)
    return int(any(result["problems"] for result in run["rows"].values()))
