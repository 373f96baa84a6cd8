"""The parts that have clusters of their own, on the real clock."""

import asyncio
import json
import shutil
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from statistics import median, quantiles

from . import checks, manifests, months
from .cluster import CONTROL, CORE
from .relay import Relays
from .run import Failure, Run
from .site import Site
from .speed import Samples, wait_for_status

ROUND_TRIP_SECONDS = 0.12
DISTANT_PEOPLE = 300
DISTANT_CALLS = 100
CALLS_PER_SECOND = 100
KEYS_PER_APPLY = 2000
# Lets the allocator return what has been freed.
QUIET_SECONDS = 12
ADDED_SERVICES = 10
# What follows a change in the background has run by then.
FOLLOW_SECONDS = 1.2


@asynccontextmanager
async def temporary(run: Run, name: str, people: int) -> AsyncIterator[Site]:
    """Only its nodes' logs are kept."""
    site = Site(run, Path(tempfile.mkdtemp(prefix=f"{name}-", dir=run.options.directory)), people)
    try:
        async with site:
            yield site
    finally:
        for node in site.cluster.nodes:
            shutil.rmtree(node.data, ignore_errors=True)


async def populate(site: Site, nodes: int) -> None:
    """The other nodes join last, which takes less time."""
    await site.open(1)
    await months.people(site)
    await months.keys(site)
    await site.cluster.grow(nodes)


async def distance(run: Run) -> None:
    async with temporary(run, "distance", DISTANT_PEOPLE) as site:
        relays = site.cluster.relays = site.enter_context(Relays())
        await populate(site, 3)
        relays.delay_seconds = ROUND_TRIP_SECONDS / 2
        node = await site.cluster.follower()

        # A read asks the leader, so it shows that the relays are in the way.
        read = Samples(site)
        with read.timing():
            await site.cluster.call(CORE + "GetGroup", {"name": "staff"}, node)
        if read.times[0] < ROUND_TRIP_SECONDS * 1000:
            raise Failure("the follower has reached the leader without a delay")

        busy_key, *others = site.issued_keys()
        await site.chat(node, busy_key)
        # A node that has never served a Budget first has to ask the leader.
        await asyncio.sleep(3)
        busy = Samples(site)
        rare = Samples(site)
        for rare_key in others[:: max(1, len(others) // DISTANT_CALLS)]:
            for samples, key in ((busy, busy_key), (rare, rare_key)):
                await asyncio.sleep(0.02)
                with samples.timing():
                    await site.chat(node, key)

        for title, samples in (("a busy key's call", busy), ("a key's first call", rare)):
            waits = sum(taken > ROUND_TRIP_SECONDS * 1000 for taken in samples.times)
            figures = f"p50 {median(samples.times):.2f} ms, p90 {quantiles(samples.times, n=10)[-1]:.2f} ms"
            run.result(f"{title}: {figures}; {waits} of {len(samples.times)} took a round trip or longer")
        run.result(f"120 ms from the leader, a rare key takes {median(rare.times) - median(busy.times):.2f} ms more (goal: 2)")
        await checks.bill(site)


async def log_index(site: Site) -> int:
    return max(int(node.get("logIndex", 0)) for node in (await site.cluster.call(CONTROL + "GetCluster", {}))["nodes"])


async def leader_load(site: Site) -> float:
    """The leader's CPU seconds while each key makes two calls, at a fixed rate and at all nodes in turn."""
    keys = site.issued_keys()
    leader = await site.cluster.leader()
    index = await log_index(site)
    cpu = leader.process.cpu_seconds()
    began = time.monotonic()

    async def call(number: int) -> None:
        await asyncio.sleep(began + number / CALLS_PER_SECOND - time.monotonic())
        lap, place = divmod(number, len(keys))
        await site.chat(site.cluster.node(place + lap), keys[place], lap)

    await site.run.each("calls", range(2 * len(keys)), months.CALLS_AT_ONCE, call)
    await site.flush_usage()
    cpu = leader.process.cpu_seconds() - cpu
    if await site.cluster.leader() is not leader:
        raise Failure("the leader has changed")

    calls = f"{2 * len(keys):,} calls in {time.monotonic() - began:.0f} s"
    entries = await log_index(site) - index
    site.run.result(f"{len(site.cluster.nodes)} nodes: {calls} took {entries:,} log entries and {cpu:.2f} CPU seconds of the leader")
    return cpu


async def leader(run: Run) -> None:
    people = run.options.leader_people
    async with temporary(run, "three", people) as three, temporary(run, "nine", people) as nine:
        await populate(three, 3)
        await populate(nine, 9)

        # Both at once, because a machine's speed drifts.
        loads = [asyncio.create_task(leader_load(site)) for site in (three, nine)]
        await asyncio.gather(*loads, return_exceptions=True)
        run.result(f"the leader's CPU on nine nodes against three: × {loads[1].result() / loads[0].result():.2f} (goal: 1.5)")
        await checks.bill(nine)


async def resting_heap(site: Site) -> float:
    await asyncio.sleep(QUIET_SECONDS)
    site.cluster.nodes[0].check_alive()
    return site.cluster.nodes[0].process.heap_mib()


async def idle(run: Run) -> None:
    count = run.options.idle_keys
    per_user = run.options.keys_per_user
    async with temporary(run, "idle", 0) as site:
        cluster = site.cluster
        if cluster.memory_mib:
            # 4 KiB for a key, since a million don't fit into the usual limit.
            cluster.memory_mib = max(cluster.memory_mib, count // 256)
        await site.open(1)
        node = cluster.nodes[0]
        await cluster.apply([manifests.resource("Budget", "everyone", {"every": "MONTH", "perUser": "100"})])
        empty = await resting_heap(site)
        issued = 0
        last_token = ""

        async def issue(keys: range) -> None:
            nonlocal issued, last_token
            for key in keys:
                if token := await site.issue(f"key-{key}", node):
                    issued += 1
                    last_token = token

        async def create(first: int) -> None:
            keys = range(count)[first : first + KEYS_PER_APPLY]
            names = [manifests.person_name(key // per_user) for key in keys if key % per_user == 0]
            users = [manifests.resource("User", name, {"type": "WORKLOAD", "groups": ["staff"]}) for name in names]
            if await cluster.apply(users + [manifests.credential(f"key-{key}", key // per_user, site.expiry()) for key in keys]):
                await asyncio.gather(*(issue(keys[turn :: months.CHANGES_AT_ONCE]) for turn in range(months.CHANGES_AT_ONCE)))

        async def measure(when: str) -> None:
            heap = await resting_heap(site)
            figures = f"{heap:,.0f} MiB, {empty:.0f} without them, {node.process.peak_mib:,.0f} at the peak"
            run.result(f"{issued:,} keys {when}: {(heap - empty) * 1024 / issued:.2f} KiB each (goal: 1.5); {figures}")

        try:
            await run.each("keys", range(0, count, KEYS_PER_APPLY), 1, create)
        except Failure as failure:
            # The keys that exist at a limit are still worth measuring.
            run.problem(str(failure))
        if not issued:
            raise Failure("no key was issued")
        await measure("as created")

        run.deadline = time.monotonic() + run.options.part_seconds
        await node.stop()
        cluster.start(node)
        await wait_for_status(site, [node], last_token, 200, 0.1)
        await measure("after a restart")


async def bulk(run: Run) -> None:
    count = run.options.bulk
    for kind in ("short Services", "people"):
        async with temporary(run, "bulk", 0) as site:
            await site.open(1)
            if kind == "people":
                resources = manifests.people(range(count), site.expiry())
            else:
                resources = [manifests.application(manifests.APPLICATIONS + number, site.upstream) for number in range(count)]
            file = site.cluster.directory / "bulk.yaml"
            file.write_text("\n---\n".join(map(json.dumps, resources)))

            samples = Samples(site)
            with samples.timing():
                await site.cluster.ctl("apply", "-f", str(file))
            stays = await resting_heap(site)
            peak = site.cluster.nodes[0].process.peak_mib
            figures = f"a peak of {peak:,.0f} MiB, of which {stays:,.0f} stay: × {peak / stays:.2f} (goal: 2)"
            run.result(f"{count:,} {kind} ({len(resources):,} resources) in {samples.times[0] / 1000:.1f} s: {figures}")


async def add_service(site: Site, number: int) -> float:
    """The node's milliseconds of CPU, with what it does in the background."""
    file = site.cluster.directory / "service.yaml"
    file.write_text(json.dumps(manifests.application(number, site.upstream)))
    cpu = site.cluster.cpu_seconds()
    await site.cluster.ctl("apply", "-f", str(file))
    await asyncio.sleep(FOLLOW_SECONDS)
    return (site.cluster.cpu_seconds() - cpu) * 1000


async def services(run: Run) -> None:
    counts = (run.options.bulk // 10, run.options.bulk)
    async with temporary(run, "few", 0) as few, temporary(run, "many", 0) as many:
        for site, count in zip((few, many), counts, strict=True):
            await site.open(1)
            await site.cluster.apply([manifests.application(number, site.upstream) for number in range(manifests.APPLICATIONS, count)])
        await asyncio.sleep(QUIET_SECONDS)

        # Both at once, because a machine's speed drifts.
        numbers = range(counts[1], counts[1] + ADDED_SERVICES)
        rounds = [await asyncio.gather(add_service(few, number), add_service(many, number)) for number in numbers]
        small, large = (median(figures) for figures in zip(*rounds, strict=True))
        figures = f"{small:.1f} ms of CPU among {counts[0]:,}, and {large:.1f} among {counts[1]:,}"
        run.result(f"adding a Service takes {figures}: × {large / small:.2f} (goal: 2)")
