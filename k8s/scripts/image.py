"""What the gateway's image holds: both programs, the shared libraries that they need, CA roots, the notices of all these, and the manual."""

import json
import re
import shutil
import subprocess
import tempfile
from contextlib import suppress
from pathlib import Path

from . import oci
from .common import REPOSITORY, Failure, expect, run

NAME = re.compile(r"([\w.-]+(:\d+)?/)?[a-z0-9][a-z0-9._/-]*:\w[\w.-]{0,127}", re.ASCII)
PROGRAMS = ["octelium-node", "octeliumctl"]
DATA = "/var/lib/octelium"
# Apart from the data, since a KMS's program keeps its credential there.
HOME = "/home/octelium"
MOZILLA_ROOTS = Path("/usr/share/ca-certificates/mozilla")
CA_BUNDLE = "/etc/ssl/certs/ca-certificates.crt"


def version():
    return re.search(r'^version = "(.*)"', (REPOSITORY / "Cargo.toml").read_text(), re.MULTILINE)[1]


def build():
    """Makes a release build and returns the folder of its programs."""
    expect(shutil.which("cargo"), "there is no cargo: install Rust, or name a folder with --binaries")
    command = ["cargo", "build", "--release", "--locked", "--package=octelium-node", "--package=octelium-cli"]
    expect(subprocess.run(command, cwd=REPOSITORY).returncode == 0, "the build failed")
    metadata = json.loads(run("cargo", "metadata", "--format-version=1", "--no-deps", cwd=REPOSITORY))
    return Path(metadata["target_directory"], "release")


def stripped(program):
    with tempfile.TemporaryDirectory() as directory:
        copy = Path(directory, program.name)
        run("strip", "-o", copy, program)
        return copy.read_bytes()


def libraries(program):
    """The shared libraries that `program` loads, and their loader."""
    if "INTERP" not in run("readelf", "--program-headers", program):
        return []
    listing = run("ldd", program)
    expect("not found" not in listing, f"{program} needs libraries that this machine lacks:\n{listing}")
    paths = [Path(path) for path in re.findall(r"(/\S+)(?= \(0x| =>)", listing)]
    # Before 2.34, glibc loads its resolvers at run time.
    resolvers = ["libnss_dns.so.2", "libnss_files.so.2", "libresolv.so.2"]
    beside_libc = [path.with_name(name) for path in paths if path.name == "libc.so.6" for name in resolvers]
    return paths + [path for path in beside_libc if path.exists()]


def ca_roots():
    """Mozilla's roots where they lie apart, as on Debian: the system's bundle also has those added on this machine."""
    if roots := sorted(MOZILLA_ROOTS.glob("*.crt")):
        return b"\n".join(root.read_bytes() for root in roots)
    for bundle in map(Path, [CA_BUNDLE, "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"]):
        if bundle.exists():
            return bundle.read_bytes()
    raise Failure("this machine has no CA roots: install the package ca-certificates")


def owner(path):
    """The Debian package that has installed `path`, if any. It may know the file by its name from before /lib was merged into /usr."""
    real = str(path.resolve())
    for name in (real, real.removeprefix("/usr")):
        with suppress(Failure):
            return re.search(r"^([^\s,]+?)(?:, .*)?: /", run("dpkg-query", "--search", name), re.MULTILINE)[1]
    return None


def system_notices(paths):
    """The notices of the packages that `paths` come from, and their versions where scanners look for them in an image without dpkg."""
    files = {}
    for path in sorted(paths):
        package = owner(path)
        name = package and package.partition(":")[0]
        notice = Path(f"/usr/share/doc/{name}/copyright")
        if not package or not notice.exists():
            print(f"skipped: no Debian package has a notice for {path}, so add its license before you distribute the image")
            continue
        files[str(notice)] = notice.read_bytes()
        for text in map(Path, re.findall(r"/usr/share/common-licenses/[\w.-]*\w", notice.read_text(errors="replace"))):
            if text.exists():
                files[str(text)] = text.read_bytes()
        files[f"/var/lib/dpkg/status.d/{name}"] = run("dpkg-query", "--status", package).encode()
        files["/etc/os-release"] = Path("/etc/os-release").read_bytes()
    return files


def layer(binaries, documents=None):
    """`documents` has the programs' notices and the manual, by their paths below /usr. Only tests leave them out."""
    files = {
        "/etc/passwd": f"octelium:x:{oci.USER}:{oci.USER}::{HOME}:/sbin/nologin\n".encode(),
        "/etc/group": f"octelium:x:{oci.USER}:\n".encode(),
        "/etc/nsswitch.conf": b"hosts: files dns\n",
        "/usr/share/doc/octelium/LICENSE": (REPOSITORY / "LICENSE").read_bytes(),
        "/usr/share/doc/octelium/LICENSE.litellm-prices": (REPOSITORY / "api/catalog/LICENSE.litellm").read_bytes(),
        "/usr/share/doc/octelium/LICENSE.tiktoken": (REPOSITORY / "api/catalog/LICENSE.tiktoken").read_bytes(),
        "/usr/share/doc/octelium/LICENSE.genai-prices": (REPOSITORY / "api/catalog/LICENSE.genai-prices").read_bytes(),
        CA_BUNDLE: ca_roots(),
    }
    shared = set()
    for name in PROGRAMS:
        program = binaries.resolve() / name
        expect(program.is_file(), f"there is no {program}")
        files[f"/usr/bin/{name}"] = stripped(program)
        shared.update(libraries(program))

    # The image has no ld.so.cache, so the loader finds only what lies beside libc.
    libc = next((path for path in shared if path.name == "libc.so.6"), None)
    for path in shared:
        place = libc.with_name(path.name) if libc and not path.name.startswith("ld-") else path
        files[str(place)] = path.read_bytes()

    if documents:
        files |= {f"/usr/{name}": content for name, content in documents.items()}
        files |= system_notices({*shared, MOZILLA_ROOTS})
    return oci.tar(files, user_directories=[DATA, HOME])


def write(output, name, layer, compressor):
    config = {
        "Entrypoint": ["octelium-node"],
        "Cmd": ["start"],
        # Huge pages double what an idle node takes of its memory limit. octeliumctl keeps its log-in on the volume.
        "Env": ["PATH=/usr/bin", "MIMALLOC_ALLOW_THP=0", f"OCTELIUM_IMAGE_VOLUME={DATA}"],
        "WorkingDir": DATA,
        "Labels": {"org.opencontainers.image.title": "octelium", "org.opencontainers.image.version": name.rpartition(":")[2]},
    }
    return oci.write(output, name, layer, config, compressor)
