"""Reads the schemas in a directory, and determines the subject of each.

orders-value.avsc     a schema of the subject `orders-value`: Avro; `.proto` is Protobuf, `.json` and `.schema.json` JSON Schema
schemas.yaml          what the names of the files do not say. Each entry is optional:

    compatibility: FULL                          # for comparisons with git; otherwise the registry knows it
    exclude: ["drafts/*"]
    subjects:
      orders-value:
        file: shop/order.avsc
        compatibility: NONE
        references: {com.example.Money: money}   # name in the schema -> subject, also one that only the registry has

A schema finds others of the directory by itself: see `references.py`. `quorumlog schema export` writes all versions of a subject,
which `schemas.yaml` then lists: see `export.py`.
"""

import contextlib
import os
import re
from collections.abc import Callable, Collection, Hashable, Iterable, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatch
from graphlib import CycleError, TopologicalSorter
from pathlib import Path, PurePosixPath
from typing import Any

from quorumlog.admin.errors import InvalidInput
from quorumlog.admin.schemas.references import owners_of
from quorumlog.admin.text import decode

__all__ = ["Directory", "SchemaFile", "read_directory"]

MAPPING = "schemas.yaml"
TYPES = {".avsc": "AVRO", ".proto": "PROTOBUF", ".json": "JSON"}
SUFFIXES = {schema_type: suffix for suffix, schema_type in TYPES.items()}
ENTRIES = frozenset({"compatibility", "exclude", "subjects"})
OF_SUBJECTS = frozenset({"file", "compatibility", "references", "versions", "config", "mode"})
FILE_BYTES_MAX = 2 << 20

Files = Mapping[str, str]  # the texts by path within the directory, with slashes


@dataclass(frozen=True, slots=True)
class SchemaFile:
    """A schema from a file, with its subject. `references` maps each name that it uses to the subject of that other schema."""

    subject: str
    path: str
    type: str
    text: str
    references: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Directory:
    """The schemas of a directory, with the settings of its `schemas.yaml`.

    In `schemas`, each comes after those that it uses. `levels` has the compatibility level by subject; "" is the global one.
    """

    schemas: tuple[SchemaFile, ...] = ()
    levels: Mapping[str, str] = field(default_factory=dict)
    mapping: Mapping[str, Any] = field(default_factory=dict)


def files_in(directory: Path, on_skipped: Callable[[str], None] = lambda _: None) -> dict[str, str]:
    """Read the schema files and `schemas.yaml` under a directory, and return their texts by relative path.

    `on_skipped` gets the path of each other file, and of each folder that is not searched.

    Raises InvalidInput if a folder or a schema cannot be read.
    """
    texts = {}
    seen = {directory.resolve()}
    try:
        for parent, folders, names in os.walk(directory, onerror=_raise, followlinks=True):
            for name in sorted([*folders, *names]):
                path = Path(parent, name)
                relative = path.relative_to(directory).as_posix()
                if name not in folders and is_schema(relative):
                    texts[relative] = decoded(str(path), _content(path))
                elif name not in folders:
                    on_skipped(relative)
                elif not is_searched(name) or (path.is_symlink() and not _leads_elsewhere(path, seen)):
                    folders.remove(name)
                    on_skipped(f"{relative}/")
            folders.sort()
    except OSError as error:
        raise InvalidInput(f"cannot read {error.filename}: {error.strerror}") from None
    return texts


def _raise(error: OSError) -> None:
    raise error


def _content(path: Path) -> bytes:
    if not path.is_file():
        raise InvalidInput(f"{path} is {'a link that leads to no file' if path.is_symlink() else 'no regular file'}")
    return path.read_bytes()


def _leads_elsewhere(link: Path, seen: set[Path]) -> bool:
    """Return whether a link leads to a folder that does not overlap those in `seen`, and add it to them if so."""
    target = link.resolve()
    if any(target.is_relative_to(folder) or folder.is_relative_to(target) for folder in seen):
        return False
    seen.add(target)
    return True


def is_searched(folder: str) -> bool:
    """Return whether a folder of this name is searched for schemas. Hidden folders and node_modules are not."""
    return not folder.startswith(".") and folder != "node_modules"


def is_schema(path: str) -> bool:
    """Return whether a path within the directory is a schema file or `schemas.yaml`."""
    return path == MAPPING or (type_of(path) is not None and not PurePosixPath(path).name.startswith("."))


def type_of(path: str) -> str | None:
    """Return the schema type that a file's extension indicates, or None."""
    return TYPES.get(PurePosixPath(path).suffix.lower())


def decoded(path: str, data: bytes) -> str:
    """Decode the bytes of a schema file to text. Raises InvalidInput if the file is too large or cannot be decoded."""
    if len(data) > FILE_BYTES_MAX and PurePosixPath(path).name != MAPPING:  # that of an export has a line for each version
        raise InvalidInput(f"{path} has {len(data)} bytes; a schema can have {FILE_BYTES_MAX}")
    if 0 not in data:
        with contextlib.suppress(UnicodeDecodeError):
            return data.decode("utf-8-sig")  # with its line ends: an export keeps each schema exactly
    return decode(data, path)


def read_directory(files: Files) -> Directory:
    """Assign each schema file to its subject, resolve the references, and sort the schemas by dependency.

    Raises InvalidInput if two files have the same subject, or `schemas.yaml` is wrong.
    """
    mapping = _mapping(files.get(MAPPING, ""))
    subjects: Mapping[str, Any] = mapping["subjects"]
    paths = _paths(files, subjects, mapping["exclude"])
    bare = {subject: SchemaFile(subject, path, type_of(path) or "", files[path]) for subject, path in paths.items()}
    owners = owners_of((file.subject, file.path, file.type, file.text) for file in bare.values())
    schemas = {}
    for subject, file in bare.items():
        given = _references(subject, subjects.get(subject, {}))
        references = owners.get(subject, {}) | {str(name): str(used_subject) for name, used_subject in given.items()}
        schemas[subject] = SchemaFile(subject, file.path, file.type, file.text, references)
    levels = {subject: _level(entry["compatibility"], subject) for subject, entry in subjects.items() if "compatibility" in entry}
    if "compatibility" in mapping:
        levels[""] = _level(mapping["compatibility"], "compatibility")
    uses = {name: sorted({*file.references.values()} & schemas.keys() - {name}) for name, file in sorted(schemas.items())}
    return Directory(tuple(schemas[subject] for subject in in_order(uses)), levels, mapping)


def _references(subject: str, entry: Mapping[str, Any]) -> dict[str, Any]:
    """Return a subject's references from `schemas.yaml`: those of its latest exported version, overridden by explicit ones."""
    exported = [version for version in entry.get("versions") or () if not version.get("deleted")][-1:]
    references = {
        reference["name"]: reference["subject"] for version in exported for reference in version.get("references") or ()
    }
    return references | _table(entry.get("references"), f"{subject}: references")


def _paths(files: Files, subjects: Mapping[str, Any], excluded: Iterable[str]) -> dict[str, str]:
    """Return the file of each subject: the one that `schemas.yaml` names, or else the one named after the subject."""
    versions = {str(version.get("file")) for entry in subjects.values() for version in entry.get("versions") or ()}
    paths: dict[str, str] = {}
    for subject, entry in subjects.items():
        latest = [version for version in entry.get("versions") or () if not version.get("deleted")][-1:]
        for file_entry in [entry] if "file" in entry else latest:
            path = str(PurePosixPath(str(file_entry.get("file"))))
            if path not in files or type_of(path) is None:
                raise wrong(f"the file {path!r} of {subject} does not exist, or is not {', '.join(TYPES)}")
            paths[subject] = path
    taken = {*paths.values(), *versions}
    for path in files:
        if path == MAPPING or path in taken or any(fnmatch(path, pattern) for pattern in excluded):
            continue
        subject = re.sub(r"(?i)\.schema$", "", PurePosixPath(path).stem)
        if subject in paths:
            raise InvalidInput(
                f"{paths[subject]} and {path} have the same subject {subject!r}: rename one, or list it in {MAPPING}"
            )
        paths[subject] = path
    return paths


def in_order[Name: Hashable](uses: Mapping[Name, Collection[Name]]) -> list[Name]:
    """Sort schemas so that each comes after those that it uses. Raises InvalidInput for schemas that use each other."""
    try:
        return list(TopologicalSorter(uses).static_order())
    except CycleError as error:
        raise InvalidInput(f"these schemas use each other: {' -> '.join(map(str, error.args[1]))}") from None


# --- schemas.yaml


def _mapping(text: str) -> dict[str, Any]:
    """Parse and validate the text of `schemas.yaml`. Raises InvalidInput."""
    import yaml

    try:
        loader: Any = getattr(yaml, "CSafeLoader", yaml.SafeLoader)  # five times as fast, if it is there
        document = _table(yaml.load(text, loader), MAPPING)
    except yaml.YAMLError as error:
        raise wrong(" ".join(str(error).split())) from None
    _check(document, ENTRIES, "the file")
    subjects = {name: _table(entry, f"subject {name}") for name, entry in _table(document.get("subjects"), "subjects").items()}
    for name, entry in subjects.items():
        _check(entry, OF_SUBJECTS, f"subject {name}")
        versions = entry.get("versions") or []
        if not isinstance(versions, list) or not all(map(_is_version, versions)):
            raise wrong(f"subject {name}: its versions are not as `quorumlog schema export DIRECTORY` writes them")
    return document | {"subjects": subjects, "exclude": _patterns(document.get("exclude"))}


def _patterns(value: Any) -> list[str]:
    patterns = [] if value is None else value if isinstance(value, list) else [value]
    if not all(isinstance(pattern, str) for pattern in patterns):
        raise wrong(f"exclude must be a text or a list of texts, not {str(value)[:100]!r}")
    return patterns


def _is_version(value: Any) -> bool:
    references = (value.get("references") or []) if isinstance(value, dict) else None
    return isinstance(references, list) and all(
        isinstance(reference, dict) and reference.keys() >= {"name", "subject", "version"} for reference in references
    )


def _table(value: Any, location: str) -> dict[str, Any]:
    """Return a YAML mapping with string keys, or an empty one for null. Raises InvalidInput for any other value."""
    if value is not None and not isinstance(value, dict):
        raise wrong(f"{location} must be a mapping, not {str(value)[:100]!r}")
    return {str(key): item for key, item in (value or {}).items()}


def _check(entries: Mapping[str, Any], allowed: frozenset[str], location: str) -> None:
    if unknown := sorted(set(entries) - allowed):
        raise wrong(f"{location} has the unknown entry {unknown[0]!r}; allowed are {', '.join(sorted(allowed))}")


def _level(value: Any, location: str) -> str:
    from quorumlog.registry.compatibility import Level

    level = str(value).upper()
    if level not in Level.__members__:
        raise wrong(f"{location}: there is no level {str(value)!r}; allowed are {', '.join(Level.__members__)}")
    return level


def wrong(problem: str) -> InvalidInput:
    """Return the error for a mistake in `schemas.yaml`."""
    return InvalidInput(f"{MAPPING}: {problem}")
