"""Schemas, their references, and the versions of a subject, as the registry stores them."""

import hashlib
import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any
from uuid import UUID

AVRO, JSON, PROTOBUF = "AVRO", "JSON", "PROTOBUF"
RULES = ("migrationRules", "domainRules", "encodingRules")


@dataclass(frozen=True, slots=True, order=True)
class Reference:
    """A reference from a schema to a version of a subject.

    `name` is how the schema refers to it: the full name of a type, a file to import, or a URL.
    """

    name: str
    subject: str
    version: int

    @property
    def body(self) -> dict[str, Any]:
        return {"name": self.name, "subject": self.subject, "version": self.version}


@dataclass(frozen=True, slots=True)
class Schema:
    """A schema's text with its format, references, metadata and rules.

    Equal schemas in one context have the same id. `metadata` and `rule_set` are JSON texts; empty if there is none.
    """

    text: str
    type: str = AVRO
    references: tuple[Reference, ...] = ()
    metadata: str = ""
    rule_set: str = ""

    @property
    def digest(self) -> str:
        """A hash by which two registries can compare their schemas."""
        return hashlib.sha256(json.dumps(self.body, sort_keys=True).encode()).hexdigest()[:32]

    @property
    def body(self) -> dict[str, Any]:
        """The schema as a JSON object for responses and records. As in older registries, `schemaType` is left out for Avro."""
        fields: dict[str, Any] = {} if self.type == AVRO else {"schemaType": self.type}
        if self.references:
            fields["references"] = [reference.body for reference in self.references]
        if self.metadata:
            fields["metadata"] = json.loads(self.metadata)
        if self.rule_set:
            fields["ruleSet"] = json.loads(self.rule_set)
        return fields | {"schema": self.text}

    @property
    def guid(self) -> str:
        """A hash of the schema that is the same in every registry. Clients can write it into record headers instead of an id."""
        digest = hashlib.md5(self.text.encode(), usedforsecurity=False)
        for reference in self.references:
            digest.update(f"{reference.name}{reference.subject}".encode() + reference.version.to_bytes(4, "big", signed=True))
        if self.metadata:
            digest.update(b"\x01" + "".join(_metadata_texts(json.loads(self.metadata))).encode())
        if self.rule_set:
            digest.update(b"\x01" + "".join(_rule_set_texts(json.loads(self.rule_set))).encode())
        return str(UUID(bytes=digest.digest()))


@dataclass(frozen=True, slots=True)
class RegisteredVersion:
    """One numbered version of a subject, with its schema and the schema's id."""

    subject: str
    number: int
    id: int
    schema: Schema
    is_deleted: bool = False  # it can still be read, and comes back if it is registered again
    made_ms: int = field(default=0, compare=False)  # Unix time
    is_exact: bool = field(default=False, compare=False)
    """Whether the text keeps all that was sent. Nodes that do not set this round JSON's numbers, and drop parts of Protobuf."""


def metadata_text(value: Any) -> str:
    """Validate metadata, and return their canonical JSON text for `Schema.metadata`; empty for None. Raises ValueError."""
    parts = _object(value, "metadata")
    properties, tags = _object(parts.get("properties"), "properties"), _object(parts.get("tags"), "tags")
    if not all(isinstance(text, str) for text in properties.values()):
        raise ValueError("properties must have texts as values")
    metadata = {
        "properties": properties,
        "tags": {name: _set(texts, f"the tags of {name}") for name, texts in tags.items()},
        "sensitive": _set(parts.get("sensitive"), "sensitive"),
    }
    return _text({name: part for name, part in metadata.items() if part}, is_sorted=True) if value is not None else ""


def _set(texts: Any, name: str) -> list[str]:
    """Return a list of strings sorted and without duplicates. Raises ValueError for any other value that is not empty."""
    if not isinstance(texts or [], list) or not all(isinstance(text, str) for text in texts or ()):
        raise ValueError(f"{name} must be a list of texts")
    return sorted(set(texts or ()))


def rule_set_text(value: Any) -> str:
    """Check the structure of a rule set, and return its JSON text for `Schema.rule_set`; empty for None. Raises ValueError."""
    parts = _object(value, "ruleSet")
    for kind in RULES:
        for rule in _list(parts.get(kind), kind):
            if not isinstance(rule, Mapping):
                raise ValueError("a rule must be an object")
            _list(rule.get("tags"), "the tags of a rule")
            _object(rule.get("params"), "the parameters of a rule")
    return _text(parts, is_sorted=False) if value is not None else ""


def _list(value: Any, name: str) -> list[Any]:
    """Return the value as a list, or raise ValueError. Stored schemas can have an empty string or object for an empty list."""
    if value not in (None, "", {}) and not isinstance(value, list):
        raise ValueError(f"{name} must be a list")
    return value or []


def _object(value: Any, name: str) -> Mapping[str, Any]:
    if value is not None and not isinstance(value, Mapping):
        raise ValueError(f"{name} must be an object")
    return value or {}


def _text(value: Mapping[str, Any], *, is_sorted: bool) -> str:
    return json.dumps(_without_nulls(value), separators=(",", ":"), ensure_ascii=False, sort_keys=is_sorted)


def _without_nulls(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {key: _without_nulls(member) for key, member in value.items() if member is not None}
    return [_without_nulls(item) for item in value] if isinstance(value, list) else value


def _metadata_texts(metadata: Mapping[str, Any]) -> Iterable[str]:
    """Yield the parts of the metadata that the GUID hashes, in order."""
    for name, tags in sorted(metadata.get("tags", {}).items()):
        yield name
        yield from sorted(tags)
    for name, value in sorted(metadata.get("properties", {}).items()):
        yield f"{name}{value}"
    yield from sorted(metadata.get("sensitive", ()))


def _rule_set_texts(rule_set: Mapping[str, Any]) -> Iterable[str]:
    """Yield the parts of the rule set that the GUID hashes, in order."""
    for rule in (rule for kind in RULES for rule in rule_set.get(kind, ())):
        yield from (str(rule[key]) for key in ("name", "doc", "kind", "mode", "type") if key in rule)
        yield from sorted(map(str, rule.get("tags", ())))
        yield from (f"{name}{value}" for name, value in sorted(rule.get("params", {}).items()))
        yield from (str(rule[key]) for key in ("expr", "onSuccess", "onFailure") if key in rule)
        yield "\x01" if rule.get("disabled") else ""
    yield str(rule_set.get("enableAt", ""))
