"""Tests that the share group assignor covers every partition, balances the members, and moves few partitions."""

from collections import Counter
from uuid import UUID

from hypothesis import given
from hypothesis import strategies as st

from quorumlog.coordinators.groups.share.assignor import assign

A, B = UUID(int=1).bytes, UUID(int=2).bytes


@given(st.integers(1, 12), st.lists(st.integers(1, 25), min_size=1, max_size=6))
def test_assignments_stay_complete_and_balanced_as_the_group_changes_size(partitions, sizes):
    held = {}
    for size in sizes:
        subscriptions = {f"m{number}": {A} for number in range(size)}
        held = assign(subscriptions, {A: partitions}, held)
        readers, loads = Counter(place for places in held.values() for place in set(places)), [len(one) for one in held.values()]
        assert readers == {(A, index): -(-size // partitions) for index in range(partitions)}
        assert min(loads) >= 1 and max(loads) - min(loads) <= 2


def test_a_new_member_takes_its_share_and_nothing_else_moves():
    before = assign({"a": {A}, "b": {A}}, {A: 6}, {})
    after = assign({"a": {A}, "b": {A}, "c": {A}}, {A: 6}, before)
    assert [len(places) for places in after.values()] == [2, 2, 2]
    assert all(set(after[member]) < set(before[member]) for member in before)
    assert assign({"a": {A}, "b": {A}, "c": {A}}, {A: 6}, after) == after


def test_members_get_only_their_own_topics():
    assigned = assign({"a": {A}, "both": {A, B}, "none": set()}, {A: 2, B: 1}, {"a": [(B, 0)]})
    assert assigned == {"a": [(A, 0)], "both": [(A, 1), (B, 0)], "none": []}
