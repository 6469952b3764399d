"""Tests that unusual batches are accepted or refused as by Apache Kafka, apart from listed differences."""

import json
from pathlib import Path
from typing import Any

import pytest

from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.wire.batches import check_crc, read_header
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.records.record import iterate_records
from tests.partitions.appending import inspect_and_append

from .odd_batches import NOW, OddBatch, all_batches, as_answer
from .stage import Host, joined

KAFKA = json.loads((Path(__file__).parent / "kafka_answers.json").read_text())["answers"]
BATCHES = all_batches()
REFUSED = "invalid_record"
WALL_MS = NOW + 60_000


def three(*times: int) -> list[Any]:
    return [0, NOW + max(times), [[offset, NOW + time] for offset, time in enumerate(times)]]


# Kafka stores these, and some consumers never get past them: librdkafka and Python's libraries check more than Java's reader.
STRICTER = {
    "length 0", "length -1", "length too small", "length too large", "length far too large",
    "key length -2", "value length -2", "header with value length -2",
    "gzip with zeros behind", "gzip with garbage behind", "gzip with a little garbage behind",
    "lz4 with a wrong checksum", "lz4 with an empty frame behind", "lz4 with garbage behind",
}  # fmt: skip
# Kafka drops what is behind the batch, which the client would take for stored.
STRICTER |= {"half a batch behind it", "a byte behind it"}
# Without an epoch nothing tells a producer from the one before it.
STRICTER |= {"producer without epoch", "time that overflows"}
OTHERS = {
    # Bits that are the broker's to set are taken back, and the greatest timestamp is that of the records.
    "header: timestamp type LogAppendTime": three(0, 1, 2),
    "header: delete horizon": three(0, 1, 2),
    "to uncompressed: delete horizon": three(0, 1, 2),
    # Kafka stores wrong offset deltas as they came, unless it compresses the batch anew: then it puts them right, too.
    "none: offset delta 1": three(0),
    "none: offset delta -1": three(0),
    "none: offset delta greatest": three(0),
    "none: offset deltas all zero": three(0, 0, 0),
    "none: offset deltas reversed": three(0, 0, 0),
    "none: offset deltas with a hole": three(0, 0, 0),
    "none: offset deltas from one": three(0, 0, 0),
    "to uncompressed: none, offset deltas reversed": three(0, 0, 0),
}


def answer_of(odd: OddBatch) -> Any:
    """Produce the batch, and return the error name or the stored result in the format of kafka_answers.json."""
    config = TopicConfig(**{name.replace(".", "_"): value for name, value in odd.configs.items()})  # type: ignore[arg-type]
    host = Host(config=config)
    partition = host.leader()
    try:
        try:
            inspect_and_append(partition, odd.records, acks=1, now=0.0, wall_ms=WALL_MS)
        except ClusterError as refused:
            if refused.code is not ErrorCode.not_leader_or_follower:  # to which clients send the batch again
                raise
            inspect_and_append(partition, odd.records, acks=1, now=0.0, wall_ms=WALL_MS)
    except ClusterError as refused:
        assert partition.log_end_offset == 0
        return refused.code.name
    host.flush(partition)
    data = joined(partition.reader.read(0, max_bytes=1 << 20).buffers)
    header = read_header(data)
    check_crc(data, header)
    return as_answer(header, iterate_records(data, header, decompressed_bytes_max=1 << 26))


@pytest.mark.slow
@pytest.mark.parametrize("name", BATCHES)
def test_odd_batches_are_answered_as_by_kafka(name: str) -> None:
    """Each unusual batch gets Kafka's recorded result, except where this module lists a deliberate difference.

    quorumlog refuses batches that Kafka stores but consumers cannot read. It returns INVALID_RECORD where Kafka returns an
    unknown error.
    """
    expected = KAFKA[name]
    if name.partition(": ")[2] in STRICTER or expected == "unknown_server_error":
        expected = REFUSED
    assert answer_of(BATCHES[name]) == OTHERS.get(name, expected)


def test_each_listed_difference_from_kafka_has_a_test_batch() -> None:
    """Every recorded Kafka result and every listed difference from Kafka belongs to an existing test batch."""
    assert BATCHES.keys() == KAFKA.keys()
    assert OTHERS.keys() <= BATCHES.keys()
    assert {name.partition(": ")[2] for name in BATCHES} >= STRICTER
