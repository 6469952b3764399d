"""Checks whether producers have kept each key in order during the last growth of a topic.

This needs no knowledge of their partitioner.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from confluent_kafka import Message

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import InvalidInput
from quorumlog.admin.observer import SILENT, Observer
from quorumlog.admin.records.positions import Span, spans
from quorumlog.admin.records.reading import Reader, low_memory_settings
from quorumlog.metadata.growth import finishing_command
from quorumlog.wire.ids import TopicPartition

from .readers import Waiting, waiting_groups
from .steps import Step, read_steps

KEYS_MAX = 1_000_000  # about 120 MB
SHOWN_MAX = 10
KEY_SHOWN_MAX = 100


@dataclass(frozen=True, slots=True)
class Late:
    """A record that was written to an old partition although its key had moved to a new one.

    It lies after the partition's recorded end, or is newer than the key's first record in a new partition.
    """

    partition: int
    offset: int
    key: str
    timestamp_ms: int


@dataclass(frozen=True, slots=True)
class Order:
    """The result of checking the order of keys after a topic grew from `before` to `after` partitions.

    `late` counts the late records, and `examples` are the first of them. If `is_complete` is false, only the first `keys` keys
    that have moved were checked.
    """

    topic: str
    before: int
    after: int
    keys: int
    is_complete: bool
    late: int
    examples: Sequence[Late]
    groups: Sequence[Waiting]


def check_order(admin: Admin, topic: str, observer: Observer = SILENT) -> Order:
    """Find the records that broke the order of their key in the topic's last growth.

    It reads all that was written since that growth. Raises AdminError.
    """
    described = admin.topics.describe(topic)
    steps = read_steps(admin, topic)
    if not steps:
        raise InvalidInput(f"{topic} was never grown with --keep-order")
    step = steps[-1]
    servers = replace(admin.servers, tuning=())
    if step.ends is None:
        raise InvalidInput(f"{topic} is still growing; finish with `{finishing_command(topic, step.after)}`")
    with Reader(servers, low_memory_settings(servers)) as reader:
        children = spans(admin, described.places(step.children))
        moved, is_complete = _first_times(_keyed(reader, children, "new partitions", observer))
        parents = _parent_spans(admin, topic, step.ends, min(moved.values())) if moved else {}
        count = 0
        examples = list[Late]()
        for count, late in enumerate(_late(_keyed(reader, parents, "old partitions", observer), step, moved), 1):
            examples += [late] if count <= SHOWN_MAX else []
    return Order(topic, step.before, step.after, len(moved), is_complete, count, examples, waiting_groups(admin, topic, steps))


def _keyed(
    reader: Reader, wanted: Mapping[TopicPartition, Span], title: str, observer: Observer
) -> Iterator[tuple[bytes, Message]]:
    """Yield each record in these spans that has a non-empty key, with that key.

    Clients spread records with an empty key like those without one.
    """
    with observer.progress(title, sum(span.count for span in wanted.values())) as advance:
        for batch in reader.batches(wanted):
            yield from ((key, message) for message in batch if (key := message.key()))
            advance(len(batch))


def _first_times(records: Iterator[tuple[bytes, Message]]) -> tuple[dict[int, int], bool]:
    """Return the timestamp of each key's first record by the key's hash, and whether all keys fitted into KEYS_MAX."""
    times: dict[int, int] = {}
    for key, message in records:
        if len(times) == KEYS_MAX and hash(key) not in times:
            return times, False
        times.setdefault(hash(key), message.timestamp()[1])
    return times, True


def _parent_spans(admin: Admin, topic: str, ends: Sequence[int], time_ms: int) -> dict[TopicPartition, Span]:
    """Return the span to read of each parent partition: from its recorded end, or from this time if that is earlier."""
    logs = spans(admin, [TopicPartition(topic, number) for number in range(len(ends))])
    timed = admin.topics.offsets(logs, max(0, time_ms))
    starts = {
        topic_partition: min(ends[topic_partition.partition], log.end if (offset := timed[topic_partition]) is None else offset)
        for topic_partition, log in logs.items()
    }
    return {partition: Span(max(log.start, starts[partition]), log.end) for partition, log in logs.items()}


def _late(records: Iterator[tuple[bytes, Message]], step: Step, moved: Mapping[int, int]) -> Iterator[Late]:
    """Yield the records of old partitions that were written after their key had moved."""
    assert step.ends is not None
    for key, message in records:
        partition = message.partition() or 0
        offset = message.offset() or 0
        time_ms = message.timestamp()[1]
        moved_ms = moved.get(hash(key))
        if moved_ms is not None and (offset >= step.ends[partition] or time_ms > moved_ms):
            yield Late(partition, offset, key[:KEY_SHOWN_MAX].decode(errors="backslashreplace"), time_ms)
