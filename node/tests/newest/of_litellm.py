"""The columns and prices of LiteLLM, and the models that its table retires. Importing the package would download that table."""

import importlib.metadata
import json
import re
from collections.abc import Iterator
from datetime import date, timedelta
from pathlib import Path

from names import ROOT, Kind, Name, is_among, literals, some, table
from rules import Json

COLUMNS = "cli/src/commands/import/litellm/installation/columns.txt"
TABLES = "VerificationToken UserTable TeamMembership TeamTable ProjectTable OrganizationTable BudgetTable"
# What readers copy from. Records of decisions and of older releases tell of their time.
EXAMPLES = ["README.md", "docs/src/*.md", "docs/src/details/*.md", "examples/**/*", "cli/src/examples.sh", "node/portal/templates/**/*"]
HISTORY = ["older-releases.md", "upgrading.md", "developing.md", "performance.md"]
# The manual should move on before its examples stop working.
NOTICE = timedelta(days=30)

COLUMN = Kind("column", "LiteLLM column", f"Find what it does in LiteLLM's source, and give it a class in {COLUMNS}")
PRICE = Kind("price", "price member", "Read it in api/formats/llm/src/price/entry.rs, or exclude it in api/catalog/models/members.txt")
RETIRED = Kind("retired", "retired model", "Use a living model in the example")


def read(path: str) -> str:
    return Path(str(importlib.metadata.distribution("litellm").locate_file(f"litellm/{path}"))).read_text()


def columns() -> Iterator[Name]:
    def is_listed(name: str, *classes: str) -> bool:
        return any(is_among(name, table(COLUMNS)[each]) for each in classes)

    models = dict(re.findall(r"(?ms)^model (\w+) *\{(.*?)^\s*\}", read("proxy/schema.prisma")))

    def own(model: str) -> list[str]:
        """The columns, without the relations to other tables."""
        fields = re.findall(r"(?m)^\s*(\w+)\s+(\w+)", models[f"LiteLLM_{model}"])
        return some((name for name, kind in fields if kind not in models), f"columns of {model}")

    for model in TABLES.split():
        yield from (Name(COLUMN, name, model, is_listed(name, "carried", "harmless", "uncarried")) for name in own(model))
    for name in own("ObjectPermissionTable"):
        yield Name(COLUMN, name, "object_permission", is_listed(name, "permission-harmless", "permission-limits"))

    lists = re.findall(r"(?ms)^LiteLLM_ManagementEndpoint_MetadataFields\w*\b[^=]*= [\[(](.*?)^[\])]", read("proxy/_types.py"))
    for name in some(re.findall(r'"(\w+)"', "".join(lists)), "fields of metadata"):
        yield Name(COLUMN, name, "metadata", is_listed(name, "metadata-carried", "metadata-harmless", "metadata-limits"))


def our_models() -> dict[str, Json]:
    providers = json.loads((ROOT / "api/catalog/providers.json").read_text())
    patterns = [pattern for provider in providers for pattern in provider.get("tables", [])]
    models = json.loads(read("model_prices_and_context_window_backup.json"))
    ours = {name for name in {entry.get("litellm_provider", "") for entry in models.values()} if is_among(name, patterns)}
    return {key: entry for key, entry in models.items() if entry.get("litellm_provider") in ours}


def price_members(models: dict[str, Json]) -> Iterator[Name]:
    listed = literals("api/formats/llm/src/price.rs", "api/formats/llm/src/price/*.rs", "api/formats/llm/src/model/**/*.rs")
    excluded = [line[1:] for line in (ROOT / "api/catalog/models/members.txt").read_text().split() if line.startswith("!")]

    def is_read(member: str) -> bool:
        """A rate's name may go on with a threshold and a tier."""
        plain = re.sub(r"_above_\d+k_tokens", "", member)
        rate, _, tier = plain.rpartition("_")
        return plain in listed or rate in listed and not listed.isdisjoint([tier, f"_{tier}"])

    examples = {member: key for key, entry in models.items() for member in entry}
    for member in some(filter(re.compile("cost|pric|uplift|multiplier|discount").search, examples), "prices"):
        yield Name(PRICE, member, examples[member], is_read(member) or is_among(member, excluded))


def retired(models: dict[str, Json]) -> Iterator[Name]:
    horizon = str(date.today() + NOTICE)
    some((key for key, entry in models.items() if "deprecation_date" in entry), "dates of retirement")
    for file in sorted(file for pattern in EXAMPLES for file in ROOT.glob(pattern) if file.is_file() and file.name not in HISTORY):
        for word in set(re.findall(r"[\w@][\w./:@-]*[\w*]", file.read_text(errors="replace"))):
            # The table has some providers' models without a prefix.
            entry = models.get(word) or models.get(re.sub(r"^(openai|anthropic|bedrock|vertex)/", "", word)) or {}
            if (end := entry.get("deprecation_date", "9999")) <= horizon:
                yield Name(RETIRED, word, f"{file.relative_to(ROOT)}, ends {end}", False)


def names() -> Iterator[Name]:
    models = our_models()
    yield from columns()
    yield from price_members(models)
    yield from retired(models)
