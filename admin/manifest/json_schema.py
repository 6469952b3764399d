"""The JSON Schema of a manifest, with which editors complete and check the file. `reading/` checks more than it can."""

from typing import Any

from quorumlog.admin.grants import TYPES, WORDS
from quorumlog.admin.schemas.directory import SUFFIXES
from quorumlog.admin.schemas.levels import LEVELS
from quorumlog.metadata.configs.setting import INT_MAX, SHORT_MAX, SettingDefinition, SettingType

from .reading.access import ENTITY_KEYS
from .settings import MANAGED

Schema = dict[str, Any]

NUMBER = r"(0|[1-9][0-9]*)(\.[0-9]+)?"
DURATION = rf"^{NUMBER} *(ms|s|m|min|h|d)$"
SIZE = rf"^{NUMBER} *([kKmMgGtT][iI]?)?[bB]$"
TOPIC_NAME: Schema = {"pattern": r"^(?!__|_schemas$|\.\.?$)[a-zA-Z0-9._-]{1,249}$"}
NAME: Schema = {"type": ["string", "number"], "minLength": 1}  # an editor takes the name 007 for a number
AS_WRITTEN: Schema = {"type": "boolean", "description": "Accept a name that looks like a mistake, such as one with * in it."}


def json_schema() -> Schema:
    """Return the JSON Schema of a manifest, in draft 7, which most editors support."""
    sections = {
        "claims": _list(
            "The names within which `quorumlog apply FILE --delete` deletes what the file does not declare: orders, or shop.*",
            NAME | {"pattern": r"^[^*]*\*?$"},
        ),
        "topics": _by_name("Topics, by name.", _topic()) | {"propertyNames": TOPIC_NAME},
        "queues": _by_name("Job queues, by name.", _queue()) | {"propertyNames": TOPIC_NAME},
        "acls": _list("What users may do, and may not do.", _acl()),
        "quotas": _list("How much users, clients and addresses may use on each node.", _quota()),
        "schemas": _by_name("The schemas of the registry, by subject.", _subject()),
    }
    head = {"$schema": "http://json-schema.org/draft-07/schema#", "title": "quorumlog manifest", "minProperties": 1}
    return head | _object(sections)


def _topic() -> Schema:
    settings = _object({name: _setting(definition) for name, definition in MANAGED.items()}, may_be_empty=True)
    properties = {
        "partitions": _count("Number of partitions. It can only grow. Default: the cluster's."),
        "replication_factor": _count("Number of replicas of each partition. Default: the cluster's.", most=SHORT_MAX),
        "settings": settings | {"description": "The topic's own settings. Any other setting gets its default."},
    }
    return _object(properties, may_be_empty=True)


def _setting(definition: SettingDefinition) -> Schema:
    schema: Schema
    match definition.type:
        case SettingType.BOOLEAN:
            schema = {"enum": [True, False, "true", "false"]}
        case SettingType.LIST:
            word = "|".join(definition.choices)
            as_list = {"type": "array", "minItems": 1, "items": {"enum": list(definition.choices)}}
            schema = {"anyOf": [{"type": "string", "pattern": f"^({word})( *, *({word}))*$"}, as_list]}
        case SettingType.STRING:
            schema = {"enum": list(definition.choices)} if definition.choices else {"type": "string"}
        case _:
            words = definition.name.split(".")
            with_unit = f"|{SIZE}" if "bytes" in words else f"|{DURATION}" if "ms" in words else ""
            schema = {
                "type": ["number" if definition.type is SettingType.DOUBLE else "integer", "string"],
                "minimum": definition.least,
                "maximum": definition.most,
                "pattern": f"^-?{NUMBER}${with_unit}",
            }
    return schema | {"description": definition.documentation}


def _queue() -> Schema:
    retention = "Jobs older than this are deleted, even if they are unfinished. -1: no limit. Default: until finished."
    properties = {
        "partitions": _count("Number of partitions. It does not limit the number of workers. A new queue has 1."),
        "job_timeout": _duration("Time after which an unfinished attempt counts as failed. Default: 15m."),
        "attempts": _count("Number of attempts before a job goes to the dead-letter topic. Default: 10."),
        "backoff": _duration("Delay before the second attempt. It doubles with each further attempt. Default: 2s."),
        "jobs_per_worker": _count("How many jobs a worker holds at a time. Default: 1."),
        "ordered": _flag("Run a job only when the earlier ones with its key are finished."),
        "retention": {"description": retention, "anyOf": [{"type": "string", "pattern": DURATION}, {"const": -1}]},
        "delays": _flag("Let the headers deliver-at and deliver-after-ms delay a job. Default: true."),
    }
    return _object(properties, may_be_empty=True)


def _acl() -> Schema:
    operations = {"anyOf": [{"enum": list(WORDS)}, {"type": "array", "minItems": 1, "items": {"enum": list(WORDS)}}]}
    named_types = "|".join(kind for kind in TYPES if kind != "cluster")
    properties: dict[str, Schema] = {
        "user": NAME | {"description": 'The name of a user, or "*" for every user.'},
        "allow": operations | {"description": "The operations that the user may perform."},
        "deny": operations | {"description": "The operations that the user may not perform, even if another ACL allows them."},
        "resource": {"type": "string", "pattern": f"^(cluster$|({named_types}):.)", "description": "Such as topic:orders."},
        "prefix": _flag("Apply the ACL to all resources whose names begin with the name in `resource`."),
        "host": {"type": "string", "description": "Only for connections from this IP address."},
        "as_written": AS_WRITTEN,
    }
    return _object(properties) | {"required": ["user", "resource"], "oneOf": _each_required("allow", "deny")}


def _quota() -> Schema:
    entities: dict[str, Schema] = {}
    for key in ENTITY_KEYS.values():
        entities[key] = NAME | {"description": f"The {key.replace('_', ' ')} to which the limits apply."}
        entities[f"{key}_default"] = _flag(f"Apply the limits to each {key.replace('_', ' ')} that has none of its own.")
    descriptions = {
        "producer_byte_rate": "Bytes that may be produced, such as 10MB/s.",
        "consumer_byte_rate": "Bytes that may be fetched, such as 10MB/s.",
        "request_percentage": "Percent of one CPU.",
        "controller_mutation_rate": "Partitions that may be created or deleted per second.",
        "connection_creation_rate": "Connections per second. Only for an address.",
    }
    limit: Schema = {"type": ["number", "string"], "exclusiveMinimum": 0, "pattern": "^[0-9]"}
    limits = {key: limit | {"description": description} for key, description in descriptions.items()}
    needed = [{"anyOf": _each_required(*entities)}, {"anyOf": _each_required(*limits)}]
    return _object({**entities, **limits, "as_written": AS_WRITTEN}) | {"allOf": needed}


def _subject() -> Schema:
    properties: dict[str, Schema] = {
        "file": {"type": "string", "description": "The file of the schema, relative to this file."},
        "text": {"type": "string", "description": "The schema itself."},
        "type": {"enum": list(SUFFIXES), "description": "Default: by the extension of the file, and otherwise AVRO."},
        "compatibility": {"enum": list(LEVELS), "description": "Default: the registry's global level."},
        "references": _by_name("The subject for each name that the schema uses.", NAME),
    }
    return _object(properties) | {"oneOf": _each_required("file", "text")}


def _object(properties: dict[str, Schema], *, may_be_empty: bool = False) -> Schema:
    return {"type": ["object", "null"] if may_be_empty else "object", "properties": properties, "additionalProperties": False}


def _by_name(description: str, entry: Schema) -> Schema:
    return {"description": description, "type": ["object", "null"], "additionalProperties": entry}


def _list(description: str, item: Schema) -> Schema:
    return {"description": description, "type": ["array", "null"], "items": item}


def _count(description: str, *, most: int = INT_MAX) -> Schema:
    return {"description": description, "type": "integer", "minimum": 1, "maximum": most}


def _duration(description: str) -> Schema:
    return {"description": description, "type": "string", "pattern": DURATION}


def _flag(description: str) -> Schema:
    return {"description": description, "type": "boolean"}


def _each_required(*keys: str) -> list[Schema]:
    return [{"required": [key]} for key in keys]
