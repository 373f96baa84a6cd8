"""Claude Code and Codex on their default models, at a node whose catalog is older than those. `agents/run` runs this."""

import json
import os
import tempfile
import threading
import unittest
from pathlib import Path

import old_catalog
from agent_programs import Agent, ClaudeCode, Codex
from gateway import Gateway, until
from provider import KEY
from replies import Reply
from rules import Json
from scripted import TASKS, Scripted, Task


class Noting(Scripted):
    """It notes the model of each call that it answers."""

    def __init__(self, name: str) -> None:
        super().__init__(name, {})
        self.models: list[str] = []

    def reply(self, api: str, model: str, body: Json) -> Reply:
        self.models.append(model)
        return super().reply(api, model, body)


class ReleaseDay(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory(ignore_cleanup_errors=True)))
        self.catalog = old_catalog.old()
        programs = old_catalog.programs_with(self.catalog, Path(os.environ["PROGRAMS"]), self.folder / "programs")
        self.gateway = self.enterContext(Gateway.start(programs, "http://127.0.0.1:0?service=ai.default"))

    def create_provider(self, name: str) -> Noting:
        provider = Noting(name)
        threading.Thread(target=provider.serve_forever, daemon=True).start()
        (self.folder / "key").write_text(KEY)
        self.gateway.control("create", "provider", name, "--url", provider.url, "--secret-file", str(self.folder / "key"))
        return provider

    def converse(self, kind: type[Agent], key: str) -> None:
        agent = kind(Path(tempfile.mkdtemp(dir=self.folder)), f"http://127.0.0.1:{self.gateway.ports['http']}", key)
        for _ in range(2):
            task = Task([])
            TASKS[task.prompt] = task
            self.assertIn(task.answer, agent.say("", task.prompt))

    def listed(self, *arguments: str) -> Json:
        return json.loads(self.gateway.control("get", *arguments, "-o", "json"))

    def test_agents_work_under_a_budget_and_each_unknown_is_announced_once(self) -> None:
        providers = [self.create_provider(name) for name in ("anthropic", "openai")]
        key = self.gateway.control("create", "key", "agents", "--service", "ai", "--budget", "100/day", "--expire-in", "1d").strip()
        self.converse(ClaudeCode, key)
        self.converse(Codex, key)

        unknown = set()
        for provider in providers:
            self.assertEqual(provider.refusals, [])
            self.assertNotIn(provider.models[-1], self.catalog, "the catalog isn't older than the agent")
            unknown |= set(provider.models) - self.catalog.keys()

        def announced() -> list[Json]:
            events = self.listed("events", "--type", "PRICE_UNKNOWN")["items"]
            return events if len(events) >= len(unknown) else []

        events = until("the events", announced)
        print(*(f"{event['title']}: {event['detail']}" for event in events), sep="\n")
        self.assertEqual(sorted(event["title"].split()[1].strip("`") for event in events), sorted(unknown))
        for event in events:
            self.assertRegex(event["detail"], r"at an estimate.*`octeliumctl .*Called by agents")

        calls = sum(len(provider.models) for provider in providers)
        until("the estimated calls", lambda: int(self.listed("usage")["total"].get("estimatedRequests", 0)) == calls)
        until("the Budget's spending", lambda: float(self.listed("budget", "agents")["status"]["total"].get("spent", 0)) > 0)
