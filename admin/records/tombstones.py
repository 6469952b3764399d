"""Decides whether a reader of a compacted topic may have missed a deletion.

Compaction removes a tombstone after `delete.retention.ms`, which is called a purge. It leaves an offset without a record, a hole,
as overwritten values and transactions do. A reader that has the key's earlier value would keep it forever. There are two tests:

may_be_purged    by the time; for a reader that can repair its state, so that a false alarm costs only work
PurgeInspector   by the holes that the reader passes; for a reader that must stop
"""

import logging
import time
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource, values_of
from quorumlog.admin.errors import AdminError, Unavailable, Unsupported, if_permitted
from quorumlog.admin.metadata import leaders_in, read_metadata
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.reports import COMPACTIONS, PURGE_SETTINGS

CACHE_S = 5.0  # with transactions, each batch has holes

log = logging.getLogger(__name__)


def purge_settings(admin: Admin, topic: str) -> dict[str, str]:
    """Request the settings that `tombstone_retention_ms` needs. quorumlog shows them to each reader. Raises AdminError."""
    return values_of(admin.configs.describe(Resource.topic(topic), PURGE_SETTINGS))


def tombstone_retention_ms(settings: Mapping[str, str]) -> int | None:
    """Return for how long a topic with these settings keeps tombstones, or None if it is not compacted."""
    return int(settings.get("delete.retention.ms", 0)) if "compact" in settings.get("cleanup.policy", "") else None


def may_be_purged(*, complete_ms: int, retention_ms: int, now_ms: int) -> bool:
    """Return whether a tombstone may be gone that a reader lacks, if it had all records at the time `complete_ms`.

    Half of the retention is left for reading, and for clocks that differ. After the clock was set back, the age is unknown.
    """
    return abs(now_ms - complete_ms) >= retention_ms / 2


class Hole(NamedTuple):
    """Offsets without a record that a reader has passed, and the timestamp of the record after them, if it has read one."""

    offsets: range
    next_ms: int | None


def holes_in(offsets: range, records: Iterable[tuple[int, int]]) -> Iterator[Hole]:
    """Yield the holes in the offsets that a reader has passed. `records` has the offset and the timestamp of each record."""
    expected = offsets.start
    for offset, timestamp_ms in records:
        if offset > expected:
            yield Hole(range(expected, offset), timestamp_ms)
        expected = offset + 1
    if expected < offsets.stop:
        yield Hole(range(expected, offsets.stop), None)


class Purges(NamedTuple):
    """What is known about the purges in one partition."""

    purged_to: int | None  # no tombstone or marker from this offset on was purged; None if the cluster does not report it
    before_ms: int  # no tombstone that was written after this time was purged
    cleaned_to: int | None  # below this offset, each key occurs only once

    def may_explain(self, hole: Hole) -> bool:
        """Return whether a tombstone may have been purged from the hole.

        `purged_to` also advances when the marker of a transaction is removed, and a hole does not show what it held.
        Without `purged_to`, the next record decides. Only closed segments are compacted, so it is about as old as the tombstone.
        """
        if self.purged_to is not None:
            return hole.offsets.start < self.purged_to
        return hole.next_ms is not None and 0 <= hole.next_ms <= self.before_ms


class PurgeInspector:
    """Asks the cluster about the holes that one reader passes. One thread uses it at a time. Its methods raise AdminError."""

    def __init__(self, admin: Admin) -> None:
        self._admin = admin
        self._responses: dict[Hashable, Any] = {}
        self._expires_at = 0.0
        self._warned: set[str] = set()

    def harmless_to(self, partition: TopicPartition) -> int:
        """Return the offset below which no purge can harm a reader that begins now, because it will see no earlier value."""
        purges = self._purges(partition)
        if purges is None:
            return 0
        if purges.cleaned_to is None:
            return self._admin.topics.watermarks([partition])[partition].end
        return max(purges.cleaned_to, purges.purged_to or 0)  # a replica that has copied a purged log has not cleaned it

    def suspect(self, partition: TopicPartition, holes: Iterable[Hole], *, harmless_to: int) -> range | None:
        """Return the first offsets of these holes that may have had a tombstone which the reader needs, or None."""
        holes = [
            hole._replace(offsets=range(max(hole.offsets.start, harmless_to), hole.offsets.stop))
            for hole in holes
            if hole.offsets.stop > harmless_to
        ]
        if not holes:
            return None
        if self._settings(partition.topic) is None and partition.topic not in self._warned:
            # That is Apache Kafka or 0.6. A stop would hit each consumer of transactions, whose holes look the same.
            self._warned.add(partition.topic)
            log.warning(
                "%s has no record at offset %d, as after a transaction or a compaction. If the topic is compacted, grant "
                "DESCRIBE_CONFIGS on it, so that missed deletions are noticed",
                partition,
                holes[0].offsets.start,
            )
        purges = self._purges(partition)
        return next((hole.offsets for hole in holes if purges and purges.may_explain(hole)), None)

    def _purges(self, partition: TopicPartition) -> Purges | None:
        """Request the state of a partition from its leader. Return None if the topic is not known to be compacted."""
        retention_ms = tombstone_retention_ms(self._settings(partition.topic) or {})
        if retention_ms is None:
            return None
        try:
            return self._reported_purges(partition, retention_ms)
        except AdminError:
            self._responses.clear()  # the partition may have another leader
            raise

    def _reported_purges(self, partition: TopicPartition, retention_ms: int) -> Purges:
        topic = partition.topic
        metadata = self._cached(("metadata", topic), lambda: read_metadata(self._admin.transport, [topic]))
        leader = leaders_in(metadata, [partition])[partition]
        if isinstance(leader, AdminError):
            raise leader
        states = self._cached(("compactions", topic, leader), lambda: self._compactions(topic, leader))
        if states is None:
            return Purges(None, round(1000 * time.time()) - retention_ms, None)
        for state in states:
            if state["partition"] == partition.partition:
                return Purges(state.get("purged_to"), state["last_run_ms"] - retention_ms, state.get("cleaned_to"))
        raise Unavailable(f"{partition} is moving to another node")

    def _settings(self, topic: str) -> Mapping[str, str] | None:
        return self._cached(("settings", topic), lambda: if_permitted(lambda: purge_settings(self._admin, topic)))

    def _compactions(self, topic: str, node: int | None) -> list[dict[str, int]] | None:
        """Request a node's report about the compaction of a topic. Apache Kafka has none."""
        try:
            states: list[dict[str, int]] | None = self._admin.configs.state(Resource.topic(topic), COMPACTIONS.name, node=node)
        except Unsupported:
            return None
        return states

    def _cached[Response](self, key: Hashable, request: Callable[[], Response]) -> Response:
        if time.monotonic() >= self._expires_at:
            self._responses.clear()
            self._expires_at = time.monotonic() + CACHE_S
        if key not in self._responses:
            self._responses[key] = request()
        response: Response = self._responses[key]
        return response
