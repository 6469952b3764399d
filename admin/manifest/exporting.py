"""Writes what a cluster has as the text of a manifest. It has no users, tokens, mirrors, subscriptions or settings of nodes."""

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any

import yaml

from quorumlog.admin.acls import WILDCARD, Acl, PatternType, ResourceType
from quorumlog.admin.diagnosis import spelling
from quorumlog.admin.diagnosis.access import word_of
from quorumlog.admin.errors import AdminError, InvalidInput
from quorumlog.admin.quotas import BYTE_RATES, as_node_knows
from quorumlog.admin.schemas.choice import NotNamed
from quorumlog.admin.schemas.registry import each
from quorumlog.admin.schemas.subjects import schema_text
from quorumlog.security.acl_copies import with_their_denials
from quorumlog.wire.codes import ErrorCode

from .model import Claims, Manifest, QuotaEntity
from .planning import Target
from .queue_settings import options_of, stated_options
from .reading.access import ENTITY_KEYS, acl_misspelling
from .reading.document import SUSPICIOUS
from .reading.file import parse_manifest
from .settings import value_text
from .state import UNCERTAIN, ClusterState, TopicState, read_quotas, read_topics_and_queues
from .subjects import latest_version, levels_of, references_of
from .visibility import hidden_subjects, hidden_topics

YAML_WIDTH = 10_000
OTHER_NUMBERS = re.compile(r"[-+]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+)?|0o[0-7]+")
UNICODE_BREAKS = re.compile("[\x85\u2028\u2029]")  # YAML takes them for line ends unless they are escaped
Entry = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Export:
    """The text of an exported manifest. `omissions` says what the cluster has or may have, and the text lacks."""

    text: str
    omissions: list[str]


def export_manifest(target: Target, claims: Claims) -> Export:
    """Export what the claims cover, or everything if there are none. Raises AdminError."""
    selected = claims if claims.patterns else Claims((WILDCARD,))
    state = read_topics_and_queues(target.admin, Manifest("", frozenset({"topics", "queues"}), selected))
    document: Entry = {
        "claims": list(claims.patterns),
        "topics": {name: _topic(topic) for name, topic in state.topics.items() if name not in state.reserved},
        "queues": {name: _queue(name, state) for name in sorted(state.queues.keys() & state.topics.keys())},
    }
    omissions = [f"topic {name}: {UNCERTAIN}" for name in sorted(state.uncertain)]
    omissions += [
        f"topic {name}: the file says {max(counts)} replicas, but a partition has only {min(counts)}"
        for name, topic in state.topics.items()
        if len(counts := topic.replica_counts) > 1
    ]
    omissions += hidden_topics(target.admin, claims)
    readers: dict[str, Callable[[], object]] = {
        "acls": lambda: _acls(_selected_acls(target, selected)),
        "quotas": partial(_quotas, target, selected),
        "schemas": partial(_schemas, target, selected),
    }
    for section, read in readers.items():
        try:
            document[section] = read()
            if section == "schemas":
                omissions += hidden_subjects(target.registry(), claims)
        except AdminError as error:
            is_absent = isinstance(error, NotNamed) or error.code is ErrorCode.security_disabled
            if not is_absent:
                omissions.append(f"{section}: {error}")

    sections = {section: entries for section, entries in document.items() if entries or section == "topics"}
    text = yaml.dump(sections, Dumper=_Dumper, allow_unicode=True, sort_keys=False, width=YAML_WIDTH)
    try:
        parse_manifest(text, "the export")
    except InvalidInput as error:  # for example, Apache Kafka allows some other values of settings
        omissions += [str(error), *error.details]
    return Export(text, omissions)


def _topic(topic: TopicState) -> Entry:
    settings = {name: _plain(value_text(name, value)) for name, value in topic.own.items()}
    numbers: Entry = {"partitions": len(topic.metadata.partitions), "replication_factor": max(topic.replica_counts)}
    return numbers | ({"settings": settings} if settings else {})


def _queue(name: str, state: ClusterState) -> Entry:
    queue = state.queues[name]
    topic = state.topics[name]
    options = options_of(queue, topic)
    stated = {key: _plain(value) if isinstance(value, str) else value for key, value in stated_options(options).items()}
    return {"partitions": len(topic.metadata.partitions), **stated}


def _selected_acls(target: Target, selected: Claims) -> set[Acl]:
    """Return the claimed ACLs, and the denials outside the claims without which they would allow more in another cluster."""
    acls = target.admin.acls.describe()
    return with_their_denials(list(filter(selected.has_acl, acls)), acls)


def _acls(acls: Iterable[Acl]) -> list[Entry]:
    """Return one entry for the ACLs that differ only in their operation."""
    entries: dict[tuple[object, ...], Entry] = {}
    for acl in sorted(acls, key=lambda acl: (acl.principal, acl)):
        is_as_written = acl_misspelling(acl) is not None
        kind = word_of(acl.resource_type)
        entry: Entry = {
            "user": acl.principal if is_as_written else acl.principal.removeprefix("User:"),
            word_of(acl.permission): [],
            "resource": kind if acl.resource_type is ResourceType.CLUSTER else f"{kind}:{acl.resource_name}",
            **({"prefix": True} if acl.pattern_type is PatternType.PREFIXED else {}),
            **({} if acl.host == WILDCARD else {"host": acl.host}),
            **({"as_written": True} if is_as_written else {}),
        }
        key = (acl.principal, acl.permission, acl.resource_type, acl.pattern_type, acl.resource_name, acl.host, is_as_written)
        entries.setdefault(key, entry)[word_of(acl.permission)].append(word_of(acl.operation))
    return list(entries.values())


def _quotas(target: Target, selected: Claims) -> list[Entry]:
    quotas = sorted(read_quotas(target.admin).items(), key=lambda item: [(kind, name or "") for kind, name in item[0]])
    return [
        _entity(entity) | {key: _limit(key, value) for key, value in sorted(limits.items())}
        for entity, limits in quotas
        if selected.has_entity(entity)
    ]


def _entity(entity: QuotaEntity) -> Entry:
    entry: Entry = {}
    for kind, name in entity:
        entry |= {f"{ENTITY_KEYS[kind]}_default": True} if name is None else {ENTITY_KEYS[kind]: name}
    if spelling.of_quota_entity(dict(entity)) or as_node_knows(dict(entity)) != dict(entity):
        entry["as_written"] = True
    return entry


def _limit(key: str, value: float) -> str | float:
    if not value.is_integer():
        return value
    size = value_text("bytes", str(int(value))) if key in BYTE_RATES else str(int(value))
    return int(value) if size.isdecimal() else f"{size}/s"


def _schemas(target: Target, selected: Claims) -> dict[str, Entry]:
    registry = target.registry()

    def entry_of(subject: str) -> Entry | None:
        body = latest_version(registry, subject)
        if body is None:  # it was deleted meanwhile
            return None
        level, default = levels_of(registry, subject)
        entry = {
            "type": body.get("schemaType") or "AVRO",
            "compatibility": None if level == default else level,
            "references": references_of(body),
            "text": f"{schema_text(body)}\n",
        }
        return {key: value for key, value in entry.items() if value}

    subjects = [subject for subject in registry.subjects() if selected.has_name(subject)]
    return {subject: entry for subject, entry in zip(subjects, each(subjects, entry_of), strict=True) if entry}


def _plain(text: str) -> str | int | bool:
    """Convert the text of a whole number or a flag to its type, so that YAML writes it without quotation marks."""
    if text in ("true", "false"):
        return text == "true"
    return int(text) if text.removeprefix("-").isdecimal() and str(int(text)) == text else text


class _Dumper(yaml.SafeDumper):
    """Writes YAML as people do: a text of several lines as a block, and a list of words in one line."""

    def represent_str(self, data: str) -> yaml.ScalarNode:
        # YAML 1.2, which editors use, reads more texts as numbers than PyYAML does, such as 1e3.
        style = "|" if "\n" in data else "'" if OTHER_NUMBERS.fullmatch(data) else None
        if UNICODE_BREAKS.search(data) or (style is None and SUSPICIOUS.search(data)):
            style = '"'
        return self.represent_scalar("tag:yaml.org,2002:str", data, style=style)

    def represent_list(self, data: Iterable[Any]) -> yaml.SequenceNode:
        return self.represent_sequence("tag:yaml.org,2002:seq", data, flow_style=all(isinstance(item, str) for item in data))


_Dumper.add_representer(str, _Dumper.represent_str)
_Dumper.add_representer(list, _Dumper.represent_list)
