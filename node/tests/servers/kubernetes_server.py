"""The Kubernetes API server, and its Python client."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import yaml
from harness import HERE, ROOT, Request, Server, running, with_json
from kubernetes import client, dynamic, watch

ACCEPTED_MIN, OPERATIONS_MIN = 400, 290
CORE = "/api/v1/namespaces/default"
INVALID = [
    with_json("POST", f"{CORE}/configmaps", {"metadata": {"name": "x"}, "data": {"a": 1}}),
    with_json("POST", f"{CORE}/secrets", {"metadata": {"name": "x"}, "data": {"a": "not Base64!"}}),
    with_json("POST", f"{CORE}/services", {"spec": {"ports": [{"port": "http"}]}}),
    with_json("POST", f"{CORE}/services", {"spec": {"ports": [{"port": 80, "targetPort": True}]}}),
    with_json("POST", f"{CORE}/pods", {"spec": {"containers": [{"image": "nameless"}]}}),
    with_json("POST", f"{CORE}/pods", {"spec": {"containers": [{"name": "a", "resources": {"limits": {"cpu": [1]}}}]}}),
    Request("POST", f"{CORE}/pods", {}, b'{"spec": {"containers": 1}}'),
    Request("PATCH", f"{CORE}/pods/x", {"content-type": "application/json-patch+json"}, b"7"),
    Request("PATCH", f"{CORE}/pods/x", {"content-type": "text/plain"}, b"{}"),
    Request("GET", f"{CORE}/pods?limit=many"),
    Request("GET", f"{CORE}/unicorns"),
    Request("DELETE", "/version/"),
]


@contextmanager
def start(home: Path) -> Iterator[Server]:
    testenv, state = [sys.executable, "-B", "-u", ROOT / "k8s/testenv"], home / "cluster"
    environment = os.environ | {"HOME": str(home), "OCTELIUM_TESTENV_STATE": str(state)}

    def kubectl(arguments: str) -> str:
        return subprocess.check_output([*testenv, "kubectl", *arguments.split()], env=environment, text=True).strip()

    with running(*testenv, "api", env=environment, stdout=subprocess.PIPE) as process:
        assert any("KUBECONFIG" in line for line in process.stdout), "the API server hasn't started"
        kubectl("create clusterrolebinding tests --clusterrole cluster-admin --serviceaccount default:default")
        url = yaml.safe_load((state / "admin.kubeconfig").read_text())["clusters"][0]["cluster"]["server"]
        token = kubectl("create token default")
        yield Server(int(url.rpartition(":")[2]), f"Bearer {token}", "/openapi/v2", (state / "ca.crt").read_text())


def with_quoted_quantities(value: Any, name: str = "") -> Any:
    """The client's models take a quantity only as a string, although the server also takes a number."""
    if isinstance(value, list):
        return [with_quoted_quantities(item) for item in value]
    if isinstance(value, dict):
        are_quantities = name in ("limits", "requests", "max", "hard")
        return {key: str(item) if are_quantities else with_quoted_quantities(item, key) for key, item in value.items()}
    return value


def manage(api: Any, body: dict[str, Any]) -> None:
    """Takes an object through all that the client can do with its kind."""
    noun, name, scope = re.sub(r"(?<!^)(?=[A-Z])", "_", body["kind"]).lower(), body["metadata"]["name"], {}
    if hasattr(api, f"create_namespaced_{noun}"):
        getattr(api, f"list_{noun}_for_all_namespaces")(limit=2)
        noun, scope = f"namespaced_{noun}", {"namespace": "default"}

    def call(method: str, **arguments: Any) -> Any:
        if function := getattr(api, method.format(noun), None):
            # A write can conflict with a controller's. It then doesn't count as accepted.
            with suppress(client.ApiException):
                return function(**scope, **arguments)

    call("create_{}", body=body, dry_run="All", field_validation="Strict")
    call("create_{}", body=body)
    call("list_{}", label_selector="test in (yes,no),!other", field_selector=f"metadata.name={name}", watch=False)
    call("patch_{}", name=name, body={"metadata": {"labels": {"test": "yes", "gone": None}}})
    call("patch_{}", name=name, body=[{"op": "add", "path": "/metadata/labels/more", "value": ""}])
    for part in ["", "_status", "_scale"]:
        if read := call("read_{}" + part, name=name, pretty="true"):
            call("replace_{}" + part, name=name, body=read)
    call("patch_{}_scale", name=name, body={"spec": {"replicas": 0}})
    call("delete_{}", name=name, dry_run="All", grace_period_seconds=0)
    call("delete_{}", name=name, body=client.V1DeleteOptions(propagation_policy="Background"))
    call("delete_collection_{}", label_selector="test=yes")


def work(url: str, key: str) -> None:
    session = client.ApiClient(client.Configuration(url, api_key={"authorization": f"Bearer {key}"}))
    client.VersionApi(session).get_code()
    client.CoreApi(session).get_api_versions()
    client.ApisApi(session).get_api_versions()
    resources = dynamic.DynamicClient(session, cache_file="discovery.json").resources
    for api_version, kinds in yaml.safe_load((HERE / "kubernetes_objects.yaml").read_text()).items():
        group, _, version = api_version.rpartition("/")
        api = getattr(client, f"{(group.removesuffix('.k8s.io') or 'core').title().replace('.', '')}{version.title()}Api")(session)
        api.get_api_resources()
        for kind, body in kinds.items():
            manifest = {"apiVersion": api_version, "kind": kind, "metadata": {"name": "shop"}} | body
            # Only the dynamic client sends it as it is written, with its nulls and with numbers as quantities.
            resource = resources.get(api_version=api_version, kind=kind)
            resource.create(body=manifest, namespace="default" if resource.namespaced else None, dry_run="All")
            manage(api, with_quoted_quantities(manifest))

    core = client.CoreV1Api(session)
    core.list_namespace(limit=1, _continue=core.list_namespace(limit=1).metadata._continue)
    list(watch.Watch().stream(core.list_namespace, resource_version="0", timeout_seconds=1))
    core.create_namespaced_service_account_token("default", "default", {"spec": {"audiences": ["test"]}})
    client.RbacAuthorizationV1Api(session).read_cluster_role("system:basic-user")
    client.AuthorizationV1Api(session).create_self_subject_access_review({"spec": {"resourceAttributes": {"verb": "get"}}})
    client.AuthenticationV1Api(session).create_self_subject_review({})
    maps = resources.get(api_version="v1", kind="ConfigMap")
    body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "applied", "namespace": "default"}}
    maps.server_side_apply(body=body, field_manager="test", force_conflicts=True)
    maps.patch(body=body | {"data": {"a": "1"}}, content_type="application/merge-patch+json")
    maps.delete(name="applied", namespace="default")
