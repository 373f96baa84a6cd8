"""Runs companies of several sizes on real nodes, over two ends of a month. chaos-tests/bench/README.md has the method.

OCTELIUM_BIN names the directory of octelium-node and octeliumctl. The exit code is 1 after a refusal, a difference from the bill, or a
part that didn't finish. A missed goal of speed or memory doesn't change it.
"""

import argparse
import asyncio
import math
import os
import signal
import sys
import tempfile
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

from pgo import HERE, positive

from . import checks, months, own, speed, standalone
from .run import Run
from .site import Site

FILL: dict[str, Callable[[Site], Awaitable[None]]] = {
    "people": months.people,
    "keys": months.keys,
    "logins": months.logins,
    "nodes": months.nodes,
    "january": partial(months.chats, month=1),
    "february": partial(months.chats, month=2),
    "applications": months.applications,
    "march": partial(months.chats, month=3),
    "tasks": months.tasks,
}
CHECKS = {"memory": checks.memory, "bill": checks.bill, "review": checks.review, "status": checks.status}
STANDALONE = {
    "distance": standalone.distance,
    "leader": standalone.leader,
    "idle": standalone.idle,
    "bulk": standalone.bulk,
    "services": standalone.services,
    "own": own.views,
}
GROUPS = {"fill": [*FILL], "checks": [*CHECKS], "speed": [*speed.PARTS], "standalone": [*STANDALONE]}


def part_names(text: str) -> set[str]:
    names = {part for name in text.split(",") for part in GROUPS.get(name, [name])}
    if unknown := names.difference(*GROUPS.values()):
        raise argparse.ArgumentTypeError(f"there is no part `{min(unknown)}`; --help lists them")
    return names if names <= {"people", "keys", "logins", *STANDALONE} else names | {"nodes"}


def parse() -> argparse.Namespace:
    groups = "parts, in their order:\n" + "\n".join(f"  {group}: {', '.join(parts)}" for group, parts in GROUPS.items())
    parser = argparse.ArgumentParser(
        "chaos-tests/bench/run", description=__doc__, epilog=groups, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--company", type=positive, nargs="*", required=True, metavar="N", help="numbers of people; without any, only standalone parts run")
    add("--parts", type=part_names, default=",".join(GROUPS), help="parts or their groups, with commas between them; default: all")
    add("--keep", type=Path, metavar="DIRECTORY", help="keep the clusters and their logs there, and go on with those that it has")
    add("--join-first", action="store_true", help="have all nodes before the first person, which takes longer")
    add("--full-months", action="store_true", help="call all five models in January and March too")
    add("--memory-mib", type=int, default=1024, metavar="N", help="the nodes' memoryBytesMax, or 0 for none; default: %(default)s")
    for name, default, meaning in (
        ("--nodes", 3, "a company's nodes"),
        ("--rounds", 7, "the most rounds of a comparison"),
        ("--idle-keys", 20_000, "the keys of `idle`"),
        ("--keys-per-user", 100, "how many of those a User has"),
        ("--bulk", 10_000, "the Services of `bulk` and `services`, and the people of `bulk`"),
        ("--leader-people", 1000, "the people of `leader`"),
        ("--part-seconds", 900, "stop a part after this time, and go on with the next"),
        ("--cpu-seconds", math.inf, "stop the run after this CPU time"),
        ("--total-mib", math.inf, "stop the run once all nodes together have this much heap"),
    ):
        add(name, type=positive, default=default, metavar="N", help=f"{meaning}; default: %(default)s")
    add("--own-people", type=positive, nargs="+", default=[500, 50_000], metavar="N", help="the companies of `own`; default: 500 50000")
    add("--log", default="warn", metavar="FILTER", help="the nodes' log; default: %(default)s")
    target = HERE.parents[1] / "target"
    add("--faketime", type=Path, default=target / "tools/faketime/libfaketimeMT.so.1", metavar="FILE", help="another libfaketimeMT")

    options = parser.parse_args()
    options.binaries = Path(os.environ.get("OCTELIUM_BIN") or target / "release").resolve()
    options.faketime = options.faketime.resolve()
    for file in (options.binaries / "octelium-node", options.binaries / "octeliumctl", options.faketime):
        if not file.is_file():
            parser.error(f"{file} is missing")
    if not options.company and options.parts.isdisjoint(STANDALONE):
        parser.error("these parts need a number of people after --company")
    return options


def is_due(run: Run, part: str) -> bool:
    return part in run.options.parts and not run.exhausted


async def companies(run: Run, stack: AsyncExitStack) -> None:
    sites: list[Site] = []
    for people in sorted(set(run.options.company)):
        if run.exhausted:
            return
        site = await stack.enter_async_context(Site(run, run.options.directory / str(people), people))
        if not site.cluster.clock.offset:
            site.cluster.clock.set(months.first_day())
        with run.part(f"setup at {people:,}"):
            await site.open(run.options.nodes if run.options.join_first else 1)
            sites.append(site)

        for name, part in (*FILL.items(), *CHECKS.items()):
            if site in sites and is_due(run, name):
                with run.part(f"{name} at {people:,}"):
                    await part(site)

    for name, rows in speed.PARTS.items():
        if sites and is_due(run, name):
            with run.part(name):
                for row in rows:
                    await speed.compare(run, sites, row)


async def measure(run: Run) -> None:
    # Calls in flight finish and the companies are saved, as at any other limit.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        asyncio.get_running_loop().add_signal_handler(number, setattr, run, "exhausted", number.name)
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, setattr, run, "deadline", 0)
    watch = asyncio.create_task(run.watch())

    if run.options.parts.difference(STANDALONE):
        async with AsyncExitStack() as stack:
            await companies(run, stack)
    for name, part in STANDALONE.items():
        if is_due(run, name):
            with run.part(name):
                await part(run)

    if run.exhausted:
        run.problem(f"{run.exhausted} ended the run here")
    watch.cancel()


def main() -> None:
    options = parse()
    run = Run(options)
    with tempfile.TemporaryDirectory(prefix="company-") as temporary:
        options.directory = (options.keep or Path(temporary)).resolve()
        options.directory.mkdir(parents=True, exist_ok=True)
        asyncio.run(measure(run))
    run.summarize()
    sys.exit(1 if run.refusals or run.problems else 0)


if __name__ == "__main__":
    main()
