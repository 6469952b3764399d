"""Drain, balance and moves. The controller does the work, so it continues when the page or the console is closed."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated, Literal

from fastapi import APIRouter
from pydantic import Field

from quorumlog.admin import InvalidInput, NotFound, TopicPartition, evacuation, previews
from quorumlog.admin.balance import Plan
from quorumlog.admin.diagnosis.departure import find_verdict
from quorumlog.admin.diagnosis.state import read_state
from quorumlog.admin.moves import Assignment, spread
from quorumlog.admin.units import bytes_per_s
from quorumlog.web.console.viewers import Viewer

from .common import Body, Number, Pinned, Viewing, changes_nothing

router = APIRouter(tags=["Operations"])


class Throttled(Body):
    """A request with an optional limit on the rate at which replicas are copied."""

    throttle: Annotated[str, Field(max_length=50, description="How fast each node copies, such as 10MB/s. Empty: no limit.")] = ""

    @property
    def bytes_per_s(self) -> int | None:
        return bytes_per_s(self.throttle) if self.throttle.strip() else None


class ServiceChange(Throttled):
    """A request to drain or decommission a node, or to return it to service.

    A drained node gives up its leaderships. A decommissioned one also gives its replicas to others.
    """

    node: Number
    service: Literal["in service", "drained", "decommissioned"]


class MoveRequest(Throttled):
    """A request to move partitions to the nodes `to`.

    Without `partitions`, all partitions of the topic move. The preferred leaders are distributed over these nodes.
    """

    topic: str
    partitions: Sequence[Number] = ()
    to: Annotated[list[Number], Field(min_length=1, max_length=100)]


class Election(Body):
    """A request to elect the preferred replica as a partition's leader.

    With `is_unclean`, any live replica can be elected if there is no leader, and records can be lost.
    """

    topic: str
    partition: Number
    is_unclean: bool = False


@dataclass(frozen=True, slots=True)
class ServicePreview:
    """The effects of draining or decommissioning a node.

    `kept` counts the partitions that no other replica can lead. `needed_for` says why the node must not be stopped now.

    `warnings` do not forbid the stop. The topics in `shrinking` lose a replica.
    """

    leads: int
    replicas: int
    kept: int
    needed_for: Sequence[str]
    warnings: Sequence[str] = ()
    shrinking: Sequence[str] = ()
    pin: str | None = None


@dataclass(frozen=True, slots=True)
class PartitionMove:
    """A planned or running move of a partition's replicas.

    `copied_bytes` is what the new replicas need, or null if unknown. `share` is the fraction that has arrived.
    """

    topic: str
    partition: int
    origin: Sequence[int]
    to: Sequence[int]
    copied_bytes: int | None = None
    share: float = 0.0
    pin: str | None = None  # of the topic, in a preview


@router.post("/node/preview")
@changes_nothing
def preview_service(change: ServiceChange, viewer: Viewing) -> ServicePreview:
    """Show which leaderships and replicas a node would give up. A decommission that the controller would refuse is an error."""
    state = read_state(viewer.prober)
    _ = change.bytes_per_s
    node = state.node(change.node)
    services = viewer.admin.nodes.services()
    shrinking = []
    if change.service == "decommissioned":
        viewer.admin.nodes.decommission(node.id, validate_only=True)
        shrinking = evacuation.shrinking_topics(viewer.admin, state, node.id)
    others = state.up - {node.id} - {node_id for node_id, service in services.items() if service.word != "in service"}
    led = [partition for topic in state.topics.values() for partition in topic.partitions if partition.leader == node.id]
    kept = sum(not others.intersection(partition.in_sync) for partition in led)
    verdict = find_verdict(viewer.prober, node.id)
    pin = previews.of_decommission(shrinking)
    return ServicePreview(node.leads, node.replicas, kept, verdict.reasons, verdict.warnings, shrinking, pin.state)


@router.put("/node", status_code=204)
def change_service(change: ServiceChange, viewer: Viewing, pin: Pinned = None) -> None:
    """Drain or decommission a node, or return it to service."""
    admin = viewer.admin
    state = read_state(viewer.prober)
    state.node(change.node)
    if change.service == "decommissioned":
        previews.of_decommission(evacuation.shrinking_topics(admin, state, change.node)).require(pin)
        evacuation.decommission(admin, state, change.node, change.bytes_per_s)
    elif change.service == "drained":
        admin.nodes.drain(change.node)
    else:
        admin.nodes.undrain(change.node)


@router.get("/balance")
def plan(viewer: Viewing) -> Plan:
    """Show the load of the nodes, and what the balancer moves or would move."""
    return viewer.cache("balance", 3, viewer.admin.balance.plan)


@router.post("/balance/preview")
@changes_nothing
def preview_balance(request: Throttled, viewer: Viewing) -> Plan:
    """Check the throttle, and show what the balancer would move."""
    _ = request.bytes_per_s
    return plan(viewer)


@router.post("/balance", status_code=204)
def start_balance(request: Throttled, viewer: Viewing) -> None:
    """Move replicas until the load is even. The controller plans anew after each move, so the preview is only a forecast."""
    admin = viewer.admin
    if request.bytes_per_s:
        admin.moves.throttle(admin.balance.topics_of(admin.balance.plan()), request.bytes_per_s)
    admin.balance.start()


@router.delete("/balance", status_code=204)
def stop_balance(viewer: Viewing) -> None:
    """Turn the balance off, and cancel its moves in progress."""
    viewer.admin.balance.stop()


@router.get("/moves")
def moves(viewer: Viewing) -> list[PartitionMove]:
    """List the partition moves in progress."""
    copies = viewer.cache("moves", 1, viewer.admin.moves.copies)
    return [
        PartitionMove(*partition, copy.move.origin, copy.move.to, share=round(copy.share, 3))
        for partition, copy in copies.items()
    ]


@router.post("/moves/preview")
@changes_nothing
def preview_moves(request: MoveRequest, viewer: Viewing) -> list[PartitionMove]:
    """List the partitions that would move, and the bytes that would be copied."""
    wanted = _wanted(request, viewer)
    _ = request.bytes_per_s
    partitions = viewer.admin.topics.describe(request.topic).partitions
    sizes = viewer.admin.logs.sizes(wanted)
    pin = previews.of_replicas(viewer.admin, request.topic, request.partitions)
    planned = []
    for tp, nodes in wanted.items():
        if list(origin := partitions[tp.partition].replicas) != list(nodes):
            size = max(sizes[tp].values(), default=0)
            planned.append(PartitionMove(*tp, origin, nodes, size * len({*nodes} - {*origin}), pin=pin.state))
    return planned


@router.post("/moves", status_code=204)
def start_moves(request: MoveRequest, viewer: Viewing, pin: Pinned = None) -> None:
    """Move partitions to other nodes."""
    previews.of_replicas(viewer.admin, request.topic, request.partitions).require(pin)
    viewer.admin.moves.start(_wanted(request, viewer), bytes_per_s=request.bytes_per_s)


@router.delete("/moves", status_code=204)
def cancel_move(viewer: Viewing, topic: str, partition: Number) -> None:
    """Cancel the move of a partition."""
    if not viewer.admin.moves.cancel([tp := TopicPartition(topic, partition)]):
        raise NotFound(f"{tp} is not being moved")


@router.delete("/throttles", status_code=204)
def lift_throttles(viewer: Viewing) -> None:
    """Remove the throttle from each topic without a move in progress."""
    viewer.admin.moves.lift_throttles(viewer.admin.topics.all())


@router.post("/partition/election", status_code=204)
def elect(election: Election, viewer: Viewing) -> None:
    """Elect the leader of a partition."""
    (partition,) = viewer.admin.topics.describe(election.topic).places([election.partition])
    if error := viewer.admin.moves.elect([partition], unclean=election.is_unclean).get(partition):
        raise error


def _wanted(request: MoveRequest, viewer: Viewer) -> Assignment:
    """Check the target nodes of a move, and return the new replicas of each partition."""
    if len(set(request.to)) != len(request.to):
        raise InvalidInput("a node is named twice: it can have only one replica of a partition")
    if missing := set(request.to) - viewer.admin.metadata(()).brokers.keys():
        raise NotFound(f"node {min(missing)} is not in service")
    return spread(request.to, viewer.admin.topics.describe(request.topic).places(request.partitions))
