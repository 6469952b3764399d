"""Balancing of replicas and leaders across the nodes: `Admin.balance`.

The controller does the work, and describes it as a setting of all brokers.
"""

import time
from collections.abc import Sequence
from dataclasses import dataclass

from quorumlog.wire.reports import BALANCE

from .configs import ALL_BROKERS, Configs
from .errors import Unsupported
from .json_values import typed
from .moves import Moves
from .observer import SILENT, Observer
from .topics import Topics
from .transport import Transport
from .waiting import STALLED_S, Stalled, Standstill

__all__ = ["Balance", "Load", "Plan", "PlannedMove"]

RUN, CONTINUOUS = "quorumlog.balance.run", "quorumlog.balance.data.enable"
CHECK_S = 2.0  # the controller makes a plan for each answer


@dataclass(frozen=True, slots=True)
class Load:
    """The replicas, leaders, disk usage and traffic of one node.

    `leaders` counts the partitions of which it is the preferred leader.
    """

    node_id: int
    replicas: int
    leaders: int
    disk_bytes: int
    traffic_bytes_per_s: int


@dataclass(frozen=True, slots=True)
class PlannedMove:
    """A reassignment of one partition that the balancer plans.

    Compared with `replicas`, `target` replaces one node by another, or has another preferred leader.
    """

    topic: str
    partition: int
    replicas: Sequence[int]
    target: Sequence[int]
    copied_bytes: int
    reason: str


@dataclass(frozen=True, slots=True)
class Plan:
    """The state of the balancer, the moves that it plans, and the load of each node before and after them.

    `waits_for` says why nothing can move now, or is empty. If `is_complete` is true, no moves are needed beyond `moves`.
    """

    is_continuous: bool
    is_running: bool
    waits_for: str
    moving: Sequence[str]
    before: Sequence[Load]
    after: Sequence[Load]
    moves: Sequence[PlannedMove]
    is_complete: bool


class Balance:
    """Previews, starts and stops the controller's balancing of replicas. Each method raises AdminError."""

    def __init__(self, transport: Transport, topics: Topics, configs: Configs, moves: Moves) -> None:
        self._transport = transport
        self._topics = topics
        self._configs = configs
        self._moves = moves

    def plan(self) -> Plan:
        """Return the moves that the controller is making and would make.

        Raises Unsupported if the cluster has no such balancer.
        """
        report = self._transport.persist(lambda: self._configs.state(ALL_BROKERS, BALANCE.name))
        if report is None:
            raise Unsupported(
                "this cluster does not describe its balance: its nodes are not quorumlog, or older than this command"
            )
        lists = (("before", Load), ("after", Load), ("moves", PlannedMove))
        return typed(Plan, report | {name: [typed(kind, item) for item in report[name]] for name, kind in lists})

    def topics_of(self, plan: Plan) -> list[str]:
        """Return the topics that the plan may move. These are all topics if the plan is incomplete or has to wait."""
        if plan.is_complete and not plan.waits_for:
            return sorted({move.topic for move in plan.moves})
        return list(self._topics.all())

    def start(self, *, continuous: bool = False, validate_only: bool = False) -> None:
        """Start moving replicas until the load is even; with `continuous`, also whenever it is uneven again."""
        changes = dict.fromkeys([RUN, CONTINUOUS] if continuous else [RUN], "true")
        self._configs.alter(ALL_BROKERS, changes, validate_only=validate_only)

    def stop(self, *, validate_only: bool = False) -> None:
        """Turn the balance of replicas off, and cancel its moves in progress."""
        self._configs.alter(ALL_BROKERS, dict.fromkeys([RUN, CONTINUOUS]), validate_only=validate_only)

    def wait(self, planned: int, observer: Observer = SILENT, stalled_s: float | None = STALLED_S) -> None:
        """Wait until the balancer's run has ended.

        `planned` is the number of moves, for the progress report. Raises Stalled if nothing moves for `stalled_s`.
        """
        standstill = Standstill(stalled_s)
        reason = ""
        left = planned
        with observer.progress("balancing", planned) as advance:
            while (plan := self.plan()).is_running:
                if plan.waits_for not in ("", reason):
                    observer.notify(f"waiting: {(reason := plan.waits_for)}")
                copied = [copy.size for copy in self._moves.copies().values()] if plan.moving else []
                if standstill.is_over((plan.moving, copied, [(load.replicas, load.leaders) for load in plan.before])):
                    raise Stalled(
                        f"nothing has moved for {stalled_s:g} s: {plan.waits_for or 'see `quorumlog topics reassignments`'}. "
                        "The controller continues when it can, and a throttle stays. `quorumlog balance stop` ends the balance"
                    )
                advance(step := max(0, left - len(plan.moves) - len(plan.moving)))
                left -= step
                time.sleep(CHECK_S)
