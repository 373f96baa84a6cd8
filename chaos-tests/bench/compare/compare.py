#!/usr/bin/env python3
"""Runs the side-by-side bench with this gateway's own access tokens where the peers are sent JWTs.

    compare.py PERF_DIRECTORY [--build NAME=DIRECTORY] ARGUMENTS…
    compare.py PERF_DIRECTORY [--build NAME=DIRECTORY] table [--help]

PERF_DIRECTORY holds the bench's compare.py; the other arguments are its own, but for `table` (table.py). With `--build`, the
octelium-node and octeliumctl of another directory are a peer called NAME: that is how a change is measured against the build before it.

Only what is sent to `octelium` differs; the checks (good, forged, of another user …) are the same. Over HTTP/2 it is asked for its
host by name, which the peers don't look at.
"""
import contextlib
import importlib
import json
import os
import sys

if len(sys.argv) < 2 or not os.path.isfile(os.path.join(sys.argv[1], "perfcore.py")):
    sys.exit(__doc__)
sys.dont_write_bytecode = True
sys.path.insert(0, os.path.abspath(sys.argv.pop(1)))
import http2  # noqa: E402
import peers  # noqa: E402
import perfcore  # noqa: E402
import scenarios  # noqa: E402

HERE = os.path.dirname(os.path.abspath(__file__))
# The directory of each build of this gateway, by its name.
BUILDS = {}


def add_build(name, directory):
    """Makes a build of this gateway a peer."""
    _, ours = peers.manifest(os.path.join(HERE, "gateway.json"))

    def start(instance, variant=""):
        process = ours(instance, variant)
        return process and {**process, "env": {**process["env"], "OCTELIUM_BIN": os.path.abspath(directory)}}

    peers.PEERS[name] = start
    BUILDS[name] = os.path.abspath(directory)


# start.py runs as a copy in another directory, from where it can't find the repository.
os.environ["OCTELIUM_BIN"] = os.path.abspath(os.environ.get("OCTELIUM_BIN") or os.path.join(HERE, "..", "..", "target", "release"))
add_build("octelium", os.environ["OCTELIUM_BIN"])
while "--build" in sys.argv:
    at = sys.argv.index("--build")
    add_build(*sys.argv[at + 1].split("=", 1))
    del sys.argv[at:at + 2]


@contextlib.contextmanager
def own_tokens(instance):
    file = os.path.join(instance.dir, "tokens.json")
    if instance.peer not in BUILDS or not os.path.exists(file):
        yield
        return
    theirs, their_list = dict(scenarios.tokens()), scenarios.jwt_list
    ours = json.load(open(file))

    def our_list():
        path = os.path.join(instance.dir, "jwtmany.txt")
        with open(path, "w") as out:
            for token in ours["many"]:
                out.write(f"bench.local\t/api/b/1024\tauthorization: Bearer {token}\n")
        return path

    scenarios._t.update(ours)
    scenarios.jwt_list = our_list
    try:
        yield
    finally:
        scenarios._t.clear()
        scenarios._t.update(theirs)
        scenarios.jwt_list = their_list


def wrap(scenario):
    check = scenario.check

    def checked(instance):
        with own_tokens(instance):
            return check(instance)

    scenario.check = checked


for scenario in scenarios.ALL.values():
    if scenario.name.startswith("jwt"):
        wrap(scenario)
arguments = scenarios.S.lg_args


def lg_args(self, instance):
    with own_tokens(instance):
        return arguments(self, instance)


scenarios.S.lg_args = lg_args
window = perfcore.h2_window


def h2_window(process, url, *more, **named):
    if process.name.startswith(tuple(name + "-" for name in BUILDS)):
        more = list(more)
        # After the upstream, the time, connections and streams come the headers.
        more[4] = [*more[4], ":authority: bench.local"]
    return window(process, url, *more, **named)


perfcore.h2_window = h2_window
# A Service of mode GRPC takes only the paths of methods. All gateways are sent the same.
scenarios.ALL["grpc"].path = "/bench.Echo/Call"
# This is the bench's compare.py. It is loaded last, because it binds the functions that were replaced above.
harness = importlib.import_module("compare")
http2.add_scenarios(harness, BUILDS)
if sys.argv[1:2] == ["table"]:
    sys.exit(importlib.import_module("table").main(harness, BUILDS, sys.argv[2:]))
sys.exit(harness.main())
