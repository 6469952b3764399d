"""Tests of the decisions of `quorumlog copy --since-promotion`, which need no cluster."""

from bisect import bisect_left
from uuid import UUID

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.admin import TopicPartition
from quorumlog.admin.records.renumbering import Numbering
from quorumlog.admin.way_back import checks
from quorumlog.admin.way_back.checks import CannotContinue, Overtaken, StoredBatch
from quorumlog.admin.way_back.progress import Head, begin
from quorumlog.wire.batches import read_header
from quorumlog.wire.lineage import Fork
from quorumlog.wire.records.record import Record, build_batch

ORDERS = TopicPartition("orders", 0)
KAFKA, FIRST_CLUSTER, OTHER = (UUID(int=number) for number in (11, 12, 13))


def batch(*offsets, is_abort=False, **fields):
    return StoredBatch(read_header(build_batch([Record(offset) for offset in offsets], **fields)), is_abort)


@given(st.lists(st.sets(st.integers(0, 9), min_size=1), max_size=6), st.data())
def test_offsets_are_translated_as_by_a_list_across_partial_rounds_and_restarts(rounds, data):
    progress, copied = begin("key", promotion=5, target_end=7, promoted_ms=0), []
    for steps in rounds:
        offsets = [progress.head.position + step for step in sorted(steps)]
        progress.plan(offsets)
        arrived = data.draw(st.integers(0, len(offsets)))
        progress.confirm(progress.head.end + arrived)
        copied += offsets[:arrived]
        progress.numbering = Numbering.from_runs(progress.numbering.runs(0, progress.numbering.run_count), progress.head.end)
    progress.complete(100, 0)
    assert [progress.translate(offset) for offset in range(110)] == [
        offset if offset < 5 else 7 + bisect_left(copied, offset) for offset in range(110)
    ]


def test_the_copy_begins_at_the_promotion_from_the_target_even_after_a_later_failover():
    forks = [Fork(KAFKA, False, (100,), (0,)), Fork(FIRST_CLUSTER, False, (150,), (0,))]
    assert checks.promotion_offset(ORDERS, forks, KAFKA, 100) == 100
    assert checks.promotion_offset(TopicPartition("orders", 1), forks, KAFKA, 0) == 0
    assert checks.promotion_offset(ORDERS, forks, OTHER, 0) == 0
    with pytest.raises(CannotContinue, match="was not promoted from"):
        checks.promotion_offset(ORDERS, forks, OTHER, 100)
    with pytest.raises(CannotContinue, match="has lost offsets 90 to 99"):
        checks.promotion_offset(ORDERS, forks, KAFKA, 90)


def test_only_aborted_transactions_may_follow_the_promotion():
    pending = batch(10, 11, producer_id=1, is_transactional=True)
    marker = {"producer_id": 1, "is_transactional": True, "is_control": True}
    checks.check_unused(ORDERS, range(10, 13), [pending, batch(12, is_abort=True, **marker)])
    for end, batches, named in [
        (13, [pending, batch(12, **marker)], "10 to 12"),
        (12, [pending], "10 to 11"),
        (11, [batch(10, **marker)], "10"),  # it commits records that the promotion has aborted
        (14, [pending, batch(12, is_abort=True, **marker), batch(13)], "13"),
        (12, [], "10 to 11"),
    ]:
        with pytest.raises(CannotContinue, match=rf"at offsets {named}\."):
            checks.check_unused(ORDERS, range(10, end), batches)


def test_unconfirmed_records_count_only_if_they_are_the_planned_ones():
    head = Head(promotion=8, first=8, position=20, end=10, read_ms=0, planned=[20, 22, 23], producer_id=7)
    checks.check_own(ORDERS, head, range(10, 12), [batch(10, 11, producer_id=7, base_sequence=2)])
    with pytest.raises(CannotContinue, match=r"at offsets 10\."):
        checks.check_own(ORDERS, head, range(10, 12), [batch(10), batch(11, producer_id=7, base_sequence=2)])
    with pytest.raises(CannotContinue, match="has removed records"):
        checks.check_own(ORDERS, head, range(10, 12), [batch(11, producer_id=7, base_sequence=2)])
    with pytest.raises(Overtaken):
        checks.check_own(ORDERS, head, range(10, 14), [batch(10, 11, 12, 13, producer_id=7, base_sequence=2)])


@pytest.mark.parametrize(
    ("batches", "expected"), [([(0, 1), (2,)], False), ([(0,), (2,)], True), ([(0, 2)], True), ([(0, 1)], True), ([], True)]
)
def test_removed_records_are_found_between_within_and_after_batches(batches, expected):
    assert checks.has_removed_records(range(3), [batch(*offsets) for offsets in batches]) is expected


def test_topics_with_an_underscore_need_their_exact_name_and_schemas_never_return():
    names = ["orders", "_a", "_b", "_schemas", "__consumer_offsets", checks.JOURNAL_TOPIC]
    assert checks.selected_topics(names, [".*", "_a", "_schemas"]) == (["_a", "orders"], ["_b", "_schemas"])
