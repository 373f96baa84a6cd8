"""Runs the blocks of a page of the book that have the line `<!-- run by RUNNER -->` before them, word for word in one bash."""

import contextlib
import os
import re
import select
import signal
import subprocess
import tempfile
from pathlib import Path

from .common import CHART, COMMAND_SECONDS_MAX, K8S, REPOSITORY, expect

PAGES = REPOSITORY / "docs/src"
BLOCK = re.compile(r"^(?:<!-- run by (\S+) -->\n)?```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
FILE_NAME = re.compile(r"# (\S+\.yaml)\n")
STRICT_APPLY = "kubectl apply --validate=strict --filename"


def expect_all_pages(runner, names):
    """`names` are the pages that name `runner`, no more and no fewer."""
    marked = {page.name for page in PAGES.glob("*.md") if f"<!-- run by {runner} -->" in page.read_text()}
    expect(marked == set(names), f"{runner} follows {sorted(names)}, but is named by {sorted(marked)}")


@contextlib.contextmanager
def follow(page, runner, cluster, namespace, environment=None):
    """Yields a Reader whose kubectl and Helm use `namespace`. At the end, it runs the blocks that are left."""
    with tempfile.TemporaryDirectory() as directory:
        directory = Path(directory)
        (directory / "k8s").symlink_to(K8S)
        (directory / "kubeconfig").write_text(Path(cluster.environment["KUBECONFIG"]).read_text())
        environment = cluster.environment | {"HOME": directory, "KUBECONFIG": directory / "kubeconfig", "NAMESPACE": namespace} | (environment or {})
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        # Outside the cluster's network, its addresses are those of other machines.
        command = [*cluster.enter(), "bash", "-eo", "pipefail"]
        with subprocess.Popen(command, cwd=directory, env=environment, start_new_session=True, **pipes) as bash:
            try:
                reader = Reader(page, runner, directory, bash)
                reader.shell(f"kubectl config set-context --current --namespace={namespace}")
                yield reader
                while reader.blocks:
                    reader.step()
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(bash.pid, signal.SIGKILL)


class Reader:
    def __init__(self, page, runner, directory, bash):
        self.page, self.directory, self.bash = page, directory, bash
        self.steps = 0
        self.blocks = []
        text = (PAGES / page).read_text()
        for found in BLOCK.finditer(text):
            if name := FILE_NAME.match(found[3]):
                (directory / name[1]).write_text(found[3])
            if found[1] == runner:
                self.blocks.append((text.count("\n", 0, found.start(3)) + 1, found[2], found[3]))

    def shell(self, code, line="preparation"):
        """Runs `code` and returns what it printed."""
        self.steps += 1
        script, output = self.directory / f".{self.steps}.sh", self.directory / f".{self.steps}.out"
        script.write_text(code)
        print(f"source {script} </dev/null >{output} 2>&1; echo done", file=self.bash.stdin, flush=True)
        has_ended = select.select([self.bash.stdout], [], [], COMMAND_SECONDS_MAX)[0]
        is_done = has_ended and self.bash.stdout.readline()
        printed = output.read_text()
        expect(is_done, f"{self.page}:{line}: {'failed' if has_ended else 'takes too long'}\n--- commands\n{code}\n--- output\n{printed}")
        return printed

    def step(self):
        line, language, text = self.blocks.pop(0)
        if language == "sh":
            return self.shell(text, line)
        (self.directory / "block.yaml").write_text(text)
        if re.search(r"^kind:", text, re.MULTILINE):
            return self.shell(f"{STRICT_APPLY} block.yaml", line)
        values = "--set=domain=example.com,image.repository=registry.example.com/octelium,crds.install=false --values block.yaml"
        return self.shell(f"helm template values {CHART} {values} | {STRICT_APPLY} - --dry-run=server", line)

    def run_up_to(self, words):
        """Runs the blocks before the next one that contains `words`."""
        expect(any(words in text for _, _, text in self.blocks), f"{self.page}: no further block contains `{words}`")
        while words not in self.blocks[0][2]:
            self.step()

    def run_through(self, words, printing=""):
        """Runs that block too, and expects `printing` in its output."""
        self.run_up_to(words)
        line = self.blocks[0][0]
        printed = self.step()
        expect(printing in printed, f"{self.page}:{line}: didn't print `{printing}`\n--- output\n{printed}")
