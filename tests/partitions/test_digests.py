"""Tests of the digests of logs. Their twin is the dictionary that a `read_committed` consumer would be left with."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.partitions.repair import digests
from quorumlog.partitions.repair.digests import Digester, Part, SegmentDigest, TooManyKeys
from quorumlog.wire.batches import HEADER_SIZE, read_header
from quorumlog.wire.records.compression import Compression
from tests.partitions.appending import inspect_and_append, to_verify
from tests.partitions.compaction.stage import COMPACT, close_segment, compact, keyed, put
from tests.partitions.stage import Host
from tests.partitions.transactions import end

DAYS_2_MS = 2 * 86_400_000
PAIRS = st.lists(
    st.tuples(st.sampled_from([b"a", b"b", b"c", b"d"]), st.sampled_from([b"1", b"2", None])), min_size=1, max_size=4
)
WRITES = st.lists(st.tuples(PAIRS, st.sampled_from(["plain", "commit", "abort"]), st.booleans()), min_size=1, max_size=10)


def digest_of(partition, *, start=0, end=None, slices=1, index=0):
    part = Part(start, partition.log_end_offset if end is None else end, slices, index)
    digester = Digester(part, decompressed_bytes_max=1 << 20)
    for segment in partition.log.segments:
        reading = SegmentDigest(partition.log, segment, part, digester)
        while reading.step() is not None:
            pass
        reading.close()
    return digester.digest


def write(partition, pairs, outcome="plain"):
    if outcome == "plain":
        put(partition, pairs, compression=Compression.GZIP)
        return
    producer = partition.log.producers.get(7)
    sequence = 0 if producer is None else producer.last_sequence + 1
    batch = keyed(pairs, producer_id=7, producer_epoch=0, base_sequence=sequence, is_transactional=True)
    inspect_and_append(partition, batch, acks=1, now=0.0, wall_ms=1000, guard=to_verify(partition, batch)[1])
    end(partition, producer_id=7, commit=outcome == "commit")


def log_of(*writes):
    partition = Host(config=COMPACT).leader()
    for pairs, outcome in writes:
        write(partition, pairs, outcome)
    return partition


@given(WRITES, st.integers(0, 6))
def test_a_log_has_the_same_digest_at_each_stage_of_compaction(writes, start):
    host = Host(config=COMPACT)
    compacted, whole = host.leader(), log_of()
    last = {}
    wall_ms = 1000
    for pairs, outcome, is_compacted in writes:
        if outcome != "abort":
            last |= {key: (whole.log_end_offset + index, value) for index, (key, value) in enumerate(pairs)}
        write(compacted, pairs, outcome)
        write(whole, pairs, outcome)
        if is_compacted:
            wall_ms += DAYS_2_MS  # the tombstones and markers of the last pass expire
            close_segment(compacted, host)
            compact(compacted, host, wall_ms=wall_ms)
        assert digest_of(compacted, start=start) == digest_of(whole, start=start)
        assert digest_of(whole, start=start).records == sum(offset >= start and bool(value) for offset, value in last.values())


@given(WRITES, st.integers(2, 5))
def test_the_slices_add_up_to_the_whole(writes, slices):
    partition = log_of(*((pairs, outcome) for pairs, outcome, _ in writes))
    totals, counts = zip(*(digest_of(partition, slices=slices, index=index) for index in range(slices)), strict=True)
    assert (sum(totals) % digests.SUM_LIMIT, sum(counts)) == digest_of(partition)


def test_a_missed_tombstone_changes_the_digest():
    value = ([(b"a", b"1")], "plain")
    assert digest_of(log_of(value, ([(b"a", None)], "plain"))) != digest_of(log_of(value, ([(b"b", None)], "plain")))


@pytest.mark.parametrize("slices", [0, 1], ids=["by batches", "by keys"])
def test_another_value_or_outcome_changes_the_digest(slices):
    variants = [([(b"a", b"1")], "commit"), ([(b"a", b"2")], "commit"), ([(b"a", b"1")], "abort")]
    assert len({digest_of(log_of(variant), slices=slices) for variant in variants * 2}) == 3


def test_each_batch_belongs_to_one_part():
    partition = log_of(*[([(b"a", b"1"), (b"b", b"1")], "plain")] * 3)
    for border in range(7):
        assert digest_of(partition, end=border, slices=0).records + digest_of(partition, start=border, slices=0).records == 6


def test_a_large_batch_takes_several_steps_and_memory_is_limited(monkeypatch):
    batch = keyed([(b"%d" % number, b"1") for number in range(1000)])
    digester = Digester(Part(0, 1000, 1), decompressed_bytes_max=1 << 20)
    steps = list(digester.add_keys(read_header(batch), batch))
    assert (max(steps), sum(steps), digester.digest.records) == (digests.STEP_RECORDS, 1000, 1000)
    monkeypatch.setattr(digests, "KEYS_MAX", 10)
    with pytest.raises(TooManyKeys, match="offset 10"):
        list(Digester(Part(0, 1000, 1), decompressed_bytes_max=1 << 20).add_keys(read_header(batch), batch))


def test_an_unreadable_batch_replaces_no_key():
    """Compaction may remove the tombstone before such a batch, and keeps the batch."""
    value, tombstones = keyed([(b"a", b"1")]), keyed([(b"a", None), (b"b", None)])
    digester = Digester(Part(0, 9, 1), decompressed_bytes_max=1 << 20)
    for batch in (value, tombstones[:-2]):
        list(digester.add_keys(read_header(batch[:HEADER_SIZE]), batch))
    assert digester.digest.records == 1 + 2
