"""Writes an image of one layer as an OCI archive. The same files give the same bytes."""

import hashlib
import io
import json
import platform
import shutil
import subprocess
import tarfile
from pathlib import Path, PurePosixPath

from .common import expect, run

MEDIA_TYPE = "application/vnd.oci.image."
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
USER = 65532
GZIP = ["gzip", "-9", "--no-name"]
ZSTD = ["zstd", "-12", "--threads=0"]


def digest(data):
    return "sha256:" + hashlib.sha256(data).hexdigest()


def tar(files, user_directories=()):
    """Packs `files`, a map from path to content. Only `user_directories` belong to USER; the rest is root's."""
    directories = {str(parent) for path in [*files, *user_directories] for parent in PurePosixPath(path).parents}
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.USTAR_FORMAT) as archive:
        for path in sorted({*files, *directories, *user_directories} - {".", "/"}):
            entry = tarfile.TarInfo(path.lstrip("/"))
            data = files.get(path, b"")
            entry.type = tarfile.REGTYPE if path in files else tarfile.DIRTYPE
            entry.mode = 0o755 if entry.isdir() or data.startswith(b"\x7fELF") else 0o644
            entry.uid = entry.gid = USER if path in user_directories else 0
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return out.getvalue()


def compress(data, compressor):
    expect(shutil.which(compressor[0]), f"there is no {compressor[0]}: install it")
    return subprocess.run(compressor, input=data, stdout=subprocess.PIPE, check=True).stdout


def write(output, name, layer, config, compressor=GZIP):
    """Writes the image `name` (REPOSITORY:TAG) and returns its digest. `layer` is a result of `tar`."""
    files = {"oci-layout": b'{"imageLayoutVersion":"1.0.0"}'}

    def blob(kind, data):
        files["blobs/" + digest(data).replace(":", "/")] = data
        return {"mediaType": MEDIA_TYPE + kind, "digest": digest(data), "size": len(data)}

    expect(platform.machine() in ARCHITECTURES, f"images can't be made for {platform.machine()}")
    image = {
        "architecture": ARCHITECTURES[platform.machine()],
        "os": "linux",
        "config": {"User": f"{USER}:{USER}", **config},
        "rootfs": {"type": "layers", "diff_ids": [digest(layer)]},
    }
    manifest = {
        "schemaVersion": 2,
        "mediaType": MEDIA_TYPE + "manifest.v1+json",
        "config": blob("config.v1+json", json.dumps(image).encode()),
        "layers": [blob(f"layer.v1.tar+{compressor[0]}", compress(layer, compressor))],
    }
    entry = blob("manifest.v1+json", json.dumps(manifest).encode())
    entry["annotations"] = {"io.containerd.image.name": name, "org.opencontainers.image.ref.name": name.rpartition(":")[2]}
    files["index.json"] = json.dumps({"schemaVersion": 2, "manifests": [entry]}).encode()
    Path(output).write_bytes(tar(files))
    return entry["digest"]


def write_c_program(output, name, source, environment=()):
    """Writes an image that runs one statically linked C program."""
    program = Path(output).with_suffix(".program")
    run("cc", "-std=c23", "-static", "-pthread", "-O2", "-s", "-o", program, source)
    write(output, name, tar({"/program": program.read_bytes()}), {"Entrypoint": ["/program"], "Env": list(environment)})
