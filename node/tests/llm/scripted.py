"""Providers whose models follow a script. They check the order of a whole history, and take back only what they have signed."""

import base64
import json
import re
import uuid
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any, NamedTuple

from formats import objects
from provider import Provider, Refusal, json_response, reasons, signatures, tool_results
from recordings import Request, Response
from replies import Call, Reply
from rules import Found, Json, blocks, violations

SUMMARY = "The work so far went well."
# Each agent's request for a summary, and the gateway's.
WANTS_SUMMARY = r"detailed summary of|CONTEXT CHECKPOINT|<state_snapshot>|anchored summary|Summarize this conversation"
# Google takes these in place of a signature.
UNSIGNED = ["skip_thought_signature_validator", base64.b64encode(b"skip_thought_signature_validator").decode()]
# OpenAI encrypts what its models write to other agents (openai/codex#26210). The mock puts this before it.
CIPHER = "gAAAA" * 20
TOO_LONG = {
    "responses": "Your input exceeds the context window of this model.",
    "chat": "This model's maximum context length is 131072 tokens.",
    "gemini": "The input token count (1100000) exceeds the maximum number of tokens allowed (1048576).",
    "messages": "prompt is too long: 210000 tokens > 200000 maximum",
    "converse": "Input Tokens Exceeded: Number of input tokens exceeds maximum length.",
}


class Step(NamedTuple):
    tool: str
    arguments: Json


@dataclass
class Task:
    """A model that is told `prompt` makes these calls, and then says `answer`."""

    steps: list[Step]
    # What the response with the first call reports.
    input_tokens: int = 100
    # Whether the provider refuses it until the history has a summary.
    is_too_long: bool = False
    prompt: str = field(default_factory=lambda: f"TASK{uuid.uuid4().hex[:12]}")
    answer: str = field(default_factory=lambda: f"ANSWER{uuid.uuid4().hex[:12]}")
    # The provider that has answered, and the history that it got.
    provider: str = ""
    history: list[Json] = field(default_factory=list)


# By their prompts.
TASKS: dict[str, Task] = {}


class Scripted(Provider):
    def __init__(self, name: str, calls: dict[str, Json]) -> None:
        super().__init__(name, calls)
        # The IDs of the calls that followed reasoning.
        self.signed: list[str] = []

    def respond(self, request: Request) -> Response:
        if re.search(r"count[_-]?tokens", request.path, re.IGNORECASE):
            return json_response(200, dict.fromkeys(["input_tokens", "inputTokens", "totalTokens"], len(request.body) // 4))
        if request.path.partition("?")[0].endswith("/models"):
            return json_response(200, {"data": [], "models": []})
        try:
            return super().respond(request)
        except OverflowError as error:
            return json_response(400, {"message": str(error)} if self.name == "bedrock" else {"error": {"message": str(error)}})

    def reply(self, api: str, model: str, body: Json) -> Reply:
        history = body.get("messages") or body.get("input") or body["contents"]
        # Claude's signatures are valid on all of its platforms, unlike Gemini's (BerriAI/litellm#32140).
        signature = base64.b64encode(("claude" if "claude" in model else self.name).encode() * 30).decode()
        reply = Reply(model, reasons(api, model, body), signature=signature)
        # Codex sends this to OpenAI, whose SDK lacks it.
        known = body | {"client_metadata": None}
        if broken := [*violations(self.name, api, model, known), *disorder(self.name, api, history), *self.unsigned(api, reply, history)]:
            raise Refusal("; ".join(sorted(set(broken))))
        said = [message for message in history if message.get("role") == "user" or message.get("type") == "agent_message"]
        prompts = re.findall(r"TASK\w{12}", json.dumps([each for each in history if each in said or SUMMARY in json.dumps(each)]))
        tools = offered([body.get("tools"), body.get("toolConfig"), [item.get("tools") for item in history]])
        if said and re.search(WANTS_SUMMARY, last_text(said[-1])) and SUMMARY not in last_text(said[-1]):
            reply.text = f"{SUMMARY} Go on with {list(TASKS)[-1]}."
        elif prompts and tools:
            task = TASKS[prompts[-1]]
            if task.is_too_long and SUMMARY not in json.dumps(history):
                raise OverflowError(TOO_LONG[api])
            self.follow(task, reply, tools, history)
        return reply

    def follow(self, task: Task, reply: Reply, tools: dict[str, Json], history: list[Json]) -> None:
        reply.input_tokens, task.input_tokens = task.input_tokens, 100
        # A fast subagent has answered already.
        if task.steps and task.steps[0].tool == "wait_agent" and re.search(r"ANSWER\w{12}", json.dumps(history[-1])):
            task.steps.pop(0)
        if task.steps:
            step = task.steps.pop(0)
        else:
            reply.text, task.provider, task.history = task.answer, self.name, history
            # Gemini CLI's subagents answer with a call.
            step = Step("complete_task", {"result": {"response": task.answer}})
            if step.tool not in tools:
                return
        if not (tool := tools.get(step.tool)):
            raise Refusal(f"the model has no tool {step.tool}, but {list(tools)}")
        arguments = json.dumps(step.arguments)
        if "$agent_id" in arguments:
            arguments = arguments.replace("$agent_id", re.findall(r"agent_id\W+([\w-]{36})", json.dumps(history))[-1])
        if self.name == "openai" and any(each.get("encrypted") for each in objects(tool)):
            arguments = json.dumps(step.arguments | {"message": CIPHER + step.arguments["message"]})
        reply.call = Call(uuid.uuid4().hex[:9], tool["name"], json.loads(arguments), tool.get("namespace"), tool.get("type") == "custom")
        if reply.reasons:
            self.signed.append(reply.call.id)

    def unsigned(self, api: str, reply: Reply, history: list[Json]) -> Found:
        sent = {each for each in signatures(history) if not (self.name == "openai" and each.startswith(CIPHER))}
        if sent - {reply.signature, *(UNSIGNED if api == "gemini" else [])}:
            yield "a signature or encrypted content is not this provider's"
        # Gemini's calls have no IDs.
        answers_own_call = any(tool_results(history[-1])) and (api == "gemini" or any(it in json.dumps(history[-1]) for it in self.signed))
        if api != "chat" and answers_own_call and reply.signature not in signatures(history[-4:]):
            yield "the signature of the reasoning did not come back"


def last_text(message: Json) -> str:
    # In Converse, a cache mark is a block of its own, which the model doesn't see.
    content = [block for block in blocks(message.get("content") or message.get("parts")) if "cachePoint" not in block]
    return content[-1].get("text", "")


def offered(definitions: Any) -> dict[str, Json]:
    """The tools, by their names without a namespace."""
    named = [each for each in objects(definitions) if isinstance(each.get("name"), str)]
    nested = [tool | {"namespace": each["name"]} for each in named for tool in each.get("tools", [])]
    return {tool["name"].rpartition("__")[2]: tool for tool in named + nested}


def images(history: list[Json]) -> Iterator[str]:
    """The data of those that a model sees as images."""
    for each in objects(history):
        if url := each.get("image_url"):
            yield (url if isinstance(url, str) else url["url"]).partition(",")[2]
        elif each.get("media_type") or each.get("mimeType") or "bytes" in each:
            yield each.get("data") or each["bytes"]


def disorder(provider: str, api: str, history: list[Json]) -> Found:
    """The rules for the order of messages that LiteLLM follows in prompt_templates/factory.py."""
    if api == "responses":
        yield from items(provider, history)
        return
    if history[-1].get("role") in ("assistant", "model"):
        yield "the last message is the model's"
    if api == "chat":
        waiting: set[str] = set()
        for before, message in pairwise([{"role": "system"}, *history]):
            if (message["role"] == "tool") != bool(waiting):
                yield "results don't follow their calls"
            if provider == "mistral" and before["role"] == "tool" and message["role"] in ("user", "system"):
                yield "only the assistant may follow a result"
            if provider == "deepseek" and message["role"] == "assistant" and "reasoning_content" not in message:  # openclaw/openclaw#73417
                yield "a message lacks reasoning_content"
            waiting = waiting - {message.get("tool_call_id")} | {call["id"] for call in message.get("tool_calls") or []}
        return
    kinds = [[{part.get("type"), *part} for part in blocks(each.get("content") or each.get("parts"))] for each in history]
    for before, parts in pairwise([[], *kinds]):
        calls = sum(bool(kind & {"tool_use", "toolUse", "functionCall"}) for kind in before)
        results = [bool(kind & {"tool_result", "toolResult", "functionResponse"}) for kind in parts]
        if sum(results) != calls or not all(results[:calls]):
            yield "results don't follow their calls"
    if any(not parts and message.get("role") != "system" for parts, message in zip(kinds, history, strict=True)):
        yield "a message is empty"
    if api == "converse" and any(one["role"] == other["role"] for one, other in pairwise(history)):
        yield "roles don't alternate"


def items(provider: str, history: list[Json]) -> Found:
    for item in history:
        kind = item.get("type")
        # deepseek-ai/awesome-deepseek-agent#392; Wei-Shaw/sub2api#7285
        if provider == "deepseek" and kind in ("agent_message", "additional_tools"):
            yield f"the model would not get the {kind}"
        if provider == "openai" and kind == "reasoning" and not item.get("encrypted_content"):
            yield "reasoning is neither stored nor encrypted"
        if len(item.get("id") or "") > 64 or len(item.get("call_id") or "") > 64:
            yield "an ID has more than 64 characters"
