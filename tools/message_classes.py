"""Finds kio's classes of the Kafka messages."""

from typing import Any

from kio.index import load_entity_schema
from kio.schema.index import schema_name_map
from kio.static.constants import EntityType


def versions_of(api: str) -> range:
    versions = sorted(version for version, types in schema_name_map[api].items() if EntityType.request in types)
    assert versions == list(range(versions[0], versions[-1] + 1)), (api, versions)
    return range(versions[0], versions[-1] + 1)


def message_class(api: str, version: int, direction: str) -> Any:
    """Return the class of one version of an API's "request" or "response"."""
    kind: Any = EntityType[direction]
    return load_entity_schema(api, version, kind)
