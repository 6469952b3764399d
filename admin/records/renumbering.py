"""Translates references to offsets when records are copied to new offsets: replay notes, and the setting of ordered growth."""

from array import array
from bisect import bisect_right
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Self

from quorumlog.metadata.growth import parse_steps, steps_text

from .block import Block
from .letters import REPLAYED

BEYOND_ALL = (1 << 63) - 1

Translate = Callable[[int, int], int]
"""Takes a partition and an old offset. Returns the new offset of the first record from there on, or else the new end."""


class Numbering:
    """Maps the old offsets of one partition to the consecutive new offsets that its records get from `end` on.

    Example: with `end` 10, the old offsets 3, 4, 8 become 10, 11, 12. The missing offset 6 translates to 12, that of the next
    record, and 9 to the new end, 13. Only gaps take memory.
    """

    def __init__(self, end: int = 0) -> None:
        self._olds, self._news = array("q", [0]), array("q", [end])  # where each run of adjacent offsets begins
        self._old_end = 0
        self._end = end

    @classmethod
    def from_runs(cls, runs: Iterable[tuple[int, int]], end: int) -> Self:
        """Return the numbering that has these `runs`, and whose next record gets the new offset `end`."""
        numbering = cls(end)
        numbering._olds, numbering._news = array("q"), array("q")
        for old, new in runs:
            numbering._olds.append(old)
            numbering._news.append(new)
        numbering._old_end = numbering._olds[-1] + end - numbering._news[-1]
        return numbering

    @property
    def run_count(self) -> int:
        return len(self._olds)

    def runs(self, start: int, stop: int) -> list[tuple[int, int]]:
        """Return the first old and the first new offset of the runs of adjacent offsets with these indexes."""
        return list(zip(self._olds[start:stop], self._news[start:stop], strict=True))

    def add(self, offsets: Iterable[int]) -> None:
        """Assign the next new offsets to the records at these old offsets, which must be ascending."""
        for offset in offsets:
            if offset != self._old_end:
                self._olds.append(offset)
                self._news.append(self._end)
            self._old_end = offset + 1
            self._end = self._end + 1

    def translate(self, offset: int) -> int:
        """Return the new offset of the first record at or after an old offset, or else the new end."""
        after = bisect_right(self._olds, offset)
        end = self._news[after] if after < len(self._news) else self._end
        return min(end, self._news[after - 1] + offset - self._olds[after - 1])


def with_translated_notes(block: Block, translate: Translate) -> Block:
    """Return the block with new offsets in its notes about replayed dead-letter records.

    Offsets that are not copied are dropped.
    """
    if None not in block.values:
        return block
    headers = [
        [(name, _note(text, block.partition, translate) if text and name == REPLAYED else text) for name, text in record_headers]
        if record_headers and key is None and value is None
        else record_headers
        for key, value, record_headers in zip(block.keys, block.values, block.headers, strict=True)
    ]
    return replace(block, headers=headers)


def _note(text: bytes, partition: int, translate: Translate) -> bytes:
    """Translate a note's comma-separated offsets, and drop those whose records are not copied."""
    offsets = (int(word) for word in text.split(b",") if word.isdigit() and len(word) < 20)
    return b",".join(b"%d" % new for old in offsets if (new := translate(partition, old)) < translate(partition, old + 1))


def translated_growth(text: str, partitions: int, translate: Translate) -> str:
    """Return the ordered-growth setting with its offsets translated for the new topic.

    An open step ends after the copied records, because later producers know all partitions.
    """
    return steps_text(
        replace(step, ends=tuple(translate(parent, end) for parent, end in enumerate(step.ends or [BEYOND_ALL] * step.before)))
        for step in parse_steps(text)
        if step.after <= partitions
    )
