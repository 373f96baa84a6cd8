#!/usr/bin/env python3
"""Runs `cc` as rustc's linker, and has LLD put the functions of function-order.txt first.

The kernel maps a program 64 KiB at a time, so scattered functions keep many times their size in memory. The list has no hashes,
which differ from build to build. A name that no longer exists is ignored.
"""

import re
import subprocess
import sys
import tempfile
from collections import defaultdict
from pathlib import Path

ORDER = Path(__file__).resolve().with_name("function-order.txt")
# A crate's hash, back references, whose offsets depend on its length, the version in AWS-LC's prefix, and LLVM's number for a duplicate.
UNSTABLE = re.compile(r"(?<=Cs)[0-9A-Za-z]+_|(?<=B)[0-9A-Za-z]{1,3}_|(?<=^aws_lc_)[0-9_]+|\.[0-9]+$")
# Most instances of a widely used generic function never run, so they mustn't separate the functions that do.
INSTANCES_MAX = 8


def stable_name(symbol: str) -> str:
    return UNSTABLE.sub("", symbol)


def functions(files: list[str]) -> list[str]:
    listing = subprocess.check_output(["nm", "--defined-only", "--portability", "--quiet", *files], text=True)
    return re.findall(r"^(\S+) [tTW] ", listing, re.MULTILINE)


def main() -> int:
    arguments = sys.argv[1:]
    instances = defaultdict(list)
    for symbol in functions([argument for argument in arguments if argument.endswith((".o", ".rlib"))]):
        instances[stable_name(symbol)].append(symbol)

    names = sorted(ORDER.read_text().splitlines(), key=lambda name: len(instances[name]) > INSTANCES_MAX)
    with tempfile.NamedTemporaryFile("w") as order:
        order.writelines(f"{symbol}\n" for name in names for symbol in instances[name])
        order.flush()
        return subprocess.call(["cc", *arguments, f"-Wl,--symbol-ordering-file={order.name},--no-warn-symbol-ordering"])


if __name__ == "__main__":
    sys.exit(main())
