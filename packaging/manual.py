"""The manual as the packages and the image carry it."""

import tempfile
from pathlib import Path

from scripts.common import REPOSITORY, run

# Below the prefix, where the node looks for it. Minimal systems leave out /usr/share/doc.
PLACE = "share/octelium/manual"


def files(folder: str = PLACE) -> dict[str, bytes]:
    """Builds it, and returns its files by their paths in `folder`."""
    with tempfile.TemporaryDirectory() as built:
        run(REPOSITORY / "docs/build", "--output", built)
        return {f"{folder}/{path.relative_to(built)}": path.read_bytes() for path in Path(built).rglob("*") if path.is_file()}
