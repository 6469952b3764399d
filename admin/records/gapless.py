"""Reads the partitions of one topic from given offsets to their present ends, as blocks.

Only committed records are read (`read_committed`). The offsets of a partition can have gaps: compaction removes records, and the
markers of transactions have offsets of their own.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence

from confluent_kafka import Message

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, Unavailable
from quorumlog.admin.fetching import record_at
from quorumlog.admin.records.block import Block, Headers
from quorumlog.admin.topics import LATEST
from quorumlog.wire.ids import TopicPartition

from .continuity import RecordsDeleted, TopicWatch
from .headers import UnreadableHeaders, headers_of
from .polling import partition_of
from .positions import EARLIEST, Goal, Span, spans
from .reading import GAPLESS, Batching, Reader

QUIET_S = 60.0  # longer than a failover
HIDDEN_MAX = 2_000  # offsets behind an open transaction; a few are normal while transactional producers work
BLOCK_BYTES, BLOCK_RECORDS = 8 << 20, 20_000  # of all partitions together: what is in memory at a time
BATCHING = Batching(2_000, BLOCK_BYTES)
SETTINGS = {"queued.max.messages.kbytes": 32 << 10, "fetch.queue.backoff.ms": 50}


def stable_spans(admin: Admin, topic: str, notify: Callable[[str], None], start: Goal = EARLIEST) -> dict[int, Span]:
    """Return the span of each partition from `start` to its last stable offset.

    Warn if an open transaction hides many records.
    """
    stable = spans(admin, admin.topics.describe(topic).places(), start)
    for partition, high_watermark in admin.topics.offsets(stable, LATEST).items():
        if (high_watermark or 0) - stable[partition].end > HIDDEN_MAX:
            notify(f"{topic}-{partition.partition}: an open transaction hides the records from offset {stable[partition].end}")
    return {partition.partition: span for partition, span in stable.items()}


class TopicReading:
    """Reads given spans of a topic's partitions once, as blocks of committed records.

    `epochs` has the leader epoch of the last record of each partition. `deleted` has the offsets that the cluster deleted before
    they were read.
    """

    def __init__(self, admin: Admin, topic: str, wanted: Mapping[int, Span], notify: Callable[[str], None]) -> None:
        self._admin = admin
        self._notify = notify
        self._wanted = {TopicPartition(topic, number): span for number, span in wanted.items() if span.start < span.end}
        self._watch = TopicWatch.of(admin, [topic]) if self._wanted else None
        self.epochs: dict[int, int | None] = {number: span.epoch for number, span in wanted.items()}
        self.deleted: list[tuple[TopicPartition, range]] = []

    def blocks(self) -> Iterator[Block]:
        """Yield all records of the spans, in blocks of one partition each. Raises AdminError."""
        if self._watch is None:
            return
        try:
            yield from self._checked_blocks(self._watch)
        except AdminError as error:
            if not isinstance(error, Unavailable):
                self._watch.check()  # a new topic looks like a gap
            raise

    def _checked_blocks(self, watch: TopicWatch) -> Iterator[Block]:
        """Read the spans, and compare the topic's id once for many polls, before their records are yielded."""
        with Reader(self._admin.servers, SETTINGS, needed=GAPLESS, batching=BATCHING) as reader:
            gathered: defaultdict[int, list[Message]] = defaultdict(list)
            count = size = 0
            for batch in reader.batches(self._wanted, QUIET_S, self._on_deleted):
                for message in batch:
                    gathered[message.partition() or 0].append(message)
                count = count + len(batch)
                size = size + sum(map(len, batch))
                if count >= BLOCK_RECORDS or size >= BLOCK_BYTES or reader.is_complete:
                    watch.check()
                    yield from (self._block(number, messages) for number, messages in gathered.items())
                    gathered.clear()
                    count = size = 0

    def _on_deleted(self, deleted: RecordsDeleted) -> None:
        self._notify(str(deleted))
        self.epochs[deleted.partition.partition] = None
        self.deleted.append((deleted.partition, deleted.offsets))

    def _block(self, number: int, messages: Sequence[Message]) -> Block:
        """Convert messages of one partition to a block, and remember the leader epoch of the last one."""
        last = messages[-1]
        is_before_gap = any(
            partition.partition == number and offsets.start > (last.offset() or 0) for partition, offsets in self.deleted
        )
        self.epochs[number] = None if is_before_gap else last.leader_epoch()
        return Block(
            number,
            [message.offset() or 0 for message in messages],
            [message.timestamp()[1] for message in messages],
            [message.key() for message in messages],
            [message.value() for message in messages],
            [self._headers(message) for message in messages],
        )

    def _headers(self, message: Message) -> Headers | None:
        """Return the headers of a record. If confluent-kafka cannot decode a name, they are fetched again."""
        headers: Headers | None
        try:
            headers = headers_of(message)
        except UnreadableHeaders:
            if (record := record_at(self._admin, partition_of(message), message.offset() or 0)) is None:
                raise
            headers = record.headers
        return headers
