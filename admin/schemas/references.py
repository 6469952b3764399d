"""Finds which other schemas of a directory each schema uses.

Avro           names of types that it does not define
Protobuf       import "shop/customer.proto"
JSON Schema    "$ref": "customer.json", or the "$id" of another schema
"""

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any
from urllib.parse import urldefrag, urljoin

from quorumlog.registry.avro.parsing import without_comments
from quorumlog.registry.avro.types import NAMED, PRIMITIVES
from quorumlog.registry.protobuf.tokens import tokens_of

IMPORT = re.compile(r"""(?<!\S)import (?:public |weak |option )?["']([^"']+)["'] ;""")  # in tokens with spaces between them

Source = tuple[str, str, str, str]  # subject, path, type and text


def owners_of(sources: Iterable[Source]) -> dict[str, dict[str, str]]:
    """Return each subject's references, as a map from the name that it uses to the subject that defines it.

    Invalid texts have no references.
    """
    references: dict[str, dict[str, str]] = {}
    of_type: dict[str, list[Source]] = {}
    for source in sources:
        of_type.setdefault(source[2], []).append(source)
    for schema_type, group in of_type.items():
        references |= {"AVRO": _avro, "PROTOBUF": _protobuf, "JSON": _json}[schema_type](group)
    return references


def _protobuf(sources: Iterable[Source]) -> dict[str, dict[str, str]]:
    """Resolve the imports of Protobuf files to subjects.

    An import is a path from some root: the directory, one of its parents or one of its folders.
    """
    by_path = {path: subject for subject, path, _, _ in sources}

    def owner(name: str) -> str | None:
        like = [path for path in by_path if path == name or path.endswith(f"/{name}") or name.endswith(f"/{path}")]
        return by_path[min(like, key=lambda path: (path != name, path))] if like else None

    return {
        subject: _known({name: owner(name) for name in IMPORT.findall(" ".join(tokens_of(text)))})
        for subject, _, _, text in sources
    }


def _json(sources: Iterable[Source]) -> dict[str, dict[str, str]]:
    """Resolve the `$ref`s of JSON Schemas to subjects, by path or by `$id`."""
    values = {subject: (path, _loaded(text)) for subject, path, _, text in sources}
    owners: dict[str, str] = {path: subject for subject, (path, _) in values.items()}
    owners |= {value["$id"]: subject for subject, (_, value) in values.items() if _has_id(value)}

    def owner(name: str, path: str, value: Any) -> str | None:
        full = urljoin(value["$id"], name) if _has_id(value) else name
        return owners.get(name) or owners.get(full) or owners.get(urljoin(path, name))

    references = {}
    for subject, (path, value) in values.items():
        names = {urldefrag(reference).url for reference in _json_references(value)} - {""}
        resolved = _known({name: owner(name, path, value) for name in names})
        references[subject] = {name: used_subject for name, used_subject in resolved.items() if used_subject != subject}
    return references


def _has_id(value: Any) -> bool:
    return isinstance(value, dict) and isinstance(value.get("$id"), str)


def _json_references(value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        if isinstance(value.get("$ref"), str):
            yield value["$ref"]
        value = list(value.values())
    if isinstance(value, list):
        for item in value:
            yield from _json_references(item)


def _avro(sources: Iterable[Source]) -> dict[str, dict[str, str]]:
    """Resolve the type names that Avro schemas use but do not define to the subjects that define them."""
    names = {subject: _AvroNames(_loaded(without_comments(text))) for subject, _, _, text in sources}
    owners = {name: subject for subject, schema_names in names.items() for name in schema_names.defined}
    references = {}
    for subject, schema_names in names.items():
        meant = (
            next((name for name in possible if name in schema_names.defined or name in owners), "")
            for possible in schema_names.used
        )
        references[subject] = {name: owners[name] for name in sorted(set(meant) - schema_names.defined - {""})}
    return references


class _AvroNames:
    """The full names of the types that an Avro schema defines and uses.

    Each entry of `used` lists the candidates for one name, because a name without a dot may or may not be in the namespace.
    """

    def __init__(self, value: Any) -> None:
        self.defined: set[str] = set()
        self.used: set[tuple[str, ...]] = set()
        self._walk(value, "")

    def _walk(self, value: Any, namespace: str) -> None:
        if isinstance(value, str) and value not in PRIMITIVES:
            self.used.add((f"{namespace}.{value}", value) if namespace and "." not in value else (value,))
        elif isinstance(value, list):
            for branch in value:
                self._walk(branch, namespace)
        elif isinstance(value, dict) and value.get("type") in tuple(NAMED):
            name = str(value.get("name"))
            space = value.get("namespace", namespace)
            full = name if "." in name or not space else f"{space}.{name}"
            self.defined.add(full)
            for field in value.get("fields") or ():
                if isinstance(field, dict):
                    self._walk(field.get("type"), full.rpartition(".")[0])
        elif isinstance(value, dict):
            for key in ("type", "items", "values"):
                if key in value and value[key] not in ("array", "map"):
                    self._walk(value[key], namespace)


def _loaded(text: str) -> Any:
    try:
        return json.loads(text)
    except ValueError, RecursionError:
        return None


def _known(owners: Mapping[str, str | None]) -> dict[str, str]:
    return {name: owner for name, owner in sorted(owners.items()) if owner is not None}
