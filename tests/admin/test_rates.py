"""What `cluster top` computes from two looks."""

from quorumlog.admin.diagnosis.rates import Snapshot, rates


def test_rates_are_those_of_the_time_between() -> None:
    """The heaviest partition first, no rate for a new one, and none below 0; for groups, the time that they need."""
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
