"""The classes of all Kafka messages in kio's form: kio's own, and the versions of Kafka 4.4 that kio does not have yet.

Each added version is derived from the one before it. When kio has such a version, delete its entry in `_ADDED`.
"""

from dataclasses import MISSING, field, fields, make_dataclass
from functools import cache
from types import GenericAlias
from typing import Any, get_args
from uuid import UUID

from kio.index import load_entity_schema
from kio.schema.index import schema_name_map
from kio.static.constants import EntityType

Field = tuple[str, Any, Any, dict[str, Any]]  # name, annotation, default, kio's metadata
Changes = dict[str, Any]
"""The changes that turn a message into its next version, by the name of the field.

A value is either the list of fields that replaces the field, in which KEPT stands for the field itself, or the `Changes` of
an array's items.
"""
KEPT = None


def versions_of(api: str) -> range:
    versions = sorted(version for version, types in schema_name_map[api].items() if EntityType.request in types)
    versions += [version for name, version in _ADDED if name == api]
    assert versions == list(range(versions[0], versions[-1] + 1)), (api, versions)
    return range(versions[0], versions[-1] + 1)


@cache
def message_class(api: str, version: int, direction: str) -> Any:
    """Return the class of one version of an API's "request" or "response"."""
    if (api, version) in _ADDED:
        return _changed(message_class(api, version - 1, direction), _ADDED[api, version].get(direction, {}))
    kind: Any = EntityType[direction]
    return load_entity_schema(api, version, kind)


def _changed(struct: Any, changes: Changes) -> Any:
    assert changes.keys() <= {old.name for old in fields(struct)}, (struct, changes.keys())
    new_fields: list[Field] = []
    for old in fields(struct):
        change = changes.get(old.name, [KEPT])
        if isinstance(change, dict):
            new_fields.append(_field(old.name, _array(_changed(get_args(old.type)[0], change))))
        else:
            new_fields += [new or (old.name, old.type, old.default, dict(old.metadata)) for new in change]
    changed = _struct(struct.__name__, *new_fields)
    changed.__header_schema__ = struct.__header_schema__
    return changed


def _struct(name: str, *members: Field) -> Any:
    declared = [(title, annotation, field(default=default, metadata=more)) for title, annotation, default, more in members]
    return make_dataclass(name, declared, namespace={"__flexible__": True}, frozen=True, kw_only=True)


def _field(name: str, annotation: Any, kafka_type: str = "", default: Any = MISSING) -> Field:
    return name, annotation, default, {"kafka_type": kafka_type} if kafka_type else {}


def _array(item: Any) -> Any:
    return GenericAlias(tuple, (item, ...))


def _nullable_text(name: str) -> Field:
    return _field(name, str | None, "string", None)


_NODE = _struct(
    "TopologyDescriptionNode",
    _field("name", str, "string"),
    _field("node_type", int, "int8"),
    _field("source_topics", _array(str), "string"),
    _nullable_text("sink_topic"),
    _field("stores", _array(str), "string"),
    _field("successors", _array(str), "string"),
)
_SUBTOPOLOGY = _struct("TopologyDescriptionSubtopology", _field("subtopology_id", str, "string"), _field("nodes", _array(_NODE)))
_STORE = _struct("TopologyDescriptionGlobalStore", _field("source", _NODE), _field("processor", _NODE))
_TOPOLOGY = _struct("TopologyDescription", _field("subtopologies", _array(_SUBTOPOLOGY)), _field("global_stores", _array(_STORE)))
_TOPIC_IDS = {"topics": {"name": [_field("topic_id", UUID | None, "uuid")]}}

_ADDED: dict[tuple[str, int], dict[str, Changes]] = {
    ("api_versions", 5): {
        "request": {"client_software_version": [KEPT, _nullable_text("cluster_id"), _field("node_id", int, "int32", -1)]}
    },
    ("txn_offset_commit", 6): {"request": _TOPIC_IDS, "response": _TOPIC_IDS},
    ("delete_groups", 3): {"response": {"results": {"error_code": [KEPT, _nullable_text("error_message")]}}},
    ("streams_group_heartbeat", 1): {
        "response": {
            "acceptable_recovery_lag": [],
            "task_offset_interval": [KEPT, _field("acceptable_recovery_lag", int, "int64", -1)],
            "warmup_tasks": [KEPT, _field("topology_description_required", bool, "bool", False)],
        }
    },
    ("streams_group_describe", 1): {
        "request": {"include_authorized_operations": [KEPT, _field("include_topology_description", bool, "bool", False)]},
        "response": {
            "groups": {
                "authorized_operations": [
                    KEPT,
                    _field("topology_description", _TOPOLOGY | None, default=None),
                    _field("topology_description_status", int, "int8", 0),
                    _nullable_text("assignor_name"),
                ]
            }
        },
    },
}
