"""Replays recordings through a node with an old catalog, beside one with today's, before and after a refresh.

Before it, a call that costs more today must be marked as estimated, unless only a listed price has changed. After it, both charge alike.
"""

import argparse
import gc
import importlib.metadata
import json
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from email.utils import formatdate
from pathlib import Path
from typing import Any

import old_catalog
import recordings
from budgets import BUDGET, dollars, is_close
from direct import Outcomes
from gateway import Gateway, Handler, Mock, Result, Upstream, until
from outcomes import Outcome, fault
from recordings import Recording, Response
from replay import report
from rules import Json


def with_new_values(old: Any, new: Any) -> Any:
    """The old table's models and members, with the values that they have today."""
    if isinstance(old, dict) and isinstance(new, dict):
        return {name: with_new_values(value, new.get(name, value)) for name, value in old.items()}
    return new


def todays_file() -> Json:
    """LiteLLM's own file, with what the catalog has from other sources."""
    path = importlib.metadata.distribution("litellm").locate_file("litellm/model_prices_and_context_window_backup.json")
    public = json.loads(Path(str(path)).read_bytes())
    return public | {key: entry for key, entry in old_catalog.built_in().items() if key not in public or "from" in entry}


def side_by_side(gateways: list[Gateway], chosen: list[Recording]) -> Iterator[tuple[Recording, list[Result]]]:
    """Each call goes to all nodes in turn, so that they price it for the same hour."""
    results = []
    for each in chosen:
        results.append([gateway.send(Upstream(each.upstream, each.protocol), each.request, each.response) for gateway in gateways])
    for gateway, own in zip(gateways, zip(*results, strict=True), strict=True):
        gateway.read_records(list(own))
    return zip(chosen, results, strict=True)


def cost(result: Result) -> float:
    return dollars(result, "charged")


def is_exact(result: Result) -> bool:
    return result.record.get("usage", {}).get("state") == "COMPLETE"


def before_refresh(old: Result, repriced: Result, today: Result) -> Outcome:
    detail = f"{cost(old)}, today {cost(today)}"
    if not today.forwarded:
        return Outcome("refused with today's table too") if not old.forwarded else Outcome("refused only with today's table", today.error)
    if not old.forwarded:
        return fault(f"refused: {old.code}", old.error)
    if is_close(cost(old), cost(today)):
        return Outcome(f"the same cost, {'exact' if is_exact(old) else 'estimated or without usage'}", detail)
    if cost(old) > cost(today):
        return Outcome(f"cheaper today, {'exact' if is_exact(old) else 'estimated'}", detail)
    if not is_exact(old):
        return Outcome("dearer today, estimated", detail)
    if cost(repriced) > cost(today) or is_close(cost(repriced), cost(today)):
        return Outcome("dearer today, exact: only a listed price has changed", detail)
    return fault("dearer today, but booked as exact", detail)


def is_alike(one: Result, other: Result) -> bool:
    return (cost(one), is_exact(one), one.code) == (cost(other), is_exact(other), other.code)


def after_refresh(refreshed: Gateway, today: Gateway, chosen: list[Recording], dropped: set[str]) -> Outcomes:
    different = []
    for recording, results in side_by_side([refreshed, today], chosen):
        if is_alike(*results):
            yield recording, Outcome("as with today's table")
        else:
            different.append(recording)

    # A price that falls to zero or moves tenfold waits for an administrator.
    refreshed.control("update", "prices", "--accept")
    for recording, (ours, theirs) in side_by_side([refreshed, today], different):
        detail = f"{cost(ours)}, today {cost(theirs)}, exact: {is_exact(ours)} and {is_exact(theirs)}"
        if is_alike(ours, theirs):
            yield recording, Outcome("as with today's table, once its held price is accepted", detail)
        elif recording.model in dropped and not is_exact(theirs):
            yield recording, Outcome("today's table has dropped the model, which keeps its old price", detail)
        else:
            yield recording, fault("not as with today's table", detail)


@contextmanager
def serving(table: Json) -> Iterator[str]:
    response = Response(200, {"last-modified": formatdate(usegmt=True)}, json.dumps(table).encode())
    with Mock(("127.0.0.1", 0), Handler) as server:
        server.respond = lambda _: response
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_address[1]}/model_prices_and_context_window.json"
        server.shutdown()


def refresh(gateway: Gateway) -> None:
    """Has the leader load today's table by itself."""

    def table() -> Json:
        return json.loads(gateway.control("get", "prices", "gpt-4o", "-o", "json"))["table"]

    with serving(todays_file()) as url:
        gateway.control("set", "clusterconfig", f"spec.prices.url={url}")
        until("the refresh", lambda: table()["refreshedAt"])
    print(table()["summary"])
    assert not table()["refreshError"], table()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="has *.jsonl.gz, as recordings.py describes")
    parser.add_argument("--programs", type=Path, default=old_catalog.ROOT / "target/debug", help="has the node and octeliumctl")
    parser.add_argument("--show", metavar="REGEX", help="list all cases of the causes that match")
    options = parser.parse_args()

    gc.disable()
    chosen = [each for each in recordings.load(options.folder) if each.api != "other"]
    table = old_catalog.old()
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        tables = {"old": table, "repriced": with_new_values(table, old_catalog.built_in())}
        folders = [old_catalog.programs_with(tables[name], options.programs, scratch / name) for name in tables]
        old, repriced, today = (stack.enter_context(Gateway.start(each)) for each in [*folders, options.programs.resolve()])
        for gateway in (old, repriced, today):
            gateway.serve({Upstream(each.upstream, each.protocol) for each in chosen}, {"tokenRateLimit": BUDGET}, estimatePrices=True)

        print(f"With the old catalog, {len(chosen)} recordings", flush=True)
        before: Outcomes = ((each, before_refresh(*results)) for each, results in side_by_side([old, repriced, today], chosen))
        faults = report(before, options.show)

        print("\nAfter a refresh", flush=True)
        refresh(old)
        faults += report(after_refresh(old, today, chosen, table.keys() - todays_file().keys()), options.show)
    print(f"\n{faults} faults")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
