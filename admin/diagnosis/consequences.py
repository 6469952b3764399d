"""Describes what a change of a topic would do to its records and its clients, as sentences for a preview."""

import time
from collections.abc import Iterator, Mapping
from contextlib import suppress

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import ALL_BROKERS, Kind, Resource
from quorumlog.admin.errors import Refused, partly
from quorumlog.admin.metadata import Topic
from quorumlog.admin.units import age, size_text
from quorumlog.admin.wording import amount, counted
from quorumlog.metadata.features.compaction import MIN_COMPACTION_LAG
from quorumlog.metadata.features.shares import FINISHED_RETENTION
from quorumlog.metadata.features.tiering import REMOTE_ENABLE
from quorumlog.wire.ids import TopicPartition

from .groups import read_logs

Values = Mapping[str, str | None]  # of settings; None if the value is not known

MIN_IN_SYNC = "min.insync.replicas"
UNCLEAN = "unclean.leader.election.enable"
KEPT_BY_COMPACTION = {"delete.retention.ms": "tombstones", MIN_COMPACTION_LAG: "the earlier records of a key"}
# The settings of brokers that can put records at risk, each with the setting of topics whose default it is.
RISKY_DEFAULTS = {
    "log.retention.ms": "retention.ms",
    "log.retention.bytes": "retention.bytes",
    "log.cleanup.policy": "cleanup.policy",
    UNCLEAN: UNCLEAN,
}
RISKY_SETTINGS = {*RISKY_DEFAULTS.values(), *KEPT_BY_COMPACTION, MIN_IN_SYNC, REMOTE_ENABLE, FINISHED_RETENTION}
SPLIT_KEYS = "The topic is compacted. The last record of a key stays in its old partition, even if the key is deleted."


def of_alteration(admin: Admin, resource: Resource, changes: Values) -> list[str]:
    """Return warnings about what changed settings of a topic or of brokers would delete or put at risk.

    In `changes`, None resets a setting. Raises AdminError.
    """
    risky = {Kind.TOPIC: RISKY_SETTINGS, Kind.BROKER: set(RISKY_DEFAULTS)}.get(resource.kind, set())
    changes = {name: value for name, value in changes.items() if name in risky}
    if not changes:
        return []
    try:
        if resource.kind is Kind.BROKER:
            return _of_defaults(admin, resource, changes)
        return of_settings(admin, admin.topics.describe(resource.name), *before_and_after(admin, resource.name, changes))
    except Refused as error:  # the user may change settings, but not see them
        return [f"Whether the change of {', '.join(changes)} deletes records is not known: {error}"]


def _of_defaults(admin: Admin, resource: Resource, changes: Values) -> list[str]:
    """Return warnings about changed settings of brokers, which apply to each topic without its own."""
    broker = Resource.broker(min(admin.metadata(()).brokers)) if resource == ALL_BROKERS else resource
    entries = {name: entry for name, entry in admin.configs.documented(broker).items() if name in RISKY_DEFAULTS}
    old = {RISKY_DEFAULTS[name]: entry.setting.value for name, entry in entries.items()}
    inherited = {name: entry.inherited for name, entry in entries.items()}
    new = old | {RISKY_DEFAULTS[name]: inherited.get(name) if value is None else value for name, value in changes.items()}
    warnings = [*_of_age_limit(old, new), *_of_other_settings(0, old, new)]
    return ["This changes all topics that have no such setting of their own.", *warnings] if warnings else []


def before_and_after(admin: Admin, topic: str, changes: Values) -> tuple[Values, Values]:
    """Return all settings of a topic as they are now, and as they would be after `changes`.

    In `changes`, None resets a setting. Raises AdminError.
    """
    documented = admin.configs.documented(Resource.topic(topic))
    inherited = {name: entry.inherited for name, entry in documented.items() if entry.inherited is not None}
    defaults: Values = {}
    if any(value is None and name not in inherited for name, value in changes.items()):
        with suppress(Refused):  # DescribeConfigs omits some defaults, such as that of retention.ms
            defaults = admin.topics.default_settings()
    old = {name: entry.setting.value for name, entry in documented.items()}
    return old, old | {
        name: inherited.get(name, defaults.get(name)) if value is None else value for name, value in changes.items()
    }


def of_settings(admin: Admin, topic: Topic, old: Values, new: Values) -> list[str]:
    """Return warnings about what a change of settings would delete or put at risk.

    `old` and `new` have all settings of the topic. Raises AdminError.
    """
    warnings = _of_age_limit(old, new)
    limit_ms = _tightened_limit(old, new, "retention.ms")
    if limit_ms is not None:
        counts = _counts_older_than(admin, topic, round(1000 * time.time()) - limit_ms)
        if count := sum(counts.values()):
            old_records = amount(count, "record is", "records are")
            warnings[-1] += f" Up to {old_records} that old now; those in a segment with newer records stay as long as these."
        else:
            warnings[-1] += " 0 records are that old now."
        if unread_count := len(topic.partitions) - len(counts):
            warnings.append(f"That number omits {counted(unread_count, 'partition')} that cannot be read now.")
    return [*warnings, *_of_other_settings(topic.replication_factor, old, new)]


def _of_age_limit(old: Values, new: Values) -> list[str]:
    """Return a list with a warning if records would be deleted at a lower age, and otherwise an empty one."""
    limit_ms = _tightened_limit(old, new, "retention.ms")
    return [] if limit_ms is None else [f"Records are deleted when they are older than {age(limit_ms / 1000)}."]


def _of_other_settings(replicas: int, old: Values, new: Values) -> Iterator[str]:
    """Yield a warning for each change that deletes or endangers records by other means than their age."""
    for name, value in new.items():
        if value is None and old.get(name) is not None:
            yield f"The cluster does not report its value of {name}, so the effect is not known."
    limit = _tightened_limit(old, new, "retention.bytes")
    if limit is not None:
        yield f"The oldest records of a partition are deleted while it is larger than {size_text(limit)}."
    if is_compacted(new) and not is_compacted(old):
        yield "Compaction deletes all but the last record of each key. Records without a key are refused."
    for name, kept in KEPT_BY_COMPACTION.items() if is_compacted(old) and is_compacted(new) else ():
        before, after = _number(old, name), _number(new, name)
        if before is not None and after is not None and after < before:
            yield f"With a lower {name}, compaction deletes {kept} sooner."
    if old.get(REMOTE_ENABLE) == "true" and new.get(REMOTE_ENABLE) == "false":
        yield "The records in the object store are deleted."
    if old.get(FINISHED_RETENTION) == "-1" != new.get(FINISHED_RETENTION):
        yield "Finished jobs are deleted when they are older than 14 days."
    old_warnings = set(_safety_warnings(replicas, old))
    yield from (warning for warning in _safety_warnings(replicas, new) if warning not in old_warnings)


def of_creation(replication_factor: int | None, settings: Values) -> list[str]:
    """Return warnings about the availability and durability of a new topic. `settings` are those set on the topic itself."""
    alone = ["With one replica, the topic is unavailable while its node is down, and is lost with that node's disk."]
    return alone * (replication_factor == 1) + list(_safety_warnings(replication_factor or 0, settings))


def of_more_partitions(settings: Values) -> list[str]:
    """Return warnings about adding partitions to a topic. `settings` are those of the topic, as far as they are known."""
    warnings = [
        "Afterwards, a key may belong to another partition. Consumers may then read its new records before its old ones.",
        "The number of partitions cannot be reduced again.",
    ]
    return warnings + [SPLIT_KEYS] * is_compacted(settings) + of_deduplication(settings)


def of_deduplication(settings: Values) -> list[str]:
    """Return a warning that added partitions can let duplicates through, if the topic deduplicates."""
    warning = "Each partition deduplicates by itself. A duplicate that goes to another partition is stored."
    return [warning] if _number(settings, "quorumlog.dedup.window.ms") else []


def _safety_warnings(replicas: int, settings: Values) -> Iterator[str]:
    """Yield warnings about settings that endanger availability or acknowledged records."""
    needed = _number(settings, MIN_IN_SYNC)
    if needed is not None and needed >= replicas > 1:
        yield f"With {MIN_IN_SYNC}={needed} and {counted(replicas, 'replica')}, writes fail while one node is down."
    if needed == 1 and replicas > 2:
        yield f"With {MIN_IN_SYNC}=1, a record can be acknowledged although only one node has it."
    if (settings.get(UNCLEAN) or "").strip().lower() == "true":
        yield "An unclean election can lose acknowledged records."


def _tightened_limit(old: Values, new: Values, name: str) -> int | None:
    """Return the new value of the retention limit `name` if it deletes records that the old one keeps, otherwise None."""
    before, after = (_number(settings, name) if _has_policy(settings, "delete") else None for settings in (old, new))
    return after if after is not None and after >= 0 and (before is None or not 0 <= before <= after) else None


def _counts_older_than(admin: Admin, topic: Topic, time_ms: int) -> dict[TopicPartition, int]:
    """Return how many offsets precede the first record at or after `time_ms`, for each partition that responds."""
    logs = read_logs(admin, topic.places(), {topic.name: topic})
    first_kept, _ = partly(lambda: admin.topics.offsets(logs.ends, max(0, time_ms)))  # a negative time has another meaning
    return {
        partition: max(0, (logs.ends[partition] if first is None else first) - logs.starts[partition])
        for partition, first in first_kept.items()
    }


def is_compacted(settings: Values) -> bool:
    return _has_policy(settings, "compact")


def _has_policy(settings: Values, policy: str) -> bool:
    return policy in (settings.get("cleanup.policy") or "")


def _number(settings: Values, name: str) -> int | None:
    try:
        return int(settings.get(name) or "")
    except ValueError:
        return None
