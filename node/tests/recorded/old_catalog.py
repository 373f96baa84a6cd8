"""Copies of the programs whose built-in table of models is an older one, as if they had been built months ago.

A loaded table only adds to the built-in one, so the copies get other bytes in its place. The product needs no switch for that.
"""

import json
import mmap
import os
import runpy
import shutil
from pathlib import Path

from rules import Json

ROOT = Path(__file__).resolve().parents[3]
MODELS = ROOT / "api/catalog/models"
OLD = Path(os.environ.get("OCTELIUM_TOOLS") or ROOT / "target/tools") / "old-prices/1.103.0.json"


def built_in() -> Json:
    return json.loads((MODELS / "models.json").read_bytes())


def old() -> Json:
    """What the catalog would have kept of LiteLLM 1.103.0's table, which .ci/tools/old-prices installs."""
    update = runpy.run_path(str(MODELS / "update.py"))
    return {key: update["pruned"](entry) for key, entry in json.loads(OLD.read_bytes()).items() if update["provider_of"](entry)}


def programs_with(table: Json, programs: Path, folder: Path) -> Path:
    """Fills the folder, and returns it."""
    present = (MODELS / "models.json").read_bytes()
    lines = (f"{json.dumps(key)}:{json.dumps(table[key], separators=(',', ':'))}" for key in sorted(table))
    replacement = ("{\n" + ",\n".join(lines) + "\n}\n").encode().ljust(len(present))
    assert len(replacement) == len(present), "the table is larger than the built-in one"

    folder.mkdir(exist_ok=True)
    for name in ("octelium-node", "octeliumctl"):
        with Path(shutil.copy(programs / name, folder)).open("r+b") as file, mmap.mmap(file.fileno(), 0) as program:
            start = program.find(present, 0)
            assert start >= 0, f"{name} wasn't built with this models.json; run `cargo programs`"
            while start >= 0:
                program[start : start + len(present)] = replacement
                start = program.find(present, start + len(present))
    return folder
