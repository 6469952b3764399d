"""A software bill of materials in CycloneDX 1.6, from the installation report of pip (`pip install --report`)."""

import re
from typing import Any
from urllib.parse import quote

Json = dict[str, Any]


def bill_of(report: Json) -> Json:
    """The one package that was requested, and all that pip installs for it."""
    [subject] = [_component(package, "application") for package in report["install"] if package["requested"]]
    libraries = [_component(package, "library") for package in report["install"] if not package["requested"]]
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"component": subject},
        "components": sorted(libraries, key=lambda library: library["name"]),
    }


def _component(package: Json, kind: str) -> Json:
    metadata = package["metadata"]
    name, version = re.sub(r"[-_.]+", "-", metadata["name"]).lower(), metadata["version"]
    archive = package["download_info"]["archive_info"]
    digest = archive.get("hashes", {}).get("sha256") or archive.get("hash", "").partition("sha256=")[2]  # before pip 23.1
    return {
        "type": kind,
        "name": name,
        "version": version,
        "purl": f"pkg:{'generic' if package['is_direct'] else 'pypi'}/{name}@{quote(version)}",
        "hashes": [{"alg": "SHA-256", "content": digest}] if digest else [],
        "licenses": _licences(metadata),
    }


def _licences(metadata: Json) -> list[Json]:
    """The most exact of the three ways in which a package can name its licence."""
    if expression := metadata.get("license_expression"):
        return [{"expression": expression}]
    names = [one.rpartition(" :: ")[2] for one in metadata.get("classifier", []) if one.startswith("License ::")]
    return [{"license": {"name": name}} for name in names or metadata.get("license", "").strip().splitlines()[:1]]
