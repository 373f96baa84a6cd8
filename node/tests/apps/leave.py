"""Someone leaves: Keycloak's word ends their browser, command line and MCP client, each with a stream at another node."""

import json
import subprocess
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from threading import Thread

import requests
from browser import NAVIGATION, Browser
from steps import APP, LOGIN, PASSWORD, administer, block, run, run_with_browser, serving, step, wait_until

PEERS = Path(__file__).with_name("peers.py")
EVENTS, TOOLS = "https://events.example.com", "https://tools.example.com/mcp"
SERVICES = [("app", "WEB", ""), ("events", "HTTP", ""), ("tools", "MCP", "/mcp")]


class Stream(Thread):
    """Reads until the other side ends."""

    def __init__(self, pieces: Iterable[object]) -> None:
        super().__init__(daemon=True)
        self.pieces = iter(pieces)
        assert "tick" in str(first := next(self.pieces)), first
        self.start()

    def run(self) -> None:
        with suppress(requests.RequestException):
            for piece in self.pieces:
                if "tick" not in str(piece):
                    return


def publish() -> None:
    rules = [{"effect": "ALLOW", "condition": {"match": '"staff" in ctx.user.spec.groups'}}]
    for name, mode, path in SERVICES:
        config = {"upstream": {"url": f"http://127.0.0.1:8001{path}"}}
        spec = {"mode": mode, "isPublic": True, "config": config, "authorization": {"inlinePolicies": [{"spec": {"rules": rules}}]}}
        Path("service.json").write_text(json.dumps({"kind": "Service", "metadata": {"name": name}, "spec": spec}))
        run("octeliumctl apply --wait service.json")


def open_streams(mcp_python: str) -> list[Stream]:
    browser = Browser("alice", PASSWORD)
    browser.open(f"{APP}/missing")
    run_with_browser(block(LOGIN, "--mine").splitlines()[0], browser)
    bearer = {"Authorization": f"Bearer {run('octeliumctl --homedir me token').strip()}"}
    wait_until("the second node", lambda: requests.get(f"{EVENTS}/missing", headers=bearer).status_code == 404)

    ide = subprocess.Popen([mcp_python, PEERS, "client", TOOLS], text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert ide.stdin and ide.stdout
    approved = browser.post_form(browser.open(ide.stdout.readline().strip()), {"answer": "approve"})
    print(approved.headers["Refresh"].split("url=", 1)[1], file=ide.stdin, flush=True)

    responses = [browser.get(f"{APP}/events", stream=True), requests.get(f"{EVENTS}/events", headers=bearer, stream=True)]
    return [Stream(ide.stdout), *(Stream(response.iter_content(None)) for response in responses)]


def wait_for_the_end(streams: list[Stream]) -> None:
    wait_until("the end of the streams", lambda: not any(stream.is_alive() for stream in streams))
    assert not json.loads(run("octeliumctl get session --user alice -o json")).get("items")


def user(name: str) -> str:
    return str(administer("GET", f"/corp/users?username={name}").json()[0]["id"])


def off_board(mcp_python: str) -> None:
    alice = user("alice")

    def count(event: str) -> int:
        # Keycloak's errors name no user.
        return sum(one.get("userId", alice) == alice for one in administer("GET", f"/corp/events?type={event}&max=1000").json())

    rotating = {"revokeRefreshToken": True, "refreshTokenMaxReuse": 0}
    administer("PUT", "/corp", {**rotating, "eventsEnabled": True, "enabledEventTypes": ["REFRESH_TOKEN", "REFRESH_TOKEN_ERROR"]})
    publish()
    with serving(f"{mcp_python} {PEERS} server", ("127.0.0.1", 8001)):
        with step("a browser, a command line and an MCP client open streams at three nodes"):
            streams = open_streams(mcp_python)
        with step("Keycloak's back-channel log-out ends them"):
            administer("POST", f"/corp/users/{alice}/logout")
            wait_for_the_end(streams)
            assert count("REFRESH_TOKEN") + count("REFRESH_TOKEN_ERROR") == 0

        streams = open_streams(mcp_python)
        run("octeliumctl set identityprovider company spec.recheckInterval=2s")
        with step("three new ones survive ten rechecks with rotating refresh tokens"):
            wait_until("ten rechecks", lambda: count("REFRESH_TOKEN") >= 10 or count("REFRESH_TOKEN_ERROR") > 0)
            assert all(stream.is_alive() for stream in streams) and count("REFRESH_TOKEN_ERROR") == 0
        with step("the person is disabled, and the next recheck ends them"):
            administer("PUT", f"/corp/users/{alice}", {"enabled": False})
            wait_for_the_end(streams)
            assert count("REFRESH_TOKEN_ERROR") == 1

        with step("a recheck gives and takes a Group"):
            bob = Browser("bob", PASSWORD)
            assert bob.open(f"{APP}/missing").status_code == 403
            membership = f"/corp/users/{user('bob')}/groups/{administer('GET', '/corp/groups').json()[0]['id']}"
            for method, status in [("PUT", 404), ("DELETE", 403)]:
                administer(method, membership)
                wait_until("the Group", lambda status=status: bob.get(f"{APP}/missing", headers=NAVIGATION).status_code == status)
