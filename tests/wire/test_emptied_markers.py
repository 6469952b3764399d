"""Tests that emptied transaction markers are replaced with filler batches for `read_committed` consumers."""

from hypothesis import given
from hypothesis import strategies as st

from quorumlog.wire.batches import read_header
from quorumlog.wire.records import Record, build_batch
from quorumlog.wire.records.emptied_markers import REPLACED_MAX, without_emptied_markers
from quorumlog.wire.records.markers import Marker, build_marker
from quorumlog.wire.records.rewriting import emptied, filler

RECORDS = build_batch([Record(value=b"v")], producer_id=7, producer_epoch=0, is_transactional=True)
MARKER = build_marker(Marker(False, 0), producer_id=7, producer_epoch=0, wall_ms=1)
EMPTIED_RECORDS, EMPTIED_MARKER = emptied(read_header(RECORDS)), emptied(read_header(MARKER).with_offset_and_epoch(5, 3))


@given(st.lists(st.lists(st.sampled_from([RECORDS, MARKER, EMPTIED_RECORDS, EMPTIED_MARKER]), min_size=1)))
def test_only_emptied_markers_change_and_they_keep_their_offset_and_epoch(groups):
    shown = without_emptied_markers([b"".join(group) for group in groups])
    assert b"".join(shown) == b"".join(filler(5, 6, 3) if one == EMPTIED_MARKER else one for group in groups for one in group)
    assert all(map(len, shown))


def test_the_batches_end_after_too_many_markers():
    shown = without_emptied_markers([RECORDS + EMPTIED_MARKER * (REPLACED_MAX + 1), RECORDS])
    assert b"".join(shown) == RECORDS + filler(5, 6, 3) * REPLACED_MAX


def test_damage_is_left_to_the_consumer():
    for damaged in (EMPTIED_MARKER[:-1] + b"\1", EMPTIED_MARKER[:-1], bytes(8) + b"\xff\xff\xff\xf4" + bytes(60)):
        assert b"".join(without_emptied_markers([RECORDS + damaged])) == RECORDS + damaged
