#!/usr/bin/env python3
"""Writes models.json, sources.txt and date.txt from the installed packages litellm and genai-prices.

The gateway relies on the layout: one model on each line, and `litellm_provider` as its first member.
"""

import datetime
import functools
import importlib
import importlib.metadata
import json
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

Entry = dict[str, Any]
Table = dict[str, Entry]

HERE = Path(__file__).parent
MEMBERS = (HERE / "members.txt").read_text(encoding="utf-8").split()
PROVIDERS = json.loads((HERE.parent / "providers.json").read_text(encoding="utf-8"))
TABLES: dict[str, list[str]] = {provider["name"]: provider.get("tables", []) for provider in PROVIDERS}
# The providers that genai-prices names otherwise. Azure sells OpenAI's models at OpenAI's prices.
GENAI_NAMES = {
    "azure": ["azure", "openai"],
    "bedrock": ["aws"],
    "gemini": ["google"],
    "moonshot": ["moonshotai"],
    "vertex": ["google"],
    "voyage": ["voyageai"],
    "xai": ["x-ai"],
}
# LiteLLM's key for each price of genai-prices, and how many of its units that price is for.
RATES = {
    "input_mtok": ("input_cost_per_token", 10**6),
    "output_mtok": ("output_cost_per_token", 10**6),
    "cache_read_mtok": ("cache_read_input_token_cost", 10**6),
    "cache_write_mtok": ("cache_creation_input_token_cost", 10**6),
    "cache_write_1h_mtok": ("cache_creation_input_token_cost_above_1hr", 10**6),
    "cache_audio_read_mtok": ("cache_read_input_audio_token_cost", 10**6),
    "input_audio_mtok": ("input_cost_per_audio_token", 10**6),
    "output_audio_mtok": ("output_cost_per_audio_token", 10**6),
    "input_image_mtok": ("input_cost_per_image_token", 10**6),
    "output_image_mtok": ("output_cost_per_image_token", 10**6),
    "output_reasoning_mtok": ("output_cost_per_reasoning_token", 10**6),
    "output_citation_mtok": ("citation_cost_per_token", 10**6),
    "requests_kcount": ("input_cost_per_request", 1000),
}


def provider_of(entry: Entry) -> str | None:
    return provider_named(entry.get("litellm_provider", ""))


@functools.cache
def provider_named(own: str) -> str | None:
    return next((name for name, tables in TABLES.items() if any(fnmatchcase(own, table) for table in tables)), None)


@functools.cache
def is_kept(member: str) -> bool:
    """Returns whether the gateway reads such a member. The first pattern that matches decides."""
    return not next((glob for glob in MEMBERS if fnmatchcase(member, glob.lstrip("!"))), "!").startswith("!")


def pruned(entry: Entry) -> Entry:
    kept = {key: value for key, value in sorted(entry.items()) if is_kept(key)}
    return {"litellm_provider": entry["litellm_provider"], **kept}


def from_litellm() -> Table:
    # Importing the package would download the table.
    file = importlib.metadata.distribution("litellm").locate_file("litellm/model_prices_and_context_window_backup.json")
    whole: Table = json.loads(Path(str(file)).read_bytes())
    # A fine-tuned model may name its base without a date.
    for key in sorted(whole, reverse=True):
        if undated := re.fullmatch(r"(ft:.*)-\d{4}-\d\d-\d\d", key):
            whole.setdefault(undated[1], {"alias_of": key})
    for entry in whole.values():
        if "alias_of" in entry:
            entry["litellm_provider"] = whole[entry["alias_of"]]["litellm_provider"]
    return {key: pruned(entry) for key, entry in whole.items() if provider_of(entry)}


def literals(clause: Any) -> Iterator[str]:
    """Yields the texts in a clause of genai-prices."""
    for inner in getattr(clause, "or_", []):
        yield from literals(inner)
    for kind in ("equals", "starts_with", "contains"):
        if (text := getattr(clause, kind, "")) and text[-1].isalnum():
            yield text


def converted(model: Any) -> Entry:
    """Returns the prices of a model of genai-prices, at the dearest hour of today."""
    now = datetime.datetime.now(datetime.UTC)
    hours = [rates(model.get_prices(now.replace(hour=hour))) for hour in range(24)]
    entry = max(hours, key=base_rates)
    if model.id.endswith(":free"):
        entry = {"input_cost_per_token": 0, "output_cost_per_token": 0, **entry}
    return entry


def rates(prices: Any) -> Entry:
    entry: Entry = {}
    for name, (key, units) in RATES.items():
        if (price := getattr(prices, name, None)) is not None:
            entry[key] = float(getattr(price, "base", price) / units)
            for tier in getattr(price, "tiers", []):
                entry[f"{key}_above_{round(tier.start / 1000)}k_tokens"] = float(tier.price / units)
    if searches := getattr(prices, "web_searches_kcount", None):
        sizes = (f"search_context_size_{size}" for size in ("high", "low", "medium"))
        entry["search_context_cost_per_query"] = dict.fromkeys(sizes, float(searches / 1000))
    return entry


def base_rates(entry: Entry) -> tuple[float, float]:
    return entry.get("output_cost_per_token", 0), entry.get("input_cost_per_token", 0)


def genai_models(provider: str) -> Iterator[tuple[list[str], Entry]]:
    """Yields the names and the prices of each model that genai-prices has at a provider."""
    sources = {source.id: source.models for source in importlib.import_module("genai_prices.data").providers}
    if provider == "huggingface":
        hosts = [name.partition("_")[2] for name in sources if name.startswith("huggingface_")]
        offers = [(model.id, host, converted(model)) for host in hosts for model in sources[f"huggingface_{host}"]]
        # Without a suffix, any host may serve the model, so that name goes to the dearest.
        for name, host, entry in sorted(offers, key=lambda offer: base_rates(offer[2]), reverse=True):
            yield [f"{name}:{host}", name], entry
    lines = (line.split() for line in (HERE / "names.txt").read_text(encoding="utf-8").splitlines())
    listed = [name for first, *names in lines if first == provider for name in names]
    for source in GENAI_NAMES.get(provider, [provider]):
        for model in sources.get(source, []):
            # For Bedrock, its clauses have fragments of names, and its IDs a made-up profile.
            others = [] if provider == "bedrock" else literals(model.match)
            names = dict.fromkeys([model.id.removeprefix("regional."), *others, *listed])
            if provider != "gemini" or not model.id.startswith("claude"):
                yield [name for name in names if model.is_match(name.lower())], converted(model)


def fill_gaps(table: Table, provider: str) -> None:
    """Adds the prices that only genai-prices has."""
    prefixes = [name.rstrip("*") for name in TABLES[provider]]
    start = re.compile(f"^({'|'.join(prefixes)})/")
    keys = {start.sub("", key).lower(): key for key, entry in table.items() if provider_of(entry) == provider}
    for names, prices in genai_models(provider):
        if "input_cost_per_token" not in prices:
            continue
        known = (keys[name.lower()] for name in names if name.lower() in keys)
        same = next((key for key in known if "mode" in table[key] and base_rates(table[key]) == base_rates(prices)), None)
        for name in names:
            is_bare = provider in ("openai", "anthropic", "bedrock") and name not in table
            key = keys.setdefault(name.lower(), name if is_bare else f"{prefixes[0]}/{name}")
            entry = table.get(key, {"litellm_provider": prefixes[0]})
            if key not in table and same:
                table[key] = {**entry, "alias_of": same}
            elif not any(re.search("cost|pricing|alias_of", member) for member in entry):
                table[key] = {**pruned(entry | prices), "from": "genai-prices"}
                same = same or key


def main() -> None:
    table = from_litellm()
    for provider in filter(TABLES.get, TABLES):
        fill_gaps(table, provider)
    lines = (f"{json.dumps(key)}:{json.dumps(table[key], separators=(',', ':'))}" for key in sorted(table))
    (HERE / "models.json").write_text("{\n" + ",\n".join(lines) + "\n}\n", encoding="utf-8")
    sources = [f"{name} {importlib.metadata.version(name)}\n" for name in ("LiteLLM", "genai-prices")]
    # The same table doesn't get younger by being written again.
    if not (HERE / "sources.txt").read_text(encoding="utf-8").startswith(sources[0]):
        (HERE / "date.txt").write_text(f"{datetime.datetime.now(datetime.UTC).date()}\n", encoding="utf-8")
    (HERE / "sources.txt").write_text("".join(sources), encoding="utf-8")


if __name__ == "__main__":
    main()
