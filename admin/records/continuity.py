"""Decides whether a log still continues at a reader's position. All our consumers take their verdicts from here.

An offset has a meaning only in one topic, and after one sequence of leaders. Three events end that:

RecordsDeleted   retention or DeleteRecords has moved the log start offset beyond the position
RecordsLost      the log was truncated below the position, after the election of a leader that was not in sync
TopicReplaced    the topic was deleted and created again; librdkafka knows a topic only by its name

Offsets without a record inside the log are no gap: compaction and transactions leave them. `tombstones.py` says when such a hole
may have held a deletion, and `history.py` checks a position that a program has stored.
"""

import shlex
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple, Self
from uuid import UUID

from confluent_kafka import KafkaError

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, NotFound
from quorumlog.admin.metadata import Topic
from quorumlog.admin.retry import persist
from quorumlog.admin.wording import join_limited
from quorumlog.wire.ids import TopicPartition

from .positions import ENDLESS, Span

OUT_OF_RANGE = {KafkaError._AUTO_OFFSET_RESET, KafkaError.OFFSET_OUT_OF_RANGE, KafkaError._LOG_TRUNCATION}
UNKNOWN = {
    KafkaError.UNKNOWN_TOPIC_OR_PART,
    KafkaError.UNKNOWN_TOPIC_ID,
    KafkaError._UNKNOWN_TOPIC,
    KafkaError._UNKNOWN_PARTITION,
}


class Position(NamedTuple):
    """The next offset of a reader in one partition, and the leader epoch of the record before it, if that is known."""

    offset: int
    epoch: int | None = None


class Gap(NamedTuple):
    """A report that a partition's log does not continue at the reader's offset. `error` is librdkafka's."""

    partition: TopicPartition
    offset: int
    error: KafkaError

    @property
    def is_unknown(self) -> bool:
        """Whether a node does not know the partition. Its topic may be deleted, or very new."""
        return self.error.code() in UNKNOWN


class RecordsDeleted(AdminError):
    """The cluster has deleted these offsets of a partition before a reader has read them. `group` is that of the reader."""

    def __init__(self, partition: TopicPartition, offsets: range, group: str | None = None) -> None:
        self.partition = partition
        self.offsets = offsets
        self.group = group
        super().__init__(f"{partition}: the cluster deleted offsets {offsets.start} to {offsets.stop - 1} before they were read")

    def with_remedies(self, option: str) -> str:
        """Return the message with the ways to continue. `option` lets the reader pass all such gaps."""
        message = f"{self}; {option} continues without them"
        if self.group is None:
            return message
        if len(self.offsets) == 1:
            message += ". A single offset may have been the marker of a transaction, and no record"
        return f"{message}. To pass only this gap, run {reset_command(self.group, self.partition, str(self.offsets.stop))}"


class RecordsLost(AdminError):
    """The cluster has lost or replaced records before a reader's position. `end` is that of the log now."""

    def __init__(self, partition: TopicPartition, offset: int, *, start: int, end: int) -> None:
        self.partition = partition
        self.end = end
        super().__init__(
            f"{partition} does not continue at offset {offset}; it has {start} to {end}. The cluster has lost or replaced "
            "records, as after the election of a leader that was not in sync, or the topic was created again"
        )


class TopicReplaced(NotFound):
    """The topic was deleted, and a new topic was created with the same name."""

    def __init__(self, name: str) -> None:
        self.topic = name
        super().__init__(f"topic {name!r} was deleted, and created again")

    def with_remedy(self, remedy: str, offsets: Mapping[TopicPartition, int]) -> str:
        """Return the message with a reader's next offsets in the deleted topic, as far as they are known, and the remedy."""
        places = [f"{place}:{offset}" for place, offset in sorted(offsets.items()) if place.topic == self.topic and offset >= 0]
        where = f"; the old topic was read up to {join_limited(places)}, and any later records are gone" if places else ""
        return f"{self}{where}. {remedy}"


OnDeleted = Callable[[RecordsDeleted], None]
"""Learns of records that were deleted before they were read. If it returns, the reader continues after them."""


def explain(partition: TopicPartition, offset: int, *, start: int, end: int) -> RecordsDeleted | RecordsLost:
    """Return why a log with the offsets from `start` to `end` does not continue at `offset`."""
    if offset < start:
        return RecordsDeleted(partition, range(offset, start))
    return RecordsLost(partition, offset, start=start, end=end)


def deleted_since(offset: int, wanted: Mapping[TopicPartition, Span], *, until: int = ENDLESS) -> list[RecordsDeleted]:
    """Return the gaps between an offset that a user has named, and the later starts to which `spans` has resolved it."""
    gaps = ((partition, range(offset, min(span.start, until))) for partition, span in wanted.items())
    return [RecordsDeleted(partition, offsets) for partition, offsets in gaps if offsets]


def reset_command(group: str, partition: TopicPartition, to: str) -> str:
    """Return the quoted command that moves a group in one partition."""
    return f"`quorumlog groups reset {shlex.quote(group)} --topic {partition.topic}:{partition.partition} --to {to}`"


def same_topic(admin: Admin, name: str, topic_id: UUID | str) -> Topic:
    """Describe a topic that must still have this id. Call it after reading. Raises NotFound and TopicReplaced."""
    topic = admin.topics.describe(name)
    if str(topic.id) != str(topic_id):
        raise TopicReplaced(name)
    return topic


class TopicWatch:
    """Notices that one of a consumer's topics was created again. `request_ids` returns the present ids, or raises AdminError.

    A record does not name the id of its topic. So a consumer calls `check` after it has read, and before it uses or commits.
    """

    def __init__(self, request_ids: Callable[[Sequence[str]], Mapping[str, object]], topics: Iterable[str]) -> None:
        self._request_ids = request_ids
        self._ids = request_ids(sorted(set(topics)))

    @classmethod
    def of(cls, admin: Admin, topics: Iterable[str]) -> Self:
        """Watch topics with an admin client. Raises AdminError."""

        def request_ids(names: Sequence[str]) -> dict[str, UUID]:
            known = admin.metadata(names).topics
            return {name: (known.get(name) or admin.topics.describe(name)).id for name in names}

        return cls(request_ids, topics)

    def check(self, topics: Iterable[str | None] | None = None, *, timeout_s: float | None = None) -> None:
        """Raise TopicReplaced if one of these topics, or of all, has another id now, and AdminError if that cannot be checked.

        With `timeout_s`, it waits that long for the cluster.
        """
        wanted = self._ids.keys() if topics is None else set(topics)
        names = sorted(name for name in self._ids if name in wanted)
        if not names:
            return
        ids = self._request_ids(names) if timeout_s is None else persist(lambda: self._request_ids(names), timeout_s)
        for name in names:
            if ids[name] != self._ids[name]:
                raise TopicReplaced(name)
