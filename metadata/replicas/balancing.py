"""The balancer of the active controller: a few steps of a plan (`balance.py`) at a time, until the nodes are even.

A round begins if the nodes differ by more than a threshold, or if an administrator requests it. It ends at a smaller threshold.
The cluster-wide broker settings record that a round is in progress and which moves it began, so a new controller continues it.

The loads are only in memory. A new controller waits until every node has reported its partitions.

Planning takes long in a large cluster, so it is spread over many decisions. A round keeps its plan, and takes the next step of it
when a move ends. The plan is dropped when the nodes, the settings or the health of a partition change, and when it is old.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from enum import Enum, auto
from functools import partial
from itertools import chain

from quorumlog.host.pausable import Pausable

from ..configs.balance import DATA_ENABLE, RUN, BalanceConfig, balance_config, progress_records
from ..configs.maintenance import decommissioned_nodes, drained_nodes
from ..draft import ControllerConfig, Draft
from ..elections import change_between
from ..image import Image, PartitionState
from ..records import PartitionChange, Record
from ..requests import Done
from .balance import TRAFFIC, Planner, obstacle_in
from .loads import Loads
from .reassignment import cancel, move
from .requests import DescribeBalanceReply, PlannedMove, ReportLoads

ROUND_KEYS = frozenset((DATA_ENABLE, RUN))
END_FRACTION = 0.25  # of the threshold: a round ends there
EFFORT_MAX = 300_000  # of the search for one description; see `Planner.effort`
SHOWN_MAX = 1_000  # moves in one description
PLAN_AGE_MAX_S = 60.0  # then the loads are read again
EFFORT_PER_PAUSE = 50_000  # a search that has found nothing with this effort doubles the pause before the next one

Description = Pausable[DescribeBalanceReply]


class Progress(Enum):
    """The state of a balancing round after one decision."""

    OFF = auto()
    IDLE = auto()  # the nodes are even, or balancing must wait
    MOVING = auto()  # replicas are being copied, or leaders have just changed
    PLANNING = auto()  # the decision has reached its limit of work


class _Plan:
    """A planner that lives for many decisions, and the facts that its moves depend on."""

    def __init__(self, planner: Planner, image: Image, config: BalanceConfig, *, is_running: bool) -> None:
        self.planner = planner
        self.basis = _basis(image, config)
        self.step_count = 0
        self.is_done = False
        first_threshold = None if is_running else config.threshold
        self._steps = chain(planner.read(), planner.steps(config.threshold * END_FRACTION, first_threshold=first_threshold))

    def next_steps(self, config: ControllerConfig) -> Iterator[PlannedMove]:
        """Yield the next moves, until the plan is done or the work of one decision is used up."""
        effort_max = self.planner.effort + _effort_at_once_max(config)
        for step in self._steps:
            if self.planner.obstacle:
                break
            if step is not None:
                self.step_count += 1
                yield step
            if self.planner.effort >= effort_max:
                return
        self.is_done = True


def _basis(image: Image, config: BalanceConfig) -> object:
    """Return the nodes and settings that a plan is made for. It is outdated if they change."""
    return image.brokers, image.links, drained_nodes(image), decommissioned_nodes(image), config.weights, config.threshold


def _effort_at_once_max(config: ControllerConfig) -> int:
    return config.visits_at_once_max // 2  # planning takes longer for a partition than a search


class Balancer:
    """The part of the controller that collects load reports, and moves replicas and leaders until the nodes are even."""

    def __init__(self) -> None:
        self._loads = Loads()
        self._round: _Plan | None = None
        self._round_planned_at = 0.0
        self._leaders: _Plan | None = None  # while leaders are being spread
        self.pause_factor = 1.0  # for the pause after the last call of `continue_round`: a costly search is repeated less often

    def report(self, draft: Draft, request: ReportLoads) -> Done:
        """Store a broker's report of its partitions' sizes and traffic.

        Raises BROKER_ID_NOT_REGISTERED, STALE_BROKER_EPOCH or INVALID_REQUEST.
        """
        draft.require_broker(request.node_id, request.broker_epoch)
        self._loads.note(request, draft.image)
        return Done()

    def on_decision(self, image: Image, records: Iterable[Record]) -> None:
        """Drop the plans if a decision has left a partition without a leader or with too few replicas in sync."""
        if self._round is None and self._leaders is None:
            return
        for record in records:
            if isinstance(record, PartitionChange):
                topic = image.topic_names.get(record.topic_id, "")
                state = image.partition(topic, record.partition)
                if state is not None and obstacle_in(topic, state, frozenset()):
                    self._round = self._leaders = None
                    return

    def describe(self, image: Image, controller_config: ControllerConfig) -> Description:
        """Compute the balancer's status, the moves that it would make, and the nodes' loads before and after them."""
        config = balance_config(image, controller_config.broker_defaults)
        missing_report = self._missing_report(image)
        planner = Planner(image, self._loads.of_partition, config.weights)
        at_once_max = _effort_at_once_max(controller_config)
        pause_at = at_once_max
        for _ in planner.read():
            if planner.effort >= pause_at:
                pause_at = planner.effort + at_once_max
                yield
        before = planner.loads()
        waits_for = _absent_node(image) or planner.obstacle or missing_report
        effort_max = planner.effort + EFFORT_MAX
        moves = []
        is_complete = True
        for step in () if waits_for else planner.steps(config.threshold * END_FRACTION):
            if step is not None:
                moves.append(step)
            if len(moves) == SHOWN_MAX or planner.effort > effort_max:
                is_complete = False
                break
            if planner.effort >= pause_at:
                pause_at = planner.effort + at_once_max
                yield
        return DescribeBalanceReply(
            is_continuous=config.moves_data,
            is_running=config.is_running,
            waits_for=waits_for,
            moving=tuple(entry for entry in config.moving if _is_moving(image, entry)),
            before=before,
            after=planner.loads(),
            moves=tuple(moves),
            is_complete=is_complete,
        )

    def _missing_report(self, image: Image) -> str:
        """Return a sentence about the first node whose loads are unknown, or an empty string."""
        silent = [node for node in sorted(image.brokers) if node not in self._loads.reports]
        return f"node {silent[0]} has not reported the sizes of its partitions yet" if silent else ""

    # --- moving replicas

    def continue_round(self, draft: Draft, now: float) -> Progress:
        """Start the next moves of a balancing round, and end the round if the nodes are even."""
        config = balance_config(draft.image, draft.config.broker_defaults)
        plan = self._round
        self._round = None
        self.pause_factor = 1.0
        if not (config.moves_data or config.is_running):
            return Progress.OFF
        moving = [entry for entry in config.moving if _is_moving(draft.image, entry)]
        if _absent_node(draft.image) or self._missing_report(draft.image):
            return Progress.MOVING if moving else Progress.IDLE
        if plan is None and len(moving) >= config.moves_max:
            return Progress.MOVING
        if plan is None or plan.basis != _basis(draft.image, config) or (plan.step_count and self._is_old(now)):
            planner = Planner(draft.image, self._loads.of_partition, config.weights, is_preview=False)
            plan = _Plan(planner, draft.image, config, is_running=config.is_running)
            self._round_planned_at = now
        is_outdated = False
        for step in plan.next_steps(draft.config) if len(moving) < config.moves_max else ():
            is_outdated = not _fits(draft.image, step)
            if not is_outdated:
                moving += _taken(draft, step)
            if is_outdated or len(moving) >= config.moves_max or len(draft.records) >= draft.config.leader_moves_max:
                break
        if not (plan.is_done or is_outdated):
            self._round = plan
        if plan.is_done:
            self.pause_factor += plan.planner.effort / EFFORT_PER_PAUSE
        if plan.planner.obstacle:
            return Progress.MOVING if moving else Progress.IDLE
        has_more = bool(moving or plan.step_count or not plan.is_done)  # only a new plan shows that nothing is left
        is_running = has_more and (config.is_running or plan.step_count > 0)
        is_paced = len(moving) >= config.moves_max or len(draft.records) >= draft.config.leader_moves_max
        for record in progress_records(draft.image, is_running=is_running, moving=moving):
            draft.add(record)
        if not has_more:
            return Progress.IDLE
        return Progress.MOVING if plan.is_done or is_paced else Progress.PLANNING

    def _is_old(self, now: float) -> bool:
        return now - self._round_planned_at > PLAN_AGE_MAX_S

    # --- leaders

    @property
    def is_spreading_leaders(self) -> bool:
        """Whether `spread_leaders` has stopped at its limit of work, and should be called again at once."""
        return self._leaders is not None

    def spread_leaders(self, draft: Draft) -> None:
        """Even out leadership by making other in-sync replicas the preferred and actual leaders. No data is copied."""
        config = balance_config(draft.image, draft.config.broker_defaults)
        plan = self._leaders
        self._leaders = None
        if not config.spreads_leaders or _absent_node(draft.image):
            return
        if plan is None or plan.basis != _basis(draft.image, config):
            weights = list(config.weights)
            if self._missing_report(draft.image):
                weights[TRAFFIC] = 0.0  # not known yet
            planner = Planner(draft.image, self._loads.of_partition, weights, moves_replicas=False)
            plan = _Plan(planner, draft.image, config, is_running=False)
        for step in plan.next_steps(draft.config):
            if not _fits(draft.image, step):
                return
            _taken(draft, step)
            if plan.step_count >= draft.config.leader_moves_max:
                return
        if not plan.is_done:
            self._leaders = plan


def _absent_node(image: Image) -> str:
    """Return a sentence about the first node that is down or stopping, or an empty string. No replica should move then."""
    for node, broker in sorted(image.brokers.items()):
        if broker.fenced or broker.in_shutdown:
            return f"node {node} is {'stopping' if broker.in_shutdown else 'down'}"
    return ""


def _fits(image: Image, step: PlannedMove) -> bool:
    """Return whether the partition of a step is still as it was planned: it can have been moved or deleted since."""
    state = image.partition(step.topic, step.partition)
    if state is None or state.is_moving or state.replicas != step.replicas:
        return False
    return not obstacle_in(step.topic, state, frozenset())


def _taken(draft: Draft, step: PlannedMove) -> Sequence[str]:
    """Start a planned move. Return its entry `topic-partition:node` if it copies a replica, and no entry otherwise."""
    state = draft.image.partition(step.topic, step.partition)
    assert state is not None and state.replicas == step.replicas, (state, step)
    if set(step.target) == set(step.replicas):
        change = change_between(state, replace(state, replicas=step.target, leader=step.target[0]))
        assert change is not None, step
        draft.add(change)
        return ()
    move(draft, step.topic, state, step.target)
    (added,) = set(step.target) - set(step.replicas)
    return (f"{step.topic}-{step.partition}:{added}",)


# --- the entries of moves


def _moving_partition(image: Image, entry: str) -> tuple[str, PartitionState] | None:
    """Return the topic and state of the partition in an entry `topic-partition:node`, if it still moves to that node.

    Return None otherwise: the move has ended, or an administrator has replaced it.
    """
    name, _, node = entry.rpartition(":")
    topic, _, partition = name.rpartition("-")
    state = image.partition(topic, int(partition))
    return (topic, state) if state is not None and state.adding == (int(node),) else None


def _is_moving(image: Image, entry: str) -> bool:
    return _moving_partition(image, entry) is not None


def on_changed_round(draft: Draft, before: Image) -> None:
    """Cancel the balancer's moves if an administrator has just ended the round or switched off continuous balancing."""
    old, new = (balance_config(image, draft.config.broker_defaults) for image in (before, draft.image))
    if (old.is_running and not new.is_running) or (old.moves_data and not new.moves_data):
        for topic, state in filter(None, (_moving_partition(draft.image, entry) for entry in old.moving)):
            draft.decide_item(partial(cancel, draft, topic, state))
        for record in progress_records(draft.image, is_running=False, moving=()):
            draft.add(record)
