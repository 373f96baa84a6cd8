"""Runs scim2-tester against a node on loopback. Arguments: the base URL, the CA's file and the token."""

import socket
import ssl
import sys
from collections import Counter

from httpx2 import Client
from scim2_client.engines.httpx2 import SyncSCIMClient
from scim2_tester import Status, check_server


def main(url: str, ca_file: str, token: str) -> int:
    resolve = socket.getaddrinfo
    socket.getaddrinfo = lambda _host, *rest, **named: resolve("127.0.0.1", *rest, **named)
    headers = {"Authorization": f"Bearer {token}"}
    client = Client(base_url=url, headers=headers, verify=ssl.create_default_context(cafile=ca_file), trust_env=False, timeout=60)
    results = check_server(SyncSCIMClient(client), seed=1)
    # Searching by POST is optional, and isn't served.
    expected = [result for result in results if result.status != Status.SKIPPED or "/.search" not in str(result.reason)]
    failed = [result for result in expected if result.status not in (Status.SUCCESS, Status.COMPLIANT, Status.ACCEPTABLE)]
    for result in failed:
        print(result.status.name, result.title, result.resource_type, result.reason)
    print(dict(Counter(result.status.name for result in results)))
    checked = {result.resource_type for result in expected}
    return 1 if failed or not checked >= {"User", "Group"} else 0


sys.exit(main(*sys.argv[1:]))
