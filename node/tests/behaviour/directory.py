"""Fills a data directory with commands that the last release has."""

import base64
import json
import tarfile
from pathlib import Path

from calls import api, batch, chat, get, post, tool, upload

# Each logs in, and is a caller under this name.
PEOPLE = """ann bob fay sam stranger leaver two-groups capped owner capped-owner viewer two-teams in-beta in-paused
    admin auditor allow-all disabled locked deleted revoked""".split()

# The flags of `create key`.
KEYS = {
    "key-robot": "--user robot",
    "key-ann": "--user ann",
    "key-ann-orders": "--user ann --service orders",
    "key-ann-fast": "--user ann --service ai --model fast",
    "key-ann-budget": "--user ann --budget 20/day",
    "key-ann-policy": "--user ann --policy http-read-only",
    "key-leaver": "--user leaver",
    "key-leaver-short": "--user leaver --service short",
    "key-payer": "--user two-groups --payer finance",
    "key-for-zeta": "--user two-teams --team zeta",
    "key-admin-budget": "--user admin --budget 2/day",
    "key-admin-fast": "--user admin --service ai --model fast",
    "key-admin-no-roles": "--user admin --without-roles",
    "key-owner": "--user owner",
    "key-short": "--service short",
    "key-routes": "--service routes",
    "key-tools": "--service tools",
    "key-ai": "--service ai --group eng",
    "key-fast": "--service ai --model fast --budget 20/day",
    "key-prefix": "--service ai --model openai/*",
    "key-spent": "--service ai --budget 1/day",
    "key-ceiling": "--service ai",
    "key-locked": "--user robot",
    "key-deleted": "--user robot",
    "key-rotated": "--user robot",
    "key-overlapping": "--user robot",
    "bot.zeta": "--user bot.zeta",
    "bot.paused": "--user bot.paused",
}
OWNERS_KEYS = {"bot.alpha": "--user bot.alpha", "fast.alpha": "--model fast --service ai.default --budget 5/day"}

# Who starts each task, and with which limits.
TASKS = {
    "task-ann": ("ann", {}),
    "task-short": ("ann", {"services": ["short"]}),
    "task-fast": ("ann", {"models": ["fast"], "budget": "5"}),
    "task-child": ("task-fast", {"budget": "1"}),
    "task-tool": ("ann", {"services": ["tools"], "tools": ["web_*", "orders_getOrder"]}),
    "task-spent": ("ann", {"budget": "1"}),
    "task-ended": ("ann", {}),
    "task-expired": ("ann", {"durationSeconds": 120}),
    "task-of-key": ("key-ann-budget", {}),
    "task-of-deleted-key": ("key-deleted", {}),
    "task-fay-fast": ("fay", {"models": ["fast"]}),
    "task-two-teams": ("two-teams", {}),
    "task-admin": ("admin", {}),
    "task-sam": ("sam", {}),
    "task-marked": ("sam", {}),
    "task-marked-child": ("task-marked", {}),
}

LATER_CHANGES = [
    "create member capped-owner --team alpha --role owner",
    "delete member leaver --group staff",
    "set user disabled spec.isDisabled=true",
    "lock user locked",
    "delete user deleted",
    "lock key key-locked",
    "delete key key-deleted",
    "create key key-rotated --rotate",
    "create key key-overlapping --rotate --overlap 24h",
    "lock team paused",
]


def fill(gateway):
    root = (gateway.home / "data/root.token").read_text().strip()
    gateway.control("apply manifests --wait", root)

    create_callers(gateway, root)
    work(gateway)

    for command in LATER_CHANGES:
        gateway.control(command, root)
    session = call(gateway, "revoked", api("user.GetStatus"))["session"]["metadata"]["name"]
    gateway.control(f"revoke session {session}", root)


def call(gateway, caller, request):
    response = gateway.send(caller, request)
    if response.status != 200:
        raise SystemExit(f"{caller} got {response.status} for {request}:\n{response.body}")
    return json.loads(response.body)


def create_callers(gateway, root):
    tokens = gateway.handed_out
    tokens["root"] = gateway.control("token", root)

    logins = {}
    for name in PEOPLE:
        credential = json.loads(gateway.control(f"create credential {name}-login --user {name} -o json", root))
        logins[name] = credential["authenticationToken"]["authenticationToken"]
        tokens[name] = gateway.control("token", logins[name])

    for login, keys in [(root, KEYS), (logins["owner"], OWNERS_KEYS)]:
        for name, flags in keys.items():
            tokens[name] = gateway.control(f"create key {name} {flags} --expire-in 90d", login)
    tokens["key-expired"] = gateway.control("create key key-expired --user robot --expire-in 2m", root)
    tokens["robot_basic"] = base64.b64encode(f"git:{tokens['key-robot']}".encode()).decode()

    for name, (parent, limits) in TASKS.items():
        tokens[name] = call(gateway, parent, api("control.CreateTask", name=name, **limits))["accessToken"]
    gateway.control("delete task task-ended", logins["ann"])


def work(gateway):
    """Leaves spending, marks, approvals and objects at a provider behind."""
    for caller in ["bob", "fay", "capped", "capped-owner", "key-spent", "task-spent", "bot.alpha"]:
        call(gateway, caller, chat("dollar", max_completion_tokens=10))
    call(gateway, "key-robot", chat("dollar", max_completion_tokens=10, user="spender"))
    call(gateway, "bob", get("plugins/limited"))

    call(gateway, "task-marked", tool("web_read"))
    call(gateway, "task-marked", tool("crm_read"))

    for cents, decision in [(100, "APPROVE"), (200, "REJECT")]:
        call(gateway, "fay", api("user.DecideApproval", id=request_approval(gateway, cents), decision=decision))
    gateway.handed_out["approval"] = request_approval(gateway, 300)

    gateway.handed_out["response"] = call(gateway, "ann", post("ai/v1/responses", {"model": "fast", "input": "Hi"}))["id"]
    gateway.handed_out["file"] = call(gateway, "ann", upload("fast"))["id"]
    gateway.handed_out["batch"] = call(gateway, "ann", batch())["id"]


def request_approval(gateway, cents):
    gateway.send("sam", post("orders/refunds", {"cents": cents}))
    [pending] = call(gateway, "fay", api("user.ListApproval"))["items"]
    return pending["id"]


def pack(home, handed_out, archive):
    # Some files count only within one boot. Without its ID, the machine that records behaves like any other.
    boot = Path("/proc/sys/kernel/random/boot_id").read_bytes().strip()
    for file in filter(Path.is_file, (home / "data").rglob("*")):
        file.write_bytes(file.read_bytes().replace(boot, b"0" * len(boot)))
    (home / "handed-out.json").write_text(json.dumps(handed_out, indent=1))

    with tarfile.open(archive, "w:gz") as tar:
        tar.add(home / "data", "data")
        tar.add(home / "handed-out.json", "handed-out.json")
