"""Selects the offsets to sample: spread over the whole topic, and from each partition in proportion to its size."""

from collections.abc import Mapping

from quorumlog.admin.records.positions import Span
from quorumlog.wire.ids import TopicPartition

PIECES = 10  # of each partition, so that old and new records count alike


def pieces(found: Mapping[TopicPartition, Span], wanted: int) -> list[dict[TopicPartition, Span]]:
    """Return the offset ranges to read for a sample of about `wanted` records, spread evenly over all offsets.

    Each item of the result has one range per partition. If there are no more than `wanted` records, all are read.
    """
    filled = {partition: span for partition, span in found.items() if span.count}
    total = sum(span.count for span in filled.values())
    if total <= wanted:
        return [filled]
    return [
        {partition: _piece(span, index, -(-span.count * wanted // (total * PIECES))) for partition, span in filled.items()}
        for index in range(PIECES)
    ]


def _piece(whole: Span, index: int, size: int) -> Span:
    """Divide a span into PIECES equal parts, and return up to `size` offsets from the start of part `index`."""
    start = whole.start + whole.count * index // PIECES
    return Span(start, min(start + size, whole.start + whole.count * (index + 1) // PIECES))
