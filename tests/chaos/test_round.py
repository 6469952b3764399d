"""Tests of a chaos round: what counts as a failure, what it heals, and when it stops injecting faults."""

import random
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Self

import pytest

from quorumlog.chaos.load.ledger import Marks, Waits
from tests.chaos import round as chaos_round
from tests.chaos.faults import Fault, FaultImpact
from tests.chaos.faults.damage import DamagedStore
from tests.chaos.faults.sickness import SlowDisk
from tests.chaos.round import FAILOVER_S, SICK_S, WAITS_S, WARM_UP_S, Round, RoundLog
from tests.chaos.schedule import ScheduledFault
from tests.chaos.screen import Screen
from tests.chaos.stage import ClusterMisbehaved, FaultContext, PartitionLeader, Role, Victim
from tests.chaos.targets import TargetError
from tests.chaos.workloads import Counts, WorkloadError


@dataclass
class FakeTarget:
    """A fake chaos target that only tracks which of its three nodes are running or paused."""

    name = "fake"
    nodes = (1, 2, 3)
    bootstrap = ""
    links: Any = None
    running: set[int] = field(default_factory=lambda: {1, 2, 3})
    paused: set[int] = field(default_factory=set)

    def is_running(self, node: int) -> bool:
        return node in self.running

    def resume(self, node: int) -> None:
        self.paused.discard(node)

    def start_node(self, node: int, *, wait: bool = True) -> None:
        self.running.add(node)

    def wait_ready(self, _timeout_s: float) -> None:
        return

    def delay(self, node: int, **delays_s: float) -> None:
        return

    def log_tails(self) -> dict[int, str]:
        return dict.fromkeys(self.nodes, "its last words")


class FixedMetadataContext(FaultContext):
    """A `FaultContext` with made-up metadata, in which each of three nodes leads one partition."""

    behind = False

    def places(self) -> list[PartitionLeader]:
        in_sync = (1, 2) if self.behind else tuple(node for node in (1, 2, 3) if node not in self.lost)
        return [PartitionLeader("orders", node - 1, node, (1, 2, 3), in_sync) for node in (1, 2, 3)]

    def wait_in_sync(self, timeout_s: float) -> float:
        if self.behind:
            raise ClusterMisbehaved("not in sync")
        return 0.25


class FakeWork:
    """A fake workload whose acknowledgment times and latencies are set by the test."""

    def __init__(self) -> None:
        self.started, self.counts, self.acks, self.reads = 0.0, Counts(), Marks(), Marks()
        self.waits = Waits()
        self.is_finished = False
        self.failure: Exception | None = None

    def finish(self, _timeout_s: float) -> None:
        self.is_finished = True
        if self.failure:
            raise self.failure


@dataclass
class ScriptedFault(Fault):
    """A fault that calls a function of the test when it begins (`deed`), and another when it ends (`undo`)."""

    name = "deed"
    deed: Callable[[], object] = lambda: None
    undo: Callable[[], object] = lambda: None
    victims: tuple[int, ...] = (1,)

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(hold_s=0.0)

    def begin(self, stage: FaultContext) -> FaultImpact:
        self.deed()
        return FaultImpact(self.victims)

    def end(self, stage: FaultContext) -> None:
        self.undo()


class RoundHarness:
    """A harness that runs a chaos round on a fake target, with a fake clock that advances only in `sleep`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = 0.0
        self.target, self.work = FakeTarget(), FakeWork()
        self.stage = FixedMetadataContext(self.target)  # type: ignore[arg-type]
        monkeypatch.setattr(chaos_round, "time", self)

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds

    def play(self, *faults: Fault, settles: bool = True) -> RoundLog:
        plan = [ScheduledFault(fault, pause_s=1.0, settles=settles) for fault in faults]
        return Round(self.stage, self.work, Screen(60)).play(plan, 60)  # type: ignore[arg-type]

    def acknowledge(self, key: str, *, until: float) -> Callable[[], None]:
        """Return a function that records ten acknowledgments per second for the partition, from time 0 to `until`."""

        def pass_time() -> None:
            for tenth in range(int(until * 10)):
                self.work.acks.add(key, tenth / 10)

        return pass_time


@pytest.fixture
def scene(monkeypatch: pytest.MonkeyPatch) -> RoundHarness:
    return RoundHarness(monkeypatch)


def test_a_round_with_harmless_faults_reports_no_failure(scene: RoundHarness) -> None:
    """A successful round injects its faults in turn, finishes the workload, and reports the time to get back in sync."""
    course = scene.play(ScriptedFault(0.5), ScriptedFault(0.5))
    assert (course.complaints, course.in_sync_s, course.ended_early) == ([], 0.25, "")
    assert [(made.name, made.end - made.begin) for made in course.made] == [("deed", 0.5)] * 2
    assert scene.work.is_finished


def test_no_fault_is_injected_after_the_round_duration(scene: RoundHarness) -> None:
    """A round skips the planned faults that would begin after its duration has passed."""
    assert len(scene.play(*[ScriptedFault(20.0)] * 9).made) == 3


def test_a_node_that_ends_by_itself_is_a_failure(scene: RoundHarness) -> None:
    """An unexpected node exit fails the round with the tail of the node's log, and no further fault is injected."""
    course = scene.play(ScriptedFault(0.0, deed=lambda: scene.target.running.discard(2)), ScriptedFault(0.0))
    assert len(course.complaints) == 1
    assert "node 2 has ended by itself" in course.complaints[0]
    assert "its last words" in course.complaints[0]
    assert course.made == []
    assert scene.work.is_finished


def test_a_node_with_damaged_files_may_stop(scene: RoundHarness, monkeypatch: pytest.MonkeyPatch) -> None:
    """A node that exits because of damaged files stays down, and the round ends early without a failure."""
    monkeypatch.setattr(DamagedStore, "begin", lambda self, stage: FaultImpact((2,), "damaged"))
    monkeypatch.setattr(DamagedStore, "end", lambda self, stage: scene.target.running.discard(2))
    course = scene.play(DamagedStore(0.0, 0, clean=True, cut=True, place=0.5), ScriptedFault(0.0))
    assert course.complaints == []
    assert "node 2" in course.ended_early
    assert scene.stage.lost == {2}
    assert 2 not in scene.target.running
    assert [made.name for made in course.made] == ["damage-store"]


@pytest.mark.parametrize("error", [ClusterMisbehaved("no"), TargetError("no"), OSError("no"), AssertionError("no")])
def test_a_fault_that_fails_ends_the_faults_not_the_round(scene: RoundHarness, error: Exception) -> None:
    """After a fault raises an error, the round still resumes and restarts the nodes, and finishes the workload."""

    def fail() -> None:
        scene.target.running.discard(3)
        scene.target.paused.add(1)
        raise error

    course = scene.play(ScriptedFault(0.0, deed=fail), ScriptedFault(0.0))
    assert course.complaints == ["deed: no"]
    assert scene.target.running == {1, 2, 3}
    assert not scene.target.paused
    assert scene.work.is_finished


def test_replicas_that_stay_behind_are_a_failure(scene: RoundHarness) -> None:
    """A round fails if some replicas are still out of sync at its end."""
    scene.stage.behind = True
    course = scene.play(ScriptedFault(0.0), settles=False)
    assert (course.complaints, course.in_sync_s) == (["not in sync"], None)


def test_a_node_on_probation_is_named_but_must_still_be_in_sync(scene, monkeypatch):
    scene.stage.behind = True
    monkeypatch.setattr(scene.stage, "on_probation", lambda: {3: "late"})
    with pytest.raises(ClusterMisbehaved, match=r"3 partitions are not in sync .*: node 3 is on probation: late"):
        FaultContext.wait_in_sync(scene.stage, -1.0)


def test_work_that_does_not_finish_is_a_failure(scene: RoundHarness) -> None:
    """A round fails if its workload cannot finish, for example because a reader does not reach the log end."""
    scene.work.failure = WorkloadError("behind the end")
    assert scene.play(ScriptedFault(0.0)).complaints == ["behind the end"]


@pytest.mark.parametrize(("silent_s", "is_fine"), [(FAILOVER_S - 1.0, True), (FAILOVER_S + 1.0, False)])
def test_a_fault_on_one_node_must_not_stall_partitions_of_other_leaders(
    scene: RoundHarness, silent_s: float, is_fine: bool
) -> None:
    """A round fails if a fault on one node stalls another node's partition for longer than a failover takes."""
    course = scene.play(ScriptedFault(silent_s, deed=scene.acknowledge("orders-1", until=3.0)))
    assert (course.complaints == []) is is_fine
    silence = course.made[0].others_silence_s
    assert silence == pytest.approx(silent_s + 1.0, abs=0.2)  # the pause after the fault counts


def test_the_coordinator_role_selects_a_leader_of_the_transaction_log(
    scene: RoundHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The coordinator role selects a leader of `__transaction_state`, or the busiest leader if that topic is missing."""
    assert scene.stage.node_of(Victim(Role.COORDINATOR, 5)) == 1
    states = [
        PartitionLeader("__transaction_state", number, leader, (1, 2, 3), (1, 2, 3)) for number, leader in enumerate((3, 2, -1))
    ]
    monkeypatch.setattr(scene.stage, "places", lambda: [PartitionLeader("orders", 0, 1, (1, 2, 3), (1, 2, 3)), *states])
    assert [scene.stage.node_of(Victim(Role.COORDINATOR, number)) for number in (0, 1, 2)] == [3, 2, 3]


def test_partitions_led_by_the_faulty_node_may_stall(scene: RoundHarness) -> None:
    """A stall does not fail the round if the faulty node led the partition, or if the fault affects several nodes."""
    one = scene.play(ScriptedFault(20.0, deed=scene.acknowledge("orders-0", until=3.0)))
    several = scene.play(ScriptedFault(20.0, deed=scene.acknowledge("orders-1", until=3.0), victims=(1, 3)))
    assert one.complaints == several.complaints == []
    assert one.made[0].silence_s > 20
    assert several.made[0].others_silence_s is None


def test_stalls_are_not_checked_while_replicas_lag_after_an_earlier_fault(scene: RoundHarness) -> None:
    """Stalls are not attributed to a fault if some replicas were already out of sync before it."""
    scene.stage.behind = True
    course = scene.play(ScriptedFault(20.0, deed=scene.acknowledge("orders-1", until=3.0)), settles=False)
    assert course.made[0].others_silence_s is None


@pytest.mark.parametrize(
    ("before_s", "later_s", "hold_s", "is_wrong"),
    [(0.02, 0.05, 12, False), (0.02, 0.6, 12, True), (0.02, None, 12, True), (0.3, 0.6, 12, False), (0.02, 0.6, 9, False)],
)
def test_producers_must_stop_waiting_for_a_slow_node(scene: RoundHarness, before_s, later_s, hold_s, is_wrong) -> None:
    """A round fails if sends to any one partition are still slow `SICK_S` seconds after a node became slow.

    The limit rises with the latency before the fault, to allow for a busy machine.
    """
    begin = WARM_UP_S + WAITS_S
    for tenth in range(200):
        at = tenth / 10
        wait_s = before_s if at < begin else 0.6 if at < begin + SICK_S - 1 else later_s
        scene.work.waits.add("orders-0", at, at + before_s)
        if wait_s is not None:
            scene.work.waits.add("orders-1", at, at + wait_s)
    course = scene.play(SlowDisk(hold_s, Victim(Role.RANDOM, 0), delay_s=0.5))
    assert ["still let a send take" in complaint for complaint in course.complaints] == [True] * is_wrong
