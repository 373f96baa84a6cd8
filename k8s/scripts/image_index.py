"""Joins the images of several architectures into one OCI archive, from which a runtime picks its own."""

import json
import tarfile
from pathlib import Path

from . import oci
from .common import expect

MEDIA_TYPE = oci.MEDIA_TYPE + "index.v1+json"


def blob_path(digest: str) -> str:
    return "blobs/" + digest.replace(":", "/")


def write(output: Path, images: list[Path]) -> None:
    """Each of `images` is a result of `oci.write`."""
    files: dict[str, bytes] = {}
    entries = {}
    for image in images:
        with tarfile.open(image) as archive:
            files |= {member.name: file.read() for member in archive if (file := archive.extractfile(member))}
        [entry] = json.loads(files["index.json"])["manifests"]
        names = entry.pop("annotations")
        manifest = json.loads(files[blob_path(entry["digest"])])
        architecture = json.loads(files[blob_path(manifest["config"]["digest"])])["architecture"]
        expect(architecture not in entries, f"{image} is a second image for {architecture}")
        entries[architecture] = entry | {"platform": {"os": "linux", "architecture": architecture}}

    index = json.dumps({"schemaVersion": 2, "mediaType": MEDIA_TYPE, "manifests": list(entries.values())}).encode()
    files[blob_path(oci.digest(index))] = index
    entry = {"mediaType": MEDIA_TYPE, "digest": oci.digest(index), "size": len(index), "annotations": names}
    files["index.json"] = json.dumps({"schemaVersion": 2, "manifests": [entry]}).encode()
    output.write_bytes(oci.tar(files))
