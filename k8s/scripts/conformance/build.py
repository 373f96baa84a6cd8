"""Builds the suite and its backend from the Go modules that `suite/go.mod` names."""

import hashlib
import json
from pathlib import Path

from .. import oci
from ..common import REPOSITORY, run

MODULE = Path(__file__).with_name("suite")
OUTPUT = REPOSITORY / "target/conformance"
SUITE = OUTPUT / "suite"
BACKEND_PACKAGE = "sigs.k8s.io/gateway-api-conformance-images/echo-basic"
# The suite's manifests name two versions. The later one serves for both.
BACKEND_IMAGES = {
    f"registry.k8s.io/gateway-api/conformance/echo-basic:{tag}": OUTPUT / f"echo-basic-{tag}.tar" for tag in ("v0.1.0", "v0.2.0")
}


def go(*arguments: str | Path) -> str:
    script = 'source "$0" >&2 && go "$@"'
    return str(run("bash", "-c", script, REPOSITORY / ".ci/recent-go", *arguments, cwd=MODULE))


def crds() -> Path:
    """The folder with the CRDs of the standard channel."""
    return Path(json.loads(go("mod", "download", "-json", "sigs.k8s.io/gateway-api"))["Dir"], "config/crd/standard")


def build() -> None:
    """Makes SUITE and the archives of BACKEND_IMAGES, unless they were made from the same sources."""
    sources = b"".join(path.read_bytes() for path in [Path(__file__), *sorted(MODULE.iterdir())])
    stamp, digest = OUTPUT / "built-from", hashlib.sha256(sources).hexdigest()
    if stamp.exists() and stamp.read_text() == digest:
        return
    print("== build the suite and its backend, which takes some minutes the first time")
    OUTPUT.mkdir(parents=True, exist_ok=True)
    backend = OUTPUT / "echo-basic"
    go("build", "-o", backend, BACKEND_PACKAGE)
    go("test", "-c", "-vet=off", "-o", SUITE, ".")
    layer = oci.tar({"/echo-basic": backend.read_bytes()})
    for name, archive in BACKEND_IMAGES.items():
        oci.write(archive, name, layer, {"Entrypoint": ["/echo-basic"]}, ["zstd", "-1"])
    stamp.write_text(digest)
