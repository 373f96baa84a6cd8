"""What became of a request. Only the causes that the passes and this file name are accepted, and any other is a fault."""

import json
import re
from typing import NamedTuple

from gateway import Result
from recordings import Recording


class Outcome(NamedTuple):
    cause: str
    detail: str = ""
    is_fault: bool = False


def fault(cause: str, detail: object = "") -> Outcome:
    return Outcome(cause, str(detail), True)


PROVIDER_TOOLS = (
    r"web_search|web_fetch|x_search|browser_search|code_?[eE]xecution|code_interpreter|file_?[sS]earch|image_generation|google_?[sSmM]"
    r"|url_?[cC]ontext|computer|memory_2|bash_2|text_editor|advisor|mcp|compact|container|systemTool|tool_search|openrouter:"
)
MEDIA_OUTPUT = r'(?i:modalities": \[[^]]*(image|audio))|-image|/images/'
FILES = r'"((document|file|video)(_url)?|input_file|file_id|file_?[dD]ata|inline_?[dD]ata|input_audio|audio|s3Location)"'
STORED = r'"(previous_response_id|cachedContent|item_reference|encrypted_content|preset)"'

# The refusals that the manual documents: a cause, a pattern of the gateway's error, and one that the request must bear out.
REFUSALS = [
    ("a translated response in the background", r"`background` can't be translated", r'"background": true'),
    ("a conversation that wasn't created through the gateway", r"`conversation` must be an ID from", r'"conversation"'),
    ("a second model, which policies wouldn't see", r"an advisor|`(models|fallbacks)` isn't supported", r'advisor|"(models|fallbacks)"'),
    ("a guard can't read tokens", r"^GUARD_DENIED .*(tokens|[lL]ogprobs)", r'[lL]ogprobs|ai21\.j2|"(prompt|input)": \[+\d'),
    ("a token to embed that OpenAI's vocabulary lacks", r"tokens of cl100k_base", r'"input": \[[\d, \[\]]*\b10[1-9]\d{3}\b'),
    (
        "a model that runs tools or other models has no bound",
        r"^UNBOUNDED .*(by itself|reasoning.mode)",
        r'compound|research|:online|openrouter/|router"|sonar|-search|multi-agent|"mode": "pro"',
    ),
    ("a model that ignores the maximum has no known limit", r"^UNBOUNDED .*no known limit", r"grok|qw[eq]|-image"),
    ("a provider's tool has no bound", r"^UNBOUNDED", PROVIDER_TOOLS),
    ("images or audio as output have no bound", r"^UNBOUNDED", MEDIA_OUTPUT),
    ("no context window bounds the cost of this file", r"^UNBOUNDED .*(context window|to read it)", FILES),
    ("stored content has no bound", r"^UNBOUNDED", STORED),
    ("invoke, reranking and predictions have no bound", r"^UNBOUNDED", r'^\S*/(invoke|rerank)|"prediction"'),
    ("only its provider has this tool", rf"`(tools\.)?(?!tool_search)({PROVIDER_TOOLS}).*` can't be translated", PROVIDER_TOOLS),
    (
        "only its provider has this tool",
        r"`(tools|plugins)` can't be translated",
        r'"type": "(openrouter:|browser_search|code_interpreter)|"plugins"',
    ),
    ("only Gemini has this filter", r"`safetySettings` can't be translated", r'"threshold": "BLOCK_(?!NONE)'),
    ("more than four stop sequences", r"`stop` can't be translated", r'"stop\w*": \[("([^"\\]|\\.)*", ){4}'),
    ("images or audio as output", r"`(responseModalities|speechConfig|modalities|audio)` can't be translated", MEDIA_OUTPUT),
    ("a function's result for a call of `tool_search`", r"result of a tool call that isn't there", r'"tool_search_call"'),
    ("only its provider has the stored content", r"^PREVIOUS_RESPONSE_NOT_FOUND|`(cachedContent|item_reference)`", STORED),
    ("the target doesn't fetch an image's URL", r"isn't fetched", r'"(https?|gs)://'),
    (
        "a file by ID or URL, audio or video",
        r"`(document|image|file|inlineData|input_audio|audio|video)\w*` can't be translated",
        r'"file_(id|url)"|"(https?|gs)://|(audio|video)/|"input_audio"',
    ),
    ("an inline document that isn't a PDF", r"`(document|file|inlineData)\w*` can't be translated", r"text/\w|application/(?!pdf|json)"),
    (
        "several choices, `logprobs` or the provider's moderation",
        r"`(n|candidateCount|\w*[lL]ogprobs|moderation|modelArmorConfig)` can't be translated",
        r'"(n|candidateCount)": [2-9]|[lL]ogprobs|"moderation"|modelArmor',
    ),
]


def evidence(recording: Recording) -> str:
    return f"{recording.request.path} {json.dumps(recording.request.json)}"


def refusal(recording: Recording, result: Result) -> Outcome:
    for cause, error, request in REFUSALS:
        if re.search(error, result.error) and re.search(request, evidence(recording)):
            return Outcome(f"refused: {cause}", result.error)
    return fault("refused: " + re.sub(r"\[\d+]", "[]", result.error.replace(recording.model or "MODEL", "MODEL")))
