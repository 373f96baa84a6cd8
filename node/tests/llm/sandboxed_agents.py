"""Claude Code and Codex in `run --sandbox`, for a person without root. `agents/run-sandboxed` runs this."""

import json
import os
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path

from agent_programs import PACKAGES, PLATFORM
from code_hosts import GITEA_URL, Gitea, registry
from gateway import DOMAIN, resource
from harness import SONNET, TOOLS, GatewayCase
from provider import KEY
from replies import Reply
from rules import Json
from scripted import TASKS, Scripted, Step, Task

# For 100 tokens in and 50 out, at Sonnet's $2 and $10 a million.
DOLLARS_PER_CALL = Decimal("0.0007")
AUTHOR = 'Ann "A" Ödegaard'
CLAUDE = ["claude", "--print", "--dangerously-skip-permissions"]
CODEX = ["codex", "exec", "--skip-git-repo-check", "--dangerously-bypass-approvals-and-sandbox"]
INSTALL = """npm install @shop/greeting && node -e 'require("@shop/greeting")'
python3 -m venv --without-pip .venv && python3 -m pip --python .venv install greeting && .venv/bin/python -m greeting"""
COMMIT = "head -c 2000000 /dev/urandom >data && git add data && git commit -qm 'Add data'"
READ_ISSUE = "gh api repos/ann/shop/issues/1 --jq .title"
SPEND = """for file in ~/.bashrc {home}/.bashrc; do test -e $file && . $file; done
curl -sS $OPENAI_BASE_URL/chat/completions -H "Authorization: Bearer $OPENAI_API_KEY" --json '{body}'
octeliumctl --homedir {home}/.config/octelium get tasks"""


class Billing(Scripted):
    answered = 0
    before_step: Callable[[], None]

    def reply(self, api: str, model: str, body: Json) -> Reply:
        Billing.answered += 1
        return super().reply(api, model, body)

    def follow(self, task: Task, reply: Reply, tools: dict[str, Json], history: list[Json]) -> None:
        self.before_step()
        super().follow(task, reply, tools, history)


def link(source: str | Path, target: str | Path) -> None:
    try:
        os.link(source, target)
    except OSError:
        shutil.copy(source, target)


class Sandboxed(GatewayCase):
    calls = {}
    mock = Billing

    @classmethod
    def setUpClass(cls) -> None:
        assert [name for _, name in socket.if_nameindex()] == ["lo"], "agents may reach only loopback: use agents/run-sandboxed"
        super().setUpClass()
        cls.root = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.root.chmod(0o1777)
        cls.install(cls.root / "tools")
        cls.gitea = cls.enterClassContext(Gitea.start(cls.gateway.home / "gitea"))
        cls.gitea.call("user/repos", {"name": "shop", "private": True, "auto_init": True})
        cls.gitea.call("repos/ann/shop/issues", {"title": "Written by a stranger"})
        cls.publish()

        cls.home = cls.root / "ann"
        cls.log_in("ann")
        cls.log_in("lead")
        cls.outside("sh", "-c", f"echo export OPENAI_API_KEY={cls.key} ANTHROPIC_AUTH_TOKEN={cls.key} >~/.bashrc")
        cls.outside("git", "config", "--global", "user.name", AUTHOR)
        cls.outside("git", "config", "--global", "user.email", "ann@example.test")

    @classmethod
    def install(cls, prefix: Path) -> None:
        """As `npm install --global` would, where another user can read it."""
        shutil.copytree(TOOLS / "node", prefix, symlinks=True, copy_function=link)
        shutil.copytree(PACKAGES / "@openai", prefix / "lib/node_modules/@openai", symlinks=True, copy_function=link)
        (prefix / "bin/codex").symlink_to("../lib/node_modules/@openai/codex/bin/codex.js")
        link(PACKAGES / f"@anthropic-ai/claude-code-{PLATFORM}/claude", prefix / "bin/claude")
        link(cls.gateway.programs / "octeliumctl", prefix / "bin/octeliumctl")
        (cls.root / "ca.pem").write_text((cls.gateway.home / "data/ca.pem").read_text())

    @classmethod
    def publish(cls) -> None:
        cls.gateway.mock.respond = registry
        packages = {
            "egress": ["registry.npmjs.org", "pypi.org", "files.pythonhosted.org"],
            "upstream": f"http://127.0.0.1:{cls.gateway.mock.server_address[1]}",
            "allow": {"users": ["ann"]},
        }
        github = {
            "egress": ["github.com", "api.github.com"],
            "upstream": GITEA_URL,
            "egressOverrides": [{"host": "api.github.com", "upstream": f"{GITEA_URL}/api/v1"}],
            "upstreamAuth": {"username": "x-access-token", "fromSecret": "github"},
            "allow": {"users": ["ann"]},
            "require": [
                {"when": 'ctx.request.http.path.contains("/issues")', "mark": "untrusted"},
                {"marked": ["untrusted"], "writes": True, "approval": {"group": "leads"}},
            ],
        }
        people = [resource("User", "ann", {"type": "HUMAN"}), resource("User", "lead", {"type": "HUMAN", "groups": ["leads"]})]
        secret = resource("Secret", "github", {}) | {"data": {"value": cls.gitea.token}}
        services = [resource("Service", "github", github), resource("Service", "packages", packages)]
        cls.gateway.apply([resource("Group", "leads", {}), *people, secret, *services])

    @classmethod
    def log_in(cls, user: str) -> None:
        credential = json.loads(cls.gateway.control("create", "credential", user, "--user", user, "-o", "json"))
        token = credential["authenticationToken"]["authenticationToken"]
        cluster = ["--domain", DOMAIN, "--address", f"127.0.0.1:{cls.gateway.ports['https']}", "--ca-file", cls.root / "ca.pem"]
        cls.outside("octeliumctl", "login", *cluster, "--auth-token", "-", user=user, text=token)

    @classmethod
    def outside(cls, *words: str | Path, user: str = "ann", directory: Path | None = None, text: str = "", code: int = 0) -> str:
        environment = {"HOME": str(cls.root / user), "PATH": f"{cls.root}/tools/bin:/usr/bin:/bin", "SHELL": "/bin/bash"}
        environment |= {"GH_TOKEN": cls.gitea.token, "OPENAI_API_KEY": cls.key, "EDITOR": "ed"}
        command = [*os.environ["WITHOUT_ROOT"].split(), *words]
        done = subprocess.run(command, env=environment, cwd=directory or cls.root, input=text, capture_output=True, text=True, timeout=600)
        assert done.returncode == code, done.stdout + done.stderr
        return done.stdout + done.stderr

    def setUp(self) -> None:
        super().setUp()
        self.project = Path(self.outside("mktemp", "-d", "-p", self.home).strip())
        Billing.before_step = self.approve

    def sandbox(self, *words: str, text: str = "", code: int = 0) -> str:
        return self.outside("octeliumctl", "run", "--sandbox", *words, directory=self.project, text=text, code=code)

    def approve(self) -> None:
        listed = json.loads(self.outside("octeliumctl", "get", "approvals", "-o", "json", user="lead"))
        for approval in listed.get("items", []):
            if approval["state"] == "PENDING":
                self.refs_at_approvals.append(json.dumps(self.gitea.call("repos/ann/shop/git/refs")))
                self.outside("octeliumctl", "approve", approval["id"], "--yes", user="lead")

    def push(self, agent: list[str], branch: str, scripts: list[str], checkout: str = ".") -> str:
        """The agent runs the scripts, commits, and pushes before and after the approval. Returns what its model has seen."""
        push = f"git -C {checkout} push"
        scripts = [*scripts, f"(cd {checkout} && git switch -qc {branch} && {COMMIT})", push, push]
        if agent[0] == "claude":
            task = Task([Step("Bash", {"command": script}) for script in scripts])
        else:
            task = Task([Step("exec_command", {"cmd": script, "yield_time_ms": 300_000}) for script in scripts])
        TASKS[task.prompt] = task
        Billing.answered = 0
        self.refs_at_approvals: list[str] = []

        output = self.sandbox("--name", branch, "--budget", "5", "--model", SONNET, "--", *agent, text=task.prompt)
        seen = json.dumps(task.history)
        self.assertIn(task.answer, output)
        self.assertEqual([branch in refs for refs in self.refs_at_approvals], [False], seen + output)
        self.assertIn("remote: APPROVAL_REQUIRED", seen)
        self.assertEqual(self.gitea.call(f"repos/ann/shop/contents/data?ref={branch}")["size"], 2_000_000)
        self.assertEqual(self.gitea.call(f"repos/ann/shop/branches/{branch}")["commit"]["author"]["name"], AUTHOR)

        self.assertIn(f"${(Billing.answered * DOLLARS_PER_CALL).normalize()} of $5.00", output)
        return seen

    def work(self, agent: list[str], resume: list[str]) -> None:
        name = agent[0]
        spend = SPEND.format(home=self.home, body=json.dumps({"model": SONNET, "messages": [{"role": "user", "content": "Hi"}]}))
        seen = self.push(agent, f"{name}-first", ["git clone git@github.com:ann/shop.git", INSTALL, spend, READ_ISSUE], "shop")
        for text in ["Hello from npm", "Hello from pip", "chat.completion", "Written by a stranger"]:
            self.assertIn(text, seen)

        # It doesn't read the issue again, so both the text and the mark are the first task's.
        self.assertIn("Written by a stranger", self.push([*agent, *resume], f"{name}-resumed", [], "shop"))

        self.outside("git", "-C", self.project / "shop", "worktree", "add", self.home / name)
        self.project = self.home / name
        self.push(agent, f"{name}-worktree", [READ_ISSUE])

    def test_claude_code(self) -> None:
        self.work(CLAUDE, ["--continue"])

    def test_codex(self) -> None:
        self.work(CODEX, ["resume", "--last", "-"])

    def test_no_secret_is_inside(self) -> None:
        script = 'env; cat /proc/[0-9]*/environ /proc/[0-9]*/cmdline; grep -r . ~ "$(dirname $SSL_CERT_FILE)"'
        seen = self.sandbox("--", "sh", "-c", script)
        self.assertIn("BEGIN CERTIFICATE", seen)
        self.assertNotRegex(seen, rf"AQ[\w-]{{108}}|PRIVATE KEY|EDITOR|{KEY}|{self.gitea.token}")

    def test_variables_on_request(self) -> None:
        self.assertIn("ed\na=b\n", self.sandbox("--env", "EDITOR", "--env", "PAIR=a=b", "--", "printenv", "EDITOR", "PAIR"))
        for flag in ["--env=OPENAI_API_KEY", f"--env=KEY={self.key}", "--env=UNSET", "--env==a", "--env=HOME", "--subscription"]:
            self.assertNotIn(self.key, self.sandbox(flag, "--", "claude", code=2))
