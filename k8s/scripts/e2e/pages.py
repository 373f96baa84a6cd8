"""The book's commands that need running pods. They run without load, on releases of their own."""

import contextlib
import json
import secrets
import time
from pathlib import Path

from .. import book, image, oci
from ..common import wait_for
from .gateway import Gateway
from .members import lose_volumes

RUNNER = "k8s/e2e"
REGISTRY = "registry.example.com"
# server.c stands in for the images that the pages name. Each has its port.
IMAGES = {"docker.io/nginxinc/nginx-unprivileged:1.27": 8080, "ghcr.io/org/my-api:v1": 3000}


def import_images(cluster, options, directory):
    archive = directory / "image.tar"
    image.write(archive, f"{REGISTRY}/octelium:{image.version()}", image.layer(options.binaries), ["zstd", "-1"])
    cluster.import_image(archive)
    for name, port in IMAGES.items():
        oci.write_c_program(archive, name, Path(__file__).with_name("server.c"), ["VERSION=1", f"PORT={port}", "GREETING=hello"])
        cluster.import_image(archive)


@contextlib.contextmanager
def follow(page, gateway, **environment):
    environment |= gateway.environment or {}
    environment["PATH"] = f"{gateway.options.binaries}:{gateway.cluster.environment['PATH']}"
    with book.follow(page, RUNNER, gateway.cluster, gateway.namespace, environment) as reader:
        yield reader


def installing(page, gateway):
    with follow(page, gateway, REGISTRY=REGISTRY) as reader:
        reader.run_up_to("kubectl port-forward")
        # A reader types more slowly than the port opens.
        await_port = "timeout 60 bash -c 'until : </dev/tcp/127.0.0.1/8443; do sleep 0.1; done'"
        reader.shell(f'octeliumctl() {{ {await_port}; command octeliumctl "$@"; }}')
        reader.run_through("curl", printing="1 hello /")
        gateway.connect()
        reader.run_up_to("tunnel.hostPort")
        # Only one pod on the machine can have the port.
        gateway.scale(1)


def containers(page, gateway):
    gateway.install()
    with follow(page, gateway) as reader:
        reader.run_through("octeliumctl get service", printing="2/2 ready")


def gitops(page, gateway):
    gateway.install()
    with follow(page, gateway) as reader:
        reader.run_through("--take-over")


def operations(page, gateway):
    gateway.install()
    with follow(page, gateway) as reader:
        reader.run_up_to("kubectl delete pvc")
        gateway.settle(5)
        gateway.scale(3)
        gateway.kubectl("delete", "pvc/data-gateway-3", "pvc/data-gateway-4")
        reader.run_up_to("octelium-node recover")
        gateway.settle(3)
        lose_volumes(gateway, 0, 2, abruptly=True)
        wait_for("the majority to be lost", lambda: not status(gateway, 1)["hasMajority"])
        reader.run_up_to("octelium-node found")
        gateway.settle(3)
        reader.shell("(umask 077 && echo 'a passphrase of some length' >passphrase.txt)")
        reader.shell("octeliumctl backup gateway.backup --passphrase-file passphrase.txt")
        lose_volumes(gateway, 0, 1, 2, abruptly=True)
        wait_for("the pods to wait for a repair", lambda: all("found" in status(gateway, ordinal)["waitsFor"] for ordinal in range(3)))
    wait_for("a login", lambda: gateway.log_in() or True)
    gateway.settle(3)


def status(gateway, ordinal):
    return json.loads(gateway.node(ordinal, "status", "--out=json"))


PAGES = {"kubernetes.md": installing, "containers.md": containers, "gitops.md": gitops, "kubernetes-operations.md": operations}


def run(cluster, options, directory):
    book.expect_all_pages(RUNNER, PAGES)
    import_images(cluster, options, directory)
    for page, test in PAGES.items():
        print(f"== book: {page}")
        start = time.monotonic()
        gateway = Gateway(cluster, f"book-{secrets.token_hex(3)}", "gateway", options, directory)
        gateway.kubectl("create", "namespace", gateway.namespace)
        test(page, gateway)
        gateway.helm("uninstall", gateway.name)
        gateway.kubectl("delete", "namespace", gateway.namespace, "--wait=false")
        print(f"   ok, {time.monotonic() - start:.0f} s")
