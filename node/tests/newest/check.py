"""Fails for each name in the installed SDKs, coding agents and LiteLLM that this project hasn't classified. `.ci/newest` runs it."""

import argparse
import sys
from collections import defaultdict
from itertools import chain
from pathlib import Path

import of_agents
import of_litellm
import of_sdks
from names import ROOT, Kind, is_among, table

REVIEWED = "node/tests/newest/reviewed.txt"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", type=Path, default=ROOT / "target/debug", help="has the node and octeliumctl")
    programs = parser.parse_args().programs.resolve()

    known: dict[Kind, set[str]] = defaultdict(set)
    new: dict[Kind, dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
    for name in chain(of_sdks.names(), of_litellm.names(), of_agents.names(programs)):
        if name.is_listed or is_among(name.text, table(REVIEWED).get(name.kind.label, [])):
            known[name.kind].add(name.text)
        else:
            new[name.kind][name.text].add(name.origin)

    for kind, names in known.items():
        print(f"{len(names):5} classified: {kind.title}")
    for kind, origins in new.items():
        print()
        for text in sorted(origins):
            print(f"NEW {kind.title}: {text} ({'; '.join(sorted(origins[text]))})")
        print(f"{kind.advice}.\nIf it needs nothing, say why in {REVIEWED}, on a line that begins with `{kind.label}`.")
    return 1 if new else 0


if __name__ == "__main__":
    sys.exit(main())
