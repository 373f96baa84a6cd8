"""Runs coding agents with the settings of docs/src/coding-agents.md, and says how a model calls their tools."""

import json
import os
import socket
import subprocess
from pathlib import Path

from harness import TOOLS
from rules import Json
from scripted import Step

PACKAGES = TOOLS / "agents/node_modules"
# The packages' install scripts, which would choose these programs, aren't run.
PLATFORM = "linux-" + {"x86_64": "x64", "aarch64": "arm64"}[os.uname().machine]


class Agent:
    """One conversation, in a home of its own."""

    # A name that it asks for, whichever model serves it.
    alias = ""

    def __init__(self, home: Path, url: str, key: str) -> None:
        assert [name for _, name in socket.if_nameindex()] == ["lo"], "agents may reach only loopback: use agents/run"
        self.home, self.project, self.url, self.key = home, home / "project", url, key
        self.environment = {"HOME": str(home), "TMPDIR": str(home), "PATH": f"{TOOLS}/node/bin:/usr/bin:/bin", "GW_KEY": key}
        self.has_begun = False
        subprocess.run(["git", "init", "--quiet", self.project], env=self.environment, check=True)

    def say(self, model: str, prompt: str) -> str:
        command = self.prepare(model)
        done = subprocess.run(command, input=prompt, cwd=self.project, env=self.environment, capture_output=True, text=True, timeout=600)
        assert done.returncode == 0, done.stdout + done.stderr
        self.has_begun = True
        return done.stdout + done.stderr

    def configure(self, path: str, settings: Json) -> None:
        (self.home / path).parent.mkdir(parents=True, exist_ok=True)
        (self.home / path).write_text(json.dumps(settings))

    def prepare(self, model: str) -> list[str | Path]:
        """Returns the command of the next turn. Without a model, Claude Code and Codex use their defaults."""
        raise NotImplementedError

    def read(self, name: str) -> Step:
        raise NotImplementedError

    def view(self, name: str) -> Step:
        return self.read(name)

    def delegate(self, task: str) -> list[Step]:
        raise NotImplementedError


class ClaudeCode(Agent):
    def prepare(self, model: str) -> list[str | Path]:
        self.environment |= {"ANTHROPIC_BASE_URL": self.url, "ANTHROPIC_AUTH_TOKEN": self.key}
        self.environment |= {"ANTHROPIC_DEFAULT_HAIKU_MODEL": model} if model else {}
        self.environment |= {"DISABLE_TELEMETRY": "1", "DISABLE_ERROR_REPORTING": "1", "DISABLE_AUTOUPDATER": "1"}
        choice = ["--model", model] if model else []
        return [PACKAGES / f"@anthropic-ai/claude-code-{PLATFORM}/claude", *choice, "--print", *["--continue"] * self.has_begun]

    def read(self, name: str) -> Step:
        return Step("Read", {"file_path": name})

    def delegate(self, task: str) -> list[Step]:
        return [Step("Agent", {"description": "Help", "prompt": task, "subagent_type": "general-purpose", "run_in_background": False})]


class Codex(Agent):
    """With a model that it doesn't know."""

    provider = "gw"

    def prepare(self, model: str) -> list[str | Path]:
        provider = f'model_providers.gw={{name="{self.provider}",base_url="{self.url}/v1",env_key="GW_KEY"}}'
        settings = ["-c", "model_provider=gw", "-c", provider, "-c", "analytics.enabled=false"]
        choice = ["-m", self.alias or model] if model else []
        return [PACKAGES / ".bin/codex", *choice, *settings, "exec", *["resume", "--last", "-"] * self.has_begun]

    def read(self, name: str) -> Step:
        return Step("exec_command", {"cmd": f"cat {name}"})

    def view(self, name: str) -> Step:
        return Step("view_image", {"path": name})

    def delegate(self, task: str) -> list[Step]:
        return [Step("spawn_agent", {"message": task}), Step("wait_agent", {"targets": ["$agent_id"], "timeout_ms": 600_000})]


class CodexForGpt(Codex):
    """With a name of OpenAI's, it runs its tools from JavaScript and has items for agents' messages."""

    alias = "gpt-5.6-sol"
    # It then leaves compaction to the server.
    provider = "OpenAI"

    def read(self, name: str) -> Step:
        return Step("exec", {"input": f'text(await tools.exec_command({{cmd: "cat {name}"}}))'})

    def view(self, name: str) -> Step:
        return Step("exec", {"input": f'image(await tools.view_image({{path: "{name}"}}))'})

    def delegate(self, task: str) -> list[Step]:
        return [Step("spawn_agent", {"task_name": task.lower(), "message": task}), Step("wait_agent", {"timeout_ms": 600_000})]


class GeminiCli(Agent):
    alias = "gemini-*"

    def prepare(self, model: str) -> list[str | Path]:
        self.environment |= {"GOOGLE_GEMINI_BASE_URL": self.url, "GEMINI_API_KEY": self.key}
        settings = {"security": {"auth": {"selectedType": "gemini-api-key"}}, "privacy": {"usageStatisticsEnabled": False}}
        self.configure(".gemini/settings.json", settings)
        return [PACKAGES / ".bin/gemini", "-m", model, "--skip-trust", *["--resume", "latest"] * self.has_begun]

    def read(self, name: str) -> Step:
        return Step("read_file", {"file_path": name})

    def delegate(self, task: str) -> list[Step]:
        return [Step("invoke_agent", {"agent_name": "generalist", "prompt": task})]


class Opencode(Agent):
    def __init__(self, home: Path, url: str, key: str) -> None:
        super().__init__(home, url, key)
        self.models: Json = {}
        self.environment |= {"OPENCODE_DISABLE_MODELS_FETCH": "1", "OPENCODE_DISABLE_AUTOUPDATE": "1"}

    def prepare(self, model: str) -> list[str | Path]:
        self.models[model] = {"limit": {"context": 200_000, "output": 32_000}, "modalities": {"input": ["text", "image"]}}
        provider = {"npm": "@ai-sdk/anthropic", "options": {"baseURL": self.url, "apiKey": "{env:GW_KEY}"}, "models": self.models}
        self.configure(".config/opencode/opencode.json", {"provider": {"gw": provider}, "model": f"gw/{model}"})
        return [PACKAGES / f"opencode-{PLATFORM}/bin/opencode", "run", "--model", f"gw/{model}", *["--continue"] * self.has_begun]

    def read(self, name: str) -> Step:
        return Step("read", {"filePath": name})

    def delegate(self, task: str) -> list[Step]:
        return [Step("task", {"description": "Help", "prompt": task, "subagent_type": "general"})]
