"""A test cluster as its users see it: a folder, and a supervisor process that takes commands at a socket in it."""

import contextlib
import hashlib
import json
import os
import shutil
import signal
import socket
import struct
import subprocess
import tempfile
from pathlib import Path

from ..common import K8S, REPOSITORY, Failure, Skipped, expect, run, wait_for

PROGRAMS = Path(os.environ.get("OCTELIUM_TESTENV_PROGRAMS") or REPOSITORY / "target/tools/kubernetes/bin").resolve()
CNI_PLUGINS = Path("/usr/lib/cni")
# When the first process of these namespaces ends, the kernel removes all of the node's processes, mounts and devices.
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc"]
START_SECONDS_MAX = 300
STOP_SECONDS_MAX = 60


def require(*programs):
    for program in programs:
        if not shutil.which(program):
            raise Skipped(f"there is no {program}; .ci/tools/kubernetes installs it")


def require_api():
    names = ["etcd", "kube-apiserver", "kube-controller-manager", "kubectl", "helm"]
    require(*(PROGRAMS / name for name in names), "openssl")


def require_node():
    if os.geteuid() != 0:
        raise Skipped("a node that runs pods needs root")
    require_api()
    require(*(PROGRAMS / name for name in ["kube-scheduler", "kubelet", "kube-proxy", "coredns"]))
    require("containerd", "ctr", "runc", "nft", "ip", CNI_PLUGINS / "bridge")
    try:
        run(*UNSHARE, "true")
    except Failure as failure:
        raise Skipped(f"a node that runs pods needs namespaces of its own: {failure}") from failure


def stop(pid: int) -> None:
    """Ends a process that needn't be our child. This polls, because some builds of Python lack `os.pidfd_open`."""

    def has_ended() -> bool:
        try:
            return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].startswith("Z")
        except (FileNotFoundError, ProcessLookupError):
            return True

    os.kill(pid, signal.SIGTERM)
    try:
        wait_for("the supervisor's end", has_ended, STOP_SECONDS_MAX, 0.1)
    except Failure:
        os.kill(pid, signal.SIGKILL)


class Cluster:
    def __init__(self, state):
        self.state = Path(state).resolve()
        self.marker = self.state / "made-by-testenv"
        self.ready = self.state / "ready"
        self.socket = self.state / "supervisor.sock"
        self.cgroup = "octelium-testenv-" + hashlib.sha256(bytes(self.state)).hexdigest()[:8]
        # Proxies and Helm's variables would lead clients to other servers than this one.
        inherited = {k: v for k, v in os.environ.items() if not k.lower().endswith("_proxy") and not k.startswith("HELM_")}
        self.environment = inherited | {
            "PATH": f"{PROGRAMS}:{os.environ['PATH']}",
            "KUBECONFIG": str(self.state / "admin.kubeconfig"),
            "KUBECACHEDIR": str(self.state / "cache"),
            "OCTELIUM_TESTENV_STATE": str(self.state),
            # Go's programs then spend memory instead of CPU time on collecting garbage.
            "GOGC": "400",
        }

    @classmethod
    def default(cls):
        return cls(os.environ.get("OCTELIUM_TESTENV_STATE") or "/tmp/octelium-testenv")

    @classmethod
    @contextlib.contextmanager
    def temporary(cls):
        """A cluster in a new folder, not yet started."""
        with tempfile.TemporaryDirectory(prefix="testenv-") as directory:
            cluster = cls(Path(directory, "state"))
            try:
                yield cluster
            finally:
                cluster.down()

    def create_state(self):
        self.state.mkdir(parents=True, exist_ok=True)
        expect(self.state.stat().st_uid == os.geteuid(), f"{self.state} belongs to another user")
        self.expect_empty()
        self.state.chmod(0o700)
        self.marker.touch()
        (self.state / "log").mkdir()

    def expect_empty(self):
        hint = "run `k8s/testenv down` first" if self.marker.exists() else "k8s/testenv didn't make it"
        expect(not any(self.state.glob("*")), f"{self.state} isn't empty: {hint}")

    def up(self):
        """Starts the node, which outlives this process."""
        require_node()
        self.create_state()
        log = self.state / "log/supervisor.log"
        with log.open("w") as output:
            started = self.launch([*UNSHARE, K8S / "testenv", "init"], stdout=output, stderr=output)
        expect(started, f"the node didn't start; `k8s/testenv down` removes what is left\n{log.read_text()}")

    def api(self):
        """Starts the control plane alone, which ends with this process."""
        require_api()
        expect(self.launch([K8S / "testenv", "api"], stdout=subprocess.DEVNULL), "the API server didn't start")

    def launch(self, command, **output):
        child = subprocess.Popen(command, env=self.environment, stdin=subprocess.DEVNULL, start_new_session=True, **output)
        wait_for("Kubernetes", lambda: self.ready.exists() or child.poll() is not None, START_SECONDS_MAX, 0.1)
        return self.ready.exists()

    def down(self):
        if not self.marker.exists():
            self.expect_empty()
            return
        with contextlib.suppress(Failure, ProcessLookupError):
            stop(self.pid())
        wait_for("the pods' cgroups to be empty", self.remove_cgroups, STOP_SECONDS_MAX)
        if self.state.exists():
            shutil.rmtree(self.state)

    def cgroups(self):
        """The cgroup that holds all pods, once for each hierarchy."""
        mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
        return [Path(path, self.cgroup) for _, path, kind, *_ in mounts if kind in ("cgroup", "cgroup2")]

    def remove_cgroups(self):
        for cgroup in self.cgroups():
            for directory, _, _ in os.walk(cgroup, topdown=False):
                os.rmdir(directory)
        return True

    @contextlib.contextmanager
    def connect(self):
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(START_SECONDS_MAX)
            expect(connection.connect_ex(str(self.socket)) == 0, f"no cluster runs in {self.state}: run `k8s/testenv up`")
            yield connection

    def pid(self):
        """The supervisor's process id. The kernel tells it, as one from a file might be another process's by now."""
        with self.connect() as connection:
            return struct.unpack("3i", connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]

    def request(self, command):
        with self.connect() as connection:
            connection.sendall(command.encode())
            expect(connection.recv(16) == b"done", f"{command} failed: see {self.state}/log")

    def stop_api(self):
        self.request("stop-api")

    def start_api(self):
        self.request("start-api")

    def enter(self):
        """The words that run a command in the cluster's network; none if this process is there already."""
        network = f"/proc/{self.pid()}/ns/net"
        return [] if os.readlink(network) == os.readlink("/proc/self/ns/net") else ["nsenter", f"--net={network}"]

    def exec(self, command):
        command = [*self.enter(), *command]
        os.execvpe(command[0], command, self.environment)

    def kubectl(self, *arguments, stdin=""):
        return run(*self.enter(), "kubectl", *arguments, stdin=stdin, env=self.environment)

    def helm(self, *arguments, stdin=""):
        return run(*self.enter(), "helm", *arguments, stdin=stdin, env=self.environment)

    def get(self, *arguments):
        return json.loads(self.kubectl("get", "--output=json", *arguments))

    def create(self, objects):
        self.kubectl("create", "--validate=false", "--filename=-", stdin="\n".join(map(json.dumps, objects)))

    def ctr(self, *arguments):
        return run("ctr", "--address", self.state / "containerd.sock", "--namespace=k8s.io", *arguments)

    def import_image(self, archive):
        self.ctr("images", "import", archive)
