"""Reads a whole topic, for the assertions of a test."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from quorumlog.admin import TopicPartition, Unavailable
from quorumlog.admin.records.headers import headers_of
from quorumlog.admin.records.positions import Span
from quorumlog.admin.records.reading import Reader

from .layout import LocalClusterError

SETTINGS = {"client.id": "quorumlog-testing", "fetch.wait.max.ms": 5, "fetch.error.backoff.ms": 20, "log_level": 0}


@dataclass(frozen=True, slots=True)
class Record:
    """A record that a test has read from a topic. `timestamp_ms` is Unix time, and is ignored in comparisons."""

    partition: int
    offset: int
    key: bytes | None
    value: bytes | None
    headers: tuple[tuple[str, bytes | None], ...]
    timestamp_ms: int = field(default=-1, compare=False)


def read_records(servers: str, topic: str, offsets: Sequence[range], *, timeout_s: float) -> list[Record]:
    """Read the committed records at these offsets of each partition. Raises LocalClusterError if none arrives in time."""
    spans = {TopicPartition(topic, partition): Span(span.start, span.stop) for partition, span in enumerate(offsets)}
    with Reader({"bootstrap.servers": servers}, SETTINGS, tolerates=lambda _error: True) as reader:  # a test may inject errors
        try:
            records = [_record(message) for message in reader.read(spans, timeout_s)]
        except Unavailable as error:
            raise LocalClusterError(f"{topic} could not be read to its end: {error}") from error
    return sorted(records, key=lambda record: (record.partition, record.offset))


def _record(message: Any) -> Record:
    headers = tuple(headers_of(message) or ())
    return Record(message.partition(), message.offset(), message.key(), message.value(), headers, message.timestamp()[1])
