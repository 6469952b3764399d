"""Tests that compaction frees a disk that has less room than a segment takes, and changes no key's value."""

import hypothesis.strategies as st
from hypothesis import given, settings

from tests.partitions.compaction.stage import close_segment, compact, last_values, put, records, with_config
from tests.partitions.stage import Host
from tests.sorting import examples

LARGE = with_config(segment_bytes=1 << 20, delete_retention_ms=100)


def log_of(segments):
    """Return a host, and a partition with one closed segment for each list of keys and values."""
    host = Host(config=LARGE)
    partition = host.leader()
    for pairs in segments:
        for pair in pairs:
            put(partition, [pair])
        close_segment(partition, host)
    return host, partition


def test_a_segment_needs_room_only_for_its_remaining_records():
    host, partition = log_of([[(b"k", bytes(1000))] * 100])
    assert compact(partition, host, free_bytes=2000).skipped == 0
    assert len(records(partition)) == 1


def test_a_segment_that_does_not_fit_is_skipped_and_compacted_later():
    many_keys = [(b"%d" % number, bytes(1000)) for number in range(10)]
    host, partition = log_of([many_keys, [(b"0", bytes(1000))] * 100])
    assert compact(partition, host, free_bytes=2000).skipped == 1
    assert (len(records(partition)), partition.compaction.cleaned_to) == (11, 0)
    assert compact(partition, host, free_bytes=20_000).skipped == 0
    assert (len(records(partition)), partition.compaction.cleaned_to) == (10, 110)


def test_a_segment_without_obsolete_records_needs_no_room():
    host, partition = log_of([[(b"%d" % number, bytes(1000)) for number in range(10)], [(b"k", b"v")] * 10])
    assert compact(partition, host, free_bytes=2000).skipped == 0
    assert partition.compaction.cleaned_to == 20


def test_nothing_is_written_for_a_segment_that_cannot_fit(monkeypatch):
    monkeypatch.setattr("quorumlog.partitions.compaction.cleaner.WRITE_BYTES", 1)
    monkeypatch.setattr("quorumlog.partitions.compaction.cleaner.STEP_BYTES", 1)
    host, partition = log_of([[(b"%d" % (number % 9), bytes(1000)) for number in range(10)]])
    sizes = []

    def measure():
        paths = (f"{partition.log.directory}/{name}" for name in host.disk.list(partition.log.directory))
        sizes.extend(len(host.disk.read_file(path)) for path in paths if path.endswith(".cleaned"))

    assert compact(partition, host, free_bytes=5000, between=measure).skipped == 1
    assert set(sizes) == {0}


def test_the_log_counts_as_compacted_up_to_the_first_skipped_segment():
    """Tombstones before that segment expire, and a backup learns from `cleaned_to` that it may have missed them."""
    host, partition = log_of([[(b"gone", b"v"), (b"gone", None)], [(b"large", bytes(5000))] * 2])
    assert compact(partition, host, free_bytes=2000).skipped == 1
    assert partition.compaction.cleaned_to == 2


def test_segments_behind_one_that_is_skipped_and_fills_the_map_are_compacted():
    many_keys = [(b"%d" % max(0, number - 1), bytes(100)) for number in range(200)]
    host, partition = log_of([many_keys, [(b"k", bytes(1000))] * 50])
    done = compact(partition, host, free_bytes=2000, map_bytes=1024)
    assert (done.skipped, partition.compaction.cleaned_to, len(records(partition))) == (1, 0, 201)


def test_a_tombstone_stays_while_its_value_is_in_a_skipped_segment():
    host, partition = log_of([[(b"gone", b"v"), (b"large", bytes(5000))], [(b"gone", None), (b"k", b"v")]])
    for wall_ms in (1000, 2000, 3000):
        compact(partition, host, wall_ms=wall_ms, free_bytes=2000)
    assert last_values(records(partition)).keys() == {b"large", b"k"}


PAIRS = st.tuples(st.sampled_from([b"a", b"b", b"c", b"d"]), st.sampled_from([None, b"1", b"2", bytes(500)]))


@settings(max_examples=examples(quick=20, rest=200))
@given(
    st.lists(st.lists(PAIRS, min_size=1, max_size=5), max_size=5),
    st.lists(st.integers(0, 1500), max_size=4),
    st.sampled_from([48, 1 << 20]),
)
def test_no_amount_of_room_changes_a_value(segments, rooms, map_bytes):
    host, partition = log_of(segments)
    expected = last_values(records(partition))
    for number, free_bytes in enumerate([*rooms, -1]):
        compact(
            partition,
            host,
            wall_ms=1000 * (number + 1),
            free_bytes=free_bytes,
            map_bytes=map_bytes if free_bytes >= 0 else 1 << 20,
        )
        assert last_values(records(partition)) == expected
    keys = [record.key for record in records(partition)]
    assert len(keys) == len(set(keys))
