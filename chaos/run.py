"""The course of a run: start the load, inject and undo faults, read everything again, and compare the replicas."""

import shlex
from collections.abc import Callable
from typing import TextIO

from quorumlog.admin.diagnosis.by_host import grouped_by_host
from quorumlog.admin.nodes import Host
from quorumlog.admin.observer import Advance, Observer
from quorumlog.host.waiting import attempts

from .errors import ChaosError
from .guard import Guard
from .messages import PREFIX, ComparedReplicas
from .plan import Fault, Plan
from .remote import RemoteLoad
from .result import Course, Injected
from .targets.target import CUT

POLL_S = 0.25
WARM_UP_S = 90.0
NOTICE_EVERY_S = 30.0
CLOSING_S = 120.0  # for the clients, after the timeouts of their last writes and reads
COMPARISON_S = 3600.0  # the worker gives up sooner if the nodes read nothing


class Run:
    """One run of a plan. It copies the worker's history to `history`. `is_stopped` says whether the user wants to end it."""

    def __init__(self, plan: Plan, load: RemoteLoad, history: TextIO, observer: Observer, is_stopped: Callable[[], bool]) -> None:
        self._plan = plan
        self._load = load
        self._history = history
        self._observer = observer
        self._is_stopped = is_stopped
        self._course = Course()
        self._advance: Advance = lambda _seconds: None
        self._is_stop_announced = False
        self._second = 0
        self._noticed_at = 0.0
        self._down: set[int] = set()

    def perform(self) -> Course:
        """Perform the run, and return what happened. Raises ChaosError only if the load does not start, before any fault."""
        self._load.start(self._plan.load)
        self._warm_up()
        for step in (self._disturb, self._finish):
            try:
                step()
            except ChaosError as error:
                self._course.gaps.append(str(error))
                self._say(str(error))
            if self._load.is_lost:
                break
        seen = {fault.kind for fault in self._course.injected if fault.is_seen_in(self._course.outages)}
        has_ended_early = self._course.end < self._course.begin + self._plan.duration_s - POLL_S
        self._course.left_out = self._plan.left_out(seen, has_ended_early=has_ended_early)
        return self._course

    def _warm_up(self) -> None:
        self._wait(WARM_UP_S, lambda: not self._status.waiting_for or self._is_stopped())
        if self._is_stopped():
            raise ChaosError("stopped before the first fault")
        if self._status.waiting_for:
            raise ChaosError(
                f"no record of {self._status.waiting_for} arrived within {WARM_UP_S:g} s. Check that all advertised addresses "
                f"can be reached, that the load gets CPU time, and that the user may use the topics, groups and "
                f"transactional ids with the prefix {PREFIX}"
            )
        self._course.begin = self._course.end = self._status.now
        self._say("the load is running" + ("" if self._plan.kinds else ": cause your faults now. Ctrl-C ends the run"))

    def _disturb(self) -> None:
        end = self._status.now + self._plan.duration_s
        try:
            with self._observer.progress("seconds", round(self._plan.duration_s)) as self._advance:
                for fault in self._plan.faults():
                    if not self._wait_calm(fault.calm_s, until=end - fault.seconds):
                        break
                    if self._plan.whole_hosts:  # replicas and votes can have moved since the plan
                        self._plan.require_spare_hosts(self._load.survey())
                    self._inject(fault)
                self._wait(end - self._status.now, self._is_stopped)
        finally:
            self._advance = lambda _seconds: None
            self._course.end = self._status.now
        if self._is_stopped() and self._plan.kinds:
            self._course.gaps.append("the run was interrupted")

    def _wait_calm(self, seconds: float, *, until: float) -> bool:
        """Wait until the cluster has been whole for `seconds`, and return whether a fault may follow. Raises ChaosError.

        The calm begins again after an outage, because a rolling restart stops its next node as soon as the last one is in sync.
        """
        while (begin := self._status.now) + seconds <= until:
            if self._wait(seconds, self._is_stopped):
                break
            was_disturbed = any(outage.is_certain and (outage.end or 0) > begin for outage in self._course.outages)
            if not was_disturbed and not self._problems():
                return not self._is_stopped()
            self._wait_whole()
        return False

    def _inject(self, fault: Fault) -> None:
        """Inject a fault, undo it, and wait until the cluster has recovered. Raises ChaosError if no other fault may follow."""
        assert self._plan.target is not None
        self._say(str(fault))
        stops_cluster = fault.kind != CUT and 2 * len(fault.nodes) >= len(self._plan.cluster.addresses)
        injected = Injected(fault.kind, fault.nodes, self._status.now, self._status.now, stops_cluster, host=fault.host)
        actions = self._plan.target.actions_for(fault.kind, fault.nodes)
        self._course.injected.append(injected)
        guards: list[Guard] = []
        try:
            for node, action in actions.items():
                guards.append(Guard(node, action, self._plan.recovery_s))
            for guard in guards:
                if failure := guard.wait_injected():
                    raise ChaosError(failure)
            self._poll()
            injected.recovery_begin = self._status.now
            self._wait(fault.seconds, self._is_stopped)
            if any(action.undo for action in actions.values()):  # otherwise, the nodes have been restarting in the meantime
                injected.recovery_begin = self._status.now
        finally:
            for guard in guards:
                guard.release()
            self._course.repairs += [repair for guard in guards if (repair := guard.wait_undone())]
            for repair in self._course.repairs:
                self._say(repair)
            for action in actions.values():
                if self._course.repairs and action.undo_name:
                    self._say(f"{action.undo_name} is: {shlex.join(action.undo)}")
            self._poll()
            injected.end = self._status.now
        if self._course.repairs:
            injected.recovery_begin = None
            raise ChaosError(f"'{fault}' could not be undone, so the run ended early")
        try:
            self._wait_whole(is_stoppable=False)
        except ChaosError as error:
            self._course.repairs.append(f"{error}. Start the nodes that are down, and check with {self._plan.health_command}")
            injected.recovery_begin = None
            raise ChaosError(f"no recovery from '{fault}' was seen, so the run ended early") from error
        finally:
            injected.end = self._status.now
        if not injected.is_seen_in(self._course.outages) and not self._is_stopped():
            raise ChaosError(f"'{fault}' had no visible effect there. Check that the target is the cluster under load")

    def _wait_whole(self, *, is_stoppable: bool = True) -> None:
        """Wait until all nodes respond, and all replicas of all topics are in sync. Raises ChaosError."""
        if not self._wait(self._plan.recovery_s, lambda: (is_stoppable and self._is_stopped()) or not self._problems()):
            problems = "; ".join(self._problems())
            if problems:
                raise ChaosError(f"the cluster has not recovered within {self._plan.recovery_s:g} s: {problems}")

    def _problems(self) -> list[str]:
        if self._down:
            return [f"node {node} is down or not in sync" for node in sorted(self._down)]
        try:
            return self._load.survey().problems
        except ChaosError as error:
            return [str(error)]

    def _finish(self) -> None:
        self._say("ending the load, and reading all records again")
        self._load.finish(self._plan.recovery_s)
        self._wait(2 * self._plan.recovery_s + CLOSING_S, lambda: self._status.complaints is not None)
        if self._status.complaints is None:
            raise ChaosError("the clients of the load did not end")
        self._course.gaps += self._status.complaints
        if self._status.is_comparing:
            self._say("comparing the replicas")
        if not self._wait(COMPARISON_S, lambda: not self._status.is_comparing):
            raise ChaosError(f"the replicas were not compared within {COMPARISON_S:g} s")
        self._course.replicas = self._status.replicas or ComparedReplicas(uncompared=["the load has not compared them"])

    def _wait(self, seconds: float, is_done: Callable[[], bool]) -> bool:
        """Follow the load until `is_done`, for at most `seconds`, and return whether it is done."""
        for _ in attempts(seconds, pause_s=POLL_S):
            self._poll()
            if is_done():
                return True
        return False

    def _poll(self) -> None:
        """Fetch the state of the load, save its history, and show what has changed."""
        status = self._status = self._load.status()
        self._history.write(status.history)
        self._history.flush()
        self._course.outages = status.outages
        self._course.leaders = status.leaders
        down = {outage.node for outage in status.outages if outage.end is None}
        changes = [
            f"node {node} is {'not responding or not in sync' if node in down else 'in sync'}"
            for node in sorted(down ^ self._down)
        ]
        for change in grouped_by_host(changes, [Host(name, tuple(nodes)) for name, nodes in self._plan.cluster.hosts.items()]):
            self._say(f"  {change}")
        self._down = down
        if self._is_stopped() and not self._is_stop_announced:
            self._is_stop_announced = True
            self._say("stopping. Another Ctrl-C exits without a result, and cleans up in the background")
        self._advance(int(status.now) - self._second)
        self._second = int(status.now)
        if status.now > self._noticed_at + NOTICE_EVERY_S:
            self._noticed_at = status.now
            self._say(f"{status.counts.acknowledged:,} records acknowledged")

    def _say(self, text: str) -> None:
        self._observer.notify(f"{self._status.now:6.1f} s  {text}")
