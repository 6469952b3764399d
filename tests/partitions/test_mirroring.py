"""Tests of mirroring another cluster's partition: offset gaps, divergence checks, and ending the mirror."""

from contextlib import nullcontext
from dataclasses import replace

import pytest

from quorumlog.partitions.delays.schedule import Schedule
from quorumlog.partitions.mirroring import ABSENCE_MS_MIN, HOLE_MAX, MirrorDiverged, MirrorStopped
from quorumlog.partitions.withheld import SPAN_S_MAX
from quorumlog.wire.batches import CorruptBatch, read_header
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.records.delay_entries import DelayEntry, EntryType, Item, as_copied, build_entry
from quorumlog.wire.records.markers import Marker, build_marker
from quorumlog.wire.records.rewriting import emptied
from tests.partitions.mirror_harness import COMPACTED, Mirror, at, plain
from tests.partitions.stage import TINY, batch_of, changed, send, stored
from tests.partitions.transactions import end, transactional


def test_batches_keep_their_offsets_and_bytes_and_holes_are_filled():
    mirror, batches = Mirror(), [plain(0, b"a", b"b"), plain(7, b"c")]
    mirror.take(*batches, plain(8, b"cut off")[:-1], end=9)
    assert mirror.shape() == [(0, 2), (2, 0), (7, 1)]
    assert [batch for _, _, batch in stored(mirror.partition)][::2] == [changed(one, leader_epoch=1) for one in batches]
    assert mirror.copy.fetch_offset == 8


@pytest.mark.parametrize("start", [105, 2**31 + 5, 2**33])
def test_a_new_copy_begins_where_the_source_does_also_inside_a_batch(start):
    mirror = Mirror()
    mirror.copy.on_out_of_range(start)
    assert mirror.copy.fetch_offset == start
    mirror.take(plain(start - 1, b"deleted", b"first"), start=start)
    mirror.take(start=start, end=start + 1)
    mirror.restart()
    assert (mirror.partition.log_start_offset, mirror.shape()) == (start, [(start - 1, 2)])


def test_an_empty_source_gives_its_start_to_the_copy():
    mirror = Mirror()
    mirror.copy.on_out_of_range(50)
    for _ in range(2):
        mirror.take(start=50, end=50)
    assert (mirror.partition.log_start_offset, mirror.partition.high_watermark) == (50, 50)


def test_a_hole_beyond_the_limit_stops_the_copy():
    with pytest.raises(MirrorStopped, match="a mirror can skip"):
        Mirror().take(plain(HOLE_MAX + 1, b"a"))


def test_a_damaged_batch_is_refused_with_the_valid_ones_before_it():
    mirror = Mirror()
    with pytest.raises(CorruptBatch):
        mirror.take(plain(0, b"a"), plain(1, b"b")[:-1] + b"\xff")
    assert mirror.shape() == []


def test_a_new_leader_compares_the_last_batch_before_it_continues():
    mirror = Mirror()
    mirror.take(plain(0, b"a"), plain(1, b"b", b"c"), emptied(read_header(plain(3, b"d"))))
    mirror.restart()
    assert mirror.copy.fetch_offset == 1
    mirror.take(plain(1, b"b", b"c"), emptied(read_header(plain(3, b"d"))), plain(4, b"e"))
    assert (mirror.shape(), mirror.copy.fetch_offset) == ([(0, 1), (1, 2), (3, 0), (4, 1)], 5)


@pytest.mark.parametrize("config", [TINY, COMPACTED], ids=["delete", "compact"])
@pytest.mark.parametrize("other", [plain(1, b"x", b"y"), plain(0, b"a", b"b"), plain(2, b"c")], ids=["bytes", "before", "inside"])
def test_a_source_with_another_history_has_diverged(config, other):
    mirror = Mirror(config)
    mirror.take(plain(0, b"a"), plain(1, b"b", b"c"))
    mirror.copy.require_comparison()
    with pytest.raises(MirrorDiverged, match="other records at offset 1"):
        mirror.take(other, plain(3, b"d"))
    assert mirror.partition.log_end_offset == 3


@pytest.mark.parametrize("left", [[], [changed(plain(0, b"a"), last_offset_delta=1)]], ids=["removed", "rewritten"])
def test_only_compaction_may_change_the_last_batch_at_the_source(left):
    deleting, compacted = Mirror(), Mirror(COMPACTED)
    for mirror in (deleting, compacted):
        mirror.take(plain(0, b"a", b"b"))
        mirror.copy.require_comparison()
    compacted.take(*left, plain(2, b"c"))
    assert compacted.shape() == [(0, 2), (2, 1)]
    with pytest.raises(MirrorDiverged):
        deleting.take(*left, plain(2, b"c"))


def test_a_source_that_has_deleted_uncopied_records_or_ends_earlier_stops_the_copy():
    mirror = Mirror()
    mirror.take(plain(0, b"a", b"b"))
    with pytest.raises(MirrorStopped, match="ends before offset 2"):
        mirror.copy.on_out_of_range(0)
    with pytest.raises(MirrorStopped, match="deleted the offsets 2 to 4"):
        mirror.copy.on_out_of_range(5)


def test_a_source_that_has_deleted_only_copied_records_is_continued():
    mirror = Mirror()
    mirror.take(plain(0, b"a", b"b"))
    mirror.restart()
    mirror.copy.on_out_of_range(2)
    mirror.take(plain(2, b"c"), start=2)
    assert (mirror.partition.log_start_offset, mirror.shape()) == (2, [(2, 1)])


def test_a_response_without_room_for_the_comparison_still_shows_the_lag():
    mirror = Mirror()
    mirror.take(plain(0, b"a"))
    mirror.copy.require_comparison()
    mirror.take(end=9)
    assert (mirror.copy.is_compared, mirror.copy.source_end) == (False, 9)


@pytest.mark.parametrize("size", [None, 34])
def test_records_of_an_old_format_stop_the_copy(size):
    with pytest.raises(MirrorStopped, match=r"Kafka 0\.10"):
        Mirror().take(changed(plain(0, b"a"), magic=1)[:size], end=1)


@pytest.mark.parametrize(
    "compacted",
    [plain(5, b"b"), changed(plain(1, b"b"), last_offset_delta=1), emptied(read_header(plain(1, b"b")))],
    ids=["hole", "thinned", "emptied"],
)
def test_a_compaction_during_a_long_absence_may_hide_a_deletion(compacted):
    mirror = Mirror(COMPACTED)
    mirror.take(plain(0, b"a"))
    with pytest.raises(MirrorDiverged, match=r"delete\.retention\.ms"):
        mirror.take(compacted, wall_ms=2000 + ABSENCE_MS_MIN)
    mirror.take(plain(1, b"b"), wall_ms=2000 + ABSENCE_MS_MIN)
    assert mirror.shape() == [(0, 1), (1, 1)]


def test_a_copy_takes_no_producer_marker_or_deletion_and_has_no_retention_of_its_own():
    mirror = Mirror(replace(TINY, retention_ms=1))
    mirror.take(at(0, transactional([b"open"], producer_id=7)))
    for refused in (lambda: send(mirror.partition, [b"a"]), lambda: mirror.partition.appender.delete_records(1)):
        with pytest.raises(ClusterError, match="read-only: mirror west"):
            refused()
    assert end(mirror.partition, producer_id=7, commit=True) is None
    mirror.partition.apply_retention(10**9)
    assert (mirror.shape(), mirror.partition.last_stable_offset) == ([(0, 1)], 0)


@pytest.mark.parametrize("restarts", [False, True])
def test_the_end_aborts_transactions_and_a_producer_with_an_id_of_the_source_loses_nothing(restarts):
    mirror = Mirror()
    mirror.take(at(0, batch_of([b"theirs"], producer_id=5, base_sequence=0)), at(1, transactional([b"open"], producer_id=7)))
    mirror.copy.end(now=0.0, wall_ms=1000)
    mirror.host.flush(mirror.partition)
    if restarts:
        mirror.restart()
    partition = mirror.partition
    partition.apply_mirror(None)
    assert (partition.known_producers(), partition.last_stable_offset) == ([], 4)
    assert [(one.producer_id, one.first_offset) for one in partition.log.aborted.between(0, 4)] == [(7, 1)]
    assert send(partition, [b"ours"], producer_id=5, base_sequence=0) == 4


def test_a_short_absence_from_a_topic_that_forgets_deletions_quickly_makes_the_copy_suspect():
    mirror = Mirror(COMPACTED)
    mirror.take(plain(0, b"a"))
    mirror.take(plain(1, b"b"), wall_ms=2000)
    assert not mirror.copy.is_suspect
    mirror.take(plain(5, b"c"), wall_ms=3000)
    assert mirror.copy.is_suspect


def marker_at(offset, *, commits):
    return at(offset, build_marker(Marker(commits, 0), producer_id=7, producer_epoch=0, wall_ms=1000))


@pytest.mark.parametrize("is_withheld", [False, True])
def test_a_copy_that_may_have_missed_the_marker_of_an_open_transaction_stops(is_withheld):
    """The commit marker of the producer's next transaction would also commit the aborted record."""
    mirror = Mirror(COMPACTED)
    mirror.copy.withheld.cut = 0 if is_withheld else None
    mirror.take(at(0, transactional([b"a"], producer_id=7)), marker_at(1, commits=True))
    mirror.take(at(2, transactional([b"aborted"], producer_id=7, sequence=1)))
    next_transaction = at(4, transactional([b"b"], producer_id=7, sequence=2)), marker_at(5, commits=True)
    with pytest.raises(MirrorDiverged, match="may have missed the end of a transaction"):
        mirror.take(*next_transaction, wall_ms=2000)


@pytest.mark.parametrize(
    ("before_the_gap", "wall_ms"),
    [([marker_at(1, commits=False)], 2000), ([at(1, transactional([b"b"], producer_id=7, sequence=1))], 2000), ([], 1000)],
    ids=["its marker", "another of its batches", "no lag"],
)
def test_a_copy_with_an_open_transaction_continues_if_the_marker_cannot_be_gone(before_the_gap, wall_ms):
    mirror = Mirror(COMPACTED)
    mirror.take(at(0, transactional([b"a"], producer_id=7)))
    mirror.take(*before_the_gap, plain(5, b"c"), wall_ms=wall_ms)
    assert mirror.partition.log_end_offset == 6


@pytest.mark.parametrize(
    ("age_s", "has_new_leader", "stops"),
    [(0.0, False, False), (0.0, True, True), (5.0, False, True)],
    ids=["recent", "elsewhere", "old"],
)
def test_a_lagging_copy_continues_if_the_source_has_just_had_the_open_transaction(age_s, has_new_leader, stops):
    """Otherwise the first copy of a topic with a tiny `delete.retention.ms` could never finish."""
    mirror = Mirror(COMPACTED)
    first = at(0, transactional([b"a"], producer_id=7))
    mirror.copy.append_fetched(first, start=0, end=6, now=age_s, wall_ms=2000, requested_at=0.0)
    if has_new_leader:
        mirror.copy.require_comparison()
    with pytest.raises(MirrorDiverged, match="end of a transaction") if stops else nullcontext():
        mirror.copy.append_fetched(first + plain(5, b"c"), start=0, end=6, now=age_s, wall_ms=2000, requested_at=age_s)
    assert mirror.partition.log_end_offset == (1 if stops else 6)


def test_a_source_whose_epoch_ends_before_the_copy_has_diverged():
    mirror = Mirror()
    mirror.take(plain(0, b"a", b"b"))
    for end_offset in (-1, 2, 9):
        mirror.copy.check_epoch(77, end_offset)
    with pytest.raises(MirrorDiverged, match="truncated at offset 1"):
        mirror.copy.check_epoch(77, 1)


@pytest.mark.parametrize("later", [[plain(9, b"b")], []], ids=["records", "empty"])
def test_a_first_copy_goes_on_behind_what_the_source_has_deleted_with_no_transaction_left_open(later):
    mirror, end_offset = Mirror(), 9 + len(later)
    mirror.copy.is_beginning = True
    mirror.take(at(0, transactional([b"its marker is deleted"], producer_id=7)), end=end_offset)
    mirror.copy.on_out_of_range(9)
    assert mirror.copy.fetch_offset == 9
    mirror.take(*later, start=9, end=end_offset)
    mirror.take(start=9, end=end_offset)
    assert (mirror.partition.log_start_offset, mirror.partition.last_stable_offset) == (9, end_offset)


# --- delayed records

PARKED = [
    at(0, build_entry(DelayEntry(EntryType.PARKED, [Item(1, 5000, b"", b"body")]), 1000)),
    emptied(read_header(plain(1, b""))),
]
DELIVERED = at(2, build_entry(DelayEntry(EntryType.DELIVERED, offsets=[1]), 1000))


def with_entries(*batches, **marks):
    mirror = Mirror()
    mirror.take(*batches, **marks)
    return mirror


def waiting(mirror):
    schedule = Schedule(mirror.partition)
    while schedule.replay_next(mirror.partition.log_end_offset, None):
        pass
    return schedule.table.count


@pytest.mark.parametrize(("epoch", "count"), [(77, 0), (78, 1)], ids=["its batch", "the batch of a new leader"])
def test_an_entry_waits_for_the_next_batch_and_counts_as_at_the_source(epoch, count):
    mirror = with_entries(*PARKED, DELIVERED)
    assert (mirror.partition.log_end_offset, mirror.copy.source_end, mirror.copy.fetch_offset, waiting(mirror)) == (2, 2, 3, 1)
    mirror.take(changed(plain(3, b"body"), leader_epoch=epoch))
    assert (mirror.partition.log_end_offset, waiting(mirror)) == (4, count)


@pytest.mark.parametrize(("has_ended", "count"), [(False, 0), (True, 1)])
def test_a_record_is_delivered_once_if_a_failover_of_the_copy_separates_it_from_its_entry(has_ended, count):
    mirror = with_entries(*PARKED)
    copied = as_copied(DELIVERED, read_header(DELIVERED))
    mirror.partition.appender.append_copies([(read_header(copied), copied)], now=0.0, wall_ms=1000)
    mirror.restart(leader_epoch=2)
    if has_ended:
        mirror.copy.end(now=0.0, wall_ms=1000)
    else:
        mirror.take(plain(3, b"body"))
    assert waiting(mirror) == count


def test_a_copy_that_lags_keeps_the_waiting_records_that_the_source_has_moved():
    mirror = with_entries(*PARKED, end=9)
    mirror.take(plain(2, b"a"), start=2, end=9)
    assert (mirror.partition.log_start_offset, waiting(mirror)) == (0, 1)


def marker(offset, *, is_commit=True):
    return at(offset, build_marker(Marker(is_commit, 0), producer_id=7, producer_epoch=0, wall_ms=1000))


def withholding():
    """Return a mirror that has appended offsets 0 to 2, and withholds commit markers 3 and 5 and the record at 4."""
    mirror = Mirror()
    mirror.copy.withheld.cut = 1
    mirror.take(marker(0), plain(1, b"a"), marker(2, is_commit=False), marker(3), plain(4, b"b"), marker(5))
    assert (mirror.partition.log_end_offset, mirror.copy.fetch_offset) == (3, 6)
    return mirror


def test_a_cut_releases_the_batches_before_the_next_commit_and_the_end_drops_the_others():
    mirror = withholding()
    mirror.copy.withheld.cut = 4
    mirror.copy.append_released(now=0.0, wall_ms=1000)
    assert [header.base_offset for header in mirror.copy.commits] == [3]
    assert mirror.copy.end(now=0.0, wall_ms=1000).base_offset == 5
    assert mirror.copy.withheld.size == 0


def test_withheld_batches_are_compared_with_the_source_like_appended_ones():
    mirror = withholding()
    with pytest.raises(MirrorDiverged):
        mirror.copy.check_epoch(77, 5)
    mirror.copy.require_comparison()
    assert mirror.copy.fetch_offset == 5
    with pytest.raises(MirrorDiverged):
        mirror.take(plain(5, b"other"))


def test_batches_are_withheld_for_any_time_unless_new_ones_keep_arriving():
    mirror = withholding()
    late = {"start": 0, "end": 7, "now": SPAN_S_MAX + 1, "wall_ms": 1000}
    assert [mirror.copy.append_fetched(records, **late) for records in (b"", b"", plain(6, b"c"))] == [None] * 3
    assert mirror.copy.append_fetched(b"", **late).last_offset == 6


def test_a_first_copy_drops_withheld_batches_that_the_source_has_deleted():
    mirror = withholding()
    mirror.copy.is_beginning = True
    mirror.take(plain(9, b"c"), start=9)
    assert (mirror.partition.log_end_offset, mirror.copy.withheld.size) == (10, 0)


def test_a_source_that_returns_gets_time_for_a_cut():
    mirror = withholding()
    mirror.copy.require_comparison()
    mirror.copy.append_fetched(marker(5) + plain(6, b"c"), start=0, end=7, now=SPAN_S_MAX + 1, wall_ms=1000)
    assert (mirror.copy.withheld.cut, mirror.copy.fetch_offset) == (1, 7)


def test_input_that_a_service_has_deleted_after_the_cut_stays():
    mirror = withholding()
    mirror.copy.start_before_cut = 1
    mirror.take(start=2, end=6)
    assert (mirror.partition.log.start_offset, mirror.copy.is_start_withheld) == (1, True)
    mirror.copy.withheld.cut = None
    mirror.take(start=2, end=6)
    assert (mirror.partition.log.start_offset, mirror.copy.is_start_withheld) == (2, False)
