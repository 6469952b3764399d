"""Adds or removes nodes until the cluster has exactly those of the pods 1 to `replicas`. Raises AdminError or ChartError."""

import logging
from collections.abc import Collection
from functools import partial

from quorumlog.admin import Admin, evacuation
from quorumlog.admin.configs import ALL_BROKERS
from quorumlog.admin.diagnosis.state import read_state
from quorumlog.admin.nodes import DECOMMISSIONED, NodeGroup
from quorumlog.admin.observer import Observer
from quorumlog.admin.wording import counted, join_limited

from .release import ChartError, nodes_of_pods, position_of
from .waiting import retry_step

OUTAGE_S = 300.0  # a move can take hours, and outlasts a failover

logger = logging.getLogger(__name__)
LOG = Observer(notify=logger.info)


def vacate(admin: Admin, replicas: int, nodes_per_pod: int = 1) -> list[int]:
    """Move all replicas and votes off the nodes that these values leave out, and return their ids. A refusal changes nothing."""
    state = read_state(admin)
    staying = set(nodes_of_pods(replicas, nodes_per_pod))
    leaving = [node.id for node in state.summary.nodes if node.id not in staying]
    # The controller counts only nodes, and would put two replicas into one pod.
    loses_pods = any(position_of(node) == 1 for node in leaving)
    if nodes_per_pod > 1 and loses_pods and (crowded := evacuation.topics_with_more_replicas(state, replicas)):
        raise ChartError(f"these topics have more replicas than the {replicas} pods that would be left: {join_limited(crowded)}")
    for node in leaving:
        if reason := evacuation.without_leader(state, node):
            raise ChartError(f"node {node} cannot be removed: {reason}")
    if leaving != [node for node, service in admin.nodes.services().items() if service.word == "decommissioned"]:
        # The controller accepts or refuses the list as a whole. Nodes of an abandoned scale-down return to service.
        admin.configs.alter(ALL_BROKERS, {DECOMMISSIONED: ",".join(map(str, leaving)) or None})
    if leaving and (shrinking := evacuation.shrinking_topics(admin, state, leaving[0])):
        logger.warning("these topics of tenants lose replicas, because too few nodes remain: %s", join_limited(shrinking))
    for node in leaving:
        logger.info("node %d has %s to move", node, counted(state.node(node).replicas, "replica"))
    if leaving:
        # The controller chooses the order of the moves, so one node can wait long while the others make progress.
        subject = leaving[0] if len(leaving) == 1 else NodeGroup(tuple(leaving))
        read = partial(evacuation.read_evacuation, admin, subject)
        evacuation.wait_until_empty(partial(retry_step, read, OUTAGE_S), subject, evacuation.replicas_of(state, subject), LOG)
    while (node_id := next_voter_change(voters := admin.quorum.voters(), replicas)) is not None:
        logger.info("node %d %s", node_id, "loses its vote" if node_id in voters else "gets a vote")
        (admin.quorum.remove if node_id in voters else admin.quorum.add)(node_id)
    return leaving


def next_voter_change(voters: Collection[int], replicas: int) -> int | None:
    """Return the next node to add to or remove from the voter set in a scale-down, or None if it is complete.

    A vote passes to a remaining node if there is one, and the final number of voters is odd.

    The highest voter goes last, so that an interrupted change is recognized and continued. For example, with the voters
    {1, 2, 5} and 3 replicas, node 3 is added, and then node 5 is removed.
    """
    staying = sorted(voter for voter in voters if voter <= replicas)
    leaving = sorted(voter for voter in voters if voter > replicas)
    if not leaving:
        return None
    count = min(len(voters), replicas)
    wanted = count if count % 2 else count - 1
    if len(staying) > wanted:
        return staying[-1]
    if len(staying) < wanted and len(voters) % 2:
        return min(set(range(1, replicas + 1)) - set(staying))
    return leaving[0]


def fill_new_nodes(admin: Admin) -> None:
    """Start the balancer if a node has less than half of its share. The controller continues by itself."""
    counts = [node.replicas for node in read_state(admin).summary.nodes]
    if max(counts) > 1 and min(counts) < sum(counts) / len(counts) / 2:
        admin.balance.start()
        logger.info("the balancer moves partitions to the new nodes")
