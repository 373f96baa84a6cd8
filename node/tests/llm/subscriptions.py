"""Claude Code and Codex with dummy log-ins of their own, at providers with `fromCaller`. `agents/run` runs this."""

import base64
import json
import os
import re
import subprocess
import tempfile
import unittest
from datetime import UTC, datetime
from pathlib import Path

from agent_programs import Agent, ClaudeCode, Codex
from gateway import DOMAIN, Gateway, resource
from recordings import Request, Response
from replies import FORMATS, Reply
from strict import stream

TOKEN = "sk-ant-oat01-dummy-token-of-a-subscription"
ANSWER = "Hello from your seat."
# These describe one hop.
OF_TRANSPORT = {"host", "connection", "accept-encoding"}


def without_ids(text: str) -> str:
    return re.sub(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "ID", text)


class Subscriptions(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.gateway = cls.enterClassContext(Gateway.start(Path(os.environ["PROGRAMS"]), "https://127.0.0.1:443"))
        cls.provider = f"http://127.0.0.1:{cls.gateway.mock.server_address[1]}"

    def install(self, kind: type[Agent], provider: str, path: str = "") -> Agent:
        """An agent, and a Service that records all that it can."""
        llm = {"providers": [{"type": provider, "url": self.provider + path, "fromCaller": True}], "recordContent": True}
        llm["visibility"] = {"includeAllRequestHeaders": True}
        allow = {"users": ["caller"]}
        self.gateway.apply([resource("Service", "ai", {"mode": "LLM", "isPublic": True, "allow": allow, "config": {"llm": llm}})])
        self.calls: list[Request] = []
        self.gateway.mock.respond = self.respond
        return kind(Path(self.enterContext(tempfile.TemporaryDirectory(ignore_cleanup_errors=True))), self.provider, "")

    def respond(self, request: Request) -> Response:
        api = request.path.partition("?")[0].rpartition("/")[2]
        if api not in FORMATS:
            return Response(404, {}, b"")
        self.calls.append(request)
        response = stream(api, FORMATS[api](Reply(request.json["model"], reasons=False, text=ANSWER))[1])
        # ChatGPT's backend streams without a `Content-Type`.
        return Response(200, {}, response.body) if request.path.startswith("/backend-api/") else response

    def ask(self, agent: Agent, command: list[str | Path]) -> Request:
        done = subprocess.run(command, input="Hello", cwd=agent.project, env=agent.environment, capture_output=True, text=True, timeout=300)
        self.assertIn(ANSWER, done.stdout, done.stderr)
        return self.calls[-1]

    def ask_in_task(self, agent: Agent, command: list[str | Path]) -> Request:
        agent.environment |= {"OCTELIUM_DOMAIN": DOMAIN, "OCTELIUM_ACCESS_TOKEN": self.gateway.key}
        agent.environment["OCTELIUM_CA_FILE"] = str(self.gateway.home / "data/ca.pem")
        call = self.ask(agent, [self.gateway.programs / "octeliumctl", "run", "--subscription", "--budget", "1", "--", *command])
        self.assertIn("cdn-loop", call.headers, "it went around the gateway")
        self.assertNotIn("x-octelium-auth", call.headers)
        self.assertEqual(call.headers["authorization"], f"Bearer {TOKEN}")
        self.assertNotIn(TOKEN, self.gateway.control("logs", "-o", "json"))
        self.assertEqual([path for path in self.gateway.home.rglob("*") if path.is_file() and TOKEN.encode() in path.read_bytes()], [])
        return call

    def claude_code(self) -> tuple[Agent, list[str | Path]]:
        agent = self.install(ClaudeCode, "ANTHROPIC")
        command = agent.prepare("claude-sonnet-5")
        del agent.environment["ANTHROPIC_AUTH_TOKEN"]
        return agent, command

    def test_the_provider_gets_what_claude_code_sends_directly(self) -> None:
        agent, command = self.claude_code()
        agent.environment["CLAUDE_CODE_OAUTH_TOKEN"] = TOKEN
        direct = self.ask(agent, command)
        through = self.ask_in_task(agent, command)
        self.assertEqual(without_ids(through.body.decode()), without_ids(direct.body.decode()))
        self.assertEqual(through.path, direct.path)
        for name in direct.headers.keys() - OF_TRANSPORT:
            self.assertEqual(without_ids(through.headers.get(name, "")), without_ids(direct.headers[name]), name)

    def test_claude_code_keeps_its_saved_login(self) -> None:
        agent, command = self.claude_code()
        login = {"accessToken": TOKEN, "expiresAt": 2**43, "scopes": ["user:inference"], "subscriptionType": "max"}
        agent.configure(".claude/.credentials.json", {"claudeAiOauth": login})
        self.ask_in_task(agent, command)

        agent.configure(".claude/settings.json", {"env": {"ANTHROPIC_BASE_URL": self.provider}})
        with self.assertRaisesRegex(AssertionError, "remove `ANTHROPIC_BASE_URL`"):
            self.ask_in_task(agent, command)

    def test_codex_keeps_its_saved_login(self) -> None:
        agent = self.install(Codex, "OPENAI", "/backend-api/codex")
        claims = {"https://api.openai.com/auth": {"chatgpt_account_id": "account", "chatgpt_plan_type": "plus"}}
        identity = "e30." + base64.urlsafe_b64encode(json.dumps(claims).encode()).decode().rstrip("=") + ".e30"
        tokens = {"id_token": identity, "access_token": TOKEN, "refresh_token": "none", "account_id": "account"}
        agent.configure(".codex/auth.json", {"tokens": tokens, "last_refresh": datetime.now(UTC).isoformat()})
        (agent.home / ".codex/config.toml").write_text(f'chatgpt_base_url = "{self.provider}"\nanalytics.enabled = false')
        call = self.ask_in_task(agent, [agent.prepare("")[0], "exec", "-m", "gpt-5.6"])
        self.assertEqual((call.path, call.headers["chatgpt-account-id"]), ("/backend-api/codex/responses", "account"))
        self.assertEqual(len(self.calls), 1, "Codex had to repeat its prompt")
