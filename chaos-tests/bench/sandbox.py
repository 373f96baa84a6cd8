#!/usr/bin/env python3
"""Measures what `run --sandbox` adds to a start and to a clone, and the relay's memory.

DIRECTORY holds octelium-node and octeliumctl. Needs bubblewrap and git. README.md has the method.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

sys.dont_write_bytecode = True
import pgo  # noqa: E402
from records import DOMAIN, Site, row, wait  # noqa: E402

HOST = "git.test"


class Git(SimpleHTTPRequestHandler):
    """Serves its directory in version 2 of git's protocol."""

    def do_GET(self) -> None:
        self.upload_pack("advertisement", b"", "--advertise-refs")

    def do_POST(self) -> None:
        self.upload_pack("result", self.rfile.read(int(self.headers["content-length"])))

    def upload_pack(self, kind: str, request: bytes, *flags: str) -> None:
        self.send_response_only(200)
        self.send_header("content-type", f"application/x-git-upload-pack-{kind}")
        self.end_headers()
        command = ["git", "upload-pack", "--stateless-rpc", *flags, self.directory]
        subprocess.run(command, input=request, stdout=self.connection.fileno(), env={"GIT_PROTOCOL": "version=2"}, check=True)


def serve_repository(directory: Path, megabytes: int) -> str:
    """Returns the URL of a new repository with random files."""
    for index in range(megabytes):
        (directory / str(index)).write_bytes(os.urandom(1_000_000))
    git = ["git", "-c", "core.compression=0", "-c", "user.name=bench", "-c", f"user.email=bench@{HOST}"]
    for arguments in ("init -q", "add .", "commit -qm files", "repack -adq --window=0"):
        subprocess.run([*git, *arguments.split()], cwd=directory, env={}, check=True)

    server = ThreadingHTTPServer(("127.0.0.1", 0), partial(Git, directory=str(directory)))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"


def run(site: Site, key: str, script: str, *flags: str) -> tuple[float, float]:
    """The milliseconds of `octeliumctl run`, and the most MiB that its own process has held."""
    command = [f"{site.binaries}/octeliumctl", f"--domain={DOMAIN}", f"--ca-file={site.data}/ca.pem"]
    command += [f"--address=127.0.0.1:{site.tls_port}", "run", "--service=git", *flags, "--", "sh", "-ec", f"{script}; echo; read _"]
    environment = {"OCTELIUM_ACCESS_TOKEN": key, "HOME": f"{site.directory.parent}/home", "PATH": "/usr/bin:/bin"}
    project = site.directory.parent / "project"
    shutil.rmtree(project / "clone", ignore_errors=True)

    began = time.monotonic()
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=project, env=environment, text=True, stdin=pipe, stdout=pipe, stderr=pipe) as process:
        assert process.stdout
        process.stdout.readline()
        status = Path(f"/proc/{process.pid}/status").read_text()
        _, errors = process.communicate("\n")
    if process.returncode:
        sys.exit(f"sandbox.py: {script}: {errors}")
    return (time.monotonic() - began) * 1000, int(status.split("VmHWM:")[1].split()[0]) / 1024


def measure(site: Site, key: str, options: argparse.Namespace) -> None:
    print("| What | Median (range) |\n|---|---|")
    added = [run(site, key, "true", "--sandbox")[0] - run(site, key, "true")[0] for _ in range(options.rounds)]
    row("Added to the time of `run`", added, "ms")

    authority = f"git.{DOMAIN}:{site.tls_port}"
    settings = f"-c http.curloptResolve={authority}:127.0.0.1 -c http.sslCAInfo={site.data}/ca.pem"
    direct = f'git {settings} -c "http.extraHeader=X-Octelium-Auth: $GW_KEY" clone -q --bare https://{authority}/files clone'
    relayed = f"git clone -q --bare https://{HOST}/files clone"
    rounds = [(run(site, key, direct)[0], *run(site, key, relayed, "--sandbox")) for _ in range(options.rounds)]
    row(f"A clone of {options.megabytes} MB through the gateway", [outside for outside, _, _ in rounds], "ms")
    row("The same in a sandbox", [inside / outside for outside, inside, _ in rounds], "times", 2)
    row("The relay's peak memory", [memory for _, _, memory in rounds], "MiB")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=Path, metavar="DIRECTORY")
    for name, default in (("--megabytes", 200), ("--rounds", 7)):
        parser.add_argument(name, type=pgo.positive, default=default, help="default: %(default)s")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))

    with tempfile.TemporaryDirectory() as directory:
        site = Site(options.binaries.resolve(), Path(directory, "node"))
        for name in ("node", "home", "project", "repository"):
            Path(directory, name).mkdir()
        spec = {"egress": [HOST], "upstream": serve_repository(Path(directory, "repository"), options.megabytes)}
        with site.running():
            wait("the root User's token", (site.data / "root.token").exists, 0.01)
            site.ctl("apply", "-f", "-", stdin=json.dumps({"kind": "Service", "metadata": {"name": "git"}, "spec": spec}))
            measure(site, site.ctl("create", "key", "agent", "--service=git", "--expire-in=1d").strip(), options)


if __name__ == "__main__":
    main()
