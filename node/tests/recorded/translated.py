"""The passes through translation: recorded requests go to models of other formats, and recorded responses to callers of other formats."""

import json
import re
import zlib
from functools import partial
from urllib.parse import quote

import formats
import rules
import strict
from direct import Outcomes
from gateway import Gateway, Result, Upstream
from outcomes import MEDIA_OUTPUT, PROVIDER_TOOLS, Outcome, evidence, fault, refusal
from recordings import Recording, Request
from rules import Json

CALLERS = ("chat", "responses", "messages", "gemini")
NEVER_ASKED = r"nova_code_interpreter|stopped with queued"
VERTEX = "https://aiplatform.googleapis.com/v1/projects/example/locations/global/publishers"
OPENAI = Upstream("https://api.openai.com", "OPENAI")
BEDROCK = Upstream("https://bedrock-runtime.us-east-1.amazonaws.com", "BEDROCK")


def at(provider: str, upstream: Upstream, models: str) -> list[tuple[str, Upstream, str]]:
    return [(provider, upstream, model) for model in models.split()]


def chat_at(provider: str, url: str, models: str) -> list[tuple[str, Upstream, str]]:
    return at(provider, Upstream(url, "OPENAI", is_chat_only=True), models)


# Each request goes to one model of each other format.
TARGETS = {
    "chat": [
        *chat_at("openai", OPENAI.url, "gpt-4o-mini gpt-5-mini o4-mini"),
        *chat_at("mistral", "https://api.mistral.ai", "mistral-large-latest codestral-latest"),
        *chat_at("deepseek", "https://api.deepseek.com", "deepseek-v4-pro"),
        *chat_at("xai", "https://api.x.ai", "grok-4.7 grok-4.20"),
        *chat_at("groq", "https://api.groq.com/openai/v1", "openai/gpt-oss-120b"),
        *chat_at("cerebras", "https://api.cerebras.ai", "gpt-oss-120b"),
        *chat_at("zai", "https://api.z.ai/api/paas/v4", "glm-5.3"),
        *chat_at("openrouter", "https://openrouter.ai/api/v1", "anthropic/claude-sonnet-5"),
    ],
    "responses": [
        *at("openai", OPENAI, "gpt-5.3-codex gpt-5.5-pro gpt-5-pro gpt-5.4 gpt-5.6 gpt-6.2-sol"),
        *at("azure", Upstream("https://example.openai.azure.com/openai/v1", "OPENAI"), "gpt-5.3-codex gpt-5.6"),
    ],
    "messages": [
        *at(
            "anthropic",
            Upstream("https://api.anthropic.com", "ANTHROPIC"),
            "claude-haiku-4-5 claude-opus-4-6 claude-sonnet-5 claude-opus-5-5",
        ),
        *at("vertex", Upstream(f"{VERTEX}/anthropic", "ANTHROPIC"), "claude-sonnet-5"),
    ],
    "gemini": [
        *at("gemini", Upstream("https://generativelanguage.googleapis.com", "GEMINI"), "gemini-2.5-pro gemini-3.5-flash gemini-4-argon"),
        *at("vertex", Upstream(f"{VERTEX}/google", "GEMINI"), "gemini-2.5-flash gemini-3.8-flash"),
    ],
    "converse": [
        *at("bedrock", BEDROCK, "us.anthropic.claude-sonnet-4-5-20250929-v1:0 us.anthropic.claude-sonnet-5 us.anthropic.claude-fable-5-1"),
        *at("bedrock", BEDROCK, "us.amazon.nova-pro-v1:0 us.meta.llama4-maverick-17b-instruct-v1:0 qwen.qwen3-32b-v1:0"),
    ],
}


def with_model(api: str, path: str, headers: dict[str, str], body: Json, model: str) -> Request:
    if api == "gemini":
        path = re.sub(r"/models/.*:", f"/models/{quote(model, safe='')}:", path)
        body = {key: value for key, value in body.items() if key != "model"}
    else:
        body = body | {"model": model}
    return Request(path, headers, json.dumps(body).encode())


def requests(gateway: Gateway, recordings: list[Recording], all_models: bool = False) -> Outcomes:
    gateway.serve({upstream for targets in TARGETS.values() for _, upstream, _ in targets})
    for recording in recordings:
        if recording.api not in CALLERS or recording.response.status != 200:
            continue
        for api, targets in TARGETS.items():
            if api == recording.api:
                continue
            if (recording.api, api) == ("chat", "responses"):  # The other models take Chat untranslated.
                targets = [target for target in targets if target[2].endswith(("-codex", "-pro"))]
            for provider, upstream, model in targets if all_models else [targets[zlib.crc32(recording.id.encode()) % len(targets)]]:
                request = with_model(recording.api, recording.request.path, recording.request.headers, recording.request.json, model)
                result = gateway.send(upstream, request, partial(strict.respond, provider, model))
                outcome = check_request(recording, result, provider, model)
                yield recording, outcome._replace(detail=f"to {provider}/{model} {outcome.detail}")


def check_request(recording: Recording, result: Result, provider: str, model: str) -> Outcome:
    if not result.forwarded:
        return refusal(recording, result)
    api, asked, sent = strict.api_of(result.forwarded), recording.request.json, result.forwarded.json
    if result.response.status == 400 and (broken := rules.violations(provider, api, model, sent)):
        return fault(f"breaks a rule of {api}: {broken[0]}")
    if rules.maximum(recording.provider, recording.api, asked) and not rules.maximum(provider, api, sent):
        return fault("no maximum that the provider obeys")
    arrived = "\n".join(value for part in formats.objects(sent) for value in part.values() if isinstance(value, str))
    if lost := [text for text in essentials(asked) if text.strip() not in arrived]:
        return fault(f"a text or a function is lost on the way to {api}", lost[0][:80])
    content = formats.read(recording.api, result.response.events)
    if content.text != strict.TEXT or content.is_error:
        return fault(f"the response from {api} is lost: {result.error}")
    return Outcome(f"accepted as {api}")


def essentials(body: Json) -> list[str]:
    """The texts of the messages, and the names of the functions."""
    history = body.get("messages") or body.get("contents") or body.get("input") or []
    history = [{"role": "user", "content": history}] if isinstance(history, str) else history
    history = [*history, {"role": "system", "content": body.get("system") or body.get("instructions")}]
    spoken = [message for message in history if message.get("role") in ("system", "developer", "user", "assistant", "model")]
    parts = [part for message in spoken for part in rules.blocks(message.get("content") or message.get("parts"))]
    functions = [part["name"] for part in formats.objects(body.get("tools")) if isinstance(part.get("name"), str) and "description" in part]
    if re.search(r'(?i)"none"|allowed', json.dumps([body.get("tool_choice"), body.get("toolConfig")])):
        functions = []  # Those that the model must not call may be left out.
    return [part["text"] for part in parts if part.get("text") and not part.get("thought")] + [name[:32] for name in functions]


def question(api: str, model: str, is_stream: bool) -> Request:
    chat = {"messages": [{"role": "user", "content": "Hello"}], "stream": is_stream}
    method = "streamGenerateContent?alt=sse" if is_stream else "generateContent"
    path, body = {
        "chat": ("/v1/chat/completions", chat | ({"stream_options": {"include_usage": True}} if is_stream else {})),
        "responses": ("/v1/responses", {"input": "Hello", "stream": is_stream}),
        "messages": ("/v1/messages", chat | {"max_tokens": 4096}),
        "gemini": (f"/v1beta/models/MODEL:{method}", {"contents": [{"role": "user", "parts": [{"text": "Hello"}]}]}),
    }[api]
    return with_model(api, path, {"content-type": "application/json"}, body, model)


def source(recording: Recording, caller: str) -> tuple[Upstream, str] | None:
    """A target that the gateway asks in the recording's format for this caller."""
    own = Upstream(recording.upstream, recording.protocol, recording.api == "chat")
    if recording.api == "invoke" and caller == "messages" and "claude" in recording.model and "messages" in recording.request.json:
        return own, recording.model
    if recording.api == caller or recording.api not in TARGETS:
        return None
    if recording.api == "responses":
        return OPENAI, "gpt-5.3-codex"
    return own, "amazon.nova-pro-v1:0" if (recording.api, caller) == ("converse", "messages") else recording.model


def responses(gateway: Gateway, recordings: list[Recording]) -> Outcomes:
    cases = [(recording, caller, *target) for recording in recordings for caller in CALLERS if (target := source(recording, caller))]
    gateway.serve({upstream for _, _, upstream, _ in cases})
    for recording, caller, upstream, model in cases:
        response = recording.response
        if response.status == 200 and response.body.startswith(b"["):  # The gateway asks Gemini for server-sent events.
            response = strict.server_sent(response.events)
        outcome = check_response(recording, gateway.send(upstream, question(caller, model, recording.request.is_stream), response), caller)
        if outcome.is_fault and re.search(NEVER_ASKED, f"{outcome.cause} {outcome.detail}") and asks_for_more(recording):
            outcome = Outcome(
                "not compared: a provider's tool, an image or a background job, which no translated request asks for", outcome.cause
            )
        yield recording, outcome._replace(detail=f"for {caller} {outcome.detail}")


def asks_for_more(recording: Recording) -> bool:
    return bool(re.search(f'{PROVIDER_TOOLS}|{MEDIA_OUTPUT}|"background": true', evidence(recording)))


def check_response(recording: Recording, result: Result, caller: str) -> Outcome:
    if not result.forwarded or strict.api_of(result.forwarded) != recording.api:
        return fault(f"not asked as {recording.api}: {result.error}")
    said, heard = recording.content, formats.read(caller, result.response.events)
    if recording.is_error:
        return Outcome("an error stays one") if heard.is_error else fault("an error is lost")
    if heard.is_error and re.search(rb'"(UNEXPECTED_TOOL|MALFORMED_FUNCTION)_CALL"', recording.response.body):
        return Outcome("Gemini's failed call becomes an error")
    if heard.is_error or result.response.status != 200:
        return fault(f"failed: {result.error}")
    if heard.text != said.text:
        return fault(f"the text of {recording.api} changed", f"{heard.text[-80:]!r}, not {said.text[-80:]!r}")
    # A caller of Gemini gets it only if it asks.
    if recording.api in ("chat", "messages") and caller != "gemini" and heard.reasoning != said.reasoning:
        return fault(f"the reasoning of {recording.api} changed", f"{heard.reasoning[-80:]!r}, not {said.reasoning[-80:]!r}")
    if heard.parsed_calls() != said.parsed_calls():
        return fault(f"the calls of {recording.api} changed", f"{heard.parsed_calls()}, not {said.parsed_calls()}")
    if recording.api == "messages" and b'"compaction"' in recording.response.body and heard.tokens() > said.tokens():
        return Outcome("the usage includes a compaction, which Anthropic bills but lists apart")
    if any(said.tokens()) and heard.tokens() != said.tokens():
        return fault(f"the usage of {recording.api} changed", f"{heard.tokens()}, not {said.tokens()}")
    return Outcome(f"text, calls and usage reach a caller of {caller}")
