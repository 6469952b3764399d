"""Tests of mirroring a source that deletes records, compacts, truncates its log or has transactions."""

from contextlib import nullcontext
from dataclasses import replace

import pytest

from quorumlog.partitions.mirroring import MirrorDiverged, MirrorStopped, SourceBehind
from quorumlog.wire.batches import DELETE_HORIZON, read_header
from quorumlog.wire.records.rewriting import emptied, filler
from tests.partitions.mirror_harness import COMPACTED, Mirror, at, plain
from tests.partitions.stage import changed, stored
from tests.partitions.transactions import transactional

WHOLE, THINNED = plain(0, b"a", b"b"), changed(plain(0, b"a"), last_offset_delta=1)
MINUTE_MS = 60_000

# --- deletions


def test_the_start_follows_the_source_up_to_the_high_watermark():
    mirror = Mirror()
    mirror.take(plain(0, b"a"))
    mirror.copy.append_fetched(plain(1, b"b", b"c", b"d"), start=3, end=4, now=0.0, wall_ms=1000)  # it is not synced yet
    partition = mirror.partition
    assert (partition.log.start_offset, partition.high_watermark, partition.log_end_offset) == (1, 1, 4)
    mirror.host.flush(partition)
    mirror.copy.follow_start(3)
    assert (partition.log.start_offset, partition.high_watermark) == (3, 4)


def test_the_start_stays_if_a_new_leader_of_the_source_has_an_earlier_one():
    mirror = Mirror()
    mirror.take(plain(0, b"a", b"b", b"c"))
    for start in (2, 1):
        mirror.take(start=start, end=3)
    assert (mirror.partition.log.start_offset, mirror.copy.source_start) == (2, 2)


def test_a_new_copy_skips_nothing_if_a_response_has_no_room():
    mirror = Mirror()
    mirror.take(start=0, end=1)
    mirror.take(plain(0, b"a"))
    assert mirror.shape() == [(0, 1)]


def test_a_copy_whose_records_are_all_deleted_still_skips_none():
    mirror = Mirror()
    mirror.take(WHOLE)
    mirror.take(start=2, end=2)
    mirror.restart()
    with pytest.raises(MirrorStopped, match="deleted the offsets 2 to 4"):
        mirror.copy.on_out_of_range(5)


# --- truncations


def test_the_last_batch_is_compared_although_its_beginning_is_deleted_and_a_filler_follows():
    mirror = Mirror()
    mirror.take(WHOLE, filler(2, 4, -1), start=1)
    mirror.copy.require_comparison()
    assert mirror.copy.fetch_offset == 1
    with pytest.raises(MirrorDiverged):
        mirror.take(plain(0, b"x", b"y"), start=1)


def test_a_source_that_lacks_only_the_last_record_is_noticed():
    mirror = Mirror()
    mirror.take(WHOLE)
    mirror.copy.require_comparison()
    with pytest.raises(SourceBehind, match="ends at offset 1"):
        mirror.take(end=1)


def test_a_batch_that_spans_the_end_of_the_copy_is_another_history():
    mirror = Mirror()
    mirror.take(WHOLE)
    with pytest.raises(MirrorDiverged, match="spans offset 2"):
        mirror.take(plain(1, b"x", b"y"))


# --- compaction


@pytest.mark.parametrize(
    ("ours", "theirs", "is_same"),
    [
        (THINNED, WHOLE, True),  # the source's new leader has compacted less
        (WHOLE, changed(WHOLE, attributes=DELETE_HORIZON), True),
        (plain(1, b"b"), filler(0, 2, -1), True),  # the source is a mirror, too
        (WHOLE, changed(THINNED, producer_id=9, producer_epoch=0, base_sequence=0), False),
    ],
    ids=["compacted less", "delete horizon", "filler", "another producer"],
)
def test_compaction_explains_a_changed_batch_only_if_it_is_the_same_one(ours, theirs, is_same):
    mirror = Mirror(COMPACTED)
    mirror.take(ours)
    mirror.copy.require_comparison()
    with nullcontext() if is_same else pytest.raises(MirrorDiverged):
        mirror.take(theirs, plain(2, b"c"))
    assert mirror.partition.log_end_offset == 2 + is_same


@pytest.mark.parametrize(("lag", "is_safe"), [(0, True), (1, True), (4, False)])
def test_a_hole_is_safe_while_the_copy_lags_by_less_than_deletions_are_kept(lag, is_safe):
    """A mirror accepts a compaction gap only if it lags its source by less than `delete.retention.ms`.

    The source gets one record each minute, and the mirror is `lag` records behind.
    """
    mirror = Mirror(replace(COMPACTED, delete_retention_ms=3 * MINUTE_MS))
    for offset in range(9):
        mirror.take(plain(offset, b"a"), end=offset + 1 + lag, wall_ms=offset * MINUTE_MS)
    with nullcontext() if is_safe else pytest.raises(MirrorDiverged, match="lagged"):
        mirror.take(plain(10, b"b"), wall_ms=9 * MINUTE_MS)
    assert mirror.partition.log_end_offset == (11 if is_safe else 9)


def test_a_copy_that_begins_late_has_missed_no_deletion():
    mirror = Mirror(COMPACTED)
    mirror.take(plain(5, b"a"), wall_ms=10 * MINUTE_MS)
    assert mirror.shape() == [(0, 0), (5, 1)]


# --- transactions


@pytest.mark.parametrize("is_emptied", [False, True])
def test_the_end_aborts_a_transaction_in_its_own_epoch_also_if_compaction_has_emptied_it(is_emptied):
    mirror, batch = Mirror(COMPACTED), at(0, transactional([b"open"], producer_id=7, epoch=3))
    mirror.take(emptied(read_header(batch)) if is_emptied else batch)
    mirror.copy.end(now=0.0, wall_ms=1000)
    marker = read_header(stored(mirror.partition)[1][2])
    assert (marker.is_control, marker.producer_id, marker.producer_epoch) == (True, 7, 3)
