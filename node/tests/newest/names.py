"""A name that a counterpart has, and the lists in which this project has decided about it."""

import re
from collections.abc import Iterable, Iterator
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[3]


class Kind(NamedTuple):
    # Its class in reviewed.txt.
    label: str
    title: str
    # What to do about a new one.
    advice: str


class Name(NamedTuple):
    kind: Kind
    text: str
    # Who has it.
    origin: str
    # Whether one of the product's own lists has it.
    is_listed: bool


def some(names: Iterable[str], what: str) -> list[str]:
    """A counterpart that has moved its list must not pass as one without news."""
    if not (found := sorted(set(names))):
        raise LookupError(f"found no {what}, so this check needs to follow its counterpart")
    return found


def sources(pattern: str) -> Iterator[str]:
    """The texts of the product's files that match, without their tests and comments."""
    for name in some(map(str, ROOT.glob(pattern)), pattern):
        if Path(name).stem != "tests":
            yield re.sub(r"(?m)^\s*//.*", "", Path(name).read_text().partition("#[cfg(test)]\nmod tests {")[0])


@cache
def literals(*patterns: str) -> frozenset[str]:
    """The strings in these files that are single names."""
    return frozenset(name for pattern in patterns for text in sources(pattern) for name in re.findall(r'"([\w.*-]+)"', text))


@cache
def table(path: str) -> dict[str, list[str]]:
    """Reads a file in which each line has a class, and the patterns that it is for."""
    classes: dict[str, list[str]] = {}
    for line in (ROOT / path).read_text().splitlines():
        if line and not line.startswith("#"):
            label, *patterns = line.split()
            classes.setdefault(label, []).extend(patterns)
    return classes


def is_among(name: str, patterns: Iterable[str]) -> bool:
    return any(fnmatchcase(name, pattern) for pattern in patterns)
