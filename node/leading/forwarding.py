"""Appends a batch that this node has built to any partition of the cluster, and waits for its commit.

    Forwarder.append -> (gRPC, if another node is the leader) -> Appender.inspect -> Writes.write -> wait for the high watermark

No client is involved, so no ACL, quota or schema is checked. The topic's other rules apply, and so does its tenant's limit of
stored bytes. After an error the batch may still be in the log, so a caller that retries can append it twice.
"""

import asyncio
from uuid import UUID

from quorumlog.host.ports import PeerGone, Peers, StorageError
from quorumlog.metadata.image import NO_LEADER
from quorumlog.proto import peers_pb2 as pb
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId, Offset, TopicPartition

from ..peers.parsing import parsed
from .leading import Leading

METHOD = "AppendBatch"
LEADER_TIMEOUT_S = 5.0
COMMIT_TIMEOUT_S = 5.0
CALL_TIMEOUT_S = 8.0


class Forwarder:
    """An internal producer that appends the node's own batches, such as audit events, at the leader of their partition.

    The node owns it. It also appends the batches that other nodes forward to this one.
    """

    def __init__(self, node_id: NodeId, leading: Leading, peers: Peers) -> None:
        self._node_id = node_id
        self._leading = leading
        self._peers = peers
        self._cluster = leading.cluster
        self._replicas = leading.replicas
        peers.serve_call(METHOD, self._on_call)

    async def append(self, tp: TopicPartition, batch: bytes, *, topic_id: UUID | None = None) -> Offset:
        """Append a batch at the partition's leader, wait for its commit, and return its base offset.

        With `topic_id`, a different topic of the same name refuses the batch. Makes one attempt.
        Raises ClusterError and PeerGone.
        """
        if self._cluster.image.partition(*tp) is not None:
            await self._cluster.wait_until(lambda image: image.leader_of(*tp) != NO_LEADER, LEADER_TIMEOUT_S)
        if self._cluster.image.partition(*tp) is None:
            raise ClusterError(ErrorCode.unknown_topic_or_partition, f"there is no partition {tp}")
        leader = self._cluster.image.leader_of(*tp)
        if leader == NO_LEADER:
            raise ClusterError(ErrorCode.leader_not_available, f"{tp} has no leader")
        message = pb.ForwardedBatch(
            topic=tp.topic, partition=tp.partition, batch=batch, topic_id=topic_id.bytes if topic_id else None
        )
        if leader == self._node_id:
            return await self._append(message)
        outcome = parsed(pb.AppendOutcome, await self._peers.call(leader, METHOD, message.SerializeToString(), CALL_TIMEOUT_S))
        if outcome.error_code:
            raise ClusterError(_error_code(outcome.error_code), outcome.message or f"node {leader} refuses a batch for {tp}")
        return outcome.base_offset

    # --- on the leader

    async def _on_call(self, _source: NodeId, request: bytes) -> bytes:
        """Append a batch that another node has forwarded, and respond with its offset or the error."""
        try:
            outcome = pb.AppendOutcome(base_offset=await self._append(parsed(pb.ForwardedBatch, request)))
        except ClusterError as error:
            outcome = pb.AppendOutcome(error_code=error.code, message=error.message, base_offset=-1)
        return outcome.SerializeToString()

    async def _append(self, message: pb.ForwardedBatch) -> Offset:
        """Append the batch to a partition that this node leads, and return its base offset once it is committed."""
        tp = TopicPartition(message.topic, message.partition)
        batch = message.batch
        partition = self._replicas.get(tp, self._cluster.image)
        if message.topic_id and message.topic_id != partition.topic_id.bytes:
            raise ClusterError(ErrorCode.unknown_topic_id, f"{tp} belongs to another topic of that name")
        try:
            if partition.config.errors_deadletterqueue_group_enable:  # dead-letter records may exceed the size limit
                inspected = partition.appender.inspect_internal(batch, may_be_large=True)
            else:
                inspected = partition.appender.inspect(batch, wall_ms=self._leading.agreed_clock.wall_ms())
            appended = self._leading.writes.write(partition, inspected)
        except StorageError as error:  # a failed write stops the node, as it does for a producer's batch
            self._leading.tasks.on_fatal(error)
            raise
        if partition.high_watermark <= appended.last_offset:
            try:
                async with asyncio.timeout(COMMIT_TIMEOUT_S):
                    await self._replicas.committed.wait_for(tp, appended.last_offset + 1)
            except TimeoutError:
                raise ClusterError(ErrorCode.request_timed_out, f"a batch for {tp} is not committed in time") from None
        return appended.answered_offset


def _error_code(number: int) -> ErrorCode:
    """Convert a number from another node to an ErrorCode. Raises PeerGone if the number is unknown."""
    try:
        return ErrorCode(number)
    except ValueError as error:
        raise PeerGone(f"{number} is no error code") from error
