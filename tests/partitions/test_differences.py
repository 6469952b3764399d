"""Tests of the decisions of a comparison of replicas: its parts, its groups, and when it is repeated."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from quorumlog.partitions.repair.differences import NOT_OPEN, PART_BYTES, Bounds, Comparison, ComparisonRecord
from quorumlog.partitions.repair.digests import Digest, Part
from quorumlog.wire.reports import Difference, ReplicaGroup

WHOLE = Bounds(0, 30, NOT_OPEN, False)
SEGMENTS = [SimpleNamespace(base_offset=offset, size=PART_BYTES) for offset in (0, 10, 20)]
DIFFERENCE = Difference("records", 0, 30, (ReplicaGroup((1, 2), 20), ReplicaGroup((3,), 30)))


def compare(digest_of, bounds=(WHOLE,) * 3, leader_now=None):
    """Run a comparison of three replicas to its end, and return its parts and its difference."""
    comparison, parts = Comparison(1, [1, 2, 3]), []
    while not comparison.is_finished:
        if part := comparison.next_part(dict(enumerate(bounds, 1)), leader_now or bounds[0], SEGMENTS):
            parts.append(part)
            comparison.on_digests(part, {node: digest_of(node, part) for node in comparison.nodes})
    return parts, comparison.difference()


def equal(_node, _part):
    return Digest(1, 10)


def test_the_parts_cover_the_stable_records_that_all_have():
    bounds = [WHOLE._replace(start=start, open_from=25) for start in (0, 3, 0)]
    assert compare(equal, bounds) == ([Part(20, 25), Part(10, 20), Part(3, 10)], None)


def test_one_compacted_replica_has_all_compared_by_keys_up_to_the_leaders_newest_end():
    bounds = [WHOLE, WHOLE._replace(is_compacted=True), WHOLE]
    assert compare(equal, bounds, WHOLE._replace(high_watermark=35))[0] == [Part(0, 35, 1, 0)]


def test_the_groups_are_those_of_all_parts_together():
    _, difference = compare(lambda node, part: Digest(2, 9) if (node, part.start) in ((1, 20), (3, 10)) else Digest(1, 10))
    assert str(difference) == "in offsets 10 to 29, node 1 has 19 records and node 2 has 20 records and node 3 has 19 records"


def test_a_difference_that_is_not_repeated_does_not_count():
    totals = iter([1, 1, 2])
    assert compare(lambda _node, _part: Digest(next(totals, 1), 10))[1] is None


@pytest.mark.parametrize("stuck", [1, 3])
def test_a_transaction_that_is_open_on_only_one_replica_is_a_difference(stuck):
    _, difference = compare(equal, [WHOLE._replace(open_from=5) if node == stuck else WHOLE for node in (1, 2, 3)])
    assert f"node {stuck} has missed the end of the transaction at offset 5" in str(difference)


def test_a_marker_that_has_not_arrived_or_a_transaction_before_the_log_is_no_difference():
    behind = Bounds(0, 29, 5, False)
    assert compare(equal, [behind, behind, WHOLE], WHOLE)[1] is None
    stuck, late = WHOLE._replace(open_from=5), WHOLE._replace(start=6)
    assert compare(equal, [stuck, late, late])[1] is None
    assert compare(equal, [stuck, late, WHOLE])[1] is not None, "node 3 has seen both ends of the transaction"


def test_slices_are_divided_until_each_key_is_compared_once():
    comparison, compared = Comparison(1, [1, 2]), []
    bounds = WHOLE._replace(is_compacted=True)
    while not comparison.is_finished:
        part = comparison.next_part({1: bounds, 2: bounds}, bounds, SEGMENTS)
        keys = [key for key in range(100) if key % part.slices == part.slice]
        if len(keys) > 7:
            comparison.on_too_many_keys(part, 20)
        else:
            compared += keys
            comparison.on_digests(part, {1: Digest(), 2: Digest()})
    assert sorted(compared) == list(range(100))


def test_a_difference_stays_until_its_replicas_agree_or_are_removed():
    earlier, agreed = ComparisonRecord(0, difference=DIFFERENCE), ComparisonRecord(1)
    assert ComparisonRecord.decode(earlier.encode()) == earlier
    assert replace(agreed, uncompared={3: "down"}).after(earlier, [1, 2, 3]).difference == DIFFERENCE
    assert replace(agreed, uncompared={2: "down"}).after(earlier, [1, 2]).difference is None
    assert agreed.after(earlier, [1, 2, 3]).difference is None


def test_only_an_unsettled_partition_is_compared_again_after_a_change():
    settled = ComparisonRecord(0, request=5, partition_epoch=1)
    partial = replace(settled, uncompared={3: "down"})
    assert settled.is_due(request=6, partition_epoch=1, isr=[1, 2])
    assert not settled.is_due(request=5, partition_epoch=2, isr=[1, 2, 3])
    assert not partial.is_due(request=5, partition_epoch=2, isr=[1, 2])
    assert partial.is_due(request=5, partition_epoch=2, isr=[1, 2, 3])
    assert [record.is_old(100, interval_ms=1400, isr=[1, 2, 3]) for record in (settled, partial)] == [False, True]
    assert not settled.is_old(10**12, interval_ms=0, isr=[1])


def test_an_abandoned_transaction_before_the_log_is_a_difference():
    late = WHOLE._replace(start=10)
    assert "node 1 has missed the end" in str(compare(equal, [late._replace(open_from=5, is_abandoned=True), late, late])[1])


def test_a_leader_whose_open_transaction_hides_all_records_does_not_agree():
    comparison, late = Comparison(1, [1, 2]), WHOLE._replace(start=10)
    assert comparison.next_part({1: late._replace(open_from=5), 2: late}, late._replace(open_from=5), SEGMENTS) is None
    assert comparison.uncompared.keys() == {1, 2}


def test_another_leader_continues_a_comparison_without_those_that_it_has_left_out():
    bounds = dict.fromkeys((1, 2), WHOLE)
    first = Comparison(1, [1, 2, 3])
    first.leave_out(3, "it is not in sync")
    first.on_digests(first.next_part(bounds, WHOLE, SEGMENTS), {1: Digest(), 2: Digest()})
    stored = ComparisonRecord.decode(ComparisonRecord(0, progress=first.progress(request=7)).encode())
    second = Comparison(2, [1, 2, 3], stored.progress_for(7))
    assert (second.nodes, second.next_part(bounds, WHOLE, SEGMENTS)) == ([1, 2], Part(10, 20))
    assert stored.progress_for(8) is None
