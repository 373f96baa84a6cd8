"""Loads a folder's `*.jsonl.gz`, in which each line is a POST and its response:

id                                 a name for reports
provider, upstream                 who answered, and the `upstream.url` that an operator would write
api                                chat, responses, completions, embeddings, messages, gemini, gemini-embeddings, converse, invoke,
                                   media (audio, images, reranking), free (counting, moderation) or other (recorded without bodies)
model, path                        what was asked for, at the gateway
requestHeaders, request            the body is text
status, responseHeaders, response  or responseBase64
"""

import base64
import gzip
import json
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import formats
from rules import Json


@dataclass
class Request:
    path: str
    headers: dict[str, str]
    body: bytes
    method: str = "POST"

    @cached_property
    def json(self) -> Json:
        value = formats.parse(self.body)
        return value if isinstance(value, dict) else {}

    @property
    def is_stream(self) -> bool:
        return self.json.get("stream") is True or "stream" in self.path.rpartition("/")[2]


@dataclass
class Response:
    status: int
    headers: dict[str, str]
    body: bytes

    @cached_property
    def events(self) -> list[Json]:
        return formats.events(self.body)


class Recording:
    def __init__(self, line: Json) -> None:
        self.id, self.provider, self.upstream, self.api, self.model = (line[key] for key in ("id", "provider", "upstream", "api", "model"))
        self.request = Request(line["path"], line["requestHeaders"], line["request"].encode())
        body = base64.b64decode(line["responseBase64"]) if "responseBase64" in line else line["response"].encode()
        self.response = Response(line["status"], line["responseHeaders"], body)

    @cached_property
    def content(self) -> formats.Content:
        return formats.read(self.api, self.response.events)

    @property
    def is_error(self) -> bool:
        return self.response.status >= 300 or self.content.is_error

    @property
    def protocol(self) -> str:
        prefixes = {"/v1/messages": "ANTHROPIC", "/v1beta/": "GEMINI", "/v1/models/": "GEMINI", "/model/": "BEDROCK"}
        return next((name for prefix, name in prefixes.items() if self.request.path.startswith(prefix)), "OPENAI")


def load(folder: Path) -> list[Recording]:
    files = sorted(folder.glob("*.jsonl.gz"))
    return [Recording(json.loads(line)) for file in files for line in gzip.decompress(file.read_bytes()).splitlines() if line]
