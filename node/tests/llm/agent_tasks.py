"""Coding agents in the tasks of a person without administrative rights, over TLS with a private CA. `agents/run` runs this."""

import json
import shlex
import subprocess
import sys
import tempfile
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from unittest import mock

from agent_programs import Agent, ClaudeCode, Codex, GeminiCli, Opencode
from gateway import DOMAIN, resource, until
from harness import DEEPSEEK, GPT, SONNET, GatewayCase
from scripted import TASKS, Scripted, Step, Task

MODELS_URL = f"https://ai.{DOMAIN}"
MCP_URL = f"https://tools.{DOMAIN}/mcp"
# Claude Code loads the definition of an MCP tool on demand.
LOAD_TOOL = Step("ToolSearch", {"query": "select:mcp__tools__echo"})


class Tasks(GatewayCase):
    calls = {}
    mock = Scripted
    listeners = GatewayCase.listeners + ",https://127.0.0.1:443"
    # A command that starts `run`.
    launcher: tuple[str | Path, ...] = ()

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.control = cls.gateway.programs / "octeliumctl"
        log, server = cls.gateway.home / "bridge.log", Path(__file__).parents[1] / "mcp/stdio.py"
        command = [cls.control, "mcp", "serve", "--listen", "127.0.0.1:9000", "--", sys.executable, server]
        output = cls.enterClassContext(log.open("w"))
        cls.addClassCleanup(cls.enterClassContext(subprocess.Popen(command, stdout=output, stderr=output)).terminate)
        until("the bridge", lambda: ":9000" in log.read_text())
        tools = {"mode": "MCP", "upstream": "http://127.0.0.1:9000/mcp", "allow": {"users": ["ann", "caller"]}}
        tools["require"] = [
            {"when": 'ctx.request.mcp.tool == "note"', "mark": "private"},
            {"when": 'ctx.request.mcp.tool == "echo"', "marked": ["private"], "approval": {"group": "leads"}},
        ]
        cls.gateway.apply([resource("Group", "leads", {}), resource("User", "ann", {"type": "HUMAN"}), resource("Service", "tools", tools)])
        credential = json.loads(cls.gateway.control("create", "credential", "ann", "--user", "ann", "-o", "json"))
        cls.person = {"OCTELIUM_HOME": str(cls.gateway.home / "ann")}
        command = [cls.control, "login", "--domain", DOMAIN, "--ca-file", cls.gateway.home / "data/ca.pem", "--auth-token", "-"]
        subprocess.run(command, input=credential["authenticationToken"]["authenticationToken"], env=cls.person, text=True, check=True)

    def install(self, kind: type[Agent]) -> Agent:
        """An agent that was set up with a long-lived key."""
        return kind(Path(self.enterContext(tempfile.TemporaryDirectory(ignore_cleanup_errors=True))), MODELS_URL, self.key)

    def start(self, agent: Agent, name: str, limits: list[str], command: list[str | Path]) -> subprocess.Popen[str]:
        words = [self.control, "run", "--name", name, "--for", "2h", "--service", "ai", "--service", "tools", *limits, "--", *command]
        words[:0] = self.launcher
        pipe, environment = subprocess.PIPE, agent.environment | self.person
        run = subprocess.Popen(words, cwd=agent.project, env=environment, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True)
        self.enterContext(run)
        self.addCleanup(run.terminate)
        return run

    def running(self) -> list[str]:
        command = [self.control, "get", "tasks", "-o", "jsonpath={.items[*].grant.name}"]
        return subprocess.check_output(command, env=self.person, text=True).split()

    def tell(self, run: subprocess.Popen[str], task: Task, code: int) -> str:
        TASKS[task.prompt] = task
        output = run.communicate(task.prompt, timeout=600)[0]
        self.assertEqual((run.returncode, task.answer in output), (code, code == 0), output)
        return output

    def use_a_tool(self, run: subprocess.Popen[str], tool: str, *before: Step) -> None:
        output = self.tell(run, Task([*before, Step(tool, {})]), 0)
        self.assertRegex(output, r"other: \d model calls, 1 tool call, \$0\.\d+ of \$5\.00\n$")
        self.assertEqual(self.running(), [])
        # `codex mcp list` looks for OAuth metadata with the saved headers, by GET.
        self.assertNotIn('"POST"', self.gateway.control("logs", "--user", "caller", "-o", "json"), "the saved key was used")

    def claude_code(self, name: str, budget: str, model: str = SONNET) -> subprocess.Popen[str]:
        agent = self.install(ClaudeCode)
        server = {"type": "http", "url": MCP_URL, "headers": {"Authorization": f"Bearer {self.key}"}}
        agent.configure(".claude.json", {"mcpServers": {"tools": server, "saved": server}})
        agent.configure(".claude/settings.json", {"apiKeyHelper": f"echo {self.key}", "env": {"ANTHROPIC_AUTH_TOKEN": self.key}})
        command = [agent.prepare(SONNET)[0], "--print", "--allowedTools", "mcp__tools"]
        return self.start(agent, name, ["--budget", budget, "--model", model, "--tool", "ec*"], command)

    def codex(self, name: str, budget: str) -> subprocess.Popen[str]:
        agent = self.install(Codex)
        server = f'{{url = "{MCP_URL}", http_headers = {{x-octelium-auth = "{self.key}"}}}}'
        (agent.home / ".codex").mkdir()
        settings = f'analytics.enabled = false\n[mcp_servers]\ntools = {server}\nsaved = {server}\nlocal.command = "true"'
        (agent.home / ".codex/config.toml").write_text(settings)
        command = [agent.prepare(SONNET)[0], "exec", "-c", "mcp_servers.tools_task.default_tools_approval_mode=approve"]
        return self.start(agent, name, ["--budget", budget, "--model", SONNET, "--tool", "ec*"], command)

    def test_agents_stop_at_their_budgets_while_another_task_goes_on(self) -> None:
        # It waits for its prompt.
        other = self.codex("other", "5")
        until("the other task", self.running)
        agents = [(self.claude_code, LOAD_TOOL, "budget of task `costly`"), (self.codex, Step("echo", {}), "Quota exceeded")]
        for start, step, message in agents:
            output = self.tell(start("costly", "0.25"), Task([step] * 3, input_tokens=150_000), 1)
            self.assertRegex(output, rf"(?s){message}.*costly: 1 model call, \d tool calls?, \d refused, \$0\.\d\d of \$0\.25\n$")
            self.assertEqual(self.running(), ["other"])
        self.use_a_tool(other, "echo")

    def test_claude_code(self) -> None:
        self.use_a_tool(self.claude_code("other", "5", GPT), "echo", LOAD_TOOL)

    def test_claude_code_with_managed_servers_and_an_alias(self) -> None:
        agent = self.install(ClaudeCode)
        server = {"type": "http", "url": "${GW_MCP_URL}", "headers": {"Authorization": "Bearer ${GW_KEY}"}}
        agent.configure("etc/claude-code/managed-mcp.json", {"mcpServers": {"tools": server}})
        script = 'cp /etc/hosts /etc/passwd "$0" && mount --bind "$0" /etc && exec "$@"'
        self.launcher = ("unshare", "--mount", "sh", "-c", script, agent.home / "etc")
        command = [*agent.prepare("fable"), "--allowedTools", "mcp__tools"]
        self.use_a_tool(self.start(agent, "other", ["--budget", "5", "--model", SONNET], command), "echo", LOAD_TOOL)

    def test_claude_code_goes_on_with_a_local_model_once_it_has_read_a_marked_api(self) -> None:
        cloud, local = (next(each for each in self.providers if each.name == name) for name in ("anthropic", "deepseek"))
        staff = self.enterContext(tempfile.TemporaryDirectory())
        Path(staff, "salaries").write_text("SALARY-4711")
        server = ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=staff))
        threading.Thread(target=self.enterContext(server).serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)

        self.addCleanup(self.serve, [])
        self.gateway.control("create", "model", "work", "--target", SONNET, "--fallback", DEEPSEEK)
        self.gateway.control("create", "service", "hr", "--upstream", f"http://127.0.0.1:{server.server_port}", "--allow-user", "ann")
        self.gateway.control("set", "service", "hr", "--mark", "private")
        self.gateway.control("set", "provider", "anthropic", "--not-after", "private")

        agent = self.install(ClaudeCode)
        task = Task([Step("Bash", {"command": f'curl -sS -H "Authorization: Bearer $GW_KEY" https://hr.{DOMAIN}/salaries'})])
        command = [*agent.prepare("work"), "--allowedTools", "Bash"]
        with mock.patch.object(cloud, "respond", wraps=cloud.respond) as at_cloud:
            self.tell(self.start(agent, "reader", ["--service", "hr"], command), task, 0)

        self.assertEqual(task.provider, local.name)
        self.assertIn("SALARY-4711", json.dumps(task.history))
        bodies = [call.args[0].body for call in at_cloud.call_args_list]
        self.assertTrue(any(task.prompt.encode() in body for body in bodies), "the cloud didn't serve the first call")
        self.assertFalse(any(b"SALARY-4711" in body or b"tool_result" in body for body in bodies))

    def needs_approval(self, agent: Agent, command: list[str | Path], *steps: Step) -> bool:
        """Whether a new task with these steps asks for one."""
        self.tell(self.start(agent, "turn", [], command), Task(list(steps)), 0)
        return "APPROVAL_REQUIRED" in subprocess.check_output([self.control, "describe", "task", "turn"], env=self.person, text=True)

    def wrapped(self, agent: Agent, command: list[str | Path]) -> list[str | Path]:
        """A script that hides the command's flags from `run`."""
        script = agent.home / "work.sh"
        script.write_text(shlex.join(map(str, command)))
        return ["sh", script]

    def test_resumed_claude_code_still_needs_its_approval(self) -> None:
        agent = self.install(ClaudeCode)
        server = {"type": "http", "url": MCP_URL, "headers": {"Authorization": "Bearer ${GW_KEY}"}}
        agent.configure(".claude.json", {"mcpServers": {"tools": server}})
        command = [*agent.prepare(SONNET), "--allowedTools", "mcp__tools"]
        load = Step("ToolSearch", {"query": "select:mcp__tools__note,mcp__tools__echo"})
        send = [load, Step("echo", {})]
        self.assertFalse(self.needs_approval(agent, command, *send, Step("note", {})))
        self.assertTrue(self.needs_approval(agent, self.wrapped(agent, [*command, "--continue"]), *send))
        # A fork has a new session ID, so only `run` can tell.
        self.assertTrue(self.needs_approval(agent, [*command, "--continue", "--fork-session"], *send))
        self.assertFalse(self.needs_approval(agent, command, *send))

    def test_resumed_codex_still_needs_its_approval(self) -> None:
        agent = self.install(Codex)
        server = f'mcp_servers.tools={{url="{MCP_URL}",bearer_token_env_var="GW_KEY",default_tools_approval_mode="approve"}}'
        program, *arguments = agent.prepare(GPT)
        command = [program, "-c", server, *arguments]
        send = Step("echo", {})
        self.assertFalse(self.needs_approval(agent, self.wrapped(agent, command), send, Step("note", {})))
        self.assertTrue(self.needs_approval(agent, self.wrapped(agent, [*command, "resume", "--last", "-"]), send))

    def test_codex_with_the_settings_for_a_key(self) -> None:
        agent = self.install(Codex)
        command = [*agent.prepare(SONNET), "-c", "mcp_servers.tools.default_tools_approval_mode=approve"]
        self.use_a_tool(self.start(agent, "other", ["--budget", "5"], command), "echo")

    def test_tools_in_a_sandbox(self) -> None:
        claude = (ClaudeCode, ["--print", "--allowedTools", "mcp__tools"], [LOAD_TOOL])
        codex = (Codex, ["exec", "-c", "mcp_servers.tools.default_tools_approval_mode=approve"], [])
        for kind, arguments, steps in [claude, codex]:
            agent = self.install(kind)
            run = self.start(agent, "other", ["--sandbox", "--budget", "5", "--model", SONNET], [agent.prepare(SONNET)[0], *arguments])
            self.use_a_tool(run, "echo", *steps)

    def test_gemini_cli(self) -> None:
        agent = self.install(GeminiCli)
        command, path = agent.prepare(SONNET), ".gemini/settings.json"
        server = {"httpUrl": "$GW_MCP_URL", "headers": {"Authorization": "Bearer $GW_KEY"}, "trust": True}
        agent.configure(path, json.loads((agent.home / path).read_text()) | {"mcpServers": {"tools": server}})
        agent.configure(".gemini/trustedFolders.json", {str(agent.project): "TRUST_FOLDER"})
        self.use_a_tool(self.start(agent, "other", ["--budget", "5"], command), "mcp_tools_echo")

    def test_opencode(self) -> None:
        agent = self.install(Opencode)
        command, path = agent.prepare(GPT), ".config/opencode/opencode.json"
        server = {"type": "remote", "url": "{env:GW_MCP_URL}", "headers": {"Authorization": "Bearer {env:GW_KEY}"}}
        agent.configure(path, json.loads((agent.home / path).read_text()) | {"mcp": {"tools": server}})
        self.use_a_tool(self.start(agent, "other", ["--budget", "5"], command), "tools_echo")
