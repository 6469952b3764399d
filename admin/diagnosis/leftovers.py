"""Finds what the removal of a node has left behind, and what harms only at the next fault: its vote, and its throttle."""

from collections.abc import Iterable

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.errors import partly
from quorumlog.admin.moves import LISTS
from quorumlog.admin.wording import join_limited

from .state import State


def missing_voter_warnings(state: State) -> list[str]:
    """Return a warning for each voter that is no registered node."""
    registered = {node.id for node in state.summary.nodes}
    return [
        f"voter {voter} is not registered, and counts as a failed one; start it, or run `quorumlog quorum remove {voter}`"
        for voter in state.voters
        if voter not in registered
    ]


def throttle_warnings(admin: Admin, state: State, topics: Iterable[str]) -> list[str]:
    """Return a warning if some of these under-replicated topics are throttled although nothing moves. Raises AdminError."""
    if state.moves:
        return []
    described, _ = partly(lambda: admin.configs.describe_all(map(Resource.topic, topics), LISTS))
    throttled = sorted(topic.name for topic, lists in described.items() if any(replicas.value for replicas in lists.values()))
    if not throttled:
        return []
    remedy = "`quorumlog topics reassignments --lift-throttles` removes it"
    return [f"no partition moves, but a throttle slows the replicas of {join_limited(throttled)} that catch up; {remedy}"]
