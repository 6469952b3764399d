"""Gives each partition a leader that its followers reach, and an ISR without the followers that do not.

Only a complete replica becomes the leader, and an ISR only shrinks, as when a node is fenced. A wrong report of a broken link
therefore cannot lose a committed record.
"""

from dataclasses import replace
from functools import partial

from quorumlog.wire.ids import NodeId

from ..draft import Draft
from ..elections import change_partitions_up_to_limit, has_enough_followers, with_elected_leader, with_isr
from ..image import NO_LEADER, PartitionState
from ..torn_tails import has_torn_tail


def lead_around_broken_links(draft: Draft) -> bool:
    """Change the leaders and ISRs that broken links affect, up to the limit of changes. Return True if some may be left."""
    ends = {node for link in draft.image.links.broken for node in (link.source, link.target)}
    affected = ((topic, state) for topic, state in draft.partitions_on(*ends) if state.leader != NO_LEADER)
    return change_partitions_up_to_limit(draft, affected, partial(_around_broken_links, draft))


def _around_broken_links(draft: Draft, topic: str, state: PartitionState) -> PartitionState:
    """Return the state with the best leader, and with only those members in the ISR that can follow it."""
    links = draft.image.links
    min_isr = draft.min_isr(topic, state)
    active = [node for node in state.replicas if draft.is_active_broker(node)]
    if state.leader not in active:
        return state  # its failover comes first

    can_commit = partial(has_enough_followers, draft, topic, state)

    def merit(node: NodeId) -> tuple[bool, ...]:
        can_end_move = state.is_moving and links.can_all_follow(state.target, leader=node)
        return (
            can_commit(node),
            not draft.is_drained(node),
            node not in links.avoided,
            can_end_move,
            node == state.leader,
            node in state.isr,
        )

    # A leader that no follower reaches may have removed them from the ISR already. They are then still complete.
    eligible = () if can_commit(state.leader) else [node for node in state.elr if can_commit(node)]
    candidates = [node for node in active if node in (*state.isr, *eligible) and not has_torn_tail(state, node)]
    leader = max(candidates, key=merit, default=state.leader)
    if leader != state.leader:
        state = with_elected_leader(replace(state, leader=NO_LEADER), (leader,), min_isr, unclean=False)
    followers = {node for node in state.isr if links.can_follow(follower=node, leader=leader)}
    return with_isr(state, followers, min_isr) if can_commit(leader) and len(followers) < len(state.isr) else state
