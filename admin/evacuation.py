"""The removal of a node or a host from the cluster: its leaderships move, then its replicas, and then it is unregistered."""

import operator
import time
from collections.abc import Callable
from functools import partial

from .client import Admin
from .diagnosis.state import PartitionState, State, read_state
from .errors import AdminError, if_permitted
from .moves import final_replicas
from .nodes import Host, NodeGroup, Service, argument_of, ids_of, name_of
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


def drain(admin: Admin, subject: int | Host) -> int:
    """Drain a node or a host, and wait briefly until it leads nothing. Return the number of partitions that it still leads.

    It keeps those that no other replica can lead.
    """
    read_state(admin).nodes_of(subject)
    admin.nodes.drain(subject)
    return wait_for_handover(admin, subject)


def wait_for_handover(admin: Admin, subject: int | Host) -> int:
    """Wait while a drained node or host loses leaderships, which a large one does in parts. Return the number that it keeps."""

    def read_leads() -> int:
        return leads_of(read_state(admin), subject)

    leads = read_leads()
    while leads:
        later: int = poll(read_leads, partial(operator.gt, leads), timeout_s=HANDED_OVER_WITHIN_S, pause_s=CHECK_S)
        if later >= leads:
            return later
        leads = later
    return 0


def leads_of(state: State, subject: int | Host) -> int:
    """Return the number of partitions that a node or a host leads. Raises NotFound."""
    return sum(node.leads for node in state.nodes_of(subject))


def replicas_of(state: State, subject: int | Host | NodeGroup) -> int:
    """Return the number of replicas on a node or a host. Raises NotFound."""
    return sum(node.replicas for node in state.nodes_of(subject))


def decommission(
    admin: Admin, state: State, subject: int | Host, bytes_per_s: int | None, *, allow_shared_hosts: bool = False
) -> list[str]:
    """Begin to move the replicas of a node or a host to other nodes. Return the topics that were throttled for this."""
    leaving = set(ids_of(subject))
    hosted_topics = [
        name for name, topic in state.topics.items() if any(leaving.intersection(one.replicas) for one in topic.partitions)
    ]
    if throttled := hosted_topics if bytes_per_s else []:
        # A decommission that is refused must leave no throttle.
        admin.nodes.decommission(subject, validate_only=True, allow_shared_hosts=allow_shared_hosts)
        admin.moves.throttle(throttled, bytes_per_s)
    admin.nodes.decommission(subject, allow_shared_hosts=allow_shared_hosts)
    return throttled


def shrinking_topics(admin: Admin, state: State, subject: int | Host) -> list[str]:
    """Return the topics that have more replicas than there would be nodes after the decommission of a node or a host.

    The controller accepts that only for the topics of tenants.
    """
    services = if_permitted(admin.nodes.services) or {}
    gone = {*ids_of(subject), *(node for node, service in services.items() if service.word == "decommissioned")}
    return topics_with_more_replicas(state, sum(node.id not in gone for node in state.summary.nodes))


def topics_with_more_replicas(state: State, count: int) -> list[str]:
    """Return the topics of which a partition has more than `count` replicas, not counting those that a move removes."""
    placement = final_replicas(state.topics.values(), state.moves)
    return sorted({place.topic for place, replicas in placement.items() if len(replicas) > count})


def remove(admin: Admin, subject: int | Host, *, validate_only: bool = False) -> None:
    """Unregister a node, or all nodes of a host. Raises AdminError before the first unless all are stopped and empty."""
    state = read_state(admin)
    if replicas := replicas_of(state, subject):
        step = without_leader(state, subject) or f"move them first: quorumlog nodes decommission {argument_of(subject)} --wait"
        raise AdminError(f"{name_of(subject)} has {counted(replicas, 'replica')}; {step}")
    nodes = poll(
        lambda: read_state(admin).nodes_of(subject),
        lambda nodes: all(node.state != "no answer" for node in nodes),
        timeout_s=FENCED_WITHIN_S,
        pause_s=CHECK_S,
    )
    for node in nodes:
        if node.state == "no answer":
            raise AdminError(f"node {node.id} does not answer this command, but the controller counts it as running")
        if node.state != "down":
            raise AdminError(f"node {node.id} is still running ({node.state}); stop it first")
    if not validate_only:
        for node in nodes:
            admin.nodes.unregister(node.id)


def read_evacuation(admin: Admin, subject: int | Host | NodeGroup) -> State:
    """Read the state of the cluster during the decommission of a node or a host.

    Raises AdminError if a node was returned to service before it was empty.
    """
    state = read_state(admin)
    occupied = [node for node in state.nodes_of(subject) if node.replicas]
    services = admin.nodes.services() if occupied else {}
    for node in occupied:
        if services.get(node.id, Service()).word != "decommissioned":
            left = counted(node.replicas, "replica is", "replicas are")
            raise AdminError(f"node {node.id} was returned to service; {left} left")
    return state


def wait_until_empty(
    read: Callable[[], State],
    subject: int | Host | NodeGroup,
    held: int,
    observer: Observer = SILENT,
    *,
    is_patient: bool = False,
) -> None:
    """Wait until a decommissioned node or host has no replicas left, and report the progress.

    `read` calls `read_evacuation`, and `held` is the number of replicas at the start. Raises Stalled if no replica leaves for too
    long, unless `is_patient` is set.
    """
    left = held
    last_hint = ""
    progress_at = copying_at = time.monotonic()
    with observer.progress(f"moving {counted(held, 'replica')}", held) as advance:
        while count := replicas_of(state := read(), subject):
            now = time.monotonic()
            reason = obstacle(state, subject)
            advance(left - count)
            if count != left:
                left = count
                progress_at = now
                copying_at = now
            elif reason is None:
                copying_at = now
            if not is_patient and (now - copying_at > BLOCKED_S or now - progress_at > SLOW_S):
                argument = "ID" if isinstance(subject, NodeGroup) else argument_of(subject)
                raise Stalled(
                    f"{name_of(subject)} still has {left} of {held} replicas: {reason or SLOW}. The controller continues when it "
                    f"can, and a throttle stays. `quorumlog nodes undrain {argument}` ends the decommission"
                )
            is_hint_due = now - progress_at > HINT_AFTER_S or now - copying_at > OBSTACLE_HINT_AFTER_S
            if is_hint_due and last_hint != (reason or SLOW):
                last_hint = reason or SLOW
                observer.notify(f"no replica has arrived for {now - progress_at:.0f} s; {last_hint}")
            time.sleep(CHECK_S)


def obstacle(state: State, subject: int | Host | NodeGroup) -> str | None:
    """Return the reason why no replica of a node or a host is being copied, or None if one is."""
    degraded = _degraded_on(state, subject)  # a replica that is being copied is not in sync, so its partition is among these
    targets = [set(move.adding) for entry in degraded if entry.leader is not None and (move := state.moves.get(entry.partition))]
    if any(adding <= state.up for adding in targets):
        return None
    if leaderless := without_leader(state, subject):
        return leaderless
    if targets:
        return f"the moves wait for nodes that are down: {ids_text(sorted(set().union(*targets) - state.up))}"
    return "no other node that is up and in service can take them; start or add one"


def without_leader(state: State, subject: int | Host | NodeGroup) -> str | None:
    """Return a sentence about the partitions of a node or a host that have no leader and so cannot be copied, or None."""
    partitions = [entry.partition for entry in _degraded_on(state, subject) if entry.leader is None]
    if not partitions:
        return None
    return (
        f"partitions without a leader cannot be copied ({join_limited(partitions)}); start a node that has their records, "
        "or delete their topics"
    )


def _degraded_on(state: State, subject: int | Host | NodeGroup) -> list[PartitionState]:
    nodes = set(ids_of(subject))
    return [entry for entry in state.summary.not_whole if nodes.intersection(entry.replicas)]
