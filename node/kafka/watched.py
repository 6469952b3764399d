"""The partitions that one consumer fetches again and again, and which of them may have changed since they were last read.

A partition reports when more can be read from it, so a consumer of a thousand partitions costs only as much as its busy ones.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from uuid import UUID

from quorumlog.wire.fetch import FetchedPartition, FetchedTopic, FetchPartition, FetchResponse
from quorumlog.wire.ids import TopicPartition

from ..replication.waits import ReadWaits

Offsets = tuple[int, int, int]  # high watermark, last stable offset, log start
UNSENT: Offsets = (-1, -1, -1)
Key = tuple[str | None, int, int]


@dataclass(slots=True, eq=False)
class WantedPartition:
    """One partition that a consumer fetches, in one request or in several."""

    topic: str | None  # None if the request names the topic by its id
    topic_id: UUID
    wanted: FetchPartition  # as last requested: the fetch offset and the limits
    sent: Offsets = UNSENT  # what the last response of a fetch session reported
    watched: TopicPartition | None = None  # the partition whose changes are subscribed; None until it is first read
    owner: WatchedPartitions | None = None

    @property
    def key(self) -> Key:
        return self.topic, self.topic_id.int, self.wanted.partition

    def wake(self) -> None:
        """Notify the owner that the partition may have new records, another log start or another role.

        Extra calls are harmless.
        """
        if self.owner is not None:
            self.owner.on_change(self)


class WatchedPartitions(ABC):
    """The set of partitions that one consumer fetches repeatedly, which tracks those that must be read again.

    It is the base class of `FetchSession` and `LastFetch`. Its owner closes it.
    """

    def __init__(self, watches: ReadWaits) -> None:
        self.is_open = True
        self.epoch = 0  # changes when another request takes the place of the one that waits
        self._on_change: Callable[[], None] | None = None  # the request that waits
        self._watches = watches
        self._acls: object = None  # those by which the client was last permitted to read
        self._partitions: dict[Key, WantedPartition] = {}
        self._changed: dict[WantedPartition, None] = {}  # those of _partitions that the next fetch must read, in order

    def __len__(self) -> int:
        return len(self._partitions)

    @property
    def changed_count(self) -> int:
        return len(self._changed)

    @property
    @abstractmethod
    def changed(self) -> Sequence[WantedPartition]:
        """The partitions that the next fetch must read, in the order in which they get room in its response."""

    @abstractmethod
    def note_idle(self, item: WantedPartition, answer: FetchedPartition) -> bool:
        """Record the answer for a partition that has nothing to read. Return False if the caller must put it in the response."""

    @abstractmethod
    def respond_at_end(self, answers: Mapping[WantedPartition, FetchedPartition]) -> FetchResponse:
        """Return the response with these answers, each of which has all that its partition has to read, and record it as sent."""

    def watch(self, item: WantedPartition, tp: TopicPartition) -> None:
        """Subscribe to the changes of partition `tp` for `item`.

        Call this in the same turn as the read, so that no change is missed.
        """
        if item.watched != tp and self.is_open and item.owner is self:
            self._unwatch(item)
            self._watches.add((tp,), item.wake)
            item.watched = tp

    def on_change(self, item: WantedPartition) -> None:
        """Mark a partition to be read again, and wake the waiting fetch."""
        self._changed[item] = None
        self._call()

    def on_acls(self, acls: object) -> None:
        """Mark all partitions to be read again if the ACLs have changed, because the client may have lost a permission."""
        if acls is not self._acls:
            self._acls = acls
            self._changed.update(dict.fromkeys(self._partitions.values()))

    def subscribe(self, callback: Callable[[], None]) -> None:
        """Set the callback that wakes the waiting fetch when a partition may have changed. It replaces the previous one."""
        self._on_change = callback

    def unsubscribe(self, callback: Callable[[], None]) -> None:
        if self._on_change == callback:
            self._on_change = None

    def close(self) -> None:
        self.is_open = False
        for item in self._partitions.values():
            self._unwatch(item)
        self._call()

    def _put(self, item: WantedPartition) -> WantedPartition:
        """Add a partition or update its existing entry, mark it to be read, and return the entry."""
        entry = self._partitions.setdefault(item.key, item)
        entry.owner = self
        entry.wanted = item.wanted
        self._changed[entry] = None
        return entry

    def _forget(self, key: Key) -> None:
        item = self._partitions.pop(key, None)
        if item is not None:
            item.owner = None
            self._changed.pop(item, None)
            self._unwatch(item)

    def _call(self) -> None:
        """Wake the fetch that waits, if there is one."""
        if self._on_change is not None:
            self._on_change()

    def _unwatch(self, item: WantedPartition) -> None:
        if item.watched is not None:
            self._watches.remove((item.watched,), item.wake)
            item.watched = None


def grouped_by_topic(answers: Mapping[WantedPartition, FetchedPartition]) -> tuple[FetchedTopic, ...]:
    """Return the answers as the topics of a response."""
    topics: dict[tuple[str | None, int], FetchedTopic] = {}
    for item, answer in answers.items():
        key = item.topic, item.topic_id.int
        if key in topics:
            topics[key].partitions += (answer,)
        else:
            topics[key] = FetchedTopic(item.topic, item.topic_id, (answer,))
    return tuple(topics.values())
