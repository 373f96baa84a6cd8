"""What others wrote in the programs: as a CycloneDX SBOM, and as the notices that their licenses demand."""

import json
import os
import re
import shutil
import uuid
from collections import defaultdict
from dataclasses import dataclass, field
from datetime import datetime, timezone
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

import crates
import manual
from scripts.common import REPOSITORY, Failure, expect, run
from scripts.image import version

# For crates that are published without the text of their license.
STANDARD_TEXTS = {path.stem: path for path in Path(__file__).with_name("licenses").iterdir()} | {"Apache-2.0": REPOSITORY / "LICENSE"}
NOTICE_NAME = re.compile(r"(un)?licen[cs]e|copying|copyright|notice|patents", re.IGNORECASE)
# Code whose name only looks like that of a notice, and the GPL, which Zstandard offers as an alternative that we don't take.
NO_NOTICE = re.compile(r"\.(rs|py|sh|toml|ya?ml)$|^zstd/COPYING$")
RULE = "=" * 80


class Library(NamedTuple):
    """A C or C++ library that a crate compiles. The groups of `pattern` are the parts of its version, in `file` of the crate `source`."""

    name: str
    source: str
    file: str
    pattern: str


LIBRARIES = {
    "aws-lc-sys": Library("aws-lc", "aws-lc-sys", "aws-lc/include/openssl/base.h", r'AWSLC_VERSION_NUMBER_STRING "(\d+)\.(\d+)\.(\d+)"'),
    "libmimalloc-sys": Library("mimalloc", "libmimalloc-sys", "mimalloc/include/mimalloc.h", r"MI_MALLOC_VERSION (\d+)(\d\d)(\d\d)\b"),
    "mlua-sys": Library("luau", "luau0-src", "Cargo.toml", r'version = "(0)\..*\+luau(\d+)"'),
    "zstd-sys": Library("zstd", "zstd-sys", "Cargo.toml", r'version = ".*\+zstd\.(\d+)\.(\d+)\.(\d+)"'),
}


@dataclass
class Component:
    name: str
    version: str
    license: str
    purl: str
    # The rest is unknown or not needed for our own crates.
    download: str = ""
    sha256: str = ""
    authors: list[str] = field(default_factory=list)
    texts: list[str] = field(default_factory=list)
    dependencies: set[str] = field(default_factory=set)


def source_time() -> int:
    """The time of all packed files. It is that of the last commit, so that the same binaries give the same packages."""
    try:
        return int(os.environ.get("SOURCE_DATE_EPOCH") or run("git", "log", "-1", "--format=%ct", cwd=REPOSITORY))
    except Failure:
        return int((REPOSITORY / "Cargo.toml").stat().st_mtime)


def purl(kind: str, name: str, version: str) -> str:
    return f"pkg:{kind}/{name}@{quote(version)}"


def crate_purl(crate: crates.Crate) -> str:
    # Some of our own crates stand in for published ones, whose advisories don't apply to them.
    return purl("cargo" if crate.source == "crates.io" else "generic", crate.name, crate.version)


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace")


def license_of(package: dict[str, Any]) -> str:
    expect(package["license"], f"{package['name']} names no license in its Cargo.toml")
    # Older crates write a slash for OR.
    return re.sub(r"\s*/\s*", " OR ", package["license"])


def download_of(package: dict[str, Any]) -> str:
    return f"https://crates.io/api/v1/crates/{package['name']}/{quote(package['version'])}/download"


def texts_of(package: dict[str, Any]) -> list[str]:
    """Returns a crate's notices, with those of the code that it bundles in its folders."""
    directory = Path(package["manifest_path"]).parent
    files = sorted(path.relative_to(directory).as_posix() for path in directory.rglob("*") if path.is_file())
    notices = [file for file in files if any(map(NOTICE_NAME.match, file.split("/")[-2:])) and not NO_NOTICE.search(file)]
    texts = [read(directory / file) for file in notices]
    if any(NOTICE_NAME.match(file) for file in notices):
        return texts

    choices = [name for name in license_of(package).removesuffix("+").split(" OR ") if name in STANDARD_TEXTS]
    expect(choices, f"{package['name']} has no license file: put the text of {package['license']} into packaging/licenses")
    return [read(STANDARD_TEXTS[choices[0]]), *texts]


def bundled(library: Library, package: dict[str, Any]) -> Component:
    found = re.search(library.pattern, read(Path(package["manifest_path"]).parent / library.file))
    if not found:
        raise Failure(f"{library.file} of {library.source} no longer has the version of {library.name}: correct packaging/inventory.py")
    number = ".".join(str(int(part)) for part in found.groups())
    identifier = purl("generic", library.name, number)
    return Component(library.name, number, license_of(package), identifier, download_of(package), texts=texts_of(package))


class Inventory:
    """The crates of a graph, the libraries that they bundle, and Rust's standard library. `target` is this machine's by default."""

    def __init__(self, graph: crates.Graph, target: str | None = None) -> None:
        compiler = dict(re.findall(r"^(\S+): (\S+)", run("rustc", "-vV", cwd=REPOSITORY), re.MULTILINE))
        self.target = target or compiler["host"]
        metadata = run("cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={self.target}", cwd=REPOSITORY)
        packages = {(package["name"], package["version"]): package for package in json.loads(metadata)["packages"]}
        locked = re.findall(r'name = "(.*)"\nversion = "(.*)"\nsource = .*\nchecksum = "(.*)"', read(REPOSITORY / "Cargo.lock"))
        checksums = {(name, number): checksum for name, number, checksum in locked}

        standard = Component("rust-std", compiler["release"], "Apache-2.0 OR MIT", purl("generic", "rust-std", compiler["release"]))
        self.roots = [crate_purl(crate) for crate in sorted(graph) if crate.name in crates.PROGRAMS.values()] + [standard.purl]
        self.components = [standard]
        for crate in sorted(graph):
            expect(crate.source != "git", f"{crate.name} comes from Git, but a release takes crates only from crates.io")
            package = packages[crate.name, crate.version]
            component = Component(crate.name, crate.version, license_of(package), crate_purl(crate))
            component.dependencies = set(map(crate_purl, graph[crate]))
            self.components.append(component)
            if crate.source == "local":
                continue

            component.download = download_of(package)
            component.sha256 = checksums[crate.name, crate.version]
            component.authors = package["authors"]
            component.texts = texts_of(package)
            if crate.name.endswith("-sys") and package["links"]:
                expect(crate.name in LIBRARIES, f"{crate.name} links a library: add it to LIBRARIES in packaging/inventory.py")
                library = LIBRARIES[crate.name]
                [source] = [package for (name, _), package in packages.items() if name == library.source]
                self.components.append(bundled(library, source))
                component.dependencies.add(self.components[-1].purl)

    def sbom(self) -> bytes:
        product = purl("generic", "octelium", version())
        dependencies = {product: self.roots} | {component.purl: sorted(component.dependencies) for component in self.components}
        content = {
            "metadata": {
                "timestamp": datetime.fromtimestamp(source_time(), timezone.utc).isoformat(),
                "component": {"type": "application", "bom-ref": product, "name": "octelium", "version": version(), "purl": product},
                "properties": [{"name": "cdx:rustc:sbom:target:triple", "value": self.target}],
            },
            "components": list(map(sbom_entry, self.components)),
            "dependencies": [{"ref": reference, "dependsOn": others} for reference, others in dependencies.items()],
        }
        # It follows from the content, so that a second build gives the same file.
        serial = uuid.uuid5(uuid.NAMESPACE_URL, json.dumps(content))
        head = {"bomFormat": "CycloneDX", "specVersion": "1.6", "serialNumber": serial.urn, "version": 1}
        return f"{json.dumps(head | content, indent=1)}\n".encode()

    def notices(self) -> dict[str, bytes]:
        """Returns the files that go with the programs, by name."""
        sysroot = Path(run("rustc", "--print=sysroot", cwd=REPOSITORY).strip())
        standard = sysroot / "share/doc/rust/COPYRIGHT-library.html"
        expect(standard.is_file(), f"there is no {standard}: install Rust with rustup")
        return {"copyright": self.copyright().encode(), "copyright-rust.html": standard.read_bytes()}

    def copyright(self) -> str:
        parts = [read(REPOSITORY / "LICENSE")]
        for source in ("LiteLLM", "genai-prices", "tiktoken"):
            terms = read(REPOSITORY / f"api/catalog/LICENSE.{source.lower()}")
            parts.append(f"The built-in catalog of models has data from {source}, under this license:\n\n{terms}")

        listing = [
            "The programs contain Rust's standard library, whose notices are in copyright-rust.html, and the following software.",
            "Its source is unchanged, and available at the given addresses. The texts of its licenses follow this list.\n",
        ]
        users = defaultdict(list)
        for component in filter(lambda component: component.texts, self.components):
            title = f"{component.name} {component.version}"
            listing += [title, f"    License: {component.license}", f"    Source: {component.download}"]
            listing += [f"    Author: {author}" for author in component.authors]
            for text in dict.fromkeys(text.strip("\n") for text in component.texts):
                users[text].append(title)
        parts.append("\n".join(listing))

        parts += ["".join(f"For {title}\n" for title in titles) + f"\n{text}" for text, titles in users.items()]
        return f"\n\n{RULE}\n".join(part.rstrip() for part in parts) + "\n"


def sbom_entry(component: Component) -> dict[str, Any]:
    entry: dict[str, Any] = {
        "type": "library",
        "bom-ref": component.purl,
        "name": component.name,
        "version": component.version,
        "purl": component.purl,
        "licenses": [{"expression": component.license}],
    }
    if component.authors:
        entry["authors"] = [{"name": author} for author in component.authors]
    if component.sha256:
        entry["hashes"] = [{"alg": "SHA-256", "content": component.sha256}]
    if component.download:
        entry["externalReferences"] = [{"type": "distribution", "url": component.download}]
    return entry


def of_programs(programs: list[Path]) -> Inventory | None:
    """Returns the inventory of Linux programs that were built together from this source. A machine that only packs has none."""
    if not shutil.which("cargo"):
        print("skipped: the manual, the SBOM and the crates' notices need Rust, so don't distribute these files")
        return None
    graph = crates.resolve(sorted(set(crates.PROGRAMS.values())))
    for program in programs:
        if listed := crates.embedded(program):
            different = sorted({crate.name for crate in set(listed) ^ set(crates.linked(graph, crates.PROGRAMS[program.name]))})
            expect(not different, f"{program} and this source differ in the crates {', '.join(different)}: build it again")
    return Inventory(graph)


def documents(contents: Inventory | None) -> dict[str, bytes]:
    """Returns the notices and the manual, by their paths below the prefix of an installation."""
    if not contents:
        licenses = [REPOSITORY / "LICENSE", *sorted(REPOSITORY.glob("api/catalog/LICENSE.*"))]
        return {"share/doc/octelium/copyright": b"\n".join(path.read_bytes() for path in licenses)}
    return {f"share/doc/octelium/{name}": content for name, content in contents.notices().items()} | manual.files()
