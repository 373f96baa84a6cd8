"""Installs the gateway on a test node, or gives it a new image, and runs the suite against it."""

import argparse
import hashlib
import re
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

from .. import image
from ..common import CHART, K8S, Failure, expect, wait_for
from ..e2e.gateway import IMAGE, Gateway
from ..testenv.cluster import Cluster
from . import build, page

REPORT = K8S / "conformance-report.yaml"
LOG = build.OUTPUT / "suite.log"
BOOK = "book"
NAMESPACE = "octelium"
RELEASE = "gateway"
REPLICAS = 3
VALUES = {
    # The suite's routes use example.com, and no route may serve the gateway's own domain.
    "domain": "gateway.test",
    "replicas": REPLICAS,
    "gatewayAPI.enabled": "true",
    "ingress.enabled": "true",
    # The test node has no load balancer.
    "routes.serviceType": "ClusterIP",
}
# The suite writes no report without these. The project has no public address, so they are placeholders.
IMPLEMENTATION = {"organization": "none", "project": "octelium", "url": "https://example.com", "contact": "none"}
# The waits that a failing test sits out. Those for pods to start and for objects to be written keep their defaults.
WAITS = [
    "DefaultTestTimeout",
    "GWCMustBeAccepted",
    "GatewayListenersMustHaveConditions",
    "GatewayMustHaveAddress",
    "GatewayMustHaveCondition",
    "GatewayStatusMustHaveListeners",
    "HTTPRouteMustHaveCondition",
    "HTTPRouteMustNotHaveParents",
    "LatestObservedGenerationSet",
    "ListenerSetListenersMustHaveConditions",
    "ListenerSetMustHaveCondition",
    "MaxTimeToConsistency",
    "RouteMustHaveParents",
]
RESULT = re.compile(r"^    --- (PASS|FAIL|SKIP): TestConformance/(\w+) ", re.MULTILINE)


def import_images(cluster: Cluster, binaries: Path) -> str:
    """Returns the tag of the gateway's image, which follows from its content."""
    layer = image.layer(binaries)
    tag = "build-" + hashlib.sha256(layer).hexdigest()[:12]
    present = cluster.ctr("images", "list", "--quiet").split()
    for name, archive in build.BACKEND_IMAGES.items():
        if name not in present:
            cluster.import_image(archive)
    if f"{IMAGE}:{tag}" not in present:
        with tempfile.NamedTemporaryFile() as file:
            image.write(file.name, f"{IMAGE}:{tag}", layer, ["zstd", "-1"])
            cluster.import_image(file.name)
    return tag


def install(cluster: Cluster, gateway: Gateway, tag: str) -> None:
    cluster.kubectl("apply", "--server-side", "--filename", build.crds())
    wait_for("the CRDs", lambda: cluster.kubectl("wait", "--for=condition=Established", "crd", "--all"))
    outdated = [pod["metadata"]["name"] for pod in gateway.pods() if pod["spec"]["containers"][0]["image"] != f"{IMAGE}:{tag}"]
    values = VALUES | {"image.repository": IMAGE, "image.tag": tag}
    gateway.helm("upgrade", "--install", "--create-namespace", RELEASE, CHART, *(f"--set={key}={value}" for key, value in values.items()))
    if outdated:
        # All at once: a rolling update takes longer, and waits for ever on pods that don't start.
        gateway.kubectl("delete", "pod", "--grace-period=1", "--ignore-not-found", *outdated)
    gateway.kubectl("rollout", "status", "statefulset", RELEASE, "--timeout=5m")
    # The suite reads from the class's status which features it should test.
    cluster.kubectl("wait", "--for=condition=Accepted", "gatewayclass/octelium", "--timeout=2m")


def suite_command(options: argparse.Namespace, report: Path) -> list[str]:
    flags = IMPLEMENTATION | {
        "version": image.version(),
        "gateway-class": "octelium",
        "conformance-profiles": "GATEWAY-HTTP,GATEWAY-GRPC",
        "report-output": str(report),
        # A Gateway's own address becomes its Service's ClusterIP, so only one in the node's range for Services is usable.
        "usable-address": "10.96.0.80",
        "unusable-address": "192.0.2.1",
        # The next run on this node needs them again.
        "cleanup-base-resources": "false",
        "test.v": "true",
        "test.timeout": "2h",
        "test.parallel": "4",
    }
    if options.tests:
        flags["test.run"] = f"TestConformance/^({'|'.join(options.tests)})$"
    if options.timeout:
        waits = dict.fromkeys(WAITS, options.timeout) | {"NamespacesMustBeReady": 6 * options.timeout}
        flags["timeout-config-overrides"] = ";".join(f"{name}:{seconds}" for name, seconds in waits.items())
    return [str(build.SUITE), *(f"--{name}={value}" for name, value in flags.items())]


def run_suite(cluster: Cluster, options: argparse.Namespace) -> None:
    print(f"== run the suite; its output is in {LOG}")
    start = time.monotonic()
    report = build.OUTPUT / "report.yaml"
    report.unlink(missing_ok=True)
    with LOG.open("w") as log:
        command = [*cluster.enter(), *suite_command(options, report)]
        status = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=cluster.environment).returncode
    results = RESULT.findall(LOG.read_text(errors="replace"))
    passed, failed, skipped = ([name for result, name in results if result == wanted] for wanted in ("PASS", "FAIL", "SKIP"))
    print(f"   {len(passed)} passed, {len(failed)} failed, {len(skipped)} skipped, {time.monotonic() - start:.0f} s")
    if results and report.exists() and not options.tests and not options.timeout:
        shutil.copyfile(report, REPORT)
        print(f"   The report is in {REPORT}")
    expect(not failed, f"failed: {' '.join(failed)}")
    expect(status == 0, f"the suite ended with status {status}: see {LOG}")
    expect(passed, "no test ran: check the names, and the features in the status of the GatewayClass")


def run(cluster: Cluster, options: argparse.Namespace) -> None:
    print(f"== install {REPLICAS} replicas")
    gateway = Gateway(cluster, NAMESPACE, RELEASE, options, None)
    try:
        install(cluster, gateway, import_images(cluster, options.binaries))
        if options.tests != [BOOK]:
            run_suite(cluster, options)
        if not options.tests or BOOK in options.tests:
            page.run(cluster, gateway)
    except Failure:
        logs = build.OUTPUT / "nodes.log"
        logs.write_text(gateway.kubectl("logs", "--selector", gateway.selector, "--prefix", "--tail=-1", "--ignore-errors"))
        print(f"   The nodes' logs are in {logs}")
        raise
