"""Follows the book's page on Gateway API, and checks what it says about the responses."""

import json
import secrets
from typing import Any

from .. import book
from ..common import expect, wait_for
from ..e2e.gateway import Gateway
from ..testenv.cluster import Cluster
from ..testenv.control_plane import NEW_CERTIFICATE
from .build import BACKEND_IMAGES

PAGE = "gateway-api.md"
RUNNER = "k8s/conformance"
HOST = "shop.example.org"
FILTER = {"group": "octelium.com", "kind": "RouteFilter", "name": "admins"}
# What the page assumes.
PREPARATION = f"""
kubectl create deployment shop --image={next(iter(BACKEND_IMAGES))}
kubectl expose deployment shop --port=8080 --target-port=3000
{" ".join(NEW_CERTIFICATE)} -subj /CN=shop -addext subjectAltName=DNS:{HOST} -addext basicConstraints=CA:FALSE -keyout tls.key -out tls.crt
kubectl create secret tls shop-tls --cert=tls.crt --key=tls.key
kubectl rollout status deployment shop --timeout=2m
"""


def resource(kind: str, name: str, spec: dict[str, Any], version: str = "octelium.com/v1") -> str:
    return json.dumps({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec})


def follow(cluster: Cluster, gateway: Gateway, namespace: str) -> None:
    def expect_statuses(**wanted: int) -> None:
        """Each keyword is a path without its slash, and `root` is `/`."""

        def probe() -> bool:
            curl = f"curl -s -m 10 -o /dev/null -w '%{{http_code}}' --cacert tls.crt --resolve {HOST}:443:$ADDRESS https://{HOST}/"
            found = {path: int(reader.shell(f"{curl}{path.removeprefix('root')} || true")) for path in wanted}
            expect(found == wanted, f"the statuses are {found}")
            return True

        wait_for(f"{PAGE} to give {wanted}", probe, 60)

    def apply(text: str) -> None:
        gateway.kubectl("apply", "--filename=-", stdin=text)

    with book.follow(PAGE, RUNNER, cluster, namespace) as reader:
        reader.shell(PREPARATION)
        reader.run_through("curl", printing='"host": "shop.example.org"')
        expect_statuses(root=200, admin=200)

        reader.run_through("kind: Policy")
        expect_statuses(root=200, admin=500)
        apply(resource("Policy", "staff", {"rules": [{"effect": "ALLOW", "condition": {"match": '"staff" in ctx.user.spec.groups'}}]}))
        expect_statuses(root=200, admin=401, ADMIN=400)

        reader.run_through("kind: RouteFilter")
        change = [{"op": "add", "path": "/spec/rules/1/filters/0/extensionRef", "value": FILTER}]
        reader.shell(f"kubectl patch httproute shop --type=json --patch='{json.dumps(change)}'")
        reader.shell("kubectl wait httproute/shop --for=jsonpath='{.status.parents[0].conditions[0].observedGeneration}'=3")
        expect_statuses(root=200, admin=401)

        reader.run_through("name: models")
        upstream = {"url": f"http://shop.{namespace}.svc:8080"}
        apply(resource("Service", "ai", {"mode": "HTTP", "isPublic": True, "config": {"upstream": upstream}}))
        gateway.kubectl("wait", "--for=condition=Ready", "services.octelium.com/ai")
        expect_statuses(v1=500)
        source = {"group": "gateway.networking.k8s.io", "kind": "HTTPRoute", "namespace": namespace}
        grant = {"from": [source], "to": [{"group": "octelium.com", "kind": "Service"}]}
        apply(resource("ReferenceGrant", "models", grant, "gateway.networking.k8s.io/v1"))
        expect_statuses(v1=401)

        gateway.kubectl("delete", "policies.octelium.com/staff")
        expect_statuses(root=200, admin=500)


def run(cluster: Cluster, gateway: Gateway) -> None:
    print(f"== follow {PAGE}")
    book.expect_all_pages(RUNNER, [PAGE])
    namespace = f"book-{secrets.token_hex(3)}"
    cluster.kubectl("create", "namespace", namespace)
    try:
        follow(cluster, gateway, namespace)
    finally:
        gateway.kubectl("delete", "policies.octelium.com/staff", "services.octelium.com/ai", "referencegrant/models", "--ignore-not-found")
        cluster.kubectl("delete", "namespace", namespace, "--wait=false")
    print("   ok")
