"""Offsets from everywhere in a topic, from each partition in proportion to its size."""

from collections.abc import Mapping

from quorumlog.admin.records.positions import Span
from quorumlog.wire.ids import TopicPartition

PIECES = 10  # of each partition, so that old and new records count alike


def pieces(found: Mapping[TopicPartition, Span], wanted: int) -> list[dict[TopicPartition, Span]]:
    """What to read: everything, or `wanted` records and a few more, spread evenly over all offsets."""
    filled = {place: one for place, one in found.items() if one.count}
    total = sum(one.count for one in filled.values())
    if total <= wanted:
        return [filled]
    return [
        {place: _piece(one, index, -(-one.count * wanted // (total * PIECES))) for place, one in filled.items()}
        for index in range(PIECES)
    ]


def _piece(whole: Span, index: int, size: int) -> Span:
    """One of PIECES pieces, each of which begins a part of the span, or as much of it as there is."""
    start = whole.start + whole.count * index // PIECES
    return Span(start, min(start + size, whole.start + whole.count * (index + 1) // PIECES))
