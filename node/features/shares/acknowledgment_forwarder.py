"""Handles acknowledgments that cannot be applied at once: those for a partition with a new leader, and those of operators."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from uuid import UUID

from quorumlog.coordinators.deliveries.acknowledgments import AcknowledgeType, Acknowledgment, DetailsByOffset
from quorumlog.coordinators.deliveries.interventions import end_locks, replay
from quorumlog.host.ports import PeerGone
from quorumlog.host.shield import shielded
from quorumlog.metadata.image import NO_LEADER, Image
from quorumlog.partitions.partition import Partition
from quorumlog.proto import shares_pb2 as pb
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId, Offset, TopicIdPartition, TopicPartition
from quorumlog.wire.interventions import REPLAYED_RECORDS_MAX

from ...peers.parsing import parsed
from ..feature import NodeParts
from .share_partition import SharePartition, Stored, not_leader_error

METHOD = "ForwardAcknowledgments"
LEADER_TIMEOUT_S = 2.0
CALL_TIMEOUT_S = 10.0


class AcknowledgmentForwarder:
    """The handler of acknowledgments that must be forwarded to a new leader, and of operators' unlocks and replays.

    `ShareGroupService` owns it, and loads the share partitions for it.
    """

    def __init__(self, parts: NodeParts, load: Callable[[str, Partition], SharePartition]) -> None:
        self._node_id = parts.config.node_id
        self._peers = parts.peers
        self._load = load
        self._cluster = parts.leading.cluster
        self._replicas = parts.leading.replicas
        self._tasks = parts.leading.tasks
        parts.peers.serve_call(METHOD, self._on_call)

    def _in_background(self, work: Callable[[], Awaitable[None]]) -> Stored:
        """Run `work` in a task that outlives the client's connection, and return a future for its ClusterError or None."""

        async def run() -> None:
            outcome.set_result(await _error_of(work()))

        outcome: Stored = asyncio.get_running_loop().create_future()
        self._tasks.spawn(run(), "acknowledgments of a share group")
        return outcome

    # --- for members

    def acknowledge(
        self, group_id: str, member_id: str, partition_id: TopicIdPartition, acknowledgments: Sequence[Acknowledgment]
    ) -> Stored:
        """Forward a member's acknowledgments to the partition's current leader, and return a future for the error or None.

        A busy worker does not notice a new leader, and would not resend its acknowledgment there. Without acknowledgments, the
        leader ends the member's inherited locks.
        """
        message = pb.Acknowledgments(
            group_id=group_id, member_id=member_id, topic_id=partition_id[0].bytes, partition=partition_id[1]
        )
        for first, end, kind in acknowledgments:
            message.ranges.add(first=first, end=end, kind=kind)
        return self._in_background(partial(self._forward, message))

    def acknowledge_when_loaded(
        self,
        group_id: str,
        member_id: str,
        partition: Partition,
        acknowledgments: Sequence[Acknowledgment],
        details: DetailsByOffset,
    ) -> Stored:
        """Load a share partition that this node leads, and apply acknowledgments. Return a future for the error or None."""
        share = self._load(group_id, partition)

        async def apply() -> None:
            await share.wait_loaded()
            share.acknowledge(member_id, acknowledgments, details)
            await _stored(share)

        return self._in_background(apply)

    async def _forward(self, message: pb.Acknowledgments) -> None:
        """Apply acknowledgments at the partition's leader, which may be this node. Raises ClusterError."""
        tp = _partition_of(message, self._cluster.image)
        leader = self._cluster.image.leader_of(*tp)
        if leader in (self._node_id, NO_LEADER):
            await self._apply(message)
            return
        try:
            outcome = parsed(pb.Outcome, await self._peers.call(leader, METHOD, message.SerializeToString(), CALL_TIMEOUT_S))
        except PeerGone:
            raise not_leader_error(f"{tp} is now led by node {leader}") from None
        if outcome.error_code:
            raise ClusterError(ErrorCode(outcome.error_code), outcome.error_message)

    async def _on_call(self, _source: NodeId, request: bytes) -> bytes:
        """Apply the acknowledgments that a former leader has forwarded, after a short wait for this node to become the leader."""
        message = parsed(pb.Acknowledgments, request)
        await self._cluster.wait_until(
            lambda image: image.leader_of(*_partition_of(message, image)) == self._node_id, LEADER_TIMEOUT_S
        )
        error = await _error_of(self._apply(message))
        return b"" if error is None else pb.Outcome(error_code=error.code, error_message=error.message).SerializeToString()

    async def _apply(self, message: pb.Acknowledgments) -> None:
        """Load the share partition on this leader, apply forwarded acknowledgments, and wait until the state is stored."""
        partition = self._replicas.get(_partition_of(message, self._cluster.image), self._cluster.image)
        partition.status.check_leads(-1)
        share = self._load(message.group_id, partition)
        await share.wait_loaded()
        if message.ranges:
            share.acknowledge(message.member_id, [(span.first, span.end, AcknowledgeType(span.kind)) for span in message.ranges])
        else:
            share.release_inherited_locks(message.member_id)
        await _stored(share)

    # --- for operators

    def intervene(
        self, group_id: str, partition: Partition, ranges: Sequence[Acknowledgment], replay_number: int | None
    ) -> Stored:
        """Start an operator's request to release or reject locked records, or to replay finished ones.

        `replay_number` identifies a replay, and is None otherwise. Returns a future for the error or None. Raises
        INVALID_REQUEST.
        """
        if any(
            kind is not AcknowledgeType.RELEASE and (kind is not AcknowledgeType.REJECT or replay_number) for _, _, kind in ranges
        ):
            raise ClusterError(
                ErrorCode.invalid_request, "an operator can only release or reject locked records, and release dead ones"
            )
        if replay_number and sum(end - first for first, end, _ in ranges) > REPLAYED_RECORDS_MAX:
            raise ClusterError(
                ErrorCode.invalid_request, f"a request can replay at most {REPLAYED_RECORDS_MAX} records of a partition"
            )
        return self._in_background(partial(_intervene, self._load(group_id, partition), ranges, replay_number))

    def purge(self, group_id: str, partition: Partition, ranges: Sequence[Acknowledgment]) -> Stored:
        """Start an operator's purge of waiting records. Returns a future for the error or None. Raises INVALID_REQUEST."""
        if [(first, kind) for first, _, kind in ranges] != [(0, AcknowledgeType.ACCEPT)]:
            raise ClusterError(ErrorCode.invalid_request, "a purge accepts one range, which begins at offset 0")
        return self._in_background(partial(_purge, self._load(group_id, partition), ranges[0][1]))


async def _purge(share: SharePartition, end: Offset) -> None:
    """Finish the waiting records below `end`, and wait until the state is stored."""
    deliveries = await share.wait_loaded()
    if end > share.partition.high_watermark:  # that of a new leader can be behind for a moment
        raise ClusterError(ErrorCode.request_timed_out, f"offset {end - 1} of {share.partition.tp} is not committed")
    deliveries.purge(end)
    share.on_changed()
    await _stored(share)


async def _intervene(share: SharePartition, ranges: Sequence[Acknowledgment], number: int | None) -> None:
    """End the locks in these ranges, or replay their records if `number` is given, and wait until the state is stored."""
    if number is None:
        end_locks(await share.wait_loaded(), ranges)
    else:
        keys = await share.reader.keys_at([span[:2] for span in ranges])
        replay(await share.wait_loaded(), keys, number)
    share.on_changed()
    await _stored(share)


def _partition_of(message: pb.Acknowledgments, image: Image) -> TopicPartition:
    return TopicPartition(image.topic_names.get(UUID(bytes=message.topic_id), ""), message.partition)


async def _stored(share: SharePartition) -> None:
    """Wait until the share partition's current state is stored. Raises ClusterError if it is dropped instead."""
    if (error := await shielded(share.wait_stored())) is not None:
        raise ClusterError(error.code, error.message)


async def _error_of(work: Awaitable[None]) -> ClusterError | None:
    """Await `work`, and return the ClusterError that it raises, or None."""
    try:
        await work
    except ClusterError as error:
        return error.bare()
    return None
