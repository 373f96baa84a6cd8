"""The passes in the provider's own protocol that compare bytes: plain, without a type, and with guards."""

import copy
import json
import re
from collections.abc import Iterator
from urllib.parse import unquote

import bills
import formats
import rules
from gateway import Gateway, Result, Upstream
from outcomes import Outcome, fault, refusal
from recordings import Recording, Response
from rules import Json

Outcomes = Iterator[tuple[Recording, Outcome]]
# A common word, so that the guard has to rewrite many requests and responses. No name in a protocol has it.
WORD = "Paris"
# The member with which the gateway turns a router's prompt caching on.
CACHE_SWITCHES = {"openrouter": ("cache_control", {"type": "ephemeral"}), "vercel": ("providerOptions", {"gateway": {"caching": "auto"}})}
STRING = re.compile(rb'("(?:[^"\\\n]|\\.)*+")')
OWNED = re.compile(rb'"[a-z]+[_-]-[\w-]{24,}"')
# How OpenAI's and Anthropic's IDs and encrypted contents look, in whichever member.
RAW = re.compile(
    rb'"(?:(?:resp|msg|rs|fc|ws|fs|ci|ig|cmp|mcpl?|ts[co]|cntr|cfile|audio)_[0-9a-f]{32,}|(?:file[-_]|container_)[0-9A-Za-z]{22,})"'
    rb'|"encrypted_\w+": ?"(?![a-z]+[_-]-)[^"]+"'
)


def replay(gateway: Gateway, recordings: list[Recording], plugin: Json | None = None) -> list[tuple[Recording, Result]]:
    gateway.serve({Upstream(each.upstream, each.protocol) for each in recordings}, plugin)
    return [(each, gateway.send(Upstream(each.upstream, each.protocol), each.request, each.response)) for each in recordings]


def new_violations(recording: Recording, result: Result) -> list[str]:
    before, after = (
        rules.violations(recording.provider, recording.api, recording.model, request.json)
        for request in (recording.request, result.forwarded)
    )
    return [each for each in after if each not in before]


def without_documented_changes(recording: Recording, body: Json) -> Json:
    """docs/src/details/model-requests.md lists them."""
    changed = {"user", "safety_identifier"}
    if "/publishers/anthropic" in recording.upstream:
        changed |= {"model", "anthropic_version"}
    if body.get("tools") == [] and recording.request.path.endswith("/chat/completions"):
        body = {key: value for key, value in body.items() if key != "tools"}
    if (switch := CACHE_SWITCHES.get(recording.provider)) and body.get(switch[0]) == switch[1]:
        changed.add(switch[0])
    body = {key: value for key, value in body.items() if key not in changed}
    if recording.protocol == "GEMINI" and "model" in body:
        body["model"] = body["model"].removeprefix("models/")
    for outer, inner in (("metadata", "user_id"), ("stream_options", "include_usage")):
        body[outer] = {key: value for key, value in (body.get(outer) or {}).items() if key != inner}
    return body


def with_raw_ids(body: bytes, recorded: bytes) -> bytes:
    """Puts the recorded strings back in place of owned IDs, if these stand for them one to one."""
    parts = STRING.split(body)
    pairs = {(own, raw) for own, raw in zip(parts, STRING.split(recorded), strict=False) if OWNED.fullmatch(own)}
    raw_of = dict(pairs)
    return b"".join(raw_of.get(part, part) for part in parts) if len(pairs) == len(set(raw_of.values())) else body


def leaked_ids(recording: Recording, body: bytes) -> list[bytes]:
    # Routers quote IDs of their own accounts in Chat, which no caller can reach.
    is_routed = recording.api == "chat" and recording.provider not in ("openai", "azure")
    return [] if is_routed else [raw for raw in RAW.findall(body) if raw not in recording.request.body]


def compare(recording: Recording, result: Result) -> Outcome:
    request, response, forwarded, changes = recording.request, recording.response, result.forwarded, []
    if not forwarded:
        return refusal(recording, result)
    if broken := new_violations(recording, result):
        return fault(f"the gateway's change breaks a rule: {broken[0]}")
    route = re.sub(r"^/v1(beta)?|\?.*", "", unquote(request.path))
    if route not in unquote(forwarded.path) and "/publishers/anthropic" not in recording.upstream:
        return fault("the path changed", forwarded.path)
    if forwarded.body != request.body:
        before, after = (without_documented_changes(recording, each.json) for each in (request, forwarded))
        if before != after or request.json == forwarded.json:
            return fault(f"the request changed: {[key for key in before | after if before.get(key) != after.get(key)]}")
        changes.append("request")
    if leaked := leaked_ids(recording, result.response.body):
        return fault("a raw ID reached the caller", leaked[0][:80])
    body = result.response.body
    if OWNED.search(body):
        body = with_raw_ids(body, response.body)
        changes.append("IDs")
    if (result.response.status, body) != (response.status, response.body):
        if recording.is_error:
            is_passed_on = result.response.status >= 400 or formats.read(recording.api, result.response.events).is_error
            if is_passed_on and (response.status == 200 or result.code in ("UPSTREAM_AUTH", "UPSTREAM_OVERLOADED")):
                return Outcome("an error about the key or the load, or within status 200, is reported anew", result.error)
        wants_usage = (request.json.get("stream_options") or {}).get("include_usage")
        others = [event for event in response.events if event.get("choices") or not event.get("usage")]
        if wants_usage or others == response.events or others != formats.events(body):
            return fault(f"the response changed: {result.error}", result.response.body[-200:])
        changes.append("response")
    if lost := [name for name, value in response.headers.items() if result.response.headers.get(name) != value]:
        return fault(f"a header of the response changed: {lost[0]}", result.response.headers.get(lost[0]))
    return Outcome(f"only documented changes of the {' and '.join(changes)}" if changes else "byte for byte")


def plain(gateway: Gateway, recordings: list[Recording]) -> Outcomes:
    for recording, result in replay(gateway, recordings):
        yield recording, compare(recording, result)


def untyped(gateway: Gateway, recordings: list[Recording]) -> Outcomes:
    """ChatGPT's backend states no `Content-Type` for a stream, and the recordings have none of its responses."""
    streams = [copy.copy(each) for each in recordings if "text/event-stream" in each.response.headers.get("content-type", "")]
    for each in streams:
        headers = {name: value for name, value in each.response.headers.items() if name != "content-type"}
        each.response = Response(each.response.status, headers, each.response.body)
    return plain(gateway, streams)


def guards(gateway: Gateway, recordings: list[Recording]) -> Outcomes:
    patterns = [{"secrets": {}}, {"regex": WORD, "action": "STRIP"}]
    for recording, result in replay(gateway, recordings, {"guardrail": {"leg": "BOTH", "scopes": ["ALL"], "patterns": patterns}}):
        yield recording, guarded(recording, result)


def embedded_tokens(recording: Recording) -> list[list[int]]:
    """The lists of tokens in a request for embeddings."""
    given = recording.request.json.get("input") if recording.api == "embeddings" else None
    candidates = [given, *given] if isinstance(given, list) else []
    return [each for each in candidates if isinstance(each, list) and each and all(isinstance(item, int) for item in each)]


def guarded(recording: Recording, result: Result) -> Outcome:
    if result.forwarded and (tokens := embedded_tokens(recording)):
        expected = recording.request.json | {"input": [bills.decoded(each) for each in tokens]}
        is_decoded = result.forwarded.json == expected and result.response.body == recording.response.body
        return Outcome("tokens to embed become their text") if is_decoded else fault("tokens to embed didn't become their text")

    said = json.dumps([recording.content.text, recording.content.parsed_calls()])
    has_word = WORD in f"{recording.request.body}{recording.response.body}{said}"
    if not result.forwarded or not (has_word or recording.request.is_stream):
        return compare(recording, result)
    before, after = (without_documented_changes(recording, each.json) for each in (recording.request, result.forwarded))
    if json.dumps(before, sort_keys=True).replace(WORD, "") != json.dumps(after, sort_keys=True).replace(WORD, ""):
        return fault("more than the word changed in the request")
    if any(isinstance(text := part.get(key), str) and WORD in text for part in formats.objects(after) for key in ("text", "content")):
        return fault("the word reached the provider")
    content = formats.read(recording.api, result.response.events)
    if not recording.is_error and (content.is_error or json.dumps([content.text, content.parsed_calls()]) != said.replace(WORD, "")):
        return fault(f"the response isn't the recorded one without the word: {result.error}", content)
    if content.usage and content.tokens() != recording.content.tokens():
        return fault("the usage changed")
    return Outcome("the guard's word is removed" if has_word else "a stream keeps its text, calls and usage")
