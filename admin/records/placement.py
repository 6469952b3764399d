"""Chooses the partitions of new records, so that a key stays in the partition that has its earlier records.

The rules, by precedence:

1. the partition or the partitioner that the caller has chosen
2. the partition that an exported record names, unless its topic had another number of partitions
3. the partitioner that the keys in the topic follow; murmur2 in an empty topic
4. for a tombstone: also each partition in which a sample has found its key
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import replace

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError
from quorumlog.admin.metadata import Topic

from .lines import Record
from .partitioners import MURMUR2, PARTITIONERS, Partitioner, Placed, followed, is_evident
from .positions import Span, spans
from .reading import SKIPS_DELETED, Reader

BY_KEY = -1  # librdkafka's RD_KAFKA_PARTITION_UA
SAMPLED, SAMPLED_FOR_TOMBSTONES = 400, 200_000  # offsets of all partitions together
SAMPLE_BYTES_MAX = 64 << 20  # of keys
QUIET_S = 5.0
MATCHING_FRACTION_MIN = 0.9  # of the keys: a few may have been sent to a partition by hand
ODDS = 1_000
SIZE_MAX = 1_000  # partitions of an exported topic that are tried


class Placement:
    """Chooses the partitions for the records of one produce run.

    Configure the producer with `partitioner`, and call `partitions` for each record.
    """

    def __init__(self, topic: Topic | None, chosen: Partitioner | None, notify: Callable[[str], None]) -> None:
        """`topic` is None if the first record will create it."""
        self._topic = topic
        self._is_chosen = chosen is not None
        self._notify = notify
        self._size = len(topic.partitions) if topic else 0
        self._keeps_partitions = chosen is None and topic is not None
        self._sampled_keys: defaultdict[bytes, set[int]] = defaultdict(set)  # the partitions of each sampled key
        self._is_whole = False  # whether the sample is the whole topic
        self._has_notified = False
        self.partitioner = chosen or MURMUR2

    def partitions(self, record: Record) -> Sequence[int]:
        """Return the partition to send a record to, or BY_KEY to let the producer choose. A tombstone can have several."""
        self._is_whole &= record.value is None  # the sample lacks the records of this run
        if record.partition is not None and not self._is_chosen:
            if self._keeps_partitions and record.partition < self._size:
                return (record.partition,)
            self._notify_moved(f"the topic has no partition {record.partition}")
        if record.value is None and record.key is not None and record.key in self._sampled_keys and not self._is_chosen:
            usual = () if self._is_whole else (self.partitioner.partition(record.key, self._size),)
            return sorted({*self._sampled_keys[record.key], *usual})
        return (BY_KEY,)

    def study_export(self, admin: Admin, first: Sequence[Record]) -> bool:
        """Decide from the first records of an input whether to keep the partitions that they name.

        Returns True if the partitions are kept, and all these records name one.
        """
        named = [(record.key, record.partition) for record in first if record.partition is not None]
        if not (named and self._keeps_partitions and self._topic):
            return False
        placed = {(key, number) for key, number in named if key}
        least = max(number for _, number in named) + 1
        size = _size_of(admin, first[0].topic) if first[0].topic != self._topic.name else None
        if size is None or size < least:
            size = self._size if least <= self._size and followed(placed, self._size) else _likely_size(placed, least)
        if least > self._size or size not in (None, self._size):
            self._keeps_partitions = False
            self.partitioner = (size and followed(placed, size)) or MURMUR2
            self._notify_moved("the input is from a topic with another number of partitions")
        return self._keeps_partitions and len(named) == len(first)

    def study_topic(self, admin: Admin, *, for_tombstones: bool) -> None:
        """Sample the keys of the topic, and adopt the partitioner that they follow unless the caller has chosen one.

        Without permission to read the topic, the partitioner stays as it is.
        """
        if self._topic is None or self._size == 1:
            return
        try:
            self._sample(admin, self._topic, SAMPLED_FOR_TOMBSTONES if for_tombstones else SAMPLED)
        except AdminError as error:
            if for_tombstones and not self._is_chosen:
                self._notify(f"tombstones follow {self.partitioner}, and may miss their keys; see --partitioner: {error}")
            return
        placed = [(key, number) for key, numbers in self._sampled_keys.items() for number in numbers]
        if followed(placed, self._size) is not self.partitioner:
            self._judge(self._topic.name, placed[:: len(placed) // 5_000 + 1], for_tombstones=for_tombstones)

    def _judge(self, topic: str, placed: Sequence[Placed], *, for_tombstones: bool) -> None:
        """Switch to the partitioner that best explains the sampled keys, or warn the user about the mismatch."""
        fractions = {
            partitioner: partitioner.matching_fraction(placed, self._size)
            for partitioner in (self.partitioner, *PARTITIONERS.values())
        }
        best = max(fractions, key=fractions.__getitem__)
        if fractions[self.partitioner] >= MATCHING_FRACTION_MIN:
            return
        if fractions[best] >= MATCHING_FRACTION_MIN and is_evident(len(placed), self._size, ODDS):
            if self._is_chosen:
                self._notify(f"the keys in {topic} follow the partitioner {best}, not {self.partitioner.name}")
            else:
                self._notify(f"the keys in {topic} follow the partitioner {best}, and so do the new records")
                self.partitioner = best
        elif not for_tombstones or self._is_chosen:
            self._notify(f"not all keys in {topic} follow {self.partitioner}, as the new records do; see --partitioner")
        elif not self._is_whole:
            self._notify(f"the keys in {topic} follow no single partitioner: tombstones may miss them; see --partition")

    def _sample(self, admin: Admin, topic: Topic, count: int) -> None:
        """Collect the keys of about `count` records, from the start and the end of each partition."""
        logs = spans(admin, topic.places())
        half = max(2, count // (2 * self._size))
        self._is_whole = sum(log.count for log in logs.values()) <= count
        heads = {partition: Span(log.start, min(log.end, log.start + half)) for partition, log in logs.items()}
        tails = {partition: Span(max(heads[partition].end, log.end - half), log.end) for partition, log in logs.items()}
        if not any(log.count for log in logs.values()):
            return
        size = 0
        with Reader(replace(admin.servers, tuning=()), SKIPS_DELETED | {"queued.max.messages.kbytes": 8 << 10}) as reader:
            for wanted in (logs,) if self._is_whole else (heads, tails):
                for message in reader.read(wanted, QUIET_S):
                    # A tombstone proves nothing: it may have missed its key.
                    key = message.key()
                    if key and message.value() is not None:
                        size += 0 if key in self._sampled_keys else len(key)
                        self._sampled_keys[key].add(message.partition() or 0)
                    if size > SAMPLE_BYTES_MAX:
                        self._is_whole = False
                        return

    def _notify_moved(self, reason: str) -> None:
        """Notify the user, once, that records are placed by key instead of in the partitions that the input names."""
        if not self._has_notified:
            self._has_notified = True
            self._notify(f"records get their partitions by their keys: {reason if self._topic else 'the topic is new'}")


def _size_of(admin: Admin, name: str | None) -> int | None:
    """Return the number of partitions of a topic, or None if it cannot be described."""
    try:
        topic = admin.topics.find(name) if name else None
    except AdminError:
        return None
    return len(topic.partitions) if topic else None


def _likely_size(placed: set[Placed], least: int) -> int | None:
    """Guess the partition count of an exported topic: the smallest, from `least` on, with which a partitioner explains the keys.

    Returns None if there is none, or if there are too few keys.
    """
    for size in range(max(2, least), SIZE_MAX + 1):
        if is_evident(len(placed), size, 3 * ODDS * size * size) and followed(placed, size):
            return size
    return 1 if least == 1 and len(placed) > 1 else None
