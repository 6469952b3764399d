"""Runs one chaos round: injects the planned faults in turn, heals the cluster, and measures the effect on clients."""

import math
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

from confluent_kafka import KafkaException

from tests.chaos.faults import Fault, FaultImpact
from tests.chaos.faults.damage import DamagedFile
from tests.chaos.faults.sickness import SlowNodeFault
from tests.chaos.schedule import ScheduledFault
from tests.chaos.screen import Screen
from tests.chaos.stage import ClusterMisbehaved, FaultContext, PartitionLeader
from tests.chaos.targets import TargetError
from tests.chaos.workloads import Running, WorkloadError

WARM_UP_S = 3.0
READY_TIMEOUT_S = 60.0
IN_SYNC_S = 10.0
FINISH_S = 90.0
FAILOVER_S = 6.0
"""The longest time for which a fault on one node may stall the partitions that other nodes lead."""
SICK_S = 7.0
"""The time after which a slow node must no longer delay producers, even on the partitions that it led."""
WAITS_S = 3.0  # the shortest period whose median is compared

FAILURES = (ClusterMisbehaved, TargetError, WorkloadError, KafkaException, OSError, AssertionError)
"""The exceptions that faults and workloads raise if the cluster misbehaves.

AssertionError comes from clients that never get a response.
"""


@dataclass(frozen=True, slots=True)
class FaultMeasurement:
    """An injected fault and its measured effect on clients, in seconds on the history's clock.

    `silence_s` is the longest time without an acknowledgment on any one partition, from this fault until the next.
    `others_silence_s` is the same for acknowledgments and reads on partitions that no affected node led. `waits_s` holds the
    median send latency before a node became slow, and `SICK_S` later. The last two are None if they cannot be measured.
    """

    name: str
    struck: FaultImpact
    begin: float
    end: float
    in_sync_s: float | None
    silence_s: float
    others_silence_s: float | None
    waits_s: tuple[float, float] | None


@dataclass
class RoundLog:
    """The faults injected so far in a chaos round, and in `complaints` the failures of the cluster or the harness."""

    made: list[FaultMeasurement] = field(default_factory=list)
    complaints: list[str] = field(default_factory=list)
    in_sync_s: float | None = None
    ended_early: str = ""


class Round:
    """A chaos round that injects faults into a cluster under load. The caller owns the target and the workload."""

    def __init__(self, stage: FaultContext, work: Running, screen: Screen) -> None:
        self._stage = stage
        self._work = work
        self._screen = screen
        self._damaged: set[int] = set()
        self.course = RoundLog()

    def play(self, plan: Iterable[ScheduledFault], seconds: float) -> RoundLog:
        """Inject the planned faults for `seconds`, heal the cluster, and let the workload finish.

        Failures are returned in `complaints` instead of being raised.
        """
        ends = self._now() + seconds
        time.sleep(min(WARM_UP_S, seconds / 4))
        for planned in plan:
            if self._now() > ends or self.course.complaints or self.course.ended_early:
                break
            self._attempt(planned)
        self._screen.doing("healing")
        self._record_failure_of(self._heal)
        self._screen.doing("reading everything")
        self._screen.say("the faults are over; the consumers and groups read to the end")
        self._record_failure_of(lambda: self._work.finish(FINISH_S))
        return self.course

    def _attempt(self, planned: ScheduledFault) -> None:
        self._screen.doing(planned.fault.name)
        self._record_failure_of(lambda: self._inject(planned), planned.fault.name)

    def _inject(self, planned: ScheduledFault) -> None:
        if _is_long_slowdown(planned.fault):  # its waits are compared with a time that no earlier fault affects
            self._stage.wait_in_sync(IN_SYNC_S)
            time.sleep(WAITS_S)
        fault, before = planned.fault, self._stage.places()
        begin = self._now()
        struck = fault.begin(self._stage)
        self._screen.say(f"{fault.name}: {struck}")
        struck_at = self._now()
        time.sleep(fault.hold_s)
        fault.end(self._stage)
        if isinstance(fault, DamagedFile):
            self._damaged.update(struck.victims)
        self._wait_ready()
        in_sync_s = self._stage.wait_in_sync(IN_SYNC_S) if planned.settles else None
        end = self._now()
        time.sleep(planned.pause_s)
        others = self._unaffected_partitions(before, struck)
        made = FaultMeasurement(
            *(fault.name, struck, begin, end, in_sync_s),
            silence_s=self._silence([place.key for place in before], begin),
            others_silence_s=self._silence(others, begin, reads=True) if others else None,
            waits_s=self._waits(fault, begin, struck_at) if others else None,
        )
        self.course.made.append(made)
        self._check_latency(made, fault)

    def _wait_ready(self) -> None:
        """Wait until all nodes that are not lost serve clients.

        A node that exits after its files were damaged is marked as lost; any other exit fails the round.
        """
        exited = [node for node in self._stage.living if not self._stage.target.is_running(node)]
        try:
            self._stage.target.wait_ready(READY_TIMEOUT_S)
        except TargetError:
            exited = [node for node in self._stage.living if not self._stage.target.is_running(node)]
            if not exited:
                raise
        for node in exited:
            if node not in self._damaged:
                raise ClusterMisbehaved(f"node {node} has ended by itself:\n{self._stage.target.log_tails()[node]}")
            self._stage.lost.add(node)
            self.course.ended_early = f"node {node} has stopped over its damaged files, and stays down"
            self._screen.say(self.course.ended_early)

    def _heal(self) -> None:
        if self._stage.target.links is not None:
            self._stage.target.links.heal()
        for node in self._stage.living:
            self._stage.target.resume(node)
            if not self._stage.target.is_running(node):
                self._stage.target.start_node(node, wait=False)
        self._wait_ready()
        self.course.in_sync_s = self._stage.wait_in_sync(IN_SYNC_S)

    def _check_latency(self, made: FaultMeasurement, fault: Fault) -> None:
        if made.others_silence_s is not None and made.others_silence_s > FAILOVER_S:
            waited = f"held up what the others lead for {made.others_silence_s:.1f} s"
            self.course.complaints.append(f"{made.name} of {made.struck}, at {made.begin:.1f} s, {waited}")
        if made.waits_s is not None and isinstance(fault, SlowNodeFault):
            before_s, sick_s = made.waits_s
            self._screen.say(f"  a send took {before_s:.2f} s before, and {sick_s:.2f} s with the slow node")
            if sick_s > 2 * before_s + fault.delay_s / 2:  # a busy machine raises both times
                waited = f"still let a send take {sick_s:.2f} s after {SICK_S:g} s, and {before_s:.2f} s before"
                self.course.complaints.append(f"{made.name} of {made.struck}, at {made.begin:.1f} s, {waited}")

    def _waits(self, fault: Fault, begin: float, struck_at: float) -> tuple[float, float] | None:
        if not _is_long_slowdown(fault):
            return None
        median = self._work.waits.slowest_median
        before_s = median(begin - WAITS_S, begin)
        return (before_s, median(struck_at + SICK_S, struck_at + fault.hold_s)) if before_s < math.inf else None

    def _unaffected_partitions(self, before: Sequence[PartitionLeader], struck: FaultImpact) -> list[str]:
        """Return the partitions that must stay available because the fault's single victim did not lead them.

        The list is empty if there are several victims, or if replicas were still out of sync after an earlier fault.
        """
        if len(struck.victims) != 1 or any(len(place.in_sync) < len(place.replicas) for place in before):
            return []
        return [place.key for place in before if place.leader not in struck.victims]

    def _silence(self, keys: Sequence[str], begin: float, *, reads: bool = False) -> float:
        now = self._now()
        marks = [self._work.acks, *([self._work.reads] if reads else ())]
        known = [(mark, key) for mark in marks for key in set(mark.keys()).intersection(keys)]
        return max((mark.silence(key, begin, now) for mark, key in known), default=0.0)

    def _record_failure_of(self, deed: Callable[[], object], what: str = "") -> None:
        try:
            deed()
        except FAILURES as error:
            self.course.complaints.append(f"{what}{': ' if what else ''}{error}")
            self._screen.say(self.course.complaints[-1])

    def _now(self) -> float:
        return time.monotonic() - self._work.started


def _is_long_slowdown(fault: Fault) -> bool:
    return isinstance(fault, SlowNodeFault) and fault.hold_s >= SICK_S + WAITS_S
