#!/usr/bin/env python3
"""Divides a profile that `instructions.py --keep` has saved among the stages of a request.

A function's stage follows from its module, so that symbols are enough. What was inlined counts for the function that it is now part of.
The cost of a function without a stage, such as memcpy or a JSON parser, is divided among its callers as they have caused it.
"""
import argparse
import re
from collections import Counter, defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

# In the order of the table. Of several modules that contain a function, the innermost counts.
MODULES = {
    "runtime": "node::listener",
    "downstream HTTP": "http1::server http2::server proxy::inbound::downstream",
    "pipeline": "proxy::pipeline proxy::protocol proxy::response_guard",
    "identity": "proxy::identity proxy::decision::authorize::identify",
    "reading the call": "proxy::llm::admit proxy::llm::normalize proxy::mcp::admit::read proxy::a2a::admit",
    "finding the target": "proxy::llm::plan proxy::mcp::target",
    "rules": "proxy::pipeline::enforce proxy::decision::authorize::decide actors::access actors::plans policy::plan",
    "plugins and guards": "proxy::plugins proxy::guard plugins::run plugins::lua",
    "budgets and usage": "proxy::llm::budgets proxy::llm::meter",
    "relaying the call": "proxy::llm proxy::a2a proxy::mcp::send proxy::mcp::dispatch proxy::mcp::relay proxy::mcp::stream",
    "forwarding": "proxy::upstream::forward",
    "upstream HTTP": "http1::client http1::pool http2::client",
    "batched writes": "http1::write_batch",
    "records and metrics": "proxy::observe::access_log proxy::observe::telemetry proxy::protocol::observe node::telemetry "
                           "proxy::llm::record proxy::llm::telemetry proxy::a2a::record",
}
STAGES = {module: stage for stage, modules in MODULES.items() for module in modules.split()}
ALLOCATOR = re.compile(r"_?mi_|(malloc|calloc|realloc|posix_memalign)$")
ALLOCATION = re.compile(r"(mi_)?(malloc|zalloc|calloc|realloc|posix_memalign)")
COPY = re.compile(r"_*mem(cpy|move)")
# Ends the division where functions call each other.
CALLERS_DEPTH_MAX = 200


@dataclass
class Function:
    instructions: int = 0  # without those of its callees
    system_calls: float = 0
    calls_by_caller: Counter[str] = field(default_factory=Counter)
    instructions_by_caller: Counter[str] = field(default_factory=Counter)  # with those of its callees


def read(profile: Path) -> dict[str, Function]:
    """Reads the format of https://valgrind.org/docs/manual/cl-format.html."""
    functions: dict[str, Function] = defaultdict(Function)
    names: dict[str, str] = {}
    current = {"fn": "", "cfn": ""}
    columns: list[str] = []
    summary: dict[str, str] = {}
    calls = None

    for line in profile.read_text().splitlines():
        if line.startswith(("positions:", "events:")):
            columns += line.split()[1:]
        elif line.startswith("summary:"):
            summary = dict(zip(columns[columns.index("Ir"):], line.split()[1:], strict=False))
        elif named := re.match(r"(c?fn)=\((\d+)\) ?(.*)", line):
            current[named[1]] = names.setdefault(named[2], named[3])
        elif line.startswith("calls="):
            calls = int(line.removeprefix("calls=").split()[0])
        elif re.match(r"[-+*\d]", line):
            costs = defaultdict(lambda: "0", zip(columns, line.split(), strict=False))
            if calls is None:
                functions[current["fn"]].instructions += int(costs["Ir"])
                functions[current["fn"]].system_calls += int(costs["sysCount"])
            else:
                functions[current["cfn"]].calls_by_caller[current["fn"]] += calls
                functions[current["cfn"]].instructions_by_caller[current["fn"]] += int(costs["Ir"])
            calls = None

    # Callgrind 3.19 counts a function's own system calls twice, but has the right sum.
    counted = sum(function.system_calls for function in functions.values())
    for function in functions.values():
        function.system_calls *= int(summary.get("sysCount", 0)) / max(counted, 1)
    return functions


def stage_of(name: str) -> str | None:
    found = re.match(r"<*octelium_([\w:]+)", name)
    path = found[1] if found else ""
    while path and path not in STAGES:
        path = path.rpartition("::")[0]
    return STAGES.get(path)


def by_stage(functions: dict[str, Function], costs: Mapping[str, float], *, is_per_call: bool = False) -> dict[str, float]:
    """Passes each function's cost up to the nearest callers that have a stage."""
    stages = {name: stage_of(name) for name in functions}
    totals = dict.fromkeys(MODULES, 0.0)
    for _ in range(CALLERS_DEPTH_MAX):
        passed: dict[str, float] = defaultdict(float)
        for name, cost in costs.items():
            callers = functions[name].calls_by_caller if is_per_call else functions[name].instructions_by_caller
            total = callers.total()
            if stages.get(name) or not total:
                totals[stages.get(name) or "runtime"] += cost
                continue
            for caller, part in callers.items():
                passed[caller] += cost * part / total
        costs = passed

    totals["runtime"] += sum(costs.values())
    return totals


def table(profile: Path, requests: int) -> str:
    """The costs of one request, in Markdown."""
    functions = read(profile)
    copies = {name: function for name, function in functions.items() if COPY.match(name)}
    allocations: Counter[str] = Counter()
    for name in filter(ALLOCATION.match, functions):
        allocations.update({caller: calls for caller, calls in functions[name].calls_by_caller.items() if not ALLOCATOR.match(caller)})

    system_calls = {name: function.system_calls for name, function in functions.items()}
    # These enter the kernel only under valgrind, which has no vDSO.
    clocks = {name: system_calls.pop(name) for name in functions if "clock_gettime" in name}

    columns = {
        "Instructions": by_stage(functions, {name: one.instructions for name, one in functions.items()}),
        "Allocations": by_stage(functions, allocations, is_per_call=True),
        "Copies": by_stage(functions, {name: one.calls_by_caller.total() for name, one in copies.items()}, is_per_call=True),
        "Their instructions": by_stage(functions, {name: one.instructions for name, one in copies.items()}),
        "System calls": by_stage(functions, system_calls, is_per_call=True),
        "Clocks": by_stage(functions, clocks, is_per_call=True),
    }
    for column in columns.values():
        column["all"] = sum(column.values())

    lines = [f"| {'Stage':19} | {' | '.join(columns)} |", "|---|" + "--:|" * len(columns)]
    for stage in (stage for stage, instructions in columns["Instructions"].items() if instructions >= requests):
        cells = [f"{column[stage] / requests:{len(title)},.{0 if 'instructions' in title.lower() else 1}f}"
                 for title, column in columns.items()]
        lines.append(f"| {stage:19} | {' | '.join(cells)} |")
    return "\n".join(lines)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("profile", type=Path)
    parser.add_argument("requests", type=int, help="how many requests it has counted")
    options = parser.parse_args()
    print(table(options.profile, options.requests))


if __name__ == "__main__":
    main()
