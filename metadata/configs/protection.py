"""Refuses changes that would damage the topics which nodes write themselves: internal topics, `_schemas` and the audit topic.

A topic's own setting lifts the protection. Only a change that adds a danger is refused, so that a topic whose settings are unsafe
already can be altered and repaired.
"""

from collections.abc import Iterator, Mapping

from quorumlog.wire.errors import ClusterError, ErrorCode

from ..image import Image
from ..internal_topics import OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC, is_internal
from .setting import AUDIT_TOPIC
from .topic import ALLOW_UNSAFE, TOPIC_SETTINGS, TopicConfig, effective_topic_config, topic_value

CONTENTS = {
    OFFSETS_TOPIC: "the offsets and members of all groups",
    TRANSACTIONS_TOPIC: "the state of all transactions",
    SCHEMAS_TOPIC: "the schemas of the registry and their ids",
}
DEFAULTS = TopicConfig()


def holds_state(topic: str) -> bool:
    """Return whether the topic stores state of the cluster: an internal topic or `_schemas`.

    Nodes rebuild that state from the last record of each key, and locate a key by the number of partitions.
    """
    return is_internal(topic) or topic == SCHEMAS_TOPIC


def check_unprotected(image: Image, topic: str, broker_defaults: Mapping[str, str], danger: str) -> None:
    """Refuse a dangerous change of a protected topic. Raises POLICY_VIOLATION with `danger` in the message."""
    if _is_written_by_nodes(topic, broker_defaults) and not topic_value(
        TOPIC_SETTINGS[ALLOW_UNSAFE], image, topic, broker_defaults
    ):
        contents = CONTENTS.get(topic, "the state of the cluster" if holds_state(topic) else "the audit log")
        raise ClusterError(
            ErrorCode.policy_violation,
            f"topic {topic} contains {contents}: {danger}. If this is intended, set {ALLOW_UNSAFE}=true on the topic",
        )


def check_settings_are_safe(before: Image | None, image: Image, topic: str, broker_defaults: Mapping[str, str]) -> None:
    """Refuse new settings that would make a protected topic lose or reject records.

    `before` is None for a new topic. Raises POLICY_VIOLATION.
    """
    if not _is_written_by_nodes(topic, broker_defaults):
        return
    new = effective_topic_config(image, topic, broker_defaults)
    old = effective_topic_config(before or image, topic if before else "", broker_defaults)  # a new one: the cluster's defaults
    dangers = list(_refusals(old, new))
    if holds_state(topic):
        could_expire = before is not None and _may_expire(before, topic, old)
        if _may_expire(image, topic, new) and (not could_expire or _keeps_less(old, new)):
            dangers.append("retention would delete records that are needed, so cleanup.policy must be compact")
    elif new.is_compacted and not old.is_compacted:
        dangers.append("its records have no keys, so it cannot be compacted")
    elif before is not None and _expires(new) and (not _expires(old) or _keeps_less(old, new)):
        dangers.append("a shorter retention deletes its records")
    if dangers:
        check_unprotected(image, topic, broker_defaults, "; ".join(dangers))


def _is_written_by_nodes(topic: str, broker_defaults: Mapping[str, str]) -> bool:
    """Return whether the nodes write this topic themselves: it stores their state or the audit log."""
    return holds_state(topic) or topic == broker_defaults.get(AUDIT_TOPIC)


def _expires(config: TopicConfig) -> bool:
    """Return whether retention by time or size deletes records under these settings."""
    return config.is_deleting and (config.retention_ms >= 0 or config.retention_bytes >= 0)


def _may_expire(image: Image, topic: str, config: TopicConfig) -> bool:
    """Return whether retention deletes a topic's records, or would do so as soon as the cluster gets a default for it."""
    return _expires(config) or (config.is_deleting and "retention.ms" not in image.topic_configs.get(topic, ()))


def _keeps_less(old: TopicConfig, new: TopicConfig) -> bool:
    """Return whether the new settings have a stricter retention limit, by time or size, than the old ones."""
    limits = ((old.retention_ms, new.retention_ms), (old.retention_bytes, new.retention_bytes))
    return any(after >= 0 and not 0 <= before <= after for before, after in limits)


def _refusals(old: TopicConfig, new: TopicConfig) -> Iterator[str]:
    """Yield a reason for each change after which the nodes' own records could be refused or lost."""
    for name in ("max_message_bytes", "message_timestamp_before_max_ms", "message_timestamp_after_max_ms"):
        if getattr(new, name) < min(getattr(old, name), getattr(DEFAULTS, name)):
            yield f"a lower {name.replace('_', '.')} may refuse the records of the nodes"
    if new.needs_schemas and not old.needs_schemas:
        yield "its records have no schemas, so validation would refuse them"
    if new.unclean_leader_election_enable and not old.unclean_leader_election_enable:
        yield "an unclean election loses records"
