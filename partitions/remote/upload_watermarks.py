"""The upload watermark of each partition: the transactions whose markers it has uploaded or deleted. No I/O.

    horizons/RANDOM-ID    JSON, sealed: [decided, [[[watermark, time], {topic id: [partition, ...]}], ...]]

A watermark has one offset for each partition of `__transaction_state`, and covers the decisions below them. It stays true for
ever, so any node may merge any of these objects into a new one, and then delete them. The time is only for reports: all that
the partition had committed by then is uploaded or deleted.

Example, with two partitions (*shards*) of `__transaction_state`:

    one object    orders-0: (40, 12)    orders-1: (31, 12)
    another one   orders-0: (31, 17)
    merged        orders-0: (40, 17)    orders-1: (31, 12)

A transaction wrote to both partitions, and its commit was logged at offset 35 of shard 0. A restore finds its marker in neither.
The watermark of orders-0 covers 35, so that marker has expired, and nothing is missing there. The watermark of orders-1 does not,
so that partition may lack records of the transaction. `node/features/tiering/watermark_writer.py` shows how a watermark advances.
"""

import json
from collections.abc import Container, Mapping
from dataclasses import dataclass, field
from itertools import zip_longest
from uuid import UUID

from quorumlog.host.ports import Buffer
from quorumlog.wire.ids import Offset, TopicIdPartition

from .sealed import CorruptObject, add_seal, verify_and_strip_seal

WATERMARKS_FOLDER = "horizons/"
MAGIC = b"QLH1"
Decisions = tuple[Offset, ...]  # for each partition (shard) of `__transaction_state`, an offset: the decisions below it


@dataclass(frozen=True, slots=True)
class UploadWatermarks:
    """The upload watermarks of many partitions: which decided transactions each has uploaded. All values only rise."""

    decided: Decisions = ()  # the high watermarks of the shards, for the nodes that have no replica of one
    reached: Mapping[TopicIdPartition, Decisions] = field(default_factory=dict)  # the upload watermark of each partition
    times_ms: Mapping[TopicIdPartition, int] = field(default_factory=dict)  # when each was taken; 0 if it has no time

    def watermark_of(self, partition: TopicIdPartition, shard: int) -> Offset:
        """Return how far `partition` has uploaded the transactions of partition `shard` of `__transaction_state`.

        The markers of all transactions that were decided below the returned offset of `shard` are uploaded or deleted in
        `partition`. The result is 0 if nothing is known.
        """
        watermark = self.reached.get(partition, ())
        return watermark[shard] if shard < len(watermark) else 0

    def merged(self, other: UploadWatermarks) -> UploadWatermarks:
        """Return the combination of both sets of watermarks, with the maximum of each offset and time."""
        pairs = {partition: (self.reached.get(partition, ()), watermark) for partition, watermark in other.reached.items()}
        latest = {pair: _latest(*pair) for pair in set(pairs.values())}  # most partitions have the same
        reached = {partition: latest[pair] for partition, pair in pairs.items()}
        times_ms = {partition: max(self.times_ms.get(partition, 0), other.times_ms.get(partition, 0)) for partition in reached}
        return UploadWatermarks(_latest(self.decided, other.decided), {**self.reached, **reached}, {**self.times_ms, **times_ms})

    def within(self, topic_ids: Container[UUID]) -> UploadWatermarks:
        """Return a copy with only the partitions of the given topics."""
        reached = {partition: watermark for partition, watermark in self.reached.items() if partition[0] in topic_ids}
        return UploadWatermarks(self.decided, reached, {partition: self.times_ms.get(partition, 0) for partition in reached})

    def encode(self) -> bytes:
        groups: dict[tuple[Decisions, int], dict[str, list[int]]] = {}
        for (topic_id, partition), watermark in self.reached.items():
            time_ms = self.times_ms.get((topic_id, partition), 0)
            groups.setdefault((watermark, time_ms), {}).setdefault(topic_id.hex, []).append(partition)
        return add_seal([json.dumps([self.decided, list(groups.items())]).encode()], MAGIC)


def decode_watermarks(data: Buffer) -> UploadWatermarks:
    """Parse a stored object with upload watermarks. Raises CorruptObject."""
    try:
        decided, groups = json.loads(bytes(verify_and_strip_seal(data, MAGIC)))
        reached = dict[TopicIdPartition, Decisions]()
        times_ms = dict[TopicIdPartition, int]()
        for (watermark, time_ms), topics in groups:
            partitions = [(UUID(topic), number) for topic, numbers in topics.items() for number in numbers]
            reached |= dict.fromkeys(partitions, tuple(watermark))
            times_ms |= dict.fromkeys(partitions, time_ms)
        return UploadWatermarks(tuple(decided), reached, times_ms)
    except (ValueError, TypeError) as error:
        raise CorruptObject(str(error)) from error


def _latest(first: Decisions, second: Decisions) -> Decisions:
    """Return the element-wise maximum of two tuples of offsets, one for each partition of `__transaction_state`."""
    return tuple(max(pair) for pair in zip_longest(first, second, fillvalue=0))
