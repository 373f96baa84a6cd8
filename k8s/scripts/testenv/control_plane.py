"""etcd, the API server and the controllers, with their certificates."""

import contextlib
import http.client
import random
import secrets
import socket
import ssl

from ..common import Failure, run

# These lie below the ephemeral ports, so that no connection takes the port of an API server that is stopped.
PORTS = range(12000, 16000)
NEW_CERTIFICATE = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "30"]
# One line for each call of a ServiceAccount, written before the call is served.
AUDIT_POLICY = {
    "apiVersion": "audit.k8s.io/v1",
    "kind": "Policy",
    "omitStages": ["ResponseStarted", "ResponseComplete"],
    "rules": [{"level": "Metadata", "userGroups": ["system:serviceaccounts"]}],
}


def reserve_ports(count):
    """Free ports, each with a socket whose name keeps other test clusters off it, also while nothing listens there."""
    ports = {}
    for port in random.sample(PORTS, len(PORTS)):
        with socket.socket() as probe, contextlib.suppress(OSError):
            reservation = socket.socket(socket.AF_UNIX)
            reservation.bind(f"\0octelium-testenv-{port}")
            probe.bind(("127.0.0.1", port))
            ports[port] = reservation
        if len(ports) == count:
            return ports
    raise Failure(f"there are no {count} free ports in {PORTS}")


class ControlPlane:
    def __init__(self, supervisor, address):
        self.supervisor = supervisor
        self.state = supervisor.cluster.state
        self.address = address
        self.reservations = reserve_ports(3)
        self.port, self.etcd_port, self.etcd_peer_port = self.reservations

    def issue(self, name, subject, alternative_names):
        """Makes NAME.crt, NAME.key and NAME.kubeconfig."""
        run(
            *NEW_CERTIFICATE,
            *["-subj", subject, "-keyout", f"{name}.key", "-out", f"{name}.crt", "-CA", "ca.crt", "-CAkey", "ca.key"],
            *["-addext", f"subjectAltName={alternative_names}", "-addext", "basicConstraints=CA:FALSE"],
            cwd=self.state,
        )
        server = {"server": f"https://{self.address}:{self.port}", "certificate-authority": self.state / "ca.crt"}
        user = {"client-certificate": self.state / f"{name}.crt", "client-key": self.state / f"{name}.key"}
        kubeconfig = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "testenv",
            "clusters": [{"name": "testenv", "cluster": server}],
            "contexts": [{"name": "testenv", "context": {"cluster": "testenv", "user": name}}],
            "users": [{"name": name, "user": user}],
        }
        self.supervisor.write(f"{name}.kubeconfig", kubeconfig)

    def start(self):
        state = self.state
        self.supervisor.start(
            "etcd",
            f"--data-dir={state}/etcd",
            "--unsafe-no-fsync",
            f"--listen-client-urls=http://127.0.0.1:{self.etcd_port}",
            f"--advertise-client-urls=http://127.0.0.1:{self.etcd_port}",
            f"--listen-peer-urls=http://127.0.0.1:{self.etcd_peer_port}",
        )
        # Python's default context refuses a CA without a key usage.
        usage = ["-addext", "keyUsage=critical,keyCertSign"]
        run(*NEW_CERTIFICATE, *usage, "-subj", "/CN=testenv", "-keyout", "ca.key", "-out", "ca.crt", cwd=state)
        run("openssl", "genrsa", "-out", state / "accounts.key", "2048")
        self.issue("api", "/CN=api", f"IP:{self.address},IP:10.96.0.1,DNS:kubernetes.default.svc")
        self.issue("admin", "/O=system:masters/CN=admin", "DNS:admin")
        token = secrets.token_hex()
        self.supervisor.write("admin.token", token)
        self.supervisor.write("tokens.csv", f"{token},admin,admin,system:masters")
        self.start_api()
        self.start_controller(
            "kube-controller-manager",
            f"--root-ca-file={state}/ca.crt",
            f"--flex-volume-plugin-dir={state}/flex",
            # It outlives an outage of the API server here, and would then mark all pods unready for the missed heartbeats.
            "--node-monitor-grace-period=1h",
        )
        self.supervisor.wait_for("the controllers", lambda: self.has("/api/v1/namespaces/default/serviceaccounts/default"))

    def start_controller(self, program, *arguments):
        # With leader election it would exit while the API server is stopped.
        self.supervisor.start(
            program,
            f"--kubeconfig={self.state}/admin.kubeconfig",
            *["--leader-elect=false", "--secure-port=0", "--kube-api-qps=200", "--kube-api-burst=400"],
            *arguments,
        )

    def start_api(self):
        self.stop_api()
        state = self.state
        self.supervisor.start(
            "kube-apiserver",
            f"--etcd-servers=http://127.0.0.1:{self.etcd_port}",
            f"--bind-address={self.address}",
            f"--advertise-address={self.address}",
            f"--secure-port={self.port}",
            # A loopback address can't be an endpoint of the Service `kubernetes`.
            f"--endpoint-reconciler-type={'none' if self.address == '127.0.0.1' else 'lease'}",
            "--service-cluster-ip-range=10.96.0.0/16",
            # With it, a watch that names no version needs progress reports, which this etcd can't give.
            "--feature-gates=WatchList=false",
            "--authorization-mode=Node,RBAC",
            f"--tls-cert-file={state}/api.crt",
            f"--tls-private-key-file={state}/api.key",
            f"--token-auth-file={state}/tokens.csv",
            f"--client-ca-file={state}/ca.crt",
            f"--kubelet-client-certificate={state}/admin.crt",
            f"--kubelet-client-key={state}/admin.key",
            "--kubelet-preferred-address-types=InternalIP",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-signing-key-file={state}/accounts.key",
            f"--service-account-key-file={state}/accounts.key",
            f"--audit-policy-file={self.supervisor.write('audit-policy.json', AUDIT_POLICY)}",
            f"--audit-log-path={state}/audit.log",
        )
        self.supervisor.wait_for("the API server", lambda: self.has("/readyz"))

    def stop_api(self):
        self.supervisor.kill("kube-apiserver")

    def has(self, path):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.load_verify_locations(self.state / "ca.crt")
        tls.load_cert_chain(self.state / "admin.crt", self.state / "admin.key")
        with contextlib.closing(http.client.HTTPSConnection(self.address, self.port, context=tls, timeout=10)) as connection:
            connection.request("GET", path)
            return connection.getresponse().status == 200
