"""Joins the stored positions of a share group, on its coordinator, with what only the leaders of the partitions know."""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Iterable
from uuid import UUID

from quorumlog.coordinators.deliveries.findings import describe
from quorumlog.coordinators.deliveries.losses import uncounted_losses
from quorumlog.coordinators.groups.share.group import LoadPositions
from quorumlog.host.ports import PeerGone
from quorumlog.metadata.image import NO_LEADER
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.proto import shares_pb2 as pb
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import NodeId, TopicIdPartition, TopicPartition
from quorumlog.wire.values import Value

from ...coordination.replies import read_only_operation
from ...peers.parsing import parsed
from ...slices import InParts
from ..feature import NodeParts
from .sessions import ShareSessions
from .share_partition import SharePartition

METHOD = "InspectShares"
CALL_TIMEOUT_S = 3.0
INSPECTED_AT_ONCE_MAX = 100


class SharePartitionState(Value, frozen=True):
    """A share group's state in one partition: its stored progress, and the live details from the partition's leader.

    `progress` is None until the group has begun there. `finding` is None if the leader does not respond.
    """

    progress: pb.Progress | None
    finding: pb.Findings.Finding | None
    deleted: int = 0  # offsets that left the log before they were finished

    @property
    def lag(self) -> int:
        """The number of offsets that the group has not finished; -1 if that is not known."""
        if self.progress is None or self.finding is None:
            return -1
        unread = max(0, self.finding.high_watermark - self.progress.end_offset)
        return min(unread + self.progress.unfinished, self.finding.high_watermark - self.finding.log_start_offset)


class Inspections:
    """The client and the server of the call that collects a share group's live state from its partitions' leaders.

    `ShareGroupService` owns it, and finds and loads the share partitions for it.
    """

    def __init__(
        self,
        parts: NodeParts,
        sessions: ShareSessions,
        *,
        find: Callable[[str, TopicIdPartition], SharePartition | None],
        load: Callable[[str, Partition], SharePartition],
    ) -> None:
        leading = parts.leading
        groups = parts.groups
        peers = parts.peers
        self._replicas = leading.replicas
        self._cluster = leading.cluster
        self._clock = leading.agreed_clock
        self._tasks = leading.tasks
        self._groups = groups
        self._peers = peers
        self._sessions = sessions
        self._find = find
        self._load = load
        peers.serve_call(METHOD, self._on_call)
        groups.load_positions = self._load_positions

    async def inspect(self, group_id: str) -> dict[TopicPartition, SharePartitionState]:
        """Return the stored progress and the leader's live state for each partition of a group that this node coordinates.

        Raises the coordinator's ClusterError.
        """
        outcome = await self._groups.read_offsets(
            group_id, read_only_operation(lambda shard: {"positions": shard.positions(group_id)})
        )
        if isinstance(outcome, ClusterError):
            raise outcome
        positions: dict[TopicIdPartition, pb.Progress | None] = outcome["positions"]
        findings = await self.fetch_live_states(group_id, positions, loads=False)
        names = self._cluster.image.topic_names
        inspected = {
            TopicPartition(names[partition_id[0]], partition_id[1]): self._inspected(progress, findings.get(partition_id))
            for partition_id, progress in positions.items()
            if partition_id[0] in names
        }
        return dict(sorted(inspected.items()))

    def _inspected(self, progress: pb.Progress | None, finding: pb.Findings.Finding | None) -> SharePartitionState:
        """Combine a partition's stored progress with its leader's state, and count the unfinished offsets that were deleted."""
        if progress is None:
            return SharePartitionState(None, finding)
        lost = 0 if finding is None else uncounted_losses(progress, finding.log_start_offset, self._clock.wall_ms())
        return SharePartitionState(progress, finding, progress.deleted + lost)

    def _load_positions(self, effect: LoadPositions) -> None:
        """Request in the background that the leaders load these share partitions, even if no member reads them."""

        async def remind() -> None:
            await self.fetch_live_states(effect.group_id, effect.partitions, loads=True)

        self._tasks.spawn(remind(), "let leaders load positions")

    async def fetch_live_states(
        self, group_id: str, topic_id_partitions: Iterable[TopicIdPartition], *, loads: bool
    ) -> dict[TopicIdPartition, pb.Findings.Finding]:
        """Request the group's live state in these partitions from their leaders; leave out those that do not respond.

        With `loads`, each leader also starts to load the share partitions that it does not have in memory.
        """
        image = self._cluster.image
        by_leader = defaultdict[NodeId, list[TopicIdPartition]](list)
        for partition_id in topic_id_partitions:
            leader = image.leader_of(image.topic_names.get(partition_id[0], ""), partition_id[1])
            if leader != NO_LEADER:
                by_leader[leader].append(partition_id)
        calls = []
        for leader, partition_ids in by_leader.items():
            partitions = [pb.Inspection.Partition(topic_id=topic_id.bytes, partition=index) for topic_id, index in partition_ids]
            calls.append(self._call(leader, pb.Inspection(group_id=group_id, partitions=partitions, loads=loads)))
        return {
            partition_id: finding
            for partition_ids, answer in zip(by_leader.values(), await asyncio.gather(*calls), strict=True)
            for partition_id, finding in zip(partition_ids, answer.findings, strict=False)
            if finding.is_leader
        }

    async def _call(self, leader: NodeId, inspection: pb.Inspection) -> pb.Findings:
        """Send an inspection to a leader, which may be this node, and return its response. It is empty if the call fails."""
        if leader == self._replicas.node_id:
            return await self._answer(inspection)
        try:
            return parsed(pb.Findings, await self._peers.call(leader, METHOD, inspection.SerializeToString(), CALL_TIMEOUT_S))
        except PeerGone:
            return pb.Findings()

    # --- on a leader

    async def _on_call(self, _source: NodeId, request: bytes) -> bytes:
        return (await self._answer(parsed(pb.Inspection, request))).SerializeToString()

    async def _answer(self, inspection: pb.Inspection) -> pb.Findings:
        """Describe the log offsets and the group's deliveries in each requested partition that this node leads."""
        findings = pb.Findings()
        async for part in InParts(inspection.partitions, INSPECTED_AT_ONCE_MAX):
            self._add_findings(findings, inspection, part)
        return findings

    def _add_findings(self, findings: pb.Findings, inspection: pb.Inspection, part: list[pb.Inspection.Partition]) -> None:
        for item in part:
            finding = findings.findings.add()
            partition_id = (UUID(bytes=item.topic_id), item.partition)
            partition = self._replicas.find(partition_id)
            if partition is None or partition.role is not ReplicaRole.LEADER:
                continue
            finding.is_leader = True
            finding.log_start_offset = partition.log_start_offset
            finding.high_watermark = partition.high_watermark
            if inspection.loads:
                self._load(inspection.group_id, partition)
            share = self._find(inspection.group_id, partition_id)
            if share is not None and share.deliveries is not None:
                describe(share.deliveries, finding, self._clock.now())
                finding.letters_problem = share.dead_letter_problem
            for session in self._sessions.in_group(inspection.group_id):
                has_renewed = share is not None and share.held_by(session.member_id) > 0
                if session.is_overdue(partition_id, self._clock.now()) and not has_renewed:
                    finding.hung_members.append(session.member_id)
