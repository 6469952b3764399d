"""Tests of the slow node detector, with replicas that fsync each record a given number of ticks late."""

from math import inf
from types import SimpleNamespace

import pytest

from quorumlog.metadata.image import Evidence, Symptom
from quorumlog.node.replication.node_health.slow_node_detector import (
    BUSY_BYTES_PER_S,
    OVERLOAD_TICKS,
    SAMPLES_MAX,
    SlowNodeDetector,
)
from quorumlog.partitions.partition import ReplicaRole

TICK_S = 0.05


class SlowNodeHarness:
    """A slow node detector on node 1, for which this class acts as a fake partition led by that node."""

    def __init__(self, isr=(1, 2, 3), on_trial=()):
        self.role, self.leader_epoch, self.log_end_offset = ReplicaRole.LEADER, 0, 0
        self.replicas, self.isr = (1, 2, 3), isr
        self.flushed = dict.fromkeys(self.replicas, 0)
        self.replica = SimpleNamespace(
            majority=2, replicas_with=lambda offset: [n for n, at in self.flushed.items() if at >= offset]
        )
        self.delays = SlowNodeDetector(1, tick_s=TICK_S, is_measured_outside_isr=lambda _, node: node in on_trial)

    @property
    def high_watermark(self):
        return min(self.flushed[node] for node in self.isr)

    def run(self, ticks, lags=(0, 0, 0), *, writes=True, bytes_per_s=0, took_s=TICK_S, waited_s=0.0, led_count=1):
        """Simulate `ticks` ticks with the given replica lags, and return the nodes reported as slow in each."""
        slow_nodes = []
        for _ in range(ticks):
            self.log_end_offset += writes
            self.flushed = {
                n: max(self.flushed[n], self.log_end_offset - lag) for n, lag in zip(self.replicas, lags, strict=True)
            }
            sent = dict.fromkeys((2, 3), bytes_per_s * took_s) if bytes_per_s else {}
            self.last = self.delays.on_tick([self] if writes else [], sent, took_s=took_s, waited_s=waited_s, led_count=led_count)
            slow_nodes.append(list(self.last))
        return slow_nodes


def test_a_follower_that_stops_is_slow_after_six_ticks_even_if_nothing_more_is_written():
    harness = SlowNodeHarness()
    assert harness.run(1, (0, 0, inf)) + harness.run(5, (0, 0, inf), writes=False) == 5 * [[]] + [[3]]
    assert harness.last == {3: Evidence(1, Symptom.ACKNOWLEDGMENTS, 250, 50)}


def test_a_leader_reports_its_own_slow_disk():
    harness = SlowNodeHarness()
    harness.run(10, (5, 0, 0))
    assert harness.last == {1: Evidence(1, Symptom.SYNCS, 200, 50)}


@pytest.mark.parametrize("lags", [(0, 0, 2), (6, 6, 6), (0, 9, 9), (3, 3, 11)])
def test_small_delays_and_those_of_most_nodes_are_not_reported(lags):
    assert not any(SlowNodeHarness().run(100, lags))


def test_short_stalls_are_not_reported():
    harness = SlowNodeHarness()
    for _ in range(20):
        assert not any(harness.run(5, (0, 0, inf)) + harness.run(5))


def test_a_follower_at_full_load_is_busy_until_it_accepts_nothing_more():
    harness = SlowNodeHarness()
    assert not any(
        harness.run(6, bytes_per_s=2 * BUSY_BYTES_PER_S) + harness.run(100, (0, 0, 50), bytes_per_s=2 * BUSY_BYTES_PER_S)
    )
    assert harness.run(10, (0, 0, inf), writes=False)[-1] == [3]


def test_outside_the_isr_only_a_node_on_trial_is_measured():
    assert not any(SlowNodeHarness(isr=(1, 2)).run(20, (0, 0, 9)))
    assert SlowNodeHarness(isr=(1, 2), on_trial=(3,)).run(20, (0, 0, 9), bytes_per_s=2 * BUSY_BYTES_PER_S)[-1] == [3]


def test_a_leader_reports_itself_after_two_pauses_but_not_after_one():
    harness = SlowNodeHarness()
    assert not any(harness.run(1, (0, 0, 1), took_s=5.0) + harness.run(30) + harness.run(1, took_s=0.8) + harness.run(2))
    harness.run(1, took_s=0.8)
    assert harness.last == {1: Evidence(1, Symptom.PAUSES, 800, 0)}


def test_thousands_of_partitions_need_more_evidence():
    harness = SlowNodeHarness()
    assert not any(harness.run(5, took_s=0.8, led_count=3_000) + harness.run(40, (0, 0, 9), led_count=3_000))
    assert harness.run(10, (0, 0, 9), led_count=3_000)[-1] == [3]


def test_a_leader_whose_ticks_run_late_reports_no_follower():
    harness = SlowNodeHarness()
    for _ in range(20):
        assert not any(harness.run(2, (0, 0, 9)) + harness.run(1, (0, 0, 9), took_s=0.3))


def test_a_leader_that_waits_for_a_cpu_allows_longer_delays_and_still_finds_a_sick_node():
    """A leader that waits for a CPU 75% of the time counts a replica as late after 8 ticks, and slow after 16 more."""
    harness, overload = SlowNodeHarness(), {"took_s": 0.0625, "waited_s": 0.046875}
    assert not any(harness.run(100, (0, 0, 8), **overload) + harness.run(1, **overload))
    assert harness.run(24, (0, 0, inf), **overload) == 23 * [[]] + [[3]]


def test_an_overload_counts_from_its_first_ticks():
    harness = SlowNodeHarness()
    assert not any(harness.run(100) + harness.run(12, (0, 0, inf), took_s=0.07, waited_s=0.055))


def test_the_usual_limits_return_after_an_overload():
    harness = SlowNodeHarness()
    harness.run(100, waited_s=TICK_S)
    harness.run(OVERLOAD_TICKS)
    assert harness.run(6, (0, 0, inf)) == 5 * [[]] + [[3]]


def test_waits_for_a_cpu_are_distinguished_from_other_pauses():
    harness = SlowNodeHarness()
    assert harness.run(3, took_s=0.8, waited_s=0.7) == [[], [1], [1]] and not harness.delays.pauses_with_cpu
    assert harness.run(1, took_s=0.8) == [[1]] and not harness.delays.pauses_with_cpu
    assert harness.run(1, took_s=0.8) == [[1]] and harness.delays.pauses_with_cpu


def test_rare_delays_do_not_add_up_while_all_nodes_are_slow():
    harness = SlowNodeHarness()
    for _ in range(20):
        assert not any(harness.run(20, (1, 1, 3)) + harness.run(3, (1, 1, inf)))


def test_samples_are_bounded_and_end_with_the_epoch():
    harness = SlowNodeHarness()
    harness.run(2 * SAMPLES_MAX, (0, 0, inf))
    assert len(harness.delays._samples) == SAMPLES_MAX
    harness.leader_epoch += 1
    assert harness.run(1, (0, 0, inf), writes=False) == [[]] and harness.delays.is_at_rest
