"""What the steps share: the manual's blocks, commands, servers and Keycloak's API."""

import re
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import requests
from browser import Browser

PAGES = Path(__file__).resolve().parents[3] / "docs/src"
LOGIN, APPLICATIONS = "login.md", "web-applications.md"
PORTAL, APP, KEYCLOAK = "https://example.com", "https://app.example.com", "https://sso.example.org"
PASSWORD = "not-a-real-password"
PATIENCE_SECONDS = 600


def block(page: str, text: str) -> str:
    """The only code block of the page that has this text."""
    [found] = [code for code in re.findall(r"^```\w*\n(.*?)^```", (PAGES / page).read_text(), re.M | re.S) if text in code]
    return str(found)


def run(script: str, typed: str = "") -> str:
    done = subprocess.run(["bash", "-ec", script], input=typed, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    assert done.returncode == 0, f"{script}\n{done.stdout}"
    return done.stdout


def run_with_browser(command: str, browser: Browser) -> str:
    """Runs a command that prints a URL, and logs in or approves there."""
    process = subprocess.Popen(["bash", "-c", command], text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    assert process.stdout
    printed = ""
    for line in process.stdout:
        printed += line
        if line.strip().startswith(f"{PORTAL}/login"):
            page = browser.open(line.strip())
            if 'value="approve"' in page.text:
                browser.submit(page, answer="approve")
    assert process.wait() == 0, f"{command}\n{printed}"
    return printed


def wait_until(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not holds():
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(0.2)


@contextmanager
def serving(command: str, address: tuple[str, int]) -> Iterator[None]:
    """Runs a server, and shows its output if anything fails meanwhile."""
    with tempfile.TemporaryFile("w+") as log:
        process = subprocess.Popen(["bash", "-c", f"exec {command}"], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

        def is_listening() -> bool:
            assert process.poll() is None, f"{command} has exited"
            with socket.socket() as probe:
                return probe.connect_ex(address) == 0

        try:
            wait_until(command, is_listening)
            yield
        except BaseException:
            log.seek(0)
            print(f"--- {command}\n{''.join(log.readlines()[-20:])}")
            raise
        finally:
            process.kill()
            process.wait()


@contextmanager
def step(name: str) -> Iterator[None]:
    began = time.monotonic()
    yield
    print(f"ok  {time.monotonic() - began:5.1f} s  {name}")


def administer(method: str, path: str, body: object = None) -> requests.Response:
    """Does what Keycloak's console would."""
    grant = {"grant_type": "password", "client_id": "admin-cli", "username": "admin", "password": PASSWORD}
    token = requests.post(f"{KEYCLOAK}/realms/master/protocol/openid-connect/token", grant).json()["access_token"]
    response = requests.request(method, f"{KEYCLOAK}/admin/realms{path}", json=body, headers={"Authorization": f"Bearer {token}"})
    assert response.ok, response.text
    return response
