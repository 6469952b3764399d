"""Exports a registry to files, for `importing.py` or for editing.

    DIR/orders-value/1.avsc, 2.avsc     the versions of a subject
    DIR/schemas.yaml                    their ids, references, metadata and rules; levels and modes

With `latest`, only the latest schema of each subject is written, as DIR/orders-value.avsc: for a directory that people edit.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import quote

from quorumlog.admin.errors import AdminError, InvalidInput
from quorumlog.admin.schemas.directory import MAPPING, SUFFIXES
from quorumlog.admin.schemas.registry import Registry, each
from quorumlog.admin.schemas.subjects import schema_text

__all__ = ["Exported", "export_to"]

KEPT = ("references", "metadata", "ruleSet")  # of a version, beside its schema
LEVEL = "compatibilityLevel"
YAML_WIDTH = 10_000
Body = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Exported:
    """One exported subject, with its versions, configuration and mode. `bodies` are the registry's responses for its versions."""

    subject: str
    bodies: Sequence[Body]
    config: Body
    mode: str


def export_to(directory: Path, registry: Registry, *, prefix: str = "", latest: bool = False) -> list[Exported]:
    """Write the subjects whose names begin with `prefix` into an empty or new directory. Raises AdminError."""
    import yaml

    if directory.exists() and any(directory.iterdir()):
        raise InvalidInput(f"{directory} is not empty")
    names = [name for name in registry.subjects(with_deleted=not latest) if name.startswith(prefix)]
    exports = [exported for exported in each(names, lambda name: _exported(registry, name, latest=latest)) if exported.bodies]
    subjects = {exported.subject: _latest(exported, directory) if latest else _all(exported, directory) for exported in exports}
    mapping = {"compatibility": registry.level(), "subjects": {name: entry for name, entry in subjects.items() if entry}}
    _write(directory / MAPPING, yaml.safe_dump(mapping, allow_unicode=True, sort_keys=False, width=YAML_WIDTH))
    return exports


def _exported(registry: Registry, subject: str, *, latest: bool) -> Exported:
    living = registry.versions(subject)
    numbers = living[-1:] if latest else registry.versions(subject, with_deleted=True)
    bodies = []
    for number in numbers:
        body = dict(registry.get("subjects", subject, "versions", number, deleted=True))
        bodies.append(body | {"deleted": number not in living})
    config, mode = (registry.find(kind, subject) or {} for kind in ("config", "mode"))  # what is set for the subject itself
    return Exported(subject, bodies, config, mode.get("mode", ""))


def _all(exported: Exported, directory: Path) -> dict[str, Any]:
    """Write each version of a subject to a file, and return the subject's entry for `schemas.yaml`.

    The texts stay exact, because schemas are compared by them.
    """
    versions = []
    for body in exported.bodies:
        path = f"{file_name(exported.subject)}/{body['version']}{_suffix(body)}"
        _write(directory / path, str(body["schema"]))
        entry = {"version": body["version"], "id": body["id"], "file": path} | {key: body[key] for key in KEPT if body.get(key)}
        versions.append(entry | ({"deleted": True} if body["deleted"] else {}))
    config = {key: value for key, value in exported.config.items() if key != LEVEL}
    level = {"compatibility": exported.config[LEVEL]} if LEVEL in exported.config else {}
    return (
        level
        | ({"config": config} if config else {})
        | ({"mode": exported.mode} if exported.mode else {})
        | {"versions": versions}
    )


def _latest(exported: Exported, directory: Path) -> dict[str, Any]:
    """Write a subject's latest schema to a file, and return its entry for `schemas.yaml`, which is empty if none is needed."""
    (body,) = exported.bodies
    name = file_name(exported.subject.removesuffix(_suffix(body))) + _suffix(body)
    _write(directory / name, f"{schema_text(body)}\n")
    references = {reference["name"]: reference["subject"] for reference in body.get("references") or ()}
    return (
        ({"file": name} if name != f"{exported.subject}{_suffix(body)}" else {})
        | ({"compatibility": exported.config[LEVEL]} if LEVEL in exported.config else {})
        | ({"references": references} if references else {})
    )


def file_name(subject: str) -> str:
    """Return a unique file name for a subject. Special characters and a leading dot are percent-encoded."""
    name = quote(subject, safe=" ") or "%"
    return f"%2E{name[1:]}" if name.startswith(".") else name


def _suffix(body: Body) -> str:
    return SUFFIXES.get(str(body.get("schemaType") or "AVRO"), ".json")


def _write(path: Path, text: str) -> None:
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch(0o600, exist_ok=False)  # not everybody may read every schema
        path.write_bytes(text.encode())
    except FileExistsError:
        raise AdminError(f"two subjects would share {path}: this file system may ignore case; export them apart") from None
    except OSError as error:
        raise AdminError(f"cannot write {path}: {error.strerror}") from error
