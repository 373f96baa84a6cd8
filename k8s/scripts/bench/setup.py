"""What the benchmark of routes runs on: an API server with Gateway API, a backend, and the two gateways."""

import contextlib
import http.client
import json
import os
import re
import ssl
import subprocess
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ..common import CHART, REPOSITORY, expect, run, wait_for
from ..testenv.cluster import Cluster

Json = dict[str, Any]
PEERS = REPOSITORY / "target/tools/route-peers"
PACKAGES = ["traefik=3.7.1", "nginx=1.31.1", "wrk=4.2.0"]
# An EndpointSlice can't hold a loopback address, so the benchmark's own network has this one too.
BACKEND_ADDRESS = "10.200.0.1"
BACKEND_PORT = 9000
SERVICE_PORT = 8080
SERVICE_HOST = "plain.gateway.test"
TRAEFIK_PORT = 8000
GATEWAY_API = "gateway.networking.k8s.io/v1"
ROUTES = f"/apis/{GATEWAY_API}/namespaces/default/httproutes"
NGINX = """
daemon off;
user root root;
master_process off;
pid nginx.pid;
events {{}}
http {{
  access_log off;
  client_body_temp_path nginx;
  proxy_temp_path nginx;
  fastcgi_temp_path nginx;
  uwsgi_temp_path nginx;
  scgi_temp_path nginx;
  keepalive_requests 1000000000;
  server {{ listen {port}; return 200 "hello"; }}
}}
"""


def install_peers() -> None:
    stamp = PEERS / "installed"
    if not stamp.exists() or stamp.read_text() != " ".join(PACKAGES):
        run("micromamba", "create", "--quiet", "-y", "-p", PEERS, "-c", "conda-forge", *PACKAGES)
        stamp.write_text(" ".join(PACKAGES))


def manifest(version: str, kind: str, name: str, **members: Any) -> Json:
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **members}


def gateway(name: str, class_name: str) -> Json:
    listener = {"name": "http", "port": TRAEFIK_PORT, "protocol": "HTTP"}
    return manifest(GATEWAY_API, "Gateway", name, spec={"gatewayClassName": class_name, "listeners": [listener]})


def host(name: str) -> str:
    return f"{name}.example.com"


def rules(backend: str) -> list[Json]:
    return [{"backendRefs": [{"name": backend, "port": 80}]}]


def route(name: str, parent: str) -> Json:
    spec = {"parentRefs": [{"name": parent}], "hostnames": [host(name)], "rules": rules("blue")}
    return manifest(GATEWAY_API, "HTTPRoute", name, spec=spec)


def backend(name: str) -> list[Json]:
    endpoints = [{"addresses": [BACKEND_ADDRESS], "conditions": {"ready": True}}]
    ports = [{"name": "http", "port": BACKEND_PORT}]
    pods = manifest("discovery.k8s.io/v1", "EndpointSlice", name, addressType="IPv4", endpoints=endpoints, ports=ports)
    pods["metadata"]["labels"] = {"kubernetes.io/service-name": name}
    return [manifest("v1", "Service", name, spec={"ports": [{"name": "http", "port": 80}]}), pods]


def plain_service() -> Json:
    """An ordinary Service that does the work of an open route."""
    config = {
        "upstream": {"kubernetesService": {"name": "blue", "namespace": "default", "port": "80"}},
        "http": {"header": {"forwardedMode": "SET", "authorizationMode": "PASS", "host": {"preserve": True}}},
    }
    return manifest("octelium.com/v1", "Service", "plain", spec={"mode": "HTTP", "isPublic": True, "isAnonymous": True, "config": config})


def status(port: int, name: str) -> int:
    """The status of a request for the host `name` on a new connection, or 0."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=10)) as connection:
        try:
            connection.request("GET", "/", headers={"Host": name})
            return connection.getresponse().status
        except (OSError, http.client.HTTPException):
            return 0


@dataclass
class Process:
    pid: int

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def memory_mib(self, field: str) -> float:
        return int(re.findall(rf"{field}:\s*(\d+)", Path(f"/proc/{self.pid}/status").read_text())[0]) / 1024

    def is_idle(self) -> bool:
        before = self.cpu_seconds()
        time.sleep(1)
        return self.cpu_seconds() - before < 0.05


class Setup:
    def __init__(self, cluster: Cluster, node: Path, crds: Path) -> None:
        self.cluster = cluster
        self.node = node
        self.state: Path = cluster.state
        self.starts = 0
        cluster.kubectl("apply", "--server-side", "--filename", crds)
        wait_for("the CRDs", lambda: cluster.kubectl("wait", "--for=condition=Established", "crd", "--all"))
        values = "domain=gateway.test,image.repository=registry.test/octelium,gatewayAPI.enabled=true,upstreams.namespaces={default}"
        cluster.helm("install", "gateway", CHART, f"--set={values}")
        wait_for("the chart's CRDs", lambda: cluster.kubectl("wait", "--for=condition=Established", "crd", "--all"))
        peer = manifest(GATEWAY_API, "GatewayClass", "traefik", spec={"controllerName": "traefik.io/gateway-controller"})
        cluster.create([peer, plain_service(), *backend("blue"), *backend("green")])

        config = json.loads((self.state / "admin.kubeconfig").read_text())
        self.address = config["clusters"][0]["cluster"]["server"].removeprefix("https://")
        config["users"][0]["user"] = {"token": cluster.kubectl("create", "token", "gateway", "--duration=24h").strip()}
        (self.state / "gateway.kubeconfig").write_text(json.dumps(config))
        self.tls = ssl.create_default_context(cafile=self.state / "ca.crt")
        self.tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self.tls.load_cert_chain(self.state / "admin.crt", self.state / "admin.key")

    @contextlib.contextmanager
    def api(self) -> Iterator[Api]:
        with contextlib.closing(http.client.HTTPSConnection(self.address, context=self.tls, timeout=120)) as connection:
            connection.connect()
            yield Api(connection)

    @contextlib.contextmanager
    def start(self, command: Sequence[str | Path], cores: Sequence[int], environment: dict[str, str]) -> Iterator[Process]:
        log = self.state / f"log/{Path(command[0]).name}.log"
        pinned = ["taskset", "--cpu-list", ",".join(map(str, cores)), *map(str, command)]
        with log.open("w") as output:
            child = subprocess.Popen(pinned, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=environment)
        try:
            yield Process(child.pid)
        except BaseException:
            print(f"The end of {log.name}:\n{log.read_text()[-3000:]}")
            raise
        finally:
            child.kill()
            child.wait()

    def nginx(self, cores: Sequence[int]) -> contextlib.AbstractContextManager[Process]:
        config = self.state / "nginx.conf"
        config.write_text(NGINX.format(port=BACKEND_PORT))
        return self.start([PEERS / "sbin/nginx", "-e", "stderr", "-p", self.state, "-c", config], cores, {"PATH": os.environ["PATH"]})

    def octelium(self, cores: Sequence[int]) -> contextlib.AbstractContextManager[Process]:
        """A node with an empty state, and the chart's rights."""
        self.starts += 1
        settings = {
            "DOMAIN": "gateway.test",
            "DATA_DIR": f"{self.state}/node-{self.starts}",
            "LISTEN": f"http://127.0.0.1:{SERVICE_PORT},https://127.0.0.1:0",
            "ACCESS_LOG": "off",
            "WORKERS": str(len(cores)),
            "KUBERNETES_RELEASE": "gateway",
            "KUBERNETES_GATEWAY_API": "true",
            "KUBERNETES_ROUTE_SERVICE_TYPE": "ClusterIP",
            "KUBERNETES_UPSTREAM_NAMESPACES": "default",
        }
        environment = {f"OCTELIUM_NODE_{name}": value for name, value in settings.items()}
        # As in the image.
        environment |= {"MIMALLOC_ALLOW_THP": "0", "NO_COLOR": "1"}
        return self.start([self.node, "start", f"--kubeconfig={self.state}/gateway.kubeconfig"], cores, environment)

    def traefik(self, cores: Sequence[int]) -> contextlib.AbstractContextManager[Process]:
        flags = [
            "--global.checkNewVersion=false",
            f"--entryPoints.web.address=127.0.0.1:{TRAEFIK_PORT}",
            "--providers.kubernetesGateway=true",
            # By default it applies changes only every two seconds.
            "--providers.providersThrottleDuration=0s",
        ]
        return self.start([PEERS / "bin/traefik", *flags], cores, {"KUBECONFIG": f"{self.state}/admin.kubeconfig"})

    def octelium_port(self, name: str) -> int:
        """The port that serves the route `name`. Without kube-proxy, callers dial the port behind the Gateway's Service."""
        services = self.cluster.get("services")["items"]
        owned = [service for service in services if service["metadata"].get("ownerReferences")]
        ports = [int(service["spec"]["ports"][0]["targetPort"]) for service in owned]
        return next((port for port in ports if status(port, host(name)) == 200), 0)


@dataclass
class Api:
    """A kept connection to the API server. Starting kubectl takes longer than what is measured."""

    connection: http.client.HTTPSConnection

    def call(self, method: str, path: str, body: Json | None = None) -> Json:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        self.connection.request(method, path, json.dumps(body) if body else None, {"Content-Type": kind})
        response = self.connection.getresponse()
        text = response.read()
        expect(response.status < 300, f"{method} {path}: {response.status} {text.decode()[:500]}")
        return dict(json.loads(text))
