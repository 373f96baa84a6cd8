"""Replays recorded exchanges with model providers through a node, counts the outcomes by cause, and fails if one is a fault."""

import argparse
import gc
import os
import re
import sys
from collections import defaultdict
from functools import partial
from pathlib import Path

import budgets
import direct
import recordings
import rules
import translated
from gateway import Gateway
from outcomes import Outcome
from recordings import Recording


def check_rules(_gateway: Gateway, chosen: list[Recording]) -> direct.Outcomes:
    """A contradiction is no fault of the gateway's: a rule is too strict, or the provider has changed."""
    for each in chosen:
        if not each.is_error:
            broken = rules.violations(each.provider, each.api, each.model, each.request.json)
            yield each, Outcome(f"the provider accepted what a rule refuses: {broken[0]}" if broken else "accepted by provider and rules")


PASSES = {
    "rules": check_rules,
    "plain": direct.plain,
    "untyped": direct.untyped,
    "budget": budgets.budget,
    "bound": budgets.bound,
    "guards": direct.guards,
    "requests": translated.requests,
    "responses": translated.responses,
}


def report(outcomes: direct.Outcomes, show: str | None) -> int:
    """Prints a pass's table, and returns the number of faults."""
    causes = defaultdict(list)
    for recording, outcome in outcomes:
        causes[outcome.is_fault, outcome.cause].append((recording, outcome.detail))
    for (is_fault, cause), cases in sorted(causes.items(), key=lambda item: (item[0][0], -len(item[1]))):
        title = f"FAULT {cause}" if is_fault else cause
        print(f"{len(cases):7}  {title}")
        for recording, detail in cases if show and re.search(show, title) else cases[:3] if is_fault else []:
            print(f"{'':11}{recording.provider} {recording.api} {recording.model} | {detail} | {recording.id}")
    return sum(len(cases) for (is_fault, _), cases in causes.items() if is_fault)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="has *.jsonl.gz, as recordings.py describes")
    parser.add_argument("--programs", type=Path, default=Path(__file__).parents[3] / "target/debug", help="has the node and octeliumctl")
    parser.add_argument("--passes", nargs="+", choices=PASSES, default=list(PASSES))
    parser.add_argument("--only", default="", metavar="REGEX", help="recordings whose `PROVIDER API MODEL ID` matches")
    parser.add_argument("--every", type=int, default=1, metavar="N", help="a sample of one recording in N")
    parser.add_argument("--whole", nargs="+", choices=PASSES, default=[], help="the passes that take no sample")
    parser.add_argument("--all-models", action="store_true", help="translate each request for every model, not for one of each format")
    parser.add_argument("--show", metavar="REGEX", help="list all cases of the causes that match")
    options = parser.parse_args()

    # The recordings are millions of objects without cycles, which each collection would visit.
    gc.disable()
    loaded = recordings.load(options.folder)
    usable = [each for each in loaded if each.api != "other"]
    chosen = [each for each in usable if re.search(options.only, f"{each.provider} {each.api} {each.model} {each.id}")]
    if not chosen:
        parser.error(f"{options.folder} has no recordings to replay")
    print(f"Replaying {len(chosen)} of {len(loaded)} recordings. {len(loaded) - len(usable)} have no bodies.")
    passes, faults = PASSES | {"requests": partial(translated.requests, all_models=options.all_models)}, 0
    with Gateway.start(options.programs.resolve()) as gateway:
        for name in options.passes:
            sample = chosen if name in options.whole else chosen[:: options.every]
            print(f"\n{name}, with {len(sample)} recordings", flush=True)
            faults += report(passes[name](gateway, sample), options.show)
    times = os.times()
    print(f"\n{faults} faults. CPU time: {sum(times[2:4]):.0f} s for the node, {sum(times[:2]):.0f} s for this script.")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
