"""The callers of `installation.py`. They know its keys and LiteLLM's dialect, and are told only an address."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import httpx
import openai
from calls import OWN_MEMBERS, TOOL, Call, chat
from installation import FURTHER_KEYS, SPENT
from redirect import PORT
from rules import Json

SAFETY = [{"category": "HARM_CATEGORY_HARASSMENT", "threshold": "BLOCK_LOW_AND_ABOVE"}]
# For each key, the models that it may use, and some that it may not.
RIGHTS = {
    "narrow": (["mini"], ["main", "default"]),
    "group": (["claude", "gemini"], ["main"]),
    "team": (["main"], ["claude"]),
    "member": (["main"], ["mini"]),
    "person": (["claude"], ["main"]),
    "app-0": (["main"], ["spare"]),
    f"app-{FURTHER_KEYS - 1}": (["main"], []),
    "two-calls": (["dear"], []),
    "windows": (["main"], []),
} | dict.fromkeys(["blocked", "expired", "closed-team", "unknown", "digest", "poor-team-too", *SPENT], ([], ["dear"]))


def bearer(key: str) -> dict[str, str]:
    return {"authorization": f"Bearer {key}"}


def in_dialect() -> Iterator[Call]:
    for model in ("main", "default", "mini", "claude", "gemini", "azure"):
        yield chat("plain", model)
        yield chat("stream", model, stream=True, stream_options={"include_usage": True})
        yield chat("tool", model, tools=[{"type": "function", "function": TOOL}])
        yield chat("own members", model, **OWN_MEMBERS)
    yield replace(chat("plain", "main"), kind="repeated")
    yield replace(chat("plain", "main", cache={"no-cache": True}), kind="repeated without the cache")

    yield chat("limit", "mini", max_completion_tokens=50)
    yield chat("thinking", "claude", max_tokens=4000, thinking={"type": "enabled", "budget_tokens": 2000})
    yield chat("safety", "gemini", safety_settings=SAFETY)
    yield chat("search", "gemini", web_search_options={})
    yield chat("dropped", "main", reasoning_effort="low", drop_params=True)
    yield chat("traced", "main", litellm_trace_id="t1", tags=["shop"], **{"no-log": True})
    yield replace(chat("headers", "main"), headers={"x-litellm-tags": "a,b", "x-litellm-timeout": "60", "x-litellm-session-id": "s1"})

    yield chat("500", "main")
    yield chat("500 once", "mini")
    yield chat("500", "mini", fallbacks=["spare"], num_retries=0)

    for path in ("/chat/completions", "/openai/deployments/main/chat/completions?api-version=2024-10-21", "/engines/main/chat/completions"):
        yield replace(chat(path, "main"), path=path)
    yield Call("embedding", {"model": "vectors", "input": ["Hello"], "encoding_format": "float"}, "embeddings", path="/embeddings")
    yield Call("messages", {"model": "claude", "max_tokens": 50, "messages": [{"role": "user", "content": "Hi"}]}, "messages")
    yield Call("responses", {"model": "mini", "input": "Hi", "litellm_metadata": {"tags": ["shop"]}}, "responses")


def served(keys: dict[str, str]) -> Iterator[Call]:
    for call in in_dialect():
        yield replace(call, headers=call.headers | bearer(keys["all"]))
    for header, prefix in [("x-litellm-api-key", ""), ("x-litellm-api-key", "Bearer "), ("x-api-key", ""), ("api-key", "")]:
        yield replace(chat(f"{prefix}key in {header}", "main"), headers={header: prefix + keys["all"]})
    for alias, (models, _) in RIGHTS.items():
        yield from (replace(chat(f"key {alias}", model), headers=bearer(keys[alias])) for model in models)
    yield Call("key routes", {"model": "vectors", "input": ["Hi"]}, "embeddings", bearer(keys["routes"]))
    yield replace(chat("within the rate", "main"), headers=bearer(keys["rate"]))


def refused(keys: dict[str, str]) -> Iterator[Call]:
    yield replace(chat("beyond the rate", "main"), headers=bearer(keys["rate"]))
    for alias, (_, models) in RIGHTS.items():
        yield from (replace(chat(f"key {alias}", model), headers=bearer(keys[alias])) for model in models)
    yield chat("no key", "main")
    yield replace(chat("key routes", "main"), headers=bearer(keys["routes"]))
    yield replace(chat("429 once", "mini", fallbacks=["claude"], num_retries=0), headers=bearer(keys["narrow"]))
    yield replace(chat("own address", "main", api_base=f"http://127.0.0.1:{PORT + 2}/v1"), headers=bearer(keys["all"]))
    yield replace(chat("unknown", "no-such-model"), headers=bearer(keys["all"]))
    yield replace(chat("500", "default", disable_fallbacks=True), headers=bearer(keys["all"]))


def seen_by_programs(url: str, keys: dict[str, str]) -> Json:
    """What OpenAI's SDK returns, and what programs read from LiteLLM's own routes and headers."""

    def get(path: str, alias: str = "") -> Any:
        return httpx.get(url + path, headers=bearer(keys[alias]) if alias else {}, timeout=600, trust_env=False).raise_for_status().json()

    client = openai.OpenAI(base_url=url, api_key=keys["group"], max_retries=0, http_client=openai.DefaultHttpxClient(trust_env=False))
    raw = client.chat.completions.with_raw_response.create(**chat("SDK", "claude").body, extra_body=OWN_MEMBERS)
    chunks = client.chat.completions.create(**chat("SDK", "gemini").body, stream=True)
    [model] = get("/v1/model/info", "narrow")["data"]
    [group] = get("/model_group/info", "narrow")["data"]
    key = get("/key/info", "budget")["info"]
    return {
        "chat": (raw.parse().model, raw.parse().choices[0].message.content),
        "stream": "".join(choice.delta.content or "" for chunk in chunks for choice in chunk.choices),
        "cost": round(float(raw.headers.get("x-litellm-response-cost", 0)), 9),
        "has an ID": "x-litellm-call-id" in raw.headers,
        "models": sorted(each.id for each in client.models.list()),
        "model": [model["model_name"], *map(model["model_info"].get, ["max_tokens", "input_cost_per_token", "supports_prompt_caching"])],
        "group": [group["model_group"], group["mode"], group["max_input_tokens"]],
        "key": [key["key_alias"], key["max_budget"], round(key["spend"], 6)],
        "health": [get("/health/liveliness"), get("/health/readiness")["status"]],
    }
