"""Reads and writes the tables, and compares rows with them and with differences.toml."""

import json
import re
from collections import Counter, defaultdict

RECORD = "Record the table again with the last release's programs, as README.md describes."


def dump(rows, release):
    blocks = ["\n  ".join([name, *lines]) for name, lines in rows.items()]
    return "\n\n".join([f"# Recorded from {release} by `run --record`. Don't edit: see README.md.", *blocks]) + "\n"


def parse(text):
    blocks = [block.split("\n  ") for block in text.strip().split("\n\n")[1:]]
    return {name: lines for name, *lines in blocks}


def problems(recorded, observed, entries):
    """A paragraph for each reason to fail."""
    for name in sorted(observed.keys() - recorded.keys()):
        yield f"The case `{name}` has no recorded row. {RECORD}"
    for name in sorted(recorded.keys() - observed.keys()):
        yield f"The row `{name}` has no case. Put its case back into cases.py."

    names = [name for name in observed if name in recorded]
    lost = {name: Counter(recorded[name]) - Counter(observed[name]) for name in names}
    gained = {name: Counter(observed[name]) - Counter(recorded[name]) for name in names}

    for entry in entries:
        if not is_complete(entry):
            yield f"An entry of differences.toml needs `rows`, `corrects`, and lines in `was` or `now`, as its comment shows: {entry}"
            continue

        was = Counter(entry.get("was"))
        now = Counter(entry.get("now"))
        for name in entry["rows"]:
            if name in lost and was <= lost[name] and now <= gained[name]:
                lost[name] -= was
                gained[name] -= now
            else:
                yield (
                    f"The row `{name}` doesn't differ as this entry of differences.toml says: {entry['corrects']}\n"
                    "Restore that correction, or else update or remove the stale entry."
                )

    unlisted = defaultdict(list)
    for name in names:
        if lost[name] or gained[name]:
            unlisted[tuple(lost[name].elements()), tuple(gained[name].elements())].append(name)
    for (was, now), rows in unlisted.items():
        yield (
            "# These rows differ from the last release. Restore its behaviour or, if that was wrong, add this to differences.toml:\n"
            f'[[table]]\nrows = {array(rows)}\ncorrects = ""  # the wrong result\nwas = {array(was)}\nnow = {array(now)}'
        )


def newly_served(recorded, observed):
    """The rows that the release refused and that now pass, or that now list more."""

    def is_refused(lines):
        # A browser without a Session is sent to the log-in.
        return any(re.match(r"status [45]|status 303 UNAUTHENTICATED|error ", line) for line in lines)

    def reaches_upstream(lines):
        return any(line.startswith("1> ") for line in lines)

    def listed(lines):
        return {name for line in lines if line.startswith("lists ") for name in line.split()}

    def is_newly_served(was, now):
        gets_further = not is_refused(now) or (reaches_upstream(now) and not reaches_upstream(was))
        return (is_refused(was) and gets_further) or not listed(now) <= listed(was)

    return [name for name, lines in observed.items() if name in recorded and is_newly_served(recorded[name], lines)]


def unannounced(served, entries, changes):
    """A paragraph for each of these cases that no change of the preview announces."""
    for name, (caller, request) in served.items():
        quoted = [entry["preview"] for entry in entries if name in entry.get("rows", []) and entry.get("preview")]
        if not any(words in change.text and change.concerns(caller, request) for words in quoted for change in changes):
            yield (
                f"The row `{name}` was refused and now passes, which is never a mere correction. Its entry needs `preview`: words of a "
                f"change that `octelium-node preview` reports for this directory, with the resources concerned. It has {quoted or 'none'}."
            )


def is_complete(entry):
    has_lines = entry.get("was") or entry.get("now")
    has_known_keys = entry.keys() <= {"rows", "corrects", "was", "now", "only", "edition", "preview"}
    is_known = has_known_keys and entry.get("only") in (None, "stored", "created")
    return entry.get("rows") and entry.get("corrects") and has_lines and is_known


def array(lines):
    return json.dumps(lines, indent=2 if len(lines) > 1 else None, ensure_ascii=False)
