"""Complete replicas that may have lost the end of their logs.

After a power failure the last bytes of a log may not be valid. Either they were never synced and never acknowledged, or they were
synced and acknowledged, and the disk has damaged them since. The replica cannot distinguish the two. It reports where the valid
part of its log ends, before its broker is unfenced. From then on:

- it is not elected while another complete replica, without a torn tail, may come back;
- when such a replica leads, the one in doubt is no longer complete, and fetches the end of the log from the leader;
- when all complete replicas are in doubt, the one with the longest log in the newest leader epoch has everything that was
  committed, unless all of their disks are damaged. It alone stays complete, and leads.
"""

from dataclasses import replace

from quorumlog.wire.ids import NodeId

from .image import NO_LEADER, PartitionState, TornTail


def with_torn_tail(state: PartitionState, torn_tail: TornTail) -> PartitionState:
    """The replica reports a torn tail, perhaps once more."""
    others = [held for held in state.torn_tails if held.node_id != torn_tail.node_id]
    return replace(state, torn_tails=tuple(sorted((*others, torn_tail), key=lambda held: held.node_id)))


def has_torn_tail(state: PartitionState, node_id: NodeId) -> bool:
    return any(torn_tail.node_id == node_id for torn_tail in state.torn_tails)


def judged(state: PartitionState) -> PartitionState:
    """Decide which replica has everything if all complete ones are in doubt; for use before an election."""
    state = _about_complete(state)
    if not state.torn_tails or len(state.torn_tails) < len(state.isr) + len(state.elr):
        return state
    best = max(state.torn_tails, key=lambda torn_tail: (torn_tail.last_epoch, torn_tail.end_offset, -torn_tail.node_id))
    return replace(state, isr=(), elr=(best.node_id,), torn_tails=())


def resolved(state: PartitionState) -> PartitionState:
    """If a replica leads, those in doubt are no longer complete; for use after an election."""
    state = _about_complete(state)
    if not state.torn_tails or state.leader == NO_LEADER:
        return state
    doubtful = {torn_tail.node_id for torn_tail in state.torn_tails} - {state.leader}
    return replace(
        state,
        isr=tuple(node for node in state.isr if node not in doubtful),
        elr=tuple(node for node in state.elr if node not in doubtful),
        torn_tails=(),
    )


def _about_complete(state: PartitionState) -> PartitionState:
    """Drop the torn tails of replicas that are no longer complete."""
    if not state.torn_tails:
        return state
    return replace(
        state, torn_tails=tuple(torn_tail for torn_tail in state.torn_tails if torn_tail.node_id in (*state.isr, *state.elr))
    )
