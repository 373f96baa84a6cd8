#!/usr/bin/env python3
"""Prepares a node for one scenario of the benchmarks, then becomes that node.

    start.py SCENARIO PORT TLS_PORT UPSTREAM DIRECTORY [CERT KEY]

The resources are applied by octeliumctl to a node on spare ports; the node that is measured starts on the same data directory.
Prints nothing; octelium-node and octeliumctl are taken from OCTELIUM_BIN (default: target/release of this repository).
PROCESSOR is the address of the external processor, for the scenario extproc. CUSTOMERS is their number in the scenario metered (default: 1).
"""
import json
import os
import secrets
import signal
import socket
import subprocess
import sys
import time
import urllib.parse
import urllib.request
from pathlib import Path

sys.dont_write_bytecode = True
import customers

HERE = os.path.dirname(os.path.abspath(__file__))
BIN = os.environ.get("OCTELIUM_BIN") or os.path.join(HERE, "..", "..", "..", "target", "release")
DOMAIN = "bench.local"
ROUTES = 1000
# The scenario llm with an API key of ours, with an imported one, and with ours and LiteLLM's dialect.
WITH_KEY = ("key", "imported", "dialect")
SHORT_FORM = ("short", "page")
# The scenario llm with turn.yaml, by the scheme of its providers.
TURNS = {"turn": "http://", "turntls": "https://"}


def service(name, upstream, **spec):
    config = spec.pop("config", {})
    config = {"upstream": {"url": f"http://{upstream}"}, **config}
    # The peers add x-forwarded-for; the checks want to see one.
    config.setdefault("http", {}).setdefault("header", {}).setdefault("forwardedMode", "OBFUSCATE")
    return {"kind": "Service", "metadata": {"name": name},
            "spec": {"mode": "HTTP", "isPublic": True, "isAnonymous": True, **spec, "config": config}}


def pairs(**headers):
    return [{"key": key.replace("_", "-"), "value": value} for key, value in headers.items()]


THREE_RULES = {"inlinePolicies": [{"name": "three-rules", "spec": {"rules": [
    {"name": "no-writes-by-others", "effect": "DENY",
     "condition": {"match": '!("dev" in ctx.user.spec.groups) && ctx.request.http.method != "GET"'}},
    {"name": "no-internals", "effect": "DENY", "condition": {"match": 'ctx.request.http.path.startsWith("/internal/")'}},
    {"name": "developers", "effect": "ALLOW", "condition": {
        "match": 'ctx.request.http.method in ["GET", "HEAD"] && ctx.request.http.path.startsWith("/api/") && "dev" in ctx.user.spec.groups'}},
]}}]}


def identities(names):
    out = [{"kind": "Group", "metadata": {"name": "dev"}, "spec": {}}]
    for name, groups in names:
        out.append({"kind": "User", "metadata": {"name": name}, "spec": {"type": "WORKLOAD", "groups": groups}})
        out.append({"kind": "Credential", "metadata": {"name": f"{name}-oauth2"}, "spec": {"type": "OAUTH2", "user": name}})
    return out


def bearer(upstream):
    """The same rules over the claims of the JWTs that Envoy gets."""
    with open(os.environ["JWKS"]) as file:
        issuer = {"issuer": "https://issuer.bench.local", "jwksContent": file.read(), "audience": "bench", "isBearerOnly": True}
    rules = json.dumps(THREE_RULES).replace(json.dumps('"dev" in ctx.user.spec.groups')[1:-1], "ctx.claims.role == 'dev'")
    return [*identities([("caller", [])]),
            {"kind": "IdentityProvider", "metadata": {"name": "bench"},
             "spec": {"oidcIdentityToken": issuer, "userRules": [{"user": "caller", "condition": {"matchAny": True}}]}},
            service("default", upstream, isAnonymous=False, authorization=json.loads(rules), authentication={"bearerProviders": ["bench"]})]


LUA_HEADER = """function onRequest(ctx)
  octelium.req.setRequestHeader("x-lua", ctx.request.http.path)
end"""
LUA_JSON = """function onRequest(ctx)
  local body = json.decode(octelium.req.getRequestBody())
  body.user = "edited"
  body.added = 1
  octelium.req.setRequestBody(json.encode(body))
end"""


def limit_per_second(limit, **more):
    return {"rateLimit": {"limit": limit, "window": {"seconds": 1}, "key": {"eval": 'ctx.request.http.headers["x-api-key"]'}, **more}}


PLUGINS = {
    "luahdr": {"lua": {"inline": LUA_HEADER}},
    "luajson": {"lua": {"inline": LUA_JSON}},
    "extproc": {"extProc": {"address": os.environ.get("PROCESSOR"), "messageTimeout": {"seconds": 5},
                            "processingMode": {"responseHeaderMode": "SKIP"}}},
    "cache": {"cache": {}},
    "rl": limit_per_second(10_000_000),
    "rldeny": limit_per_second(10),
    "rllocal": limit_per_second(10_000_000, mode="LOCAL"),
    "smooth": limit_per_second(1_000_000, mode="SMOOTH", burst=100_000),
    "smoothdeny": limit_per_second(10, mode="SMOOTH", burst=10),
}


def resources(scenario, upstream):
    if scenario in PLUGINS:
        plugin = {"name": scenario, "condition": {"matchAny": True}, **PLUGINS[scenario]}
        return [service("default", upstream, config={"http": {"plugins": [plugin]}})]
    if scenario == "grpc":
        return [service("default", upstream, mode="GRPC")]
    if scenario == "h2up":
        return [service("default", upstream, config={"upstream": {"url": f"h2c://{upstream}"}})]
    if scenario in SHORT_FORM:
        spec = {"upstream": f"http://{upstream}", "allow": {"groups": ["dev"]}}
        return identities([("good", ["dev"]), ("other", [])]) + [{"kind": "Service", "metadata": {"name": "default"}, "spec": spec}]
    if scenario == "metered":
        return customers.plan(upstream)
    if scenario == "bearer":
        return bearer(upstream)
    if scenario == "token":
        return identities([("good", ["dev"]), ("other", [])]) + [
            service("default", upstream, isAnonymous=False, authorization=THREE_RULES)]
    if scenario in WITH_KEY:
        *callers, services = resources("llm", upstream)
        dialect = "      dialect: LITELLM\n" if scenario == "dialect" else ""
        return [*callers, services.replace("    llm:\n", "    llm:\n" + dialect)]
    if scenario in TURNS:
        *callers, services = resources("llm", upstream)
        with open(os.path.join(HERE, "turn.yaml")) as file:
            texts = [services.rpartition("---")[0], file.read().replace("UPSTREAM", upstream)]
        return callers + [text.replace("http://", TURNS[scenario]) for text in texts]
    if scenario in ("llm", "mcp"):
        with open(os.path.join(HERE, f"{scenario}.yaml")) as file:
            return identities([("good", ["dev"]), ("other", [])]) + [file.read().replace("UPSTREAM", upstream)]
    if scenario == "hdr":
        header = {"addRequestHeaders": pairs(x_req_a="alpha", x_req_b="beta", x_req_c="gamma"),
                  "removeRequestHeaders": ["x-drop-me"], "addResponseHeaders": pairs(x_resp_a="one", x_resp_b="two")}
        return [service("default", upstream, config={"http": {"header": header}})]
    if scenario == "hosts":
        return [service(f"h{k}", upstream, config={"http": {"header": {"addResponseHeaders": pairs(x_route=f"r{k}")}}})
                for k in range(ROUTES)]
    if scenario == "paths":
        def config(k):
            return {"name": f"c{k}", "upstream": {"url": f"http://{upstream}"},
                    "http": {"header": {"forwardedMode": "OBFUSCATE", "addResponseHeaders": pairs(x_route=f"r{k}")}}}
        default = service("default", upstream)
        default["spec"]["config"] = {"http": {"response": {"direct": {"statusCode": 404, "inline": "no such path"}}}}
        default["spec"]["dynamicConfig"] = {
            "configs": [config(k) for k in range(ROUTES)],
            "rules": [{"condition": {"match": f'ctx.request.http.path.startsWith("/svc{k}/")'}, "configName": f"c{k}"}
                      for k in range(ROUTES)]}
        return [default]
    return [service("default", upstream)]


def free():
    with socket.socket() as s:
        s.bind(("127.0.0.1", 0))
        return s.getsockname()[1]


def wait(port, process, data):
    until = time.time() + 60
    while time.time() < until:
        if process.poll() is not None:
            sys.exit(f"octelium-node ended with {process.returncode}")
        with socket.socket() as s:
            if s.connect_ex(("127.0.0.1", port)) == 0 and os.path.exists(os.path.join(data, "root.token")):
                return
        time.sleep(0.02)
    sys.exit("octelium-node doesn't listen")


def command(data, port, tls_port, *more):
    return [os.path.join(BIN, "octelium-node"), "start", "--domain", DOMAIN, "--data-dir", data, "--listen",
            f"http://127.0.0.1:{port},https://127.0.0.1:{tls_port}", "--workers", "1", "--log", "warn", *more]


def ctl(directory, data, tls_port, *arguments, stdin=None):
    token = open(os.path.join(data, "root.token")).read().strip()
    run = subprocess.run(
        [os.path.join(BIN, "octeliumctl"), "--homedir", directory, "--domain", DOMAIN, "--address", f"127.0.0.1:{tls_port}",
         "--ca-file", os.path.join(data, "ca.pem"), *arguments],
        input=stdin, text=True, capture_output=True, env={**os.environ, "OCTELIUM_AUTH_TOKEN": token})
    if run.returncode:
        sys.exit(f"octeliumctl {arguments}: {run.stderr}")
    return run.stdout


def token(port, credential):
    form = urllib.parse.urlencode({"grant_type": "client_credentials", "client_id": credential["clientID"],
                                   "client_secret": credential["clientSecret"]}).encode()
    request = urllib.request.Request(f"http://127.0.0.1:{port}/oauth2/token", form, {"Host": DOMAIN})
    return json.load(urllib.request.urlopen(request))["access_token"]


def tokens(directory, data, port, tls_port):
    """Writes a token that the rules allow, one that they deny, and a forged one."""
    made = {}
    for name in ("good", "other"):
        made[name] = json.loads(ctl(directory, data, tls_port, "create", "credential", "--rotate", f"{name}-oauth2", "-o", "json"))["oauth2Credentials"]
    good, other = token(port, made["good"]), token(port, made["other"])
    forged = good[:-6] + ("AAAAAA" if good[-6:] != "AAAAAA" else "BBBBBB")
    with open(os.path.join(directory, "tokens.json"), "w") as file:
        json.dump({"good": good, "other": other, "forged": forged}, file)


def api_key(directory, data, tls_port, is_imported):
    """Writes a key that the rules allow."""
    create = ["create", "key", "good", "--user", "good", "--expire-in", "1d"]
    if is_imported:
        key = "sk-" + secrets.token_urlsafe(16)
        ctl(directory, data, tls_port, *create, "--from-file", "-", stdin=key)
    else:
        key = ctl(directory, data, tls_port, *create).strip()
    with open(os.path.join(directory, "tokens.json"), "w") as file:
        json.dump({"good": key}, file)


def main():
    scenario, port, tls_port, upstream, directory, *certificate = sys.argv[1:]
    data = os.path.join(directory, "data")
    spare, spare_tls = free(), free()
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    edition = ["--edition", "2"] if scenario in (*SHORT_FORM, "metered") else []
    first = subprocess.Popen(command(data, spare, spare_tls, "--access-log", "off", *edition))
    try:
        wait(spare, first, data)
        documents = "\n---\n".join(one if isinstance(one, str) else json.dumps(one) for one in resources(scenario, upstream))
        ctl(directory, data, spare_tls, "apply", "-", stdin=documents)
        if scenario in ("token", "llm", "mcp", *TURNS, *SHORT_FORM):
            tokens(directory, data, spare, spare_tls)
        if scenario in WITH_KEY:
            api_key(directory, data, spare_tls, scenario == "imported")
        if scenario == "metered":
            keys = customers.add(Path(directory), spare_tls, int(os.environ.get("CUSTOMERS", "1")))
            Path(directory, "tokens.json").write_text(json.dumps({"good": keys[0], "customers": keys}))
    finally:
        first.terminate()
        first.wait()
    # The limits of connections are those of a shared machine; the bench is one address with thousands of them.
    more = ["--connections-max", "40000", "--connections-per-address-max", "40000", "--idle-timeout", "600s"]
    if certificate:
        more += ["--tls-certificate", certificate[0], "--tls-key", certificate[1]]
    log = "stdout" if scenario in ("defaults", "metered") else os.environ.get("ACCESS_LOG", "off")
    # For example valgrind.
    wrapper = os.environ.get("WRAPPER", "").split()
    run = [*wrapper, *command(data, port, tls_port, "--access-log", log, *more)]
    os.execvp(run[0], run)


if __name__ == "__main__":
    main()
