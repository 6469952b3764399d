"""The versions of one subject, as requests name them and as people read them."""

import json
from collections.abc import Mapping, Sequence
from typing import Any

from quorumlog.admin.errors import NotFound
from quorumlog.admin.schemas.registry import Registry
from quorumlog.admin.suggest import unknown


def versions_of(registry: Registry, subject: str, *, with_deleted: bool = False) -> list[int]:
    """At least one. Raises NotFound, with the name that was perhaps meant."""
    found = registry.versions(subject, with_deleted=with_deleted)
    if not found:
        raise NotFound(unknown("subject", subject, registry.subjects(with_deleted=with_deleted)))
    return found


def request_body(text: str, schema_type: str, references: Sequence[Mapping[str, Any]] = ()) -> dict[str, Any]:
    """What registers or finds a schema. Avro is not named: older registries know no other type."""
    return (
        {"schema": text}
        | ({} if schema_type == "AVRO" else {"schemaType": schema_type})
        | ({"references": list(references)} if references else {})
    )


def schema_text(found: Mapping[str, Any]) -> str:
    """For people: the text of a version or of an id; JSON with line breaks."""
    text = str(found["schema"])
    if found.get("schemaType") == "PROTOBUF":
        return text.rstrip("\n")
    try:
        return json.dumps(json.loads(text), indent=2, ensure_ascii=False)
    except ValueError:
        return text
