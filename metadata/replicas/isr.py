"""The controller's decisions on ISR changes that leaders propose, and on replicas that report damage."""

from dataclasses import replace
from functools import partial
from uuid import UUID

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import BrokerEpoch, NodeId

from ..draft import Draft
from ..elections import change_partition, change_partitions, with_isr, without_disk
from ..full_disks import FullDisks
from ..image import PartitionState
from ..internal_topics import is_internal
from ..records import PartitionChange
from ..requests import AlterIsr, AlterIsrReply, DiskShortage, IsrProposal, IsrResult, ReportDamage, ReportDamageReply
from ..torn_tails import with_repeated_torn_tail, with_torn_tail

UNKNOWN_EPOCH = -1
Accepted = dict[tuple[str, int], tuple[str, PartitionState, frozenset[NodeId]]]


def alter_isr(draft: Draft, request: AlterIsr) -> AlterIsrReply:
    """Check and apply a leader's proposed ISR changes, and return a result for each partition.

    Raises BROKER_ID_NOT_REGISTERED or STALE_BROKER_EPOCH.
    """
    draft.require_broker(request.node_id, request.broker_epoch)
    accepted: Accepted = {}
    refusals = [
        draft.decide_item(partial(_accept, draft, request.node_id, proposal, accepted)) for proposal in request.partitions
    ]
    by_isr: dict[frozenset[NodeId], list[tuple[str, PartitionState]]] = {}
    for topic, state, isr in accepted.values():
        if isr == frozenset(state.isr):  # the leader withdraws its earlier proposals, which name the present partition epoch
            draft.add(PartitionChange(state.topic_id, state.partition, state.partition_epoch + 1))
        else:
            by_isr.setdefault(isr, []).append((topic, state))
    for isr, partitions in by_isr.items():  # a node that returns joins thousands of equal sets
        change_partitions(draft, partitions, partial(_with_members, draft, isr))
    return AlterIsrReply(tuple(_result(draft, *pair) for pair in zip(request.partitions, refusals, strict=True)))


def _accept(draft: Draft, node_id: NodeId, proposal: IsrProposal, accepted: Accepted) -> None:
    """Validate one proposed ISR and add it to `accepted`. Raises ClusterError to refuse it."""
    topic, state = _find(draft, proposal.topic_id, proposal.partition)
    where = f"{topic}-{proposal.partition}"
    if (topic, proposal.partition) in accepted:
        raise ClusterError(ErrorCode.invalid_update_version, f"{where}: the request changes this partition twice")
    _check_epochs(where, node_id, proposal, state)
    _check_members(draft, where, proposal, state)
    accepted[topic, proposal.partition] = topic, state, frozenset(proposal.new_isr)


def _with_members(draft: Draft, isr: frozenset[NodeId], topic: str, state: PartitionState) -> PartitionState:
    return with_isr(state, set(isr), draft.min_isr(topic, state))


def _result(draft: Draft, proposal: IsrProposal, refusal: ClusterError | None) -> IsrResult:
    if refusal is not None:
        return IsrResult(proposal.topic_id, proposal.partition, refusal.code, refusal.message, None)
    _, state = _find(draft, proposal.topic_id, proposal.partition)
    return IsrResult(proposal.topic_id, proposal.partition, ErrorCode.none, None, state)


def _find(draft: Draft, topic_id: UUID, partition: int) -> tuple[str, PartitionState]:
    """Return the topic name and state of a partition. Raises UNKNOWN_TOPIC_ID or UNKNOWN_TOPIC_OR_PARTITION."""
    topic = draft.image.topic_names.get(topic_id)
    if topic is None:
        raise ClusterError(ErrorCode.unknown_topic_id, f"there is no topic with id {topic_id}")
    state = draft.image.partition(topic, partition)
    if state is None:
        raise ClusterError(ErrorCode.unknown_topic_or_partition, f"there is no partition {topic}-{partition}")
    return topic, state


def _check_epochs(where: str, node_id: NodeId, proposal: IsrProposal, state: PartitionState) -> None:
    """Raise ClusterError unless the proposal comes from the current leader, in the current leader and partition epochs."""
    proposed = proposal.leader_epoch
    current = state.leader_epoch
    if proposed != current:
        code = ErrorCode.fenced_leader_epoch if proposed < current else ErrorCode.unknown_leader_epoch
        raise ClusterError(code, f"{where}: proposed in leader epoch {proposed}, but the current one is {current}")
    if state.leader != node_id:
        raise ClusterError(ErrorCode.not_leader_or_follower, f"{where} is led by {state.leader}, not by {node_id}")
    if proposal.partition_epoch != state.partition_epoch:
        raise ClusterError(
            ErrorCode.invalid_update_version,
            f"{where}: proposed on partition epoch {proposal.partition_epoch}, but the current one is {state.partition_epoch}",
        )


def _check_members(draft: Draft, where: str, proposal: IsrProposal, state: PartitionState) -> None:
    members = set(proposal.new_isr)
    if len(members) != len(proposal.new_isr) or not members <= set(state.replicas) or state.leader not in members:
        raise ClusterError(
            ErrorCode.invalid_request,
            f"{where}: ISR {list(proposal.new_isr)} is invalid; allowed are the leader {state.leader} and others of "
            f"{list(state.replicas)}, each once",
        )
    epochs = proposal.broker_epochs or (UNKNOWN_EPOCH,) * len(proposal.new_isr)
    if len(epochs) != len(proposal.new_isr):
        raise ClusterError(
            ErrorCode.invalid_request, f"{where}: {len(epochs)} broker epochs for {len(proposal.new_isr)} in-sync replicas"
        )
    for member, epoch in zip(proposal.new_isr, epochs, strict=True):
        if member not in state.isr:
            _check_new_member(draft, where, member, epoch)


def _check_new_member(draft: Draft, where: str, member: NodeId, epoch: BrokerEpoch) -> None:
    """Raise INELIGIBLE_REPLICA if a replica that joins the ISR is not live, or has registered again since (KIP-903)."""
    if not draft.is_active_broker(member):
        raise ClusterError(ErrorCode.ineligible_replica, f"{where}: replica {member} is fenced or shutting down")
    current_epoch = draft.image.brokers[member].broker_epoch
    if epoch not in (UNKNOWN_EPOCH, current_epoch):
        raise ClusterError(
            ErrorCode.ineligible_replica,
            f"{where}: replica {member} was in sync in broker epoch {epoch} and has registered anew since, with {current_epoch}",
        )


def replace_full_leader(draft: Draft, request: ReportDamage, disks: FullDisks) -> ReportDamageReply:
    """Let the member of the ISR with the most room lead, if it could take more than the present leader, which leaves the ISR.

    Otherwise nothing changes. Nodes that are equally full would pass the partition around without end, and a coordinator that is
    loaded again and again never expels a dead member. Raises what `report_damage` raises.
    """
    node_id = request.node_id
    draft.require_broker(node_id, request.broker_epoch)
    topic, state = _find(draft, request.topic_id, request.partition)
    # The leader's last heartbeat may be older than its shortage. For records of users, each shortage is as bad as the others.
    own = max(disks.shortage_of(node_id), DiskShortage.BELOW_RESERVE) if is_internal(topic) else DiskShortage.BELOW_RESERVE
    able = [node for node in state.replicas if node in state.isr and draft.is_active_broker(node) and not draft.is_drained(node)]
    better = [node for node in able if node != node_id and disks.shortage_of(node) < own]
    is_replaced = state.leader == node_id and bool(better)
    if is_replaced:
        successor = min(better, key=disks.shortage_of)
        change_partition(draft, topic, state, replace(without_disk(state, node_id), leader=successor), excluded_node=node_id)
    return ReportDamageReply(excluded=is_replaced, state=_find(draft, request.topic_id, request.partition)[1])


def report_damage(draft: Draft, request: ReportDamage) -> ReportDamageReply:
    """Remove a replica that reports damage from the ISR and the ELR, unless it is their only member.

    A replica that reports only a torn tail is removed once another replica leads or has a better log (`torn_tails.py`).

    Raises BROKER_ID_NOT_REGISTERED, STALE_BROKER_EPOCH, UNKNOWN_TOPIC_ID, UNKNOWN_TOPIC_OR_PARTITION or, from a broker that
    holds no replica, INVALID_REQUEST.
    """
    node_id = request.node_id
    draft.require_broker(node_id, request.broker_epoch)
    topic, state = _find(draft, request.topic_id, request.partition)
    if node_id not in state.replicas:
        raise ClusterError(
            ErrorCode.invalid_request, f"{topic}-{request.partition} has its replicas on {list(state.replicas)}, not on {node_id}"
        )
    complete = {*state.isr, *state.elr}
    if request.torn_tail is not None:
        torn_tail = replace(request.torn_tail, node_id=node_id)
        has_waited = torn_tail in state.torn_tails
        reported = with_repeated_torn_tail(state, torn_tail) if has_waited else with_torn_tail(state, torn_tail)
        change_partition(draft, topic, state, reported)
        after = _find(draft, state.topic_id, state.partition)[1]
        return ReportDamageReply(excluded=node_id not in (*after.isr, *after.elr), state=after)
    if complete != {node_id}:
        change_partition(draft, topic, state, without_disk(state, node_id), excluded_node=node_id)
    return ReportDamageReply(excluded=complete != {node_id}, state=_find(draft, request.topic_id, request.partition)[1])
