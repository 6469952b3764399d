"""Tests that streams group records are encoded byte for byte as by the classes of Apache Kafka 4.4.0."""

import pytest

from quorumlog.coordinators.groups.codec import CorruptRecord, decode_record, encode_record
from quorumlog.node.offline.bucket_restore.batches import GroupRecords
from tests.coordinators.streams.kafka_records import KAFKA


@pytest.mark.parametrize(("record", "key", "value"), KAFKA, ids=[type(row[0]).__name__ for row in KAFKA])
def test_a_record_has_kafkas_bytes_and_no_part_of_it_is_valid(record, key, value):
    encoded = encode_record(record)
    assert (encoded.key.hex(), encoded.value.hex()) == (key, value)
    assert decode_record(encoded.key, encoded.value) == record
    for length in range(len(encoded.value)):
        with pytest.raises(CorruptRecord):
            decode_record(encoded.key, encoded.value[:length])


def test_a_restore_from_a_bucket_brings_no_members():
    collected = GroupRecords()
    for _, key, value in KAFKA:
        collected.replay(bytes.fromhex(key), bytes.fromhex(value))
    assert collected.restored({}, 0)[0] == []
