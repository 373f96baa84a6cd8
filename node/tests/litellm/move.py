"""Moves a LiteLLM with a database to a node, and runs the same callers at both. Start it with `run move`."""

import argparse
import hashlib
import json
import re
import socket
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import callers
import calls
import database
import differences
import installation
from gateway import Gateway, until
from redirect import MASTER_KEY, redirect
from rules import Json
from sides import LITELLM_PORT

# The name that callers know. Only its port tells the two sides apart.
HOST = "llm.example.test"
# These calls differ, and count so. Keys with `allowed_routes` or an app's budget arrive disabled.
# LiteLLM answers an `api_base` with 401.
REFUSED_OTHERWISE = {"key routes": 401, "key app": 401, "own address": 400}


def run_callers(mock: calls.Mock, port: int, keys: dict[str, str]) -> Json:
    results = {call.name: mock.send(call, port, {"host": HOST}) for call in [*callers.served(keys), *callers.refused(keys)]}
    mock.call, mock.sent = calls.chat("SDK", ""), []
    return results | {"programs": callers.seen_by_programs(f"http://{HOST}:{port}", keys)}


def spend(mock: calls.Mock, port: int, key: str) -> int:
    return mock.send(calls.chat("spend", "dear", cache={"no-cache": True}), port, {"host": HOST} | callers.bearer(key))["status"]


def import_proxy(gateway: Gateway, home: Path, environment: dict[str, str]) -> str:
    (home / "master.key").write_text(MASTER_KEY)
    source = [str(home / "config.yaml"), "--url", installation.URL, "--master-key-file", str(home / "master.key")]
    return gateway.run("import", "litellm", *source, "--hostname", HOST, **environment).stderr


def stored(gateway: Gateway) -> dict[str, Json]:
    found = {}
    for kind in ("services", "secrets", "groups", "users", "credentials", "budgets", "policies", "namespaces", "configs"):
        for item in json.loads(gateway.control("get", kind, "-o", "json"))["items"]:
            name = f"{kind}/{item['metadata']['name']}"
            # The node writes a key's last use at any time, which gives it a new version.
            found[name] = {"spec": item["spec"], "token": item.get("status", {}).get("tokenID")} if kind == "credentials" else item
    return found


def compare(theirs: Json, ours: Json, mock: calls.Mock, keys: dict[str, str]) -> Iterator[str]:
    served = list(callers.served(keys))
    planned = [*served, *callers.refused(keys)]
    same = 0
    for call in planned:
        assert (theirs[call.name]["status"] == 200) == (call in served), (call.name, theirs[call.name])
        found = differences.between(call, theirs[call.name], ours[call.name], mock.file)
        same += not found
        if call.kind not in REFUSED_OTHERWISE:
            yield from found
        elif ours[call.name]["status"] != REFUSED_OTHERWISE[call.kind] or ours[call.name]["sent"]:
            yield f"{call.name} isn't refused: {ours[call.name]}"
    print(f"{same} of {len(planned)} calls have the same effect")

    for name, value in theirs["programs"].items():
        if value != ours["programs"][name]:
            yield f"{name}: {value} -> {ours['programs'][name]}"


def move(mock: calls.Mock, gateway: Gateway, home: Path) -> Iterator[str]:
    """Yields what went wrong."""
    file = mock.file
    port = int(gateway.ports["http"])
    (home / "provider.key").write_text(file.environment["DEFAULT_KEY"])

    with database.litellm(installation.in_file(file), file.environment, home):
        keys = installation.create(file)
        keys |= {"unknown": "sk-" + "unknown" * 4, "digest": hashlib.sha256(keys["all"].encode()).hexdigest()}
        assert all(spend(mock, LITELLM_PORT, keys[alias]) == 200 for alias in installation.SPENT)
        until("LiteLLM to store the spending", lambda: installation.has_spent(installation.SPENT))
        theirs = run_callers(mock, LITELLM_PORT, keys)
        until("LiteLLM to store the spending", lambda: installation.has_spent(["two-calls"]))

        steps = import_proxy(gateway, home, file.environment)
        print(steps)
        for name in re.findall(r"octeliumctl update secret (\S+)", steps):
            gateway.control("update", "secret", name, "--file", str(home / "provider.key"))
        ours = run_callers(mock, port, keys)
        (home / "results.json").write_text(json.dumps({"litellm": theirs, "gateway": ours}))
        yield from compare(theirs, ours, mock, keys)

        before = stored(gateway)
        assert len(before) > installation.FURTHER_KEYS
        import_proxy(gateway, home, file.environment)
        after = stored(gateway)
        yield from (f"the second import changes {name}" for name in before | after if before.get(name) != after.get(name))

    if spend(mock, port, keys["two-calls"]) != theirs["dear: key budget"]["status"]:
        yield "what a key has spent at both sides doesn't add up"
    seen = json.dumps(ours) + steps + (gateway.home / "access.log").read_text()
    yield from (f"the key `{alias}` is passed on or shown" for alias, key in (keys | {"master": MASTER_KEY}).items() if key in seen)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", type=Path, default=Path(__file__).parents[3] / "target/debug")
    parser.add_argument("--keep", type=Path, help="an empty folder for the logs and both sides' results")
    arguments = parser.parse_args()

    resolve = socket.getaddrinfo
    socket.getaddrinfo = lambda host, *more, **named: resolve("127.0.0.1" if host == HOST else host, *more, **named)
    with tempfile.TemporaryDirectory() as scratch:
        home = (arguments.keep or Path(scratch)).absolute()
        with calls.serving(redirect(installation.CONFIG, home)) as mock, Gateway.start(arguments.programs) as gateway:
            faults = list(move(mock, gateway, home))
    print("".join(f"    {fault[:300]}\n" for fault in faults), end="")
    return int(bool(faults))


if __name__ == "__main__":
    sys.exit(main())
