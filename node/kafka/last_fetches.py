"""Remembers the last Fetch request of each connection that has no fetch session, with the encoded answers of its idle partitions.

A client such as librdkafka names all its partitions in each request, and gets all of them in each response. The node compares the
bytes of a request with those of the previous one. It decodes, reads and encodes only the partitions whose bytes differ, or that
have changed in the meantime.

If the cache has no room for all partitions, each connection gets the same fraction of those that it requests. The others are read
in each request, so the cost rises gradually with the load.
"""

from collections.abc import Hashable, Iterable, Mapping
from itertools import chain, filterfalse

from quorumlog.security.client import Client
from quorumlog.wire.fetch import (
    FetchedPartition,
    FetchedTopic,
    FetchResponse,
    FetchTopic,
    encode_fetched_partition,
    encode_fetched_topic,
)
from quorumlog.wire.packed_fetch import PackedPartition, PackedTopics

from ..replication.waits import ReadWaits
from .watched import WantedPartition, WatchedPartitions, grouped_by_topic

PARTITIONS_MAX = 50_000  # of all connections together
PARTITION_BYTES = 1_000
PER_CONNECTION_MAX = 4_000  # so many may have to be decoded without a pause

TopicKey = tuple[str | None, int]


class LastFetch(WatchedPartitions):
    """The previous Fetch request of a connection without a session, with the cached answers of its idle partitions.

    It lives until the connection ends, or sends a request with other `terms`: everything else on which the answers depend.
    """

    def __init__(self, version: int, terms: Hashable, watches: ReadWaits) -> None:
        super().__init__(watches)
        self.version = version
        self.terms = terms
        self.demand = 0  # the partitions that it would have if the cache had room
        self.uncached: Iterable[FetchTopic] = ()  # the rest of the last request
        self.uncached_count = 0
        self._order: list[bytes] = []  # the runs of the last request
        self._runs: dict[bytes, dict[PackedPartition, WantedPartition]] = {}
        self._answers: dict[TopicKey, dict[int, bytes]] = {}  # of idle partitions
        self._idle_topics: dict[TopicKey, bytes] = {}  # encoded topics that have only idle partitions
        # Topics that must be encoded again, each with one of its partitions.
        self._other_topics: dict[TopicKey, WantedPartition] = {}

    @property
    def changed(self) -> list[WantedPartition]:
        """The partitions to read, in the order of the request. The client rotates it, so that each one gets room in turn."""
        if len(self._changed) < 2:
            return list(self._changed)
        requested = chain.from_iterable(map(dict.values, map(self._runs.__getitem__, self._order)))
        return list(filter(self._changed.__contains__, requested))

    def __contains__(self, item: WantedPartition) -> bool:
        return item.key in self._partitions

    def update(self, topics: PackedTopics, count: int) -> None:
        """Compare the first `count` partitions of a request with the cached ones: add new ones, update changed ones, and drop the
        rest.
        """
        self.uncached = ()
        self.uncached_count = topics.partition_count - count
        if self.uncached_count:
            topics, self.uncached = topics.split(count)
        runs = self._runs
        self._order = topics.runs
        before: dict[PackedPartition, WantedPartition] = {}
        for run in list(filterfalse(set(topics.runs).__contains__, runs)):
            before |= runs.pop(run)
        named: set[WantedPartition] = set()
        for run in filterfalse(runs.__contains__, topics.runs):
            runs[run] = {
                packed: before.pop(packed) if packed in before else self._put(WantedPartition(*topics.unpack(packed)))
                for packed in topics.partitions_in(run)
            }
            named.update(runs[run].values())
        for item in filterfalse(named.__contains__, before.values()):
            self.forget_answer(item)
            self._forget(item.key)

    def note_idle(self, item: WantedPartition, answer: FetchedPartition) -> bool:
        """Cache the encoded answer of an idle partition, for reuse until the partition or the client's request for it changes."""
        self._answers_to_change(item)[answer.partition] = encode_fetched_partition(self.version, answer)
        del self._changed[item]
        return True

    def respond_at_end(self, answers: Mapping[WantedPartition, FetchedPartition]) -> FetchResponse:
        for item in answers:
            self.forget_answer(item)
        return self.complete(FetchResponse(grouped_by_topic(answers)))

    def forget_answer(self, item: WantedPartition) -> None:
        self._answers_to_change(item).pop(item.wanted.partition, None)

    def complete(self, response: FetchResponse) -> FetchResponse:
        """Add the cached answers of the idle partitions to a response that has all other partitions, and return it."""
        idle, self._other_topics = self._other_topics, {}
        for topic in response.topics:
            key = topic.name, topic.topic_id.int
            topic.encoded = list(self._answers[key].values())
            self._other_topics[key] = idle.pop(key)
        for key, item in idle.items():
            if answers := list(self._answers[key].values()):
                self._idle_topics[key] = encode_fetched_topic(self.version, FetchedTopic(item.topic, item.topic_id, (), answers))
            else:
                del self._answers[key]
        response.encoded = list(self._idle_topics.values())
        return response

    def _answers_to_change(self, item: WantedPartition) -> dict[int, bytes]:
        """Return the cached answers of a partition's topic for modification, and invalidate the topic's cached encoding."""
        key = item.topic, item.topic_id.int
        self._idle_topics.pop(key, None)
        self._other_topics[key] = item
        return self._answers.setdefault(key, {})


class LastFetches:
    """The node's cache of the last Fetch request of each connection without a fetch session."""

    def __init__(self, watches: ReadWaits, *, partitions_max: int = PARTITIONS_MAX) -> None:
        self._watches = watches
        self._partitions_max = self._room = partitions_max
        self._demand = 0  # of all connections
        self._of: dict[Client, LastFetch] = {}

    @property
    def partition_count(self) -> int:
        return self._partitions_max - self._room

    def remember(self, client: Client, topics: PackedTopics, terms: Hashable) -> LastFetch | None:
        """Update the connection's `LastFetch` with this request, and return it. None if the request cannot be remembered."""
        last = self._of.get(client)
        if last is None or last.version != topics.version or last.terms != terms:
            self.forget(client)
            last = self._of[client] = LastFetch(topics.version, terms, self._watches)
        demand = min(topics.partition_count, PER_CONNECTION_MAX)
        self._demand += demand - last.demand
        last.demand = demand
        room = self._room + len(last)  # other connections give up their excess with their next request
        count = min(demand, demand * self._partitions_max // self._demand, room)
        last.update(topics, count)
        self._room = room - len(last)
        if len(last) == count:  # otherwise the request names a partition twice
            return last
        self.forget(client)
        return None

    def forget(self, client: Client) -> None:
        if (last := self._of.pop(client, None)) is not None:
            self._room += len(last)
            self._demand -= last.demand
            last.close()
