"""What stands in for GitHub, npm and PyPI: Gitea, and a registry with one package for each."""

import io
import json
import subprocess
import tarfile
import urllib.request
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from gateway import until
from harness import TOOLS
from provider import json_response
from recordings import Request, Response
from rules import Json

# The tests have a network of their own.
GITEA_URL = "http://127.0.0.1:3000"
GITEA_SETTINGS = """
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[database]
DB_TYPE = sqlite3
SQLITE_TIMEOUT = 60000
[security]
INSTALL_LOCK = true
"""
NPM_PACKAGE = {"name": "@shop/greeting", "version": "1.0.0"}
TARBALL = "/@shop/greeting/-/greeting-1.0.0.tgz"
WHEEL = "greeting-1.0-py3-none-any.whl"


class Gitea:
    def __init__(self, token: str) -> None:
        self.token = token

    @classmethod
    @contextmanager
    def start(cls, home: Path) -> Iterator[Gitea]:
        home.mkdir()
        (home / "app.ini").write_text(GITEA_SETTINGS)
        programs = TOOLS.parent / "servers/gitea/bin"
        command = ["env", f"HOME={home}", f"PATH={programs}:/usr/bin:/bin", "gitea", "-w", str(home), "-c", f"{home}/app.ini"]
        subprocess.check_output([*command, "migrate"])
        user = "admin user create --username ann --email ann@example.test --random-password --must-change-password=false"
        subprocess.check_output([*command, *user.split()])
        token = subprocess.check_output([*command, "admin", "user", "generate-access-token", "-u", "ann", "--raw"], text=True)

        gitea = cls(token.split()[-1])
        with subprocess.Popen([*command, "web"], stdout=subprocess.DEVNULL) as server:
            try:
                until("Gitea", gitea.is_ready)
                yield gitea
            finally:
                server.kill()

    def is_ready(self) -> bool:
        with suppress(OSError):
            return bool(self.call("user"))
        return False

    def call(self, path: str, body: Json | None = None) -> Any:
        headers = {"Authorization": f"token {self.token}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"{GITEA_URL}/api/v1/{path}", json.dumps(body).encode() if body else None, headers)
        with urllib.request.urlopen(request) as response:
            return json.load(response)


def tarball(files: dict[str, str]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as archive:
        for name, text in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(text)
            archive.addfile(entry, io.BytesIO(text.encode()))
    return packed.getvalue()


def wheel() -> bytes:
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        archive.writestr("greeting.py", "print('Hello from pip')")
        archive.writestr("greeting-1.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: greeting\nVersion: 1.0\n")
        archive.writestr("greeting-1.0.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        archive.writestr("greeting-1.0.dist-info/RECORD", "")
    return packed.getvalue()


def registry(request: Request) -> Response:
    version = NPM_PACKAGE | {"dist": {"tarball": f"https://registry.npmjs.org{TARBALL}"}}
    files = {"package/package.json": json.dumps(NPM_PACKAGE), "package/index.js": "console.log('Hello from npm')"}
    link = f'<!DOCTYPE html><a href="https://files.pythonhosted.org/{WHEEL}">{WHEEL}</a>'
    responses = {
        "/@shop%2fgreeting": json_response(200, NPM_PACKAGE | {"dist-tags": {"latest": "1.0.0"}, "versions": {"1.0.0": version}}),
        TARBALL: Response(200, {}, tarball(files)),
        "/simple/greeting/": Response(200, {"content-type": "text/html"}, link.encode()),
        f"/{WHEEL}": Response(200, {}, wheel()),
    }
    return responses.get(request.path.lower(), json_response(404, {}))
