"""What `octeliumctl run` gives its command: variables, signals and the terminal. `pages/tasks.sh` runs this."""

import json
import os
import pty
import signal
import subprocess
import unittest
from pathlib import Path

# It prints the name of each signal, and exits at TERM. At USR2 it stops itself, like a program that has read Ctrl-Z.
LISTENER = """
import os, signal
caught = [signal.SIGINT, signal.SIGUSR1, signal.SIGUSR2, signal.SIGTERM, signal.SIGCONT]
signal.pthread_sigmask(signal.SIG_BLOCK, caught)
print(os.getppid(), "listens", flush=True)
while (number := signal.sigwait(caught)) != signal.SIGTERM:
    print(signal.Signals(number).name, flush=True)
    if number == signal.SIGUSR2:
        os.kill(os.getpid(), signal.SIGSTOP)
raise SystemExit(42)
"""


class Run(unittest.TestCase):
    def shell(self, line: str, code: int = 0) -> subprocess.CompletedProcess[str]:
        done = subprocess.run(["sh", "-ec", line], stdin=subprocess.DEVNULL, capture_output=True, text=True)
        self.assertEqual(done.returncode, code, done)
        return done

    def setUp(self) -> None:
        Path("listener.py").write_text(LISTENER)

    def tearDown(self) -> None:
        self.assertEqual(self.shell("octeliumctl get tasks -o name").stdout, "")

    def test_only_the_tasks_token_arrives(self) -> None:
        parent = self.shell("octeliumctl token").stdout.strip()
        script = "octeliumctl token >inner.token; cat $SSL_CERT_FILE >trusted.pem; jq -n env"
        output = self.shell(f"OCTELIUM_AUTH_TOKEN=secret HEADER='Bearer {parent}' octeliumctl run -- sh -ec '{script}'").stdout
        self.assertEqual([it for it in [parent, os.environ["OPENAI_API_KEY"], "OCTELIUM_AUTH_TOKEN"] if it in output], [])
        variables = json.loads(output)
        keys = {variables[name] for name in ["GW_KEY", "OPENAI_API_KEY", "ANTHROPIC_API_KEY", "GEMINI_API_KEY"]}
        self.assertEqual(keys, {Path("inner.token").read_text().strip()})
        self.assertEqual(variables["GW_MCP_URL"], "https://tools.octelium.localhost:8443/mcp")
        self.assertFalse(Path(variables["OCTELIUM_HOME"]).exists())
        for name in ["public.pem", "octelium-data/ca.pem"]:
            self.assertIn(Path(name).read_text().strip(), Path("trusted.pem").read_text())
        self.shell("octeliumctl run -- env -u OCTELIUM_ACCESS_TOKEN octeliumctl token", 4)

    def test_a_nested_run_is_a_child(self) -> None:
        done = self.shell("octeliumctl run --name outer --budget 1 -- octeliumctl run --name inner -- sh agent.sh")
        calls = "1 model call, 0 tool calls, $0.000021"
        self.assertEqual(done.stderr.partition("prevents that\n")[2], f"inner: {calls}\nouter: {calls} of $1.00\n")
        self.assertRegex(self.shell("octeliumctl describe task inner").stdout, r"(?s)Parents: +outer.*MODEL +demo +OK")
        self.shell("octeliumctl run --service ai -- octeliumctl run --service tools -- true", 5)

    def test_credentials_within_reach_are_named_and_never_recommended(self) -> None:
        self.shell('mkdir ann; echo "export KEY=$OPENAI_API_KEY" >ann/.bashrc')
        errors = self.shell("HOME=$PWD/ann GH_TOKEN=dummy octeliumctl run -- octeliumctl get users", 5).stderr
        self.assertRegex(errors, r"can bypass its task .*pat, .*/ann/.bashrc, .*\$GH_TOKEN.*; --sandbox")
        self.assertIn("ask the person who started the task", errors)
        self.assertNotIn("OPENAI_API_KEY", errors)

    def test_codex_gets_all_settings_before_its_subcommand(self) -> None:
        Path("codex").write_text('#!/bin/sh\nif [ "$1" = mcp ]; then echo []; else echo "$@"; fi')
        Path("codex").chmod(0o755)
        words = self.shell("octeliumctl run -- ./codex -c a=1 exec -cb=2 resume --config c=3 --last --config=d=4 -- -c e=5").stdout
        self.assertIn("model_provider=octelium-task -c a=1 -cb=2 --config c=3 --config=d=4 exec resume --last -- -c e=5\n", words)

    def test_exit_codes(self) -> None:
        for words, code in [("-- sh -c 'kill -9 $$'", 137), ("-- no-such-program", 127), ("-- /etc", 126), ("true --budget 1", 2)]:
            self.shell(f"octeliumctl run {words}", code)
        self.assertIn("early: 0 model calls", self.shell("octeliumctl run --name early -- octeliumctl delete task early").stderr)

    def test_signals_are_passed_on(self) -> None:
        command = ["octeliumctl", "run", "--", "python3", "listener.py"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, start_new_session=True) as run:
            assert run.stdout
            run.stdout.readline()
            run.send_signal(signal.SIGINT)
            self.assertEqual(run.stdout.readline(), "SIGINT\n")
            run.terminate()
            self.assertEqual(run.wait(), 42)

    def test_the_keys_of_a_terminal(self) -> None:
        shell, terminal = pty.fork()
        if shell == 0:
            os.execvp("env", ["env", "--default-signal", "bash", "--norc", "--noediting", "-i"])

        def press(keys: str, awaited: str) -> str:
            os.write(terminal, keys.encode())
            text = ""
            while not text.endswith(awaited):
                text += os.read(terminal, 1).decode(errors="replace")
            return text

        run = int(press("stty noflsh; echo; octeliumctl run -- python3 listener.py\n", " listens").split()[-2])
        press("\x03", "SIGINT")
        os.kill(run, signal.SIGUSR1)
        self.assertNotIn("SIGINT", press("", "SIGUSR1"))
        os.kill(run, signal.SIGUSR2)
        press("", "Stopped")
        press("fg\n", "SIGCONT")
        press("\x1a", "Stopped")
        press("fg; exit\n", "SIGCONT")
        os.kill(run, signal.SIGTERM)
        press("", "python3: 0 model calls")
        self.assertEqual(os.waitstatus_to_exitcode(os.waitpid(shell, 0)[1]), 42)
        os.close(terminal)


if __name__ == "__main__":
    unittest.main()
