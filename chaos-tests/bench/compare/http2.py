"""Scenarios for HTTP/2 that the harness lacks, and a window of h2load that can be shorter than a second."""
import copy
import os
import re
import shutil
import subprocess
import threading

import peers
import perfcore
import scenarios

# The harness's own HTTP/2 upstream answers everything as gRPC, with trailers. Gateways treat those differently in a plain response.
UPSTREAM = """
daemon off; master_process off; pid {run}/h2up.pid; error_log stderr error;
events {{ worker_connections 4096; }}
http {{
  access_log off; server_tokens off; default_type application/json; add_header x-upstream up;
  keepalive_requests 1000000000; keepalive_timeout 600s; http2_max_concurrent_streams 1000;
  client_body_temp_path {run}/b; proxy_temp_path {run}/t; fastcgi_temp_path {run}/f; uwsgi_temp_path {run}/u; scgi_temp_path {run}/s;
  server {{
    listen 127.0.0.1:{port} http2;
    location /b/1024 {{ return 200 "{body}"; }}
    location /hdrs {{ if ($http_x_forwarded_for) {{ return 200 "x-forwarded-for"; }} return 200 ""; }}
  }}
}}
"""


def add_scenarios(harness, builds):
    def add(name, connections, streams, upstream):
        what = f"HTTP/2 over TLS, {connections} connections x {streams} streams, 1 KiB, {upstream} upstream"
        scenarios.ALL[name] = scenarios.S(name, what, scenarios.c_tls, kind="h2load", tls=True, c=connections, m=streams)

    add("h2s1", 16, 1, "HTTP/1.1")
    add("h2s10", 4, 10, "HTTP/1.1")
    add("h2s100", 4, 100, "HTTP/1.1")
    add("h2up", 4, 64, "HTTP/2")
    for name, start in peers.PEERS.items():
        if name not in builds:
            peers.PEERS[name] = with_h2up(start, is_able=name == "haproxy")
    their_servers = harness.servers

    def servers(scenario):
        started = their_servers(scenario)
        return {**started, "up2": start_upstream()} if scenario.name == "h2up" else started

    harness.servers = servers


def with_h2up(start, is_able):
    """HAProxy's settings for `grpc` are those that `h2up` needs. The other peers would ask the HTTP/1.1 upstream, so they are left out."""

    def started(instance, *variant):
        if instance.scn.name != "h2up":
            return start(instance, *variant)
        as_grpc = copy.copy(instance)
        as_grpc.scn = scenarios.ALL["grpc"]
        return start(as_grpc, *variant) if is_able else None

    return started


def start_upstream():
    path = os.path.join(perfcore.RUN, "h2up.conf")
    with open(path, "w") as file:
        file.write(UPSTREAM.format(run=perfcore.RUN, port=perfcore.UP2, body="x" * 1024))
    process = perfcore.Proc([shutil.which("nginx") or "/usr/sbin/nginx", "-c", path, "-e", "stderr"], perfcore.CPU_LOAD, "h2up")
    if not perfcore.wait_port(perfcore.UP2, process):
        raise SystemExit(f"the HTTP/2 upstream did not start: see {process.logpath}")
    return process


def window(instance, scenario, seconds, warm):
    """Warms up and measures on the same connections, so that neither handshakes nor the abrupt end are counted."""
    origin = f"https://127.0.0.1:{instance.tls_port}" if scenario.tls else f"http://127.0.0.1:{instance.port}"
    command = ["taskset", "-c", perfcore.CPU_LOAD, "h2load", "-t1", f"-c{scenario.c}", f"-m{scenario.m}", "-H", ":authority: bench.local",
               f"--warm-up-time={round(warm * 1000)}ms", f"--duration={round(seconds * 1000)}ms", origin + scenario.path]
    if scenario.post:
        command += ["-d", f"{scenarios.D}/body1k.json", "-H", "content-type: application/grpc", "-H", "te: trailers"]
    core = perfcore.CPU_PROXY.split(",")[0]
    marks, output = [], ""
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as load:
        watchdog = threading.Timer(warm + seconds + 5, load.kill)
        watchdog.daemon = True
        watchdog.start()
        for line in load.stdout:
            if line.startswith("Main benchmark duration is"):
                marks.append((instance.proc.cpu_ns(), perfcore.core_stat(core)))
            output += line
        watchdog.cancel()
    found = re.search(r"(\d+) done, (\d+) succeeded.*\((\d+)\) data", output, re.DOTALL)
    if len(marks) != 2 or not found or "Application protocol: h2" not in output:
        raise RuntimeError(f"h2load: {output[-600:]}")
    done, succeeded, body_bytes = map(int, found.groups())
    (cpu_before, before), (cpu_after, after) = marks
    # A gRPC error has status 200, and no body. Streams that were open at the start may have had theirs before it.
    without_body = max(0, done - body_bytes // 1024 - scenario.c * scenario.m)
    busy = (cpu_after - cpu_before) / 1e9 / seconds
    ticks = max(1, after["busy"] - before["busy"] + after["idle"] - before["idle"])
    return {"n": done, "bad": max(done - succeeded, without_body), "errs": 0, "secs": seconds, "rps": done / seconds,
            "cpu_us": (cpu_after - cpu_before) / 1e3 / max(1, done), "busy": busy,
            "other": max(0.0, (after["busy"] - before["busy"]) / ticks - busy)}
