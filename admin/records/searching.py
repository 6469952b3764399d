"""Searches the records of some partitions, from their starts or from their ends, in steps between which the caller can stop."""

import time
from bisect import bisect_left
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from typing import Literal

from confluent_kafka import Message

from quorumlog.admin.errors import InvalidInput
from quorumlog.admin.schemas.decoder import KEY, VALUE
from quorumlog.wire.ids import TopicPartition

from .decoding import LenientDecoder
from .filters import Accepts, expression
from .headers import UNREADABLE, headers_or_mark
from .paging import split
from .positions import Span
from .reading import Reader, partition_of

Part = Literal["anywhere", "key", "value", "headers"]
BACKSLASH = ord("\\")
SHORT_ESCAPES = {'"': '"', "/": "/", "\\": r"\\", "\n": "n", "\r": "r", "\t": "t"}
EXCERPT_CONTEXT = 20  # bytes
FIRST_WINDOW = 4_000  # offsets of all partitions together
WINDOW_S = 1.0  # a window grows until it takes this time: each one wastes some prefetched records


def matcher(
    decoder: LenientDecoder, *, text: str = "", part: Part = "anywhere", is_regex: bool = False, jsonpath: str = ""
) -> Accepts | None:
    """Return a filter for records that contain `text` and whose value `jsonpath` selects, or None if neither is given.

    Raises InvalidInput.

    Plain text ignores letter case, and is also found where JSON has escaped it. A header counts as NAME=VALUE.
    """
    by_text = _by_text(decoder, _contains(text, is_regex), part) if text else None
    if not jsonpath.strip():
        return by_text
    from .jsonpath import selects

    is_selected = selects(jsonpath)

    def accepts(message: Message) -> bool:
        if by_text is not None and not by_text(message):
            return False
        return (value := decoder.decoded(message, VALUE)) is not None and is_selected(value)

    return accepts


def excerpt(content: bytes, text: str, *, is_regex: bool, size: int) -> str | None:
    """Return `size` bytes from shortly before the first occurrence of a text, or None if the first `size` bytes will do.

    The place is found by bisection, so that it is the one that the filter of `matcher` has accepted.
    """
    contains = _contains(text, is_regex)
    if contains(content[:size]) or not contains(content):
        return None
    end = bisect_left(range(len(content)), True, key=lambda length: contains(content[:length]))
    start = bisect_left(range(end), True, key=lambda skipped: not contains(content[skipped:end])) - 1
    start = max(0, start - EXCERPT_CONTEXT)
    return "…" * (start > 0) + content[start : start + size].decode(errors="ignore")  # an end may split a character


def _contains(text: str, is_regex: bool) -> Callable[[bytes], bool]:
    """Return a function that tests bytes for the text: as a regular expression, or in any letter case and JSON escaping."""
    try:
        lower = text.encode().lower()
    except UnicodeEncodeError:
        raise InvalidInput("the text has half of a surrogate pair") from None
    if is_regex:
        return expression(text)
    in_any_spelling = expression("(?i)" + "".join(map(_spellings, text)))
    if text.isascii():
        return lambda content: lower in content.lower() or (BACKSLASH in content and in_any_spelling(content))
    return in_any_spelling


def _spellings(character: str) -> str:
    """Return a regular expression for a character and its JSON escapes.

    Python escapes all but ASCII, Go escapes &, and PHP escapes /.
    """
    alternatives = [rf"\x{{{ord(character):x}}}"]
    for variant in sorted({character, character.lower(), character.upper()}):
        if len(variant) == 1:
            alternatives.append("".join(rf"\\u{unit}" for unit in variant.encode("utf-16-be").hex(" ", 2).split()))
    if character in SHORT_ESCAPES:
        alternatives.append(rf"\\{SHORT_ESCAPES[character]}")
    return f"(?:{'|'.join(alternatives)})"


def _by_text(decoder: LenientDecoder, contains: Callable[[bytes], bool], part: Part) -> Accepts:
    def in_key(message: Message) -> bool:
        return (key := decoder.decoded(message, KEY)) is not None and contains(key)

    def in_value(message: Message) -> bool:
        return (value := decoder.decoded(message, VALUE)) is not None and contains(value)

    def in_headers(message: Message) -> bool:
        headers = headers_or_mark(message)
        return (
            bool(headers)
            and headers is not UNREADABLE
            and any(contains(b"%s=%s" % (name.encode(), header_value or b"")) for name, header_value in headers)
        )

    if part == "anywhere":
        return lambda message: in_value(message) or in_key(message) or in_headers(message)
    return {"key": in_key, "value": in_value, "headers": in_headers}[part]


class Search[Found]:
    """A search through spans of partitions for the records that a filter accepts.

    `rest` has the offsets that remain: a search of them continues this one without gaps or duplicates.
    """

    def __init__(
        self, reader: Reader, wanted: Mapping[TopicPartition, Span], accepts: Accepts | None, keep: Callable[[Message], Found]
    ) -> None:
        """Set up the search. `keep` extracts from a match what the caller needs, so that large records do not stay in memory."""
        self._reader = reader
        self._accepts = accepts
        self._keep = keep
        self.rest = dict(wanted)
        self.total = sum(span.count for span in wanted.values())
        self.records = self.bytes = self.matches = 0
        self._in_window = 0

    @property
    def done(self) -> int:
        """The number of offsets that were searched so far, out of `total`."""
        return self.total - sum(span.count for span in self.rest.values()) + self._in_window

    def forward(self, count_max: int | None = None) -> Iterator[list[Found]]:
        """Search from the starts of the spans, and yield up to `count_max` matches in lists, which may be empty.

        Raises AdminError.
        """
        for batch in self._batches(self.rest):
            matches = self._matches(batch)
            searched = batch
            if is_full := count_max is not None and self.matches + len(matches) >= count_max:
                matches = matches[: (count_max or 0) - self.matches]
                searched = batch[: 1 + next(index for index, message in enumerate(batch) if message is matches[-1])]
            for last in {(message.topic(), message.partition()): message for message in searched}.values():
                partition = partition_of(last)
                self.rest[partition] = Span((last.offset() or 0) + 1, self.rest[partition].end)
            self.matches += len(matches)
            yield [self._keep(message) for message in matches]
            if is_full:
                return
        self.rest = {partition: Span(span.end, span.end) for partition, span in self.rest.items()}

    def backward(self, count_max: int) -> Iterator[list[Found]]:
        """Search from the ends of the spans, and yield up to `count_max` matches in lists, which may be empty.

        A log can only be read forwards, so it is searched in windows. The matches of a window are yielded when it is complete.
        """
        size = FIRST_WINDOW
        while self.matches < count_max and (longest := max((span.count for span in self.rest.values()), default=0)):
            # The same fraction of each partition covers about the same time.
            fraction = size / sum(span.count for span in self.rest.values())
            started_s = time.monotonic()
            windows = {
                partition: split(span, 8 + int(fraction * span.count), is_backward=True)[0]
                for partition, span in self.rest.items()
            }
            yield from self._window(windows, count_max - self.matches)
            took_s = max(WINDOW_S / 4, time.monotonic() - started_s)  # a coarse clock may not have advanced
            size = min(longest * len(windows), int(size * max(0.5, WINDOW_S / took_s)) + 1)

    def _window(self, windows: Mapping[TopicPartition, Span], count_max: int) -> Iterator[list[Found]]:
        """Search one window of each partition, and yield the newest `count_max` matches at the end, the newest first."""
        kept: dict[TopicPartition, deque[tuple[int, int, Found]]] = {}
        starts = {partition: span.start for partition, span in windows.items()}
        count = 0
        for batch in self._batches(windows):
            for message in self._matches(batch):
                entry = message.timestamp()[1], message.offset() or 0, self._keep(message)
                kept.setdefault(partition_of(message), deque()).append(entry)
                count = count + 1
                if count > count_max:  # the oldest one is left to the next search
                    partition = min(kept, key=lambda candidate: kept[candidate][0][0])
                    starts[partition] = kept[partition].popleft()[1] + 1
                    if not kept[partition]:
                        del kept[partition]
            self._in_window += len(batch)
            yield []
        self.rest = {partition: Span(span.start, starts[partition]) for partition, span in self.rest.items()}
        self._in_window = 0
        self.matches += min(count, count_max)
        entries = sorted(
            (entry for partition_entries in kept.values() for entry in partition_entries),
            key=lambda entry: entry[:2],
            reverse=True,
        )
        yield [result for _, _, result in entries]

    def _batches(self, wanted: Mapping[TopicPartition, Span]) -> Iterator[list[Message]]:
        for batch in self._reader.batches(dict(wanted)):
            self.records += len(batch)
            self.bytes += sum(map(len, batch))
            yield batch

    def _matches(self, batch: list[Message]) -> list[Message]:
        return batch if self._accepts is None else list(filter(self._accepts, batch))
