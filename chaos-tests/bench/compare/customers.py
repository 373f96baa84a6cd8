#!/usr/bin/env python3
"""The customers of the scenario `metered`. start.py adds them, and this program checks what the node has counted for them."""

import argparse
import hashlib
import http.client
import json
import secrets
import socket
import ssl
import sys
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

API_HOST = "octelium-api.bench.local"
CONTROL = "/octelium.control.v1.ControlService/"
CORE = "/octelium.api.main.core.v1.MainService/"
LOG_IN = "/octelium.api.main.auth.v1.MainService/AuthenticateWithAuthenticationToken"
CUSTOMERS_PER_APPLY = 5000
# Imported keys are as long as those that the node issues.
KEY_CHARS = 110

Json = dict[str, Any]


class Administrator:
    """Calls the control API as root. JSON spares it the time that octeliumctl takes to read a large manifest."""

    def __init__(self, directory: Path, tls_port: int) -> None:
        self.port = tls_port
        self.tls = ssl.create_default_context(cafile=directory / "data/ca.pem")
        self.headers = {"Content-Type": "application/json"}
        session = self.call(LOG_IN, {"authenticationToken": (directory / "data/root.token").read_text().strip()})
        self.headers["Authorization"] = f"Bearer {session['accessToken']}"

    def call(self, method: str, message: Json) -> Json:
        connection = http.client.HTTPConnection(API_HOST)
        with self.tls.wrap_socket(socket.create_connection(("127.0.0.1", self.port)), server_hostname=API_HOST) as connection.sock:
            connection.request("POST", method, json.dumps(message), self.headers)
            response = connection.getresponse()
            body = response.read().decode()
        if response.status != 200:
            sys.exit(f"{method}: {response.status} {body:.1000}")
        return dict(json.loads(body))


def resource(kind: str, name: str, spec: Json) -> Json:
    return {"kind": kind, "metadata": {"name": name}, "spec": spec}


def plan(upstream: str) -> list[Json]:
    """No customer reaches either limit."""
    budget = {"for": {"group": "customers"}, "services": ["default"], "every": "MONTH", "unit": "REQUESTS", "perUser": "1000000000"}
    service = {"upstream": f"http://{upstream}", "allow": {"groups": ["customers"]}, "rateLimit": "1000000/second"}
    return [resource("Group", "customers", {}), resource("Service", "default", service), resource("Budget", "monthly", budget)]


def add(directory: Path, tls_port: int, count: int) -> list[str]:
    """Returns their keys. That of a single customer is issued. Many are imported, which takes far fewer calls."""
    administrator = Administrator(directory, tls_port)
    names = [f"customer-{number}" for number in range(count)]
    expires = (datetime.now(timezone.utc) + timedelta(days=1)).isoformat()
    for first in range(0, count, CUSTOMERS_PER_APPLY):
        changes = []
        for name in names[first : first + CUSTOMERS_PER_APPLY]:
            changes.append({"put": resource("User", name, {"type": "WORKLOAD", "groups": ["customers"]})})
            changes.append({"put": resource("Credential", name, {"type": "API_KEY", "user": name, "expiresAt": expires})})
        administrator.call(CONTROL + "Apply", {"changes": changes})

    if count == 1:
        issued = administrator.call(CORE + "GenerateCredentialToken", {"credentialRef": {"name": names[0]}})
        return [issued["accessToken"]["accessToken"]]

    keys = [secrets.token_hex(KEY_CHARS // 2) for _ in names]
    digests = [{"name": name, "sha256": hashlib.sha256(key.encode()).hexdigest()} for name, key in zip(names, keys, strict=True)]
    for first in range(0, count, CUSTOMERS_PER_APPLY):
        administrator.call(CONTROL + "ImportKeys", {"keys": digests[first : first + CUSTOMERS_PER_APPLY]})
    return keys


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path, help="the one that start.py was given")
    parser.add_argument("tls_port", type=int)
    parser.add_argument("customers", type=int, help="how many have called")
    parser.add_argument("requests", type=int, help="how many were served")
    options = parser.parse_args()

    administrator = Administrator(options.directory, options.tls_port)
    usage = administrator.call(CONTROL + "SummarizeUsage", {"by": ["user"], "limit": 1})
    budget = administrator.call(CORE + "GetBudget", {"name": "monthly"})
    checks = [
        ("Users in usage", usage.get("rowCount", 0), options.customers),
        ("requests in usage", usage.get("total", {}).get("requests", 0), options.requests),
        ("requests in the Budget", budget["status"].get("total", {}).get("spent", 0), options.requests),
    ]
    if wrong := [f"{found} {what} instead of {expected}" for what, found, expected in checks if float(found) != expected]:
        sys.exit("the node has " + ", and ".join(wrong))


if __name__ == "__main__":
    main()
