"""Markers of transactions: the coordinator's side, which sends them, and the leaders' side, which appends them.

MarkerSender.send(node, order) -> (gRPC; one call takes all orders that wait for the node) -> MarkerWriter.write
  -> Appender.append_marker, or GroupCoordinator.end_transaction for the offsets of groups
  -> an error code for each partition, when its marker is committed
"""

import asyncio
from collections import defaultdict, deque
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from quorumlog.host.ports import PeerGone, Peers, StorageError
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC
from quorumlog.partitions.partition import Partition
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId

from ..leading.leading import Leading
from ..tasks import Tasks
from .groups import GroupCoordinator
from .messages import MarkerOrder, MarkerTarget, decode_codes, decode_orders, encode_codes, encode_orders

METHOD = "WriteMarkers"
COMMIT_TIMEOUT_S = 5.0  # of a marker, until it is sent again
CALL_TIMEOUT_S = 8.0
TARGETS_MAX = 5_000  # in one call
CALLS_MAX = 8  # to one node at a time: a call lasts until its markers are committed, and others need not wait for that


class MarkerWriter:
    """Appends transaction markers to the partitions that this node leads, on the orders of coordinators."""

    def __init__(self, leading: Leading, groups: GroupCoordinator) -> None:
        self._leading = leading
        self._groups = groups
        self._cluster = leading.cluster
        self._replicas = leading.replicas

    async def write(self, orders: Sequence[MarkerOrder]) -> list[ErrorCode]:
        """Append the markers of these orders, wait for their commits, and return an error code for each partition of each order.

        0 means that the marker is committed. After REQUEST_TIMED_OUT it may still be committed later.
        """
        waits = [self._append(order, target) for order in orders for target in order.targets]
        pending = [wait for wait in waits if isinstance(wait, asyncio.Future) and not wait.done()]
        if pending:
            await asyncio.wait(pending, timeout=COMMIT_TIMEOUT_S)
        return [_code_of(wait) for wait in waits]

    def _append(self, order: MarkerOrder, target: MarkerTarget) -> asyncio.Future[None] | ErrorCode:
        """Append one marker. Return its error code if that is known at once, or else a future of its commit."""
        try:
            partition = self._partition(target)
            self._end(partition, order, target)
        except ClusterError as error:
            return error.code
        if partition.high_watermark >= partition.log_end_offset:
            return ErrorCode.none
        return self._replicas.committed.wait_for(partition.tp, partition.log_end_offset)

    def _partition(self, target: MarkerTarget) -> Partition:
        partition = self._replicas.by_id.get((target.topic_id, target.partition))
        if partition is not None:
            return partition
        is_known = target.topic_id in self._cluster.image.topic_names
        code = ErrorCode.not_leader_or_follower if is_known else ErrorCode.unknown_topic_or_partition
        raise ClusterError(code, f"partition {target.partition} of topic {target.topic_id} is not here")

    def _end(self, partition: Partition, order: MarkerOrder, target: MarkerTarget) -> None:
        """Append an order's marker to a partition: through the group coordinator for the offsets topic, otherwise directly."""

        def append(led: Partition) -> bool:
            marker = partial(
                led.appender.append_marker,
                order.marker,
                producer_id=order.producer.producer_id,
                producer_epoch=order.producer.epoch,
                is_strict=order.is_strict,
                leader_epoch=target.leader_epoch,
                decision=order.decision,
            )
            return self._leading.writes.write_decided(led, marker) is not None

        if partition.tp.topic == OFFSETS_TOPIC:
            self._groups.end_transaction(partition, append, order.producer.producer_id, is_commit=order.marker.is_commit)
        else:
            append(partition)

    async def on_call(self, _source: NodeId, request: bytes) -> bytes:
        """Serve another node's WriteMarkers call, and return the encoded error codes. Raises PeerGone for a malformed request."""
        orders = decode_orders(request)
        try:
            return encode_codes(await self.write(orders))
        except StorageError as error:  # as for a producer's batch that cannot be appended: this node must stop
            self._leading.tasks.on_fatal(error)
            raise


def _code_of(wait: asyncio.Future[None] | ErrorCode) -> ErrorCode:
    """Return the error code of one marker. If its commit is still pending, cancel the wait and return REQUEST_TIMED_OUT."""
    if not isinstance(wait, asyncio.Future):
        return wait
    if not wait.done():
        wait.cancel()
        return ErrorCode.request_timed_out
    error = wait.exception()
    return error.code if isinstance(error, ClusterError) else ErrorCode.none


@dataclass(slots=True)
class PendingMarkerOrder:
    """A marker order that is queued or being sent, with the future of its error codes."""

    order: MarkerOrder
    codes: asyncio.Future[list[ErrorCode]]


class MarkerSender:
    """Sends a coordinator's marker orders, in batches, to the nodes that lead the partitions, this node included."""

    def __init__(self, node_id: NodeId, writer: MarkerWriter, peers: Peers, tasks: Tasks) -> None:
        self._node_id = node_id
        self._writer = writer
        self._peers = peers
        self._tasks = tasks
        self._waiting: defaultdict[NodeId, deque[PendingMarkerOrder]] = defaultdict(deque)  # by node
        self._calls: defaultdict[NodeId, int] = defaultdict(int)  # by node, how many are under way
        peers.serve_call(METHOD, writer.on_call)

    async def send(self, node_id: NodeId, order: MarkerOrder) -> list[ErrorCode]:
        """Have a node write the markers of an order, and return the error code of each target partition. Raises PeerGone."""
        sending = PendingMarkerOrder(order, asyncio.get_running_loop().create_future())
        self._waiting[node_id].append(sending)
        if self._calls[node_id] < CALLS_MAX:
            self._calls[node_id] += 1
            self._tasks.spawn(self._send_all(node_id), f"markers to node {node_id}")
        return await sending.codes

    async def _send_all(self, node_id: NodeId) -> None:
        """Send the orders that wait for a node, as many in each call as fit, until none is left."""
        try:
            while waiting := self._waiting[node_id]:
                await self._send(node_id, _taken(waiting))
        finally:
            self._calls[node_id] -= 1

    async def _send(self, node_id: NodeId, sendings: list[PendingMarkerOrder]) -> None:
        orders = [sending.order for sending in sendings]
        try:
            codes = await self._codes(node_id, orders)
        except PeerGone as error:
            for sending in sendings:
                if not sending.codes.done():
                    sending.codes.set_exception(PeerGone(str(error)))
            return
        for sending in sendings:
            own_codes, codes = codes[: len(sending.order.targets)], codes[len(sending.order.targets) :]
            if not sending.codes.done():
                sending.codes.set_result(own_codes)

    async def _codes(self, node_id: NodeId, orders: list[MarkerOrder]) -> list[ErrorCode]:
        """Have the markers written, locally or by a call to the node, and return the error codes of all targets."""
        if node_id == self._node_id:
            return await self._writer.write(orders)
        answer = await self._peers.call(node_id, METHOD, encode_orders(orders), CALL_TIMEOUT_S)
        return decode_codes(answer, sum(len(order.targets) for order in orders))


def _taken(waiting: deque[PendingMarkerOrder]) -> list[PendingMarkerOrder]:
    """Remove and return as many waiting orders as fit into one call; at least one."""
    taken = [waiting.popleft()]
    size = len(taken[0].order.targets)
    while waiting and size + len(waiting[0].order.targets) <= TARGETS_MAX:
        taken.append(waiting.popleft())
        size += len(taken[-1].order.targets)
    return taken
