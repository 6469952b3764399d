"""Handles slow nodes: a node on probation leaves the ISRs that can spare it, so that commits do not wait for it.

    a leader reports a node -> probation -> the node leaves the ISRs in which it is a follower
    reports continue for a session timeout -> it also leaves the ISRs in which it is the leader
    no report for the length of the probation -> leaders may propose it again

A report only makes ISRs smaller, as fencing does, so a wrong one cannot lose a record.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from math import inf

from quorumlog.wire.ids import NodeId

from .draft import Draft
from .elections import change_partitions_up_to_limit, without_isr_member
from .image import Evidence, Image, PartitionState, Symptom
from .records import ProbationRecord
from .requests import BrokerHeartbeat, Done, ReportSlowNode

FIRST_S, LONGEST_S = 1.5, 6.0  # a node that has recovered must be in sync within ten seconds
FORGOTTEN_AFTER_S = 60.0  # after so long without a report, a probation has the first length again


def excluded_nodes(image: Image) -> frozenset[NodeId]:
    """Return the nodes on probation, which should leave the ISRs.

    The set is empty unless they are a minority of the live nodes, because otherwise the whole cluster is slow.
    """
    live = [broker for broker in image.brokers.values() if not broker.fenced]
    slow = frozenset(broker.node_id for broker in live if broker.probation is not None)
    return slow if 2 * len(slow) < len(live) else frozenset()


def can_remove_from_isr(state: PartitionState, isr: Collection[NodeId], node_id: NodeId, min_isr: int) -> bool:
    """Return whether the ISR is large enough without the node, and no reassignment waits for the node.

    The ISR keeps a majority of the replicas, so that it has a member after the failure of any minority.
    """
    others = len(isr) - (node_id in isr)
    return others >= max(min_isr, len(state.original) // 2 + 1) and not (state.is_moving and node_id in state.target)


@dataclass(slots=True)
class _Reports:
    """The times of the first and last report that one node is slow, in its current or most recent probation."""

    first_at: float
    last_at: float
    length_s: float = FIRST_S

    @property
    def ends_at(self) -> float:
        return self.last_at + self.length_s


class Probations:
    """The part of the controller that puts slow nodes on probation, removes them from ISRs, and ends their probation.

    Its times are in memory only, so a new controller starts each probation again.
    """

    def __init__(self, image: Image, now: float) -> None:
        self._reports = {node: _Reports(now, now) for node in _on_probation(image)}
        self._busy_until: dict[NodeId, float] = {}  # until then the node is not put on probation
        self._has_cpu_until: dict[NodeId, float] = {}  # until then the node counts as getting enough CPU
        self.has_more_to_exclude = False  # the last decision reached the limit of changes

    def note_heartbeat(self, heartbeat: BrokerHeartbeat, now: float, *, session_timeout_s: float) -> None:
        """Remember from a heartbeat whether the node is busy copying records, and whether it gets enough CPU.

        A busy node is not put on probation, because the copying may cause its delays.
        """
        if heartbeat.is_busy:
            self._busy_until[heartbeat.node_id] = now + session_timeout_s / 3
        self._has_cpu_until[heartbeat.node_id] = now + session_timeout_s / 2 if heartbeat.has_cpu else now

    def report(self, draft: Draft, request: ReportSlowNode, now: float) -> Done:
        """Start or extend the probation of a node that is reported as slow, unless the report is not credible.

        Raises BROKER_ID_NOT_REGISTERED or STALE_BROKER_EPOCH.
        """
        node_id = request.node_id
        reporter = draft.require_broker(request.evidence.reporter, request.broker_epoch)
        is_credible = reporter.probation is None or reporter.node_id == node_id  # a slow link looks alike from both ends
        if not is_credible or reporter.fenced or not draft.is_active_broker(node_id):
            return Done()
        if request.lacks_cpu and not self._majority_has_cpu(draft.image, node_id, now):
            return Done()
        broker = draft.image.brokers[node_id]
        if broker.probation is None:
            if now >= self._busy_until.get(node_id, now) and not _has_reported_another(draft.image, reporter.node_id, node_id):
                since = now - _paused_s(request.evidence, draft.config.session_timeout_s)
                self._reports[node_id] = _Reports(since, now, self._next_length_s(node_id, now))
                draft.add(ProbationRecord(node_id, broker.broker_epoch, request.evidence))
                self.exclude(draft)
        else:
            led_before = self._may_lead(draft, node_id)
            self._reports[node_id].last_at = now
            if led_before and not self._may_lead(draft, node_id):
                self.exclude(draft)
        return Done()

    def end_expired(self, draft: Draft, now: float) -> None:
        """End the probations of the nodes that have not been reported for long enough.

        If the slow nodes are not a minority, their probations end together. Otherwise the last one would be excluded.
        """
        slow = _on_probation(draft.image)
        expired = [node_id for node_id in slow if now >= self._reports[node_id].ends_at]
        for node_id in slow if expired and not excluded_nodes(draft.image) else expired:
            draft.add(ProbationRecord(node_id, draft.image.brokers[node_id].broker_epoch, None))

    def exclude(self, draft: Draft) -> None:
        """Remove the nodes on probation from the ISRs that can spare them.

        Call it repeatedly, because ISRs grow and partitions are created.
        """
        self.has_more_to_exclude = any(self._exclude_part(draft, node_id) for node_id in sorted(excluded_nodes(draft.image)))

    def next_deadline(self, image: Image) -> float:
        """Return the time at which the next probation expires, or infinity."""
        return min((self._reports[node_id].ends_at for node_id in _on_probation(image)), default=inf)

    def _majority_has_cpu(self, image: Image, starved: NodeId, now: float) -> bool:
        """Return whether a majority of the live nodes is known to get enough CPU.

        If not, they may share an overloaded machine.
        """
        live = [node_id for node_id in image.brokers if image.is_live(node_id)]
        return 2 * sum(node_id != starved and now < self._has_cpu_until.get(node_id, now) for node_id in live) > len(live)

    def _exclude_part(self, draft: Draft, node_id: NodeId) -> bool:
        """Remove one node from the ISRs that can spare it, up to the limit of changes. Return True if some may be left."""

        def leave(topic: str, state: PartitionState) -> PartitionState:
            min_isr = draft.min_isr(topic, state)
            live = [
                member for member in state.isr if draft.is_active_broker(member)
            ]  # a sweep may not have removed the others yet
            return without_isr_member(state, node_id, min_isr) if can_remove_from_isr(state, live, node_id, min_isr) else state

        return change_partitions_up_to_limit(draft, self._isrs_to_leave(draft, node_id), leave)

    def _isrs_to_leave(self, draft: Draft, node_id: NodeId) -> Iterator[tuple[str, PartitionState]]:
        """Yield the partitions whose ISR the slow node should leave. It stays in those that it leads while it may still lead."""
        may_lead = self._may_lead(draft, node_id)
        evidence = draft.image.brokers[node_id].probation
        if may_lead and evidence is not None and evidence.symptom is Symptom.PAUSES:
            return  # the other nodes may share its machine, and be about to report the same
        for topic, state in draft.partitions_on(node_id):
            if node_id in state.isr and not (may_lead and state.leader == node_id):
                yield topic, state

    def _may_lead(self, draft: Draft, node_id: NodeId) -> bool:
        """Return whether a slow node may stay a leader, because its reports span less than a session timeout.

        Clients notice a new leader, so a slow leader gets as much time as a silent one.
        """
        reports = self._reports[node_id]
        return reports.last_at - reports.first_at < draft.config.session_timeout_s

    def _next_length_s(self, node_id: NodeId, now: float) -> float:
        """Return the length of a node's next probation. It doubles, up to a limit, if the node was reported recently."""
        last = self._reports.get(node_id)
        return FIRST_S if last is None or now - last.last_at > FORGOTTEN_AFTER_S else min(2 * last.length_s, LONGEST_S)


def _paused_s(evidence: Evidence, session_timeout_s: float) -> float:
    """Return the seconds by which a probation is backdated for a reported pause, or 0 for other symptoms.

    A node reports a pause only afterwards, and the pause counts like silence. The limit of half a session timeout leaves other
    nodes time to report the same pause.
    """
    return min(evidence.delay_ms / 1000, session_timeout_s / 2) if evidence.symptom is Symptom.PAUSES else 0.0


def _on_probation(image: Image) -> list[NodeId]:
    return sorted(node_id for node_id, broker in image.brokers.items() if broker.probation is not None)


def _has_reported_another(image: Image, reporter: NodeId, node_id: NodeId) -> bool:
    """Return whether the reporter accuses another node while a node that it reported earlier is still on probation.

    If two nodes look slow to the reporter, its own links may be the cause.
    """
    reported_nodes = (
        broker.node_id for broker in image.brokers.values() if broker.probation and broker.probation.reporter == reporter
    )
    return node_id != reporter and any(reported != reporter for reported in reported_nodes)
