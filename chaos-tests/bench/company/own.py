"""The part that times a person's own views in companies of two sizes, in which those who ask have done the same."""

import asyncio
import hashlib
import json
import time
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from functools import partial
from typing import NamedTuple

from records import DOMAIN

from . import manifests, months, speed
from .client import Response, bearer
from .cluster import CONTROL, CORE, Json
from .manifests import KEYS_PER_PERSON
from .run import Failure, Run
from .site import BROWSER, Site

AUTHENTICATE = "/octelium.api.main.auth.v1.MainService/AuthenticateWithAuthenticationToken"
ASKERS = 10
CALLS_OF_ASKER = 10
KEYS_PER_IMPORT = 5000
DAY_SECONDS = 86_400
# The rows of a day become blocks once two later days have usage.
LATER_DAYS = 2
# Each report closes one block of each table.
ROWS_PER_BLOCK = 1024
PAUSE_SECONDS = 0.1


class Asker(NamedTuple):
    login: str
    key: str
    cookies: str
    # The log-in of a colleague who owns the team.
    lead: str


def askers(site: Site) -> range:
    step = max(1, site.people // ASKERS)
    return range(step // 2, site.people, step)


async def import_keys(site: Site, first: int) -> None:
    """Everybody's first key. Issuing the tokens one by one takes ten times as long."""
    keys = []
    for person in range(site.people)[first : first + KEYS_PER_IMPORT]:
        key = person * KEYS_PER_PERSON
        site.saved.keys[key] = "sk-" + hashlib.sha256(manifests.key_name(key).encode()).hexdigest()
        keys.append({"name": manifests.key_name(key), "sha256": hashlib.sha256(site.saved.keys[key].encode()).hexdigest()})
    await site.cluster.call(CONTROL + "ImportKeys", {"keys": keys})


async def askers_call(site: Site) -> None:
    for person in askers(site):
        await site.chat(site.cluster.nodes[0], person * KEYS_PER_PERSON)


async def first_day(site: Site, person: int) -> None:
    """The askers' calls lie between everybody else's."""
    await site.chat(site.cluster.nodes[0], person * KEYS_PER_PERSON, person)
    if person % max(1, site.people // CALLS_OF_ASKER) == 0:
        await askers_call(site)


async def later_day(site: Site, day: int) -> None:
    site.cluster.clock.set(site.cluster.clock.now() + DAY_SECONDS)
    # The node reads its faked clock again only after a while.
    await asyncio.sleep(months.CLOCK_SECONDS)
    await site.cluster.log_in()
    await askers_call(site)
    await site.flush_usage()
    for _ in range(site.people // ROWS_PER_BLOCK + 1 if day == LATER_DAYS - 1 else 0):
        await site.chat(site.cluster.nodes[0], 0)
        await site.flush_usage()


async def fill(site: Site) -> None:
    if not site.cluster.clock.offset:
        site.cluster.clock.set(months.first_day() - 20 * DAY_SECONDS)
    await site.open(1)
    await months.people(site)
    await site.step("imported keys", range(0, site.people, KEYS_PER_IMPORT), 1, partial(import_keys, site))
    await site.step("calls", range(site.people), months.CALLS_AT_ONCE, partial(first_day, site))
    await site.step("later days", range(LATER_DAYS), 1, partial(later_day, site))


async def log_in(site: Site, person: int) -> str:
    name = f"login-{time.time_ns()}"
    await site.cluster.apply([manifests.resource("Credential", name, {"type": "AUTH_TOKEN", "user": manifests.person_name(person)})])
    made = await site.cluster.call(CORE + "GenerateCredentialToken", {"credentialRef": {"name": name}})
    return str((await site.cluster.call(AUTHENTICATE, made["authenticationToken"]))["accessToken"])


async def prepare(site: Site, person: int) -> Asker:
    """Gives the person's team a lead, logs both in, and makes a call that fails."""
    node = site.cluster.nodes[0]
    lead = person - person % manifests.TEAM_SIZE + 1
    _, namespace, _ = manifests.team(manifests.team_name(person))
    namespace["spec"]["team"]["owners"] = {"users": [manifests.person_name(lead)]}
    await site.cluster.apply([namespace])

    key = site.saved.keys[person * KEYS_PER_PERSON]
    await node.http.send(f"ai.{DOMAIN}", "/v1/chat/completions", bearer(key), '{"model":"unknown","messages":[]}')
    return Asker(await log_in(site, person), key, await site.log_in(node, person), await log_in(site, lead))


View = Callable[[Site, Asker], Awaitable[Response]]


def call(method: str, message: Json, token: str = "login") -> View:
    """`token` is a field of the Asker."""
    return lambda site, asker: site.cluster.send(method, message, token=getattr(asker, token))


def page(path: str) -> View:
    return lambda site, asker: site.cluster.nodes[0].http.send(DOMAIN, path, BROWSER + asker.cookies)


# Each with a text that its answer must have.
VIEWS: dict[str, tuple[View, str]] = {
    "usage by model": (call(CONTROL + "SummarizeUsage", {"by": ["model"]}), "model-0"),
    "usage by day": (call(CONTROL + "SummarizeUsage", {"by": ["day", "model"]}), "model-0"),
    "a lead's usage, with the team's": (call(CONTROL + "SummarizeUsage", {"by": ["user"], "whose": "VISIBLE"}, "lead"), "person-"),
    "Budgets": (call(CONTROL + "ListBalances", {}), "team-"),
    "a key's balance": (call(CONTROL + "ListBalances", {}, "key"), "-key-0"),
    "keys": (call(CONTROL + "ListOwnKeys", {}), "-key-1"),
    "models": (call(CONTROL + "ListOfferedModels", {}), "model-4"),
    "Services": (call("/octelium.api.main.user.v1.MainService/ListService", {}), "app-9"),
    "teams": (call(CONTROL + "ListOwnTeams", {}), "team-"),
    "recent calls": (call(CONTROL + "ReadAccessLog", {"limit": 50}), "model-0"),
    "a poll of `logs --follow`": (call(CONTROL + "ReadAccessLog", {"limit": 50, "filter": {"sinceMilliseconds": 10_000}}), "isOwn"),
    "`why`": (call(CONTROL + "ExplainDecision", {}), "unknown"),
    "the portal's first page": (page("/"), "app-9"),
    "its Usage": (page("/usage"), "model-0"),
    "its calls": (page("/calls"), "model-0"),
}


async def measure(view: View, text: str, people: dict[int, list[Asker]], site: Site, samples: speed.Samples) -> None:
    for asker in people[site.people]:
        # Together, the askers must stay below the rate at which a node flushes for own views.
        await asyncio.sleep(PAUSE_SECONDS)
        with samples.timing():
            response = await view(site, asker)
        if response.status != 200 or text.encode() not in response.body:
            raise Failure(f"got {response.code()} without {json.dumps(text)}: {response.body[:400]!r}")


async def views(run: Run) -> None:
    async with AsyncExitStack() as stack:
        sizes = sorted(set(run.options.own_people))
        sites = [await stack.enter_async_context(Site(run, run.options.directory / f"own-{size}", size)) for size in sizes]
        for site in sites:
            await fill(site)
        people = {site.people: [await prepare(site, person) for person in askers(site)] for site in sites}
        for title, (view, text) in VIEWS.items():
            try:
                await speed.compare(run, sites, speed.Row(title, partial(measure, view, text, people), None))
            except Failure as failure:
                run.problem(f"{title}: {failure}")
