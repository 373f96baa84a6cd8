"""Asks today's program what an upgrade changes for a directory."""

import re
import subprocess
from typing import NamedTuple

# These kinds bear only on their own requests. A Policy or Group may bear on anybody's.
PERSONAL_KINDS = ["Service", "User", "Credential"]
# A kind and a name, and perhaps the path of a rule.
RESOURCE = r"(\w+) ([\w.-]+)(?: \(\S+\))?"


class Change(NamedTuple):
    """A paragraph of the preview. Each resource is a pair of a kind and a name."""

    resources: list
    text: str

    def concerns(self, caller, request):
        service = request.service if "." in request.service else f"{request.service}.default"
        own = [("Service", service), ("User", caller), ("Credential", caller)]
        return any((kind, name) in own or kind not in PERSONAL_KINDS for kind, name in self.resources)


def changes(gateway, release):
    backup = gateway.home / "backup"
    passphrase = gateway.home / "passphrase"
    passphrase.touch(0o600)
    passphrase.write_text("only for this test")
    gateway.control(f"backup {backup} --passphrase-file {passphrase}", gateway.handed_out["root-login"])

    command = [gateway.programs / "octelium-node", "preview", backup, "--passphrase-file", passphrase, "--from", release, "--all"]
    return parse(subprocess.check_output(command, text=True))


def parse(report):
    found = []
    for paragraph in report.split("\n\n"):
        text = " ".join(paragraph.split())
        if item := re.fullmatch(rf"- (?P<names>{RESOURCE}(?:, {RESOURCE})*) (?P<text>.*)", text):
            found.append(Change(re.findall(RESOURCE, item["names"]), item["text"]))
    return found
