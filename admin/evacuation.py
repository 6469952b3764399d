"""The removal of a node from the cluster: its leaderships move, then its replicas, and then it is unregistered."""

import time
from collections.abc import Callable

from .client import Admin
from .diagnosis.state import NodeState, State, read_state
from .errors import AdminError, if_permitted
from .nodes import Service
from .observer import SILENT, Observer
from .retry import poll
from .waiting import BLOCKED_S, Stalled
from .wording import counted, ids_text, join_limited

CHECK_S = 0.5
HANDED_OVER_WITHIN_S = 5.0  # the node that answers may receive the change late
FENCED_WITHIN_S = 15.0  # a node that has just stopped is in service until its session ends
SLOW_S = 6 * 3600.0  # for the copy of one replica
HINT_AFTER_S = 60.0
OBSTACLE_HINT_AFTER_S = 10.0
SLOW = "`quorumlog topics reassignments` shows what is copied, and `quorumlog cluster health` what is missing"


def drain(admin: Admin, node_id: int) -> NodeState:
    """Drain a node, and wait briefly until it leads nothing. It keeps the partitions that no other replica can lead."""
    read_state(admin).node(node_id)
    admin.nodes.drain(node_id)
    return _awaited(admin, node_id, lambda node: not node.leads, HANDED_OVER_WITHIN_S)


def decommission(admin: Admin, state: State, node_id: int, bytes_per_s: int | None) -> list[str]:
    """Begin to move the replicas of a node to other nodes. Return the topics that were throttled for this."""
    hosted_topics = [
        name for name, topic in state.topics.items() if any(node_id in partition.replicas for partition in topic.partitions)
    ]
    if throttled := hosted_topics if bytes_per_s else []:
        admin.nodes.decommission(node_id, validate_only=True)  # a decommission that is refused must leave no throttle
        admin.moves.throttle(throttled, bytes_per_s)
    admin.nodes.decommission(node_id)
    return throttled


def shrinking_topics(admin: Admin, state: State, node_id: int) -> list[str]:
    """Return the topics that have more replicas than there would be nodes after this node's decommission.

    The controller accepts that only for the topics of tenants.
    """
    services = if_permitted(admin.nodes.services) or {}
    gone = {node_id, *(node for node, service in services.items() if service.word == "decommissioned")}
    left = sum(node.id not in gone for node in state.summary.nodes)
    return [
        name
        for name, topic in sorted(state.topics.items())
        if any(
            len(state.moves[topic_partition].to if topic_partition in state.moves else partition.replicas) > left
            for topic_partition, partition in zip(topic.places(), topic.partitions, strict=True)
        )
    ]


def remove(admin: Admin, node_id: int, *, validate_only: bool = False) -> None:
    """Unregister a node from the cluster. Raises AdminError unless it has stopped and has no replicas."""
    state = read_state(admin)
    if replicas := state.node(node_id).replicas:
        step = without_leader(state, node_id) or f"move them first: quorumlog nodes decommission {node_id} --wait"
        raise AdminError(f"node {node_id} has {counted(replicas, 'replica')}; {step}")
    condition = _awaited(admin, node_id, lambda node: node.state != "no answer", FENCED_WITHIN_S).state
    if condition == "no answer":
        raise AdminError(f"node {node_id} does not answer this command, but the controller counts it as running")
    if condition != "down":
        raise AdminError(f"node {node_id} is still running ({condition}); stop it first")
    if not validate_only:
        admin.nodes.unregister(node_id)


def read_evacuation(admin: Admin, node_id: int) -> State:
    """Read the state of the cluster during a node's decommission.

    Raises AdminError if the node was returned to service before it was empty.
    """
    state = read_state(admin)
    left = state.node(node_id).replicas
    if left and admin.nodes.services().get(node_id, Service()).word != "decommissioned":
        raise AdminError(f"node {node_id} was returned to service; {counted(left, 'replica is', 'replicas are')} left")
    return state


def wait_until_empty(
    read: Callable[[], State], node_id: int, held: int, observer: Observer = SILENT, *, is_patient: bool = False
) -> None:
    """Wait until a decommissioned node has no replicas left, and report the progress.

    `read` calls `read_evacuation`, and `held` is the number of replicas at the start. Raises Stalled if no replica leaves for too
    long, unless `is_patient` is set.
    """
    left = held
    last_hint = ""
    progress_at = copying_at = time.monotonic()
    with observer.progress(f"moving {counted(held, 'replica')}", held) as advance:
        while count := (state := read()).node(node_id).replicas:
            now = time.monotonic()
            reason = obstacle(state, node_id)
            advance(left - count)
            if count != left:
                left = count
                progress_at = now
                copying_at = now
            elif reason is None:
                copying_at = now
            if not is_patient and (now - copying_at > BLOCKED_S or now - progress_at > SLOW_S):
                raise Stalled(
                    f"node {node_id} still has {left} of {held} replicas: {reason or SLOW}. The controller continues when it "
                    f"can, and a throttle stays. `quorumlog nodes undrain {node_id}` ends the decommission"
                )
            is_hint_due = now - progress_at > HINT_AFTER_S or now - copying_at > OBSTACLE_HINT_AFTER_S
            if is_hint_due and last_hint != (reason or SLOW):
                last_hint = reason or SLOW
                observer.notify(f"no replica has arrived for {now - progress_at:.0f} s; {last_hint}")
            time.sleep(CHECK_S)


def obstacle(state: State, node_id: int) -> str | None:
    """Return the reason why no replica of the node is being copied, or None if one is."""
    # A replica that is being copied is not in sync, so its partition is among these.
    degraded = [entry for entry in state.summary.not_whole if node_id in entry.replicas]
    targets = [set(move.adding) for entry in degraded if entry.leader is not None and (move := state.moves.get(entry.partition))]
    if any(adding <= state.up for adding in targets):
        return None
    if leaderless := without_leader(state, node_id):
        return leaderless
    if targets:
        return f"the moves wait for nodes that are down: {ids_text(sorted(set().union(*targets) - state.up))}"
    return "no other node that is up and in service can take them; start or add one"


def without_leader(state: State, node_id: int) -> str | None:
    """Return a sentence about the node's partitions that have no leader and so cannot be copied, or None."""
    partitions = [entry.partition for entry in state.summary.not_whole if node_id in entry.replicas and entry.leader is None]
    if not partitions:
        return None
    return (
        f"partitions without a leader cannot be copied ({join_limited(partitions)}); start a node that has their records, "
        "or delete their topics"
    )


def _awaited(admin: Admin, node_id: int, is_ready: Callable[[NodeState], bool], timeout_s: float) -> NodeState:
    """Poll the state of a node until it is ready or the timeout expires, and return the last state."""
    return poll(lambda: read_state(admin).node(node_id), is_ready, timeout_s=timeout_s, pause_s=CHECK_S)
