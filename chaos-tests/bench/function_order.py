#!/usr/bin/env python3
"""Writes packaging/function-order.txt: the functions that a node runs under callgrind. Needs valgrind, h2load and openssl."""
import argparse
import shlex
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[2] / "packaging"))
import linker  # noqa: E402
import pgo  # noqa: E402
import stages  # noqa: E402

SCENARIOS = ["token", "grpc", "rldeny", "luahdr", "turntls", "mcp"]
REQUESTS = 400
# Callgrind numbers a process's dumps, except for the one at its end. Each group has its files, and the calls that a function needs in one.
GROUPS = {"For each request": ("*.out.2", 100), "At a start and when idle": ("*.out.1", 0), "Otherwise": ("*.out*", 0)}


def record(binaries: Path, directory: Path) -> None:
    callgrind = ["valgrind", "--tool=callgrind", "--demangle=no", "--separate-recs=1", f"--callgrind-out-file={directory}/%p.out"]
    wrapper = directory / "octelium-node"
    wrapper.write_text(f'#!/bin/sh\nexec {shlex.join([*callgrind, str(binaries / "octelium-node")])} "$@"\n')
    wrapper.chmod(0o755)
    (directory / "octeliumctl").symlink_to(binaries / "octeliumctl")

    for scenario in SCENARIOS:
        print(f"recording {scenario}", file=sys.stderr)
        with pgo.started_upstream() as upstream, pgo.started_for_training(directory, scenario, upstream) as node:
            dump = ["callgrind_control", "--dump", str(node.process.pid)]
            # Periodic jobs belong to an idle node.
            time.sleep(12)
            subprocess.check_output(dump)

            for load in pgo.TRAINED:
                if load.scenario == scenario:
                    node.ask(load, REQUESTS)
            subprocess.check_output(dump)


def called(profile: Path, calls_min: int) -> set[str]:
    return {name for name, function in stages.read(profile).items() if function.calls_by_caller.total() >= calls_min}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", type=Path, metavar="DIRECTORY", help="with the programs that packaging/compile has built")
    binaries = parser.parse_args().binaries.resolve()
    ours = set(linker.functions([str(binaries / "octelium-node")]))

    lines = ["# Written by chaos-tests/bench/function_order.py, and read by linker.py."]
    with tempfile.TemporaryDirectory() as directory:
        record(binaries, Path(directory))
        for title, (pattern, calls_min) in GROUPS.items():
            symbols = {symbol for profile in Path(directory).glob(pattern) for symbol in called(profile, calls_min)}
            names = set(map(linker.stable_name, symbols & ours))
            lines += [f"# {title}", *sorted(names.difference(lines))]
    linker.ORDER.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
