"""Tests of the rates that `cluster top` computes from two snapshots."""

from quorumlog.admin.diagnosis.rates import Snapshot, rates


def test_rates_are_computed_from_the_difference_between_two_snapshots() -> None:
    """Two snapshots give the write rate of each partition, highest first, and each group's time to catch up.

    A new partition, or one whose end offset went back, gets no rate.
    """
    leaders = {("a", 0): 1, ("b", 0): 2, ("c", 0): 2, ("d", 0): 2}
    before = Snapshot(10.0, {("a", 0): 100, ("b", 0): 50, ("d", 0): 0}, leaders, {"slow": 10, "fast": 100, "done": 5})
    after = Snapshot(
        12.0, {("a", 0): 120, ("b", 0): 40, ("c", 0): 60, ("d", 0): 60}, leaders, {"slow": 30, "fast": 60, "done": 0}
    )
    found = rates(before, after)
    assert [(row.partition, row.records_per_s) for row in found.partitions] == [("d:0", 30.0), ("a:0", 10.0)]
    assert found.records_per_s == 40 and [row.records_per_s for row in found.nodes] == [10.0, 30.0]
    assert [(row.group, row.change_per_s, row.caught_up_in_s) for row in found.groups] == [
        ("fast", -20.0, 3.0),
        ("slow", 10.0, None),
        ("done", -2.5, 0.0),
    ]
