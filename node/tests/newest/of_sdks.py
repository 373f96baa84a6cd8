"""The members, tools, tiers and voice messages in the SDKs of OpenAI, Anthropic and Google."""

import json
import typing
from collections.abc import Iterator
from enum import Enum
from typing import Any, get_type_hints

import rules
from anthropic.types import beta as anthropic
from google.genai import types as google
from names import ROOT, Kind, Name, literals, some
from openai import types as openai
from openai.types import chat, realtime, responses
from pydantic import BaseModel

FORMATS = "api/formats/llm/src"
CATALOG = "api/catalog/usage.json"
CLASSIFIED = json.loads((ROOT / CATALOG).read_text())

MEMBER = Kind(
    "member",
    "request member",
    f"If it names a model, costs money or holds text, read it in {FORMATS}/prompt.rs. Translate it in api/formats/translate, "
    "and add it to PARAMETERS in node/tests/recorded/rules.py",
)
TOOL = Kind("tool", "hosted tool", f"Count its calls in {FORMATS}/reading/tools.rs if they have a fee, and add it to `tools` in {CATALOG}")
TIER = Kind("tier", "tier", f"Say whose rates it has in `tiers` of {CATALOG}")
USAGE = Kind("usage", "usage member", f"Read it in {FORMATS}/reading/usage.rs if it costs money, and add it to `members` in {CATALOG}")
VOICE = Kind("voice", "voice message", f"Sort it in {FORMATS}/voice/client.rs")


def members(shape: Any) -> dict[str, Any]:
    """The names on the wire, and their types."""
    if issubclass(shape, BaseModel):
        shape.model_rebuild()
        return {field.alias or name: field.annotation for name, field in shape.model_fields.items()}
    return get_type_hints(shape)


def alternatives(annotation: Any) -> Iterator[Any]:
    """The classes and constants within unions and lists."""
    if typing.get_origin(annotation) is typing.Annotated:
        yield from alternatives(annotation.__origin__)
    elif typing.get_origin(annotation):
        for inner in typing.get_args(annotation):
            yield from alternatives(inner)
    elif isinstance(annotation, type) and issubclass(annotation, Enum):
        yield from (each.value for each in annotation)
    else:
        yield annotation


def constants(annotation: Any) -> list[str]:
    return some((each for each in alternatives(annotation) if isinstance(each, str)), f"constants in {annotation}")


def types_of(union: Any) -> list[str]:
    return some((name for shape in alternatives(union) for name in constants(members(shape)["type"])), f"types in {union}")


def nested_members(shape: Any) -> Iterator[str]:
    for name, annotation in members(shape).items():
        yield name
        for inner in alternatives(annotation):
            if isinstance(inner, type) and issubclass(inner, BaseModel):
                yield from nested_members(inner)


REQUESTS = {
    "chat": chat.completion_create_params.CompletionCreateParamsStreaming,
    "responses": responses.response_create_params.ResponseCreateParamsStreaming,
    "messages": anthropic.message_create_params.MessageCreateParamsStreaming,
}
USAGES = {
    "Chat": openai.CompletionUsage,
    "Responses": responses.ResponseUsage,
    "Realtime": realtime.RealtimeResponseUsage,
    "Messages": anthropic.BetaUsage,
    "Gemini": google.GenerateContentResponseUsageMetadata,
    "Gemini Live": google.UsageMetadata,
}


def request_members() -> Iterator[Name]:
    for api, shape in REQUESTS.items():
        for name in some(members(shape), f"members of {api}"):
            yield Name(MEMBER, name, api, name in rules.PARAMETERS[api].split())

    # Google's SDK mixes the top of a request with its `generationConfig`.
    listed = literals(f"{FORMATS}/prompt.rs", "api/formats/translate/src/**/*.rs") | set(rules.PARAMETERS["gemini"].split())
    for name in some(members(google.GenerateContentConfig), "members of Gemini"):
        yield Name(MEMBER, name, "gemini", name in listed)


def tools() -> Iterator[Name]:
    # The source names those that the caller runs.
    listed = {*CLASSIFIED["tools"], *(name.rstrip("_") for name in literals(f"{FORMATS}/prompt/tools.rs"))}
    offered = {
        "Responses": types_of(responses.ToolParam),
        "Messages": types_of(anthropic.BetaToolUnionParam),
        "Gemini": some(members(google.Tool), "tools of Gemini"),
    }
    for origin, names in offered.items():
        for name in {name.rstrip("_0123456789") for name in names}:
            yield Name(TOOL, name, origin, name in listed)


def tiers() -> Iterator[Name]:
    listed = {prefix + name for names in CLASSIFIED["tiers"].values() for name in names for prefix in ("", "on_demand_")}
    shapes = REQUESTS | USAGES | {"Chat's response": chat.ChatCompletion, "Responses' response": responses.Response}
    for origin, shape in (shapes | {"gemini": google.GenerateContentConfig}).items():
        for member, annotation in members(shape).items():
            if member in ("service_tier", "serviceTier", "trafficType", "speed"):
                yield from (Name(TIER, name, origin, name.lower() in listed) for name in constants(annotation))


def usage_members() -> Iterator[Name]:
    listed = CLASSIFIED["members"]
    for origin, shape in USAGES.items():
        yield from (Name(USAGE, name, origin, name in listed) for name in some(nested_members(shape), f"usage of {origin}"))


def voice_messages() -> Iterator[Name]:
    listed = literals(f"{FORMATS}/voice/*.rs", f"{FORMATS}/*/voice.rs")
    offered = {
        "Realtime": types_of(realtime.RealtimeClientEvent),
        "Gemini Live": [*members(google.LiveClientMessage), *members(google.LiveClientRealtimeInput)],
    }
    for origin, names in offered.items():
        yield from (Name(VOICE, name, origin, name in listed) for name in names)


def names() -> Iterator[Name]:
    for found in (request_members, tools, tiers, usage_members, voice_messages):
        yield from found()
