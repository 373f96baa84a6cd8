"""Files and batches with the official SDKs, run by node/tests/system/llm.rs.

Each scenario runs against a mock account, and through the gateway against another. The results must be equal, apart from IDs.
"""

import contextlib
import io
import json
import os
import re
import unittest
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import anthropic
import openai
from sdks import SETUP

ID = re.compile(r"\b(file-|file_|batch_|msgbatch_|msg_|resp_)[\w-]{20,}")
TEXTS = ["café", "fail", "two\nlines"]
PDF = b"%PDF\xff\x00\r\n--\r\n"


def body(model: str, text: str) -> Any:
    return {"model": model, "max_tokens": 20, "messages": [{"role": "user", "content": text}]}


def requests(model: str, url: str) -> bytes:
    lines = ({"custom_id": f"r{index}", "method": "POST", "url": url, "body": body(model, text)} for index, text in enumerate(TEXTS))
    return "".join(json.dumps(line) + "\n" for line in lines).encode()


def failure(call: Callable[[str], Any], argument: str) -> int:
    try:
        call(argument)
    except (openai.APIStatusError, anthropic.APIStatusError) as error:
        return error.status_code
    raise AssertionError("the call succeeded")


def with_openai(client: openai.OpenAI, url: Any) -> Iterator[Any]:
    yield (document := client.files.create(file=('é; "報告".pdf', PDF), purpose="user_data"))
    yield client.files.content(document.id).content.hex()
    yield (file := client.files.create(file=("in.jsonl", requests("gpt-5-mini", url)), purpose="batch"))
    yield client.files.wait_for_processing(file.id)
    yield client.files.content(file.id).text
    for number in range(3):
        yield (batch := client.batches.create(input_file_id=file.id, endpoint=url, completion_window="24h", metadata={"n": str(number)}))
        yield (batch := client.batches.retrieve(batch.id))
    for result in batch.output_file_id, batch.error_file_id:
        assert result
        yield client.files.retrieve(result)
        yield client.files.content(result).text
    yield failure(client.batches.cancel, batch.id)
    yield list(client.batches.list(limit=2))
    yield list(client.files.list(purpose="batch"))
    yield [item.purpose for item in client.files.list(limit=3, order="asc")]
    yield [client.files.delete(item.id).deleted for item in list(client.files.list())]
    yield failure(client.files.retrieve, file.id)
    yield list(client.files.list())


def with_anthropic(client: anthropic.Anthropic) -> Iterator[Any]:
    for files in client.files, client.beta.files, client.files:
        yield (file := files.upload(file=("é; a.pdf", PDF, "application/pdf")))
        yield files.retrieve_metadata(file.id)
        yield files.download(file.id).read().hex()
    yield list(client.files.list(limit=2))
    yield client.files.delete(file.id)
    yield failure(client.files.retrieve_metadata, file.id)
    items: Any = [{"custom_id": f"r{index}", "params": body("claude-sonnet-5", text)} for index, text in enumerate(TEXTS)]
    for batches in client.messages.batches, client.beta.messages.batches, client.messages.batches:
        yield (batch := batches.create(requests=items))
        yield batches.retrieve(batch.id)
        yield list(batches.results(batch.id))
    yield (listed := list(batches.list(limit=2)))
    yield list(batches.list(limit=1, before_id=listed[-1].id))
    yield failure(batches.cancel, batch.id)
    yield batches.delete(batch.id)
    yield failure(batches.retrieve, batch.id)


class Batches(unittest.TestCase):
    maxDiff = None

    def compare(self, vendor: str, scenario: Callable[[str, str], Iterator[Any]]) -> None:
        def run(name: str) -> str:
            url, key = SETUP[name]["url"], SETUP[name]["key"]
            return json.dumps(list(scenario(url, key)), default=lambda model: model.to_dict(mode="json"), indent=1).replace(url, "")

        def numbered(text: str) -> list[str]:
            numbers: dict[str, int] = {}
            return ID.sub(lambda found: f"{found[1]}{numbers.setdefault(found[0], len(numbers))}", text).splitlines()

        direct, through = run(vendor), run("gateway")
        self.assertNotRegex(through, r"(file.|batch_)Raw0")
        self.assertEqual(numbered(direct), numbered(through))

    def test_anthropic(self) -> None:
        self.compare("Anthropic", lambda url, key: with_anthropic(anthropic.Anthropic(base_url=url, api_key=key)))

    def test_azure(self) -> None:
        def scenario(url: str, key: str) -> Iterator[Any]:
            return with_openai(openai.AzureOpenAI(azure_endpoint=url, api_key=key, api_version="2024-10-21"), "/chat/completions")

        self.compare("OpenAi", scenario)

    def test_openai(self) -> None:
        self.compare("OpenAi", lambda url, key: with_openai(openai.OpenAI(base_url=url + "/v1", api_key=key), "/v1/chat/completions"))

    def test_the_manual(self) -> None:
        page = (Path(__file__).resolve().parents[3] / "docs/src/batches.md").read_text()
        os.environ.update(OPENAI_BASE_URL=SETUP["manual"]["url"] + "/v1", OPENAI_API_KEY=SETUP["manual"]["key"])
        with contextlib.redirect_stdout(io.StringIO()) as output:
            exec(page.split("```python\n")[1].split("```")[0], {})
        self.assertEqual(json.loads(output.getvalue())["response"]["body"]["model"], "gpt-5.4-mini")


if __name__ == "__main__":
    unittest.main()
