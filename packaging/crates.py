"""The crates that the programs link, and the list of them that each program carries.

The list has cargo-auditable's format, which scanners such as Syft read. That tool asks `cargo metadata`, which adds the features of the
whole workspace and of its tests, so it would name crates that aren't linked. `cargo tree` resolves as a build does.
"""

import json
import re
import tempfile
import zlib
from pathlib import Path
from typing import NamedTuple

from scripts.common import REPOSITORY, run

# Each program's package.
PROGRAMS = {"octelium-node": "octelium-node", "octeliumctl": "octelium-cli", "octelium": "octelium-cli"}
SECTION = ".dep-v0"


class Crate(NamedTuple):
    name: str
    version: str
    source: str


Graph = dict[Crate, set[Crate]]


def resolve(packages: list[str], target: str | None = None) -> Graph:
    """Returns what each crate depends on when the packages are built together, without macros and what only build scripts use."""
    command = ["cargo", "tree", "--locked", "--color=never", "--edges=normal,no-proc-macro", "--prefix=depth"]
    command += [f"--package={package}" for package in packages] + ([f"--target={target}"] if target else [])

    graph: Graph = {}
    ancestors: list[Crate] = []
    for depth, name, version, place in re.findall(r"^(\d+)(\S+) v(\S+)(?: \(([^*].*?)\))?", run(*command, cwd=REPOSITORY), re.MULTILINE):
        crate = Crate(name, version, "crates.io" if not place else "git" if "://" in place else "local")
        graph.setdefault(crate, set())
        ancestors[int(depth) :] = [crate]
        if len(ancestors) > 1:
            graph[ancestors[-2]].add(crate)
    return graph


def linked(graph: Graph, package: str) -> list[Crate]:
    """Returns the package's crate and all that it depends on."""
    found: set[Crate] = set()
    pending = {crate for crate in graph if crate.name == package}
    while pending:
        found |= pending
        pending = set().union(*(graph[crate] for crate in pending)) - found
    return sorted(found)


def embed(program: Path, graph: Graph) -> None:
    """Adds the list to an ELF program, in a section that is never loaded and that stripping keeps."""
    package = PROGRAMS[program.name]
    crates = linked(graph, package)
    entries = [
        crate._asdict() | {"dependencies": sorted(map(crates.index, graph[crate])), "root": crate.name == package} for crate in crates
    ]

    # Cargo's file is a hard link into its build directory, so it is replaced and not changed.
    with tempfile.TemporaryDirectory(dir=program.parent) as directory:
        listing = Path(directory, "listing")
        listing.write_bytes(zlib.compress(json.dumps({"packages": entries, "format": 8}).encode()))
        copy = Path(directory, "program")
        run("objcopy", f"--remove-section={SECTION}", f"--add-section={SECTION}={listing}", program, copy)
        copy.replace(program)


def embedded(program: Path) -> list[Crate]:
    """Returns the program's list, which is empty unless packaging/compile has built it."""
    sections = run("readelf", "--wide", "--sections", program)
    found = re.search(rf" {re.escape(SECTION)} +PROGBITS +\w+ (\w+) (\w+)", sections)
    if not found:
        return []
    with program.open("rb") as file:
        file.seek(int(found[1], 16))
        listing = json.loads(zlib.decompress(file.read(int(found[2], 16))))
    return [Crate(entry["name"], entry["version"], entry["source"]) for entry in listing["packages"]]
