"""Tests that a partition drops only retries, and stores or refuses each other record with a known event id."""

from dataclasses import replace
from unittest.mock import patch

import pytest

from quorumlog.partitions.dedup import dedup, originals
from quorumlog.partitions.dedup.chunks import CHUNK_IDS_MAX
from quorumlog.partitions.dedup.event_ids import hashed, scoped
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.results import LackedState, StatePart
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.records.compression import Compression
from quorumlog.wire.records.record import Record, build_batch
from tests.partitions.stage import Host, flush_round

from .stage import DEDUP, ROOMS, host_with_room, in_log, put, remembered

JOB = Record(0, 1000, b"k", b"v", (("event-id", b"1"), ("task", b"mail")))
SCOPE = "quorumlog-event-scope"


def keyed(value: bytes, *, scope: bytes | None = b"ann", event_id: bytes = b"1", **headers: bytes) -> Record:
    return Record(0, 1000, b"k", value, (("event-id", event_id), (SCOPE, scope), *headers.items()))


def batch_of(*records: Record, compression: Compression = Compression.NONE) -> bytes:
    return build_batch([replace(record, offset=index) for index, record in enumerate(records)], compression=compression)


def send(partition: Partition, *records: Record) -> int | ErrorCode:
    """Append the records and commit them. Return the acknowledged offset, or the error."""
    try:
        offset = put(partition, batch_of(*records)).base_offset
    except ClusterError as error:
        return error.code
    flush_round(partition, partition.log.store)
    return offset


def test_a_record_is_dropped_only_if_its_content_is_repeated() -> None:
    partition = Host(config=DEDUP).leader()
    retries = [
        replace(JOB, timestamp=2000),
        replace(JOB, headers=JOB.headers[::-1]),
        *(replace(JOB, headers=(*JOB.headers, (name, b"7"))) for name in ("traceparent", "delayed-until", SCOPE)),
    ]
    others = [
        *(replace(JOB, key=key, value=value) for key, value in ((b"kv", b""), (b"kv", None), (None, b"v"), (b"k", b"w" * 200))),
        replace(JOB, headers=(("event-id", b"1"), ("task", b"invoice"))),
        replace(JOB, headers=(("event-id", b"2"), ("task", b"mail"))),
    ]
    assert {send(partition, record) for record in (JOB, *retries)} == {0}
    assert [send(partition, record) for record in others * 2] == [1, 2, 3, 4, 5, 6] * 2


def test_the_hash_of_the_content_is_that_which_queues_have_stored() -> None:
    partition = Host(config=DEDUP).leader()
    send(partition, JOB)
    assert remembered(partition) == {bytes.fromhex("2e83a7298d84fcacc994ad4267da5ff5"): 0}


@pytest.mark.parametrize("room", ROOMS)
@pytest.mark.parametrize("scope", [b"ann", b"", None])
def test_an_idempotency_key_refuses_another_value_also_after_a_restart_and_a_deletion(room: int, scope: bytes | None) -> None:
    host = host_with_room(room)
    partition = host.leader()
    assert [send(partition, keyed(b"a", scope=scope)), send(partition, keyed(b"b", scope=b"bob"))] == [0, 1]
    for leader_epoch in (2, 3, 4):
        assert send(partition, keyed(b"a", scope=scope, attempt=b"2")) == 0
        assert send(partition, keyed(b"b", scope=scope)) == ErrorCode.duplicate_resource
        assert send(partition, replace(keyed(b"a", scope=scope), key=b"other")) == ErrorCode.duplicate_resource
        assert partition.log_end_offset == 2
        if leader_epoch == 3:
            partition.appender.delete_records(2)
        partition.close()
        partition = host.leader(leader_epoch=leader_epoch)


def test_a_reused_key_refuses_its_whole_batch_and_leaves_no_delayed_record() -> None:
    partition = Host(config=replace(DEDUP, quorumlog_delay_enable=True)).leader()
    assert send(partition, keyed(b"a"), keyed(b"b")) == ErrorCode.duplicate_resource
    assert send(partition, keyed(b"a"), keyed(b"a")) == 0
    delayed = Record(0, 1000, b"k", b"later", (("deliver-after-ms", b"5000"),))
    with pytest.raises(ClusterError, match="the record at offset 0 has the event id '1' in this scope, with another key or"):
        put(partition, batch_of(delayed, keyed(b"b")))
    assert partition.log_end_offset == 2


def test_a_key_is_not_refused_for_good_while_its_first_record_can_be_truncated() -> None:
    partition = Host(config=DEDUP).leader()
    put(partition, batch_of(keyed(b"a")))
    assert send(partition, keyed(b"b")) == ErrorCode.not_enough_replicas


def test_the_two_hashes_of_a_record_are_saved_and_sent_together() -> None:
    host = host_with_room(0)
    leader = host.leader()
    send(leader, JOB, *(keyed(b"a", event_id=b"%d" % number) for number in range(CHUNK_IDS_MAX // 2)))
    leader.close()
    leader = host.leader(leader_epoch=2)
    assert len(remembered(leader)) == 1 + CHUNK_IDS_MAX
    follower = host_with_room(0).open()
    with patch.object(dedup, "SENT_IDS_MAX", 10):
        while earlier := leader.dedup.earlier_state(
            LackedState(StatePart.EVENT_IDS, follower.dedup.lacked_from()), leader.log_end_offset
        ):
            follower.dedup.adopt(earlier, 1000)
    assert remembered(follower) == remembered(leader)


def with_ids_alone(*batches: bytes, room: int = 1_000_000) -> Partition:
    """Return a leader whose store has the hashes of the event ids of these batches without their content, as in version 0.6."""

    def hashes_of_ids(events: dedup.Events, pairs: list[tuple[bytes, int]], **_: bool) -> list[tuple[bytes, int]]:
        return [
            (events.keyed[identity].id_hash if identity in events.keyed else hashed(event_id), offset)
            for (identity, offset), event_id in zip(pairs, events.event_ids, strict=True)
        ]

    host = host_with_room(room)
    partition = host.leader()
    with patch.object(dedup.Events, "with_keys", hashes_of_ids):
        for batch in batches:
            put(partition, batch)
    flush_round(partition, partition.log.store)
    partition.log.save_derived()
    partition.close()
    return host.leader(leader_epoch=2)


@pytest.mark.parametrize("room", ROOMS)
def test_an_id_without_its_content_is_compared_with_its_record(room: int) -> None:
    first = replace(JOB, headers=(("event-id", b"0"),))
    partition = with_ids_alone(batch_of(first, JOB, compression=Compression.ZSTD), batch_of(keyed(b"a")), room=room)
    assert remembered(partition) == {hashed(b"0"): 0, hashed(b"1"): 1, scoped(hashed(b"1"), b"ann"): 2}
    other = replace(JOB, value=b"other")
    assert [send(partition, record) for record in (JOB, other, JOB, other, first)] == [1, 3, 1, 3, 0]
    assert [send(partition, keyed(value)) for value in (b"a", b"b")] == [2, ErrorCode.duplicate_resource]


def test_an_id_without_its_content_and_its_record_drops_nothing() -> None:
    partition = with_ids_alone(batch_of(JOB), batch_of(keyed(b"a")))
    partition.appender.delete_records(2)
    assert [send(partition, record) for record in (JOB, JOB, keyed(b"b"))] == [2, 2, ErrorCode.duplicate_resource]


def test_one_batch_causes_a_limited_read_of_originals(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(originals, "READ_BYTES_MAX", 550)
    records = [Record(0, 1000, b"k", bytes(200), (("event-id", b"%d" % number),)) for number in range(3)]
    partition = with_ids_alone(*map(batch_of, records))
    send(partition, *records)
    assert in_log(partition)[3:] == [(5, "2")]


@pytest.mark.parametrize("room", ROOMS)
def test_an_id_that_is_remembered_alone_for_the_last_release_drops_no_other_record(room: int) -> None:
    host = host_with_room(room, has_ids_alone=True)
    partition = host.leader()
    other = replace(JOB, value=b"other")
    assert [send(partition, record) for record in (JOB, other, JOB, other)] == [0, 1, 0, 1]
    assert partition.dedup.lookup([hashed(b"1")], 1000) == {hashed(b"1"): 1}
    partition.close()
    partition = host.leader(leader_epoch=2)
    assert [send(partition, record) for record in (JOB, other, replace(JOB, value=b"third"))] == [0, 1, 2]
    assert [send(partition, keyed(value, scope=b"", event_id=b"2")) for value in (b"a", b"b")] == [
        3,
        ErrorCode.duplicate_resource,
    ]
