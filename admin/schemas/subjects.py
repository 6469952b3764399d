"""Lists, registers and formats the versions of one subject."""

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from quorumlog.admin.errors import NotFound
from quorumlog.admin.exact_json import BY_VALUE
from quorumlog.admin.schemas.registry import Registry, each
from quorumlog.admin.suggest import unknown

MARK = "\ud800"  # half of a surrogate pair, which no stored text has
MARKED = re.compile(f'"{MARK}([-+.0-9eE]+)"')


def versions_of(registry: Registry, subject: str, *, with_deleted: bool = False) -> list[int]:
    """Return the version numbers of a subject. Raises NotFound, with a suggested name, if it has none."""
    versions = registry.versions(subject, with_deleted=with_deleted)
    if not versions:
        raise NotFound(unknown("subject", subject, registry.subjects(with_deleted=with_deleted)))
    return versions


def referring(registry: Registry, subject: str, versions: Iterable[int]) -> list[tuple[str, int]]:
    """Return the subject and the version of each schema that refers to one of these versions."""
    of_version = each(versions, lambda number: registry.get("subjects", subject, "versions", number, "referencedby"))
    ids = sorted({schema_id for referring_ids in of_version for schema_id in referring_ids})
    version_lists = each(ids, lambda schema_id: registry.get("schemas", "ids", schema_id, "versions"))
    return [(entry["subject"], entry["version"]) for entries in version_lists for entry in entries]


def register_version(registry: Registry, subject: str, body: Mapping[str, Any], *, normalize: bool = False) -> tuple[int, int]:
    """Register a schema under a subject, and return its version number and id.

    A schema that the subject has already gets no new version.
    """
    schema_id = registry.send("POST", "subjects", subject, "versions", body=body, normalize=normalize)["id"]
    return registry.send("POST", "subjects", subject, body=body, normalize=normalize)["version"], schema_id


def request_body(text: str, schema_type: str, references: Sequence[Mapping[str, Any]] = ()) -> dict[str, Any]:
    """Build the request body that registers or looks up a schema.

    The type is omitted for Avro, because older registries know no other type.
    """
    return (
        {"schema": text}
        | ({} if schema_type == "AVRO" else {"schemaType": schema_type})
        | ({"references": list(references)} if references else {})
    )


def schema_text(found: Mapping[str, Any]) -> str:
    """Format the schema in a registry's response for reading. JSON is indented, and each number keeps its value."""
    text = str(found["schema"])
    if found.get("schemaType") == "PROTOBUF":
        return text.rstrip("\n")
    try:
        marked = json.dumps(BY_VALUE.decode(text), indent=2, ensure_ascii=False, default=lambda number: MARK + number.text)
    except ValueError, RecursionError:
        return text
    return MARKED.sub(r"\1", marked)
