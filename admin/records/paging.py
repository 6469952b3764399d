"""One page of the records of several partitions, forwards or backwards.

Example: partition A has records with the times 1, 5, 6, and B with 2, 3, 9. The first page of three records is A:0, B:0, B:1. Its
ranges end at A:1 and B:2, where the next page begins.

The partitions are merged by time, but each stays in the order of its offsets. So a page has one range of offsets from each, and
pages follow each other without gaps or duplicates, whatever the times are. A first pass finds these ranges and keeps no content.
"""

import heapq
import time
from collections import deque
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import islice

from confluent_kafka import Message

from quorumlog.admin.errors import Unavailable
from quorumlog.wire.ids import TopicPartition

from .positions import Span
from .reading import Reader, partition_of

QUIET_S = 15.0
SECONDS_MAX = 60.0
Entry = tuple[int, TopicPartition, int]  # the time, the partition and the offset of a record


@dataclass(frozen=True, slots=True)
class Page:
    """The offsets of one page of records.

    `order` lists the records in the direction of reading. `spans` has the range of each partition, which may be empty.
    """

    order: list[tuple[TopicPartition, int]]
    spans: dict[TopicPartition, Span]

    def read(self, reader: Reader) -> Iterator[Message]:
        """Read the records of this page, in no particular order across partitions."""
        return (message for batch in reader.batches(self.spans, QUIET_S) for message in batch)


def find_page(reader: Reader, wanted: Mapping[TopicPartition, Span], count: int, *, is_backward: bool) -> Page:
    """Find the page with the first `count` records of the spans, or with the last ones if `is_backward` is set.

    Raises AdminError.
    """
    scanned: dict[TopicPartition, list[Entry]] = {partition: [] for partition in wanted}
    unread = dict(wanted)
    chosen = list[Entry]()
    taken = dict[TopicPartition, int]()
    window = min(count + 1, 4 + 2 * count // max(1, len(wanted)))
    deadline_s = time.monotonic() + SECONDS_MAX
    # A partition may have more records for the page as long as all its entries so far are on it.
    while short := [
        partition
        for partition, span in unread.items()
        if span.count and taken.get(partition, 0) == len(scanned[partition]) < count
    ]:
        windows = {}
        for partition in short:
            windows[partition], unread[partition] = split(unread[partition], window, is_backward=is_backward)
        for partition, entries in _entries(reader, windows, count + 1, is_backward, deadline_s).items():
            scanned[partition] += entries
        chosen = list(islice(heapq.merge(*scanned.values(), reverse=is_backward), count))
        taken = dict.fromkeys(wanted, 0)
        for _, partition, _ in chosen:
            taken[partition] += 1
        window *= 8
    spans = {}
    for partition, span in wanted.items():
        rest = scanned[partition][taken.get(partition, 0) :]
        if is_backward:  # the range reaches to the next record, so that offsets without one make no empty page
            spans[partition] = Span(rest[0][2] + 1 if rest else unread[partition].end, span.end)
        else:
            spans[partition] = Span(span.start, rest[0][2] if rest else unread[partition].start)
    return Page([(partition, offset) for _, partition, offset in chosen], spans)


def split(span: Span, count: int, *, is_backward: bool) -> tuple[Span, Span]:
    """Split a span into its first `count` offsets (the last ones if `is_backward` is set) and the rest."""
    if is_backward:
        middle = max(span.start, span.end - count)
        return Span(middle, span.end), Span(span.start, middle)
    middle = min(span.end, span.start + count)
    return Span(span.start, middle), Span(middle, span.end)


def _entries(
    reader: Reader, windows: Mapping[TopicPartition, Span], count: int, is_backward: bool, deadline_s: float
) -> dict[TopicPartition, list[Entry]]:
    """Read the windows, and return time, partition and offset of up to `count` records of each, in the direction of reading."""
    by_partition = {partition: deque[Entry](maxlen=count) for partition in windows}
    for batch in reader.batches(windows, QUIET_S):
        if time.monotonic() > deadline_s:
            raise Unavailable(f"the page is not complete after {SECONDS_MAX:g} s; choose one partition")
        for message in batch:
            entries = by_partition[partition := partition_of(message)]
            if is_backward or len(entries) < count:
                entries.append((message.timestamp()[1], partition, message.offset() or 0))
    return {partition: list(reversed(entries) if is_backward else entries) for partition, entries in by_partition.items()}
