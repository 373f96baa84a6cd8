"""Fills a data directory with commands that the last release has."""

import base64
import json
import tarfile
from pathlib import Path

import sso
from browser import Browser
from calls import api, batch, chat, get, post, tool, upload

# Each logs in, and is a caller under this name.
PEOPLE = """ann bob fay sam stranger leaver two-groups capped owner capped-owner viewer two-teams in-beta in-paused
    admin auditor allow-all disabled locked deleted revoked no-claude""".split()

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
# These have their limits as the rules that 0.5.0 generated. Each has a User, a Service and models.
KEYS_OF_0_5 = {
    "old-key-ann-fast": ("ann", "ai", ["fast"]),
    "old-key-fast": ("old-key-fast", "ai", ["fast"]),
    "old-key-short": ("old-key-short", "short", []),
    "old-key-tools": ("old-key-tools", "tools", []),
}
# These are created after the switch to edition 2.
KEYS_OF_EDITION_2 = {
    "new-key-ann-fast": "--user ann --model fast --service ai",
    "new-key-leaver-short": "--user leaver --service short",
    "new-key-admin": "--user admin --administer",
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

# The person of each bearer JWT, and the claims that differ from those of a valid one.
JWTS = {
    "jwt-ann": ("ann", {"scope": "read write"}),
    "jwt-ann-reading": ("ann", {"scope": "read"}),
    "jwt-ann-expired": ("ann", {"scope": "read", "exp": sso.ISSUED_AT + 120}),
    "jwt-ann-elsewhere": ("ann", {"scope": "read", "aud": "others"}),
    "jwt-locked": ("locked", {"scope": "read"}),
    "jwt-unknown": ("unknown", {"scope": "read"}),
}

# The Services for which each person's browser has a cookie.
COOKIES = {"ann": ["web", "routes"], "fay": ["routes"], "locked": ["web"]}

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
    root = gateway.handed_out["root-login"] = (gateway.home / "data/root.token").read_text().strip()
    gateway.control("apply manifests --wait", root)

    create_callers(gateway, root)
    create_keys_of_0_5(gateway)
    log_in_at_provider(gateway)
    work(gateway)

    for command in LATER_CHANGES:
        gateway.control(command, root)
    session = call(gateway, "revoked", api("user.GetStatus"))["session"]["metadata"]["name"]
    gateway.control(f"revoke session {session}", root)


def switch_edition(gateway):
    """Takes a filled directory to edition 2, as an administrator does who ignores the advice of `check edition`."""
    root = gateway.handed_out["root-login"]
    gateway.control("set clusterconfig spec.edition=2 --force --yes", root)
    for name, flags in KEYS_OF_EDITION_2.items():
        gateway.handed_out[name] = gateway.control(f"create key {name} {flags} --expire-in 90d", root)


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
        credential = create_credential(gateway, f"{name}-login", type="AUTH_TOKEN", user=name)
        logins[name] = credential["authenticationToken"]["authenticationToken"]
        login = api("auth.AuthenticateWithAuthenticationToken", authenticationToken=logins[name])
        tokens[name] = call(gateway, "anonymous", login)["accessToken"]

    for login, keys in [(root, KEYS), (logins["owner"], OWNERS_KEYS)]:
        for name, flags in keys.items():
            tokens[name] = gateway.control(f"create key {name} {flags} --expire-in 90d", login)
    tokens["key-expired"] = gateway.control("create key key-expired --user robot --expire-in 2m", root)
    tokens["robot_basic"] = base64.b64encode(f"git:{tokens['key-robot']}".encode()).decode()

    for name, (parent, limits) in TASKS.items():
        tokens[name] = call(gateway, parent, api("control.CreateTask", name=name, **limits))["accessToken"]
    gateway.control("delete task task-ended", logins["ann"])


def create_credential(gateway, name, **spec):
    """Returns its token. It calls the API, which takes a fraction of the time that `octeliumctl` does."""
    call(gateway, "root", api("core.CreateCredential", metadata={"name": name}, spec=spec))
    return call(gateway, "root", api("core.GenerateCredentialToken", credentialRef={"name": name}))


def create_keys_of_0_5(gateway):
    def deny(name, allowed):
        return {"name": name, "effect": "DENY", "priority": -4, "condition": {"none": {"of": allowed}}}

    for name, (user, service, models) in KEYS_OF_0_5.items():
        if user == name:
            metadata = {"name": name, "annotations": {"octelium-delete-with-key": "true"}}
            call(gateway, "root", api("core.CreateUser", metadata=metadata, spec={"type": "WORKLOAD"}))

        is_service = {"match": f'ctx.service.metadata.name == "{service}.default"'}
        rules = [deny("other-services", [is_service])]
        if models:
            rules.append(deny("other-models", [{"match": f'ctx.request.llm.model == "{model}"'} for model in models]))
        rules.append({"name": "granted", "effect": "ALLOW", "priority": 4, "condition": is_service})

        authorization = {"inlinePolicies": [{"name": "key", "spec": {"rules": rules}}]}
        token = create_credential(gateway, name, type="API_KEY", user=user, expiresAt="2027-03-01T00:00:00Z", authorization=authorization)
        gateway.handed_out[name] = token["accessToken"]["accessToken"]


def log_in_at_provider(gateway):
    for name, (person, claims) in JWTS.items():
        gateway.handed_out[name] = sso.jwt(person, "apis", **claims)

    for person, services in COOKIES.items():
        browser = Browser(gateway, person)
        for service in services:
            gateway.handed_out[f"cookie-{person}-{service}"] = browser.log_in(service)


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
