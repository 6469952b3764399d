"""Proposes changes of ISRs to the controller, for all partitions that this node leads, one request at a time.

A timer checks the partitions that have changed, or whose followers are behind; thousands of them are checked in parts, and less
often while no set changes. While a proposal is in progress, its partition counts the larger set. If there is no response, the
partition decides when to propose again.
"""

import asyncio
import logging
from collections.abc import Iterable, Mapping, Sequence

from quorumlog.host.ports import Clock
from quorumlog.host.sleep import sleep
from quorumlog.metadata.image import Broker, Image, PartitionState
from quorumlog.metadata.probations import can_remove_from_isr, excluded_nodes
from quorumlog.metadata.records import PartitionChange, Record
from quorumlog.metadata.requests import AlterIsr, AlterIsrReply, IsrProposal, IsrResult, ReportDamage, ReportDamageReply
from quorumlog.partitions.partition import Partition
from quorumlog.partitions.results import LEADER
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId, TopicIdPartition

from ..controller.broker_session import BrokerSession
from ..controller.client import ControllerClient
from ..controller.cluster_view import ClusterView
from ..summaries import LogSummary
from ..tasks import Tasks, cancel_and_wait, wait_at_most
from .leader_side import LeaderSide
from .replicas import Replicas
from .schedule import ChangedPartitions, PartitionSchedule

logger = logging.getLogger(__name__)

REQUEST_TIMEOUT_S = 3.0
PROPOSALS_MAX = 1_000
PARTITIONS_PER_TICK = 500  # after a search that found nothing, one tick is skipped for so many partitions
TICKS_SKIPPED_MAX = 9
AWAITED_S = 0.7  # at most, for a close follower to reach the high watermark and be proposed
CALM_TICKS = 4  # skipped after a search in which no follower was behind, unless the metadata changes or the disk fills
FINAL_REFUSALS = (ErrorCode.ineligible_replica, ErrorCode.invalid_request)


class IsrUpdates:
    """The task that proposes ISR changes to the controller.

    The node owns it, and runs it until it stops.
    """

    def __init__(
        self,
        replicas: Replicas,
        changes: ChangedPartitions,
        leader_side: LeaderSide,
        cluster: ClusterView,
        controller: ControllerClient,
        session: BrokerSession,
        clock: Clock,
        tasks: Tasks,
        *,
        interval_s: float,
    ) -> None:
        self._tasks = tasks
        self._leader_side = leader_side
        self._cluster = cluster
        self._replicas = replicas
        self._changes = changes
        self._schedule = PartitionSchedule(changes)
        self._controller = controller
        self._session = session
        self._clock = clock
        self._interval_s = interval_s
        self._ticks_to_skip = 0
        self._disturbed = asyncio.Event()  # ends the pause after a calm search
        self._brokers_at_last_search: Mapping[NodeId, Broker] | None = None  # the image's brokers at the last search
        self._full: dict[Partition, None] = {}  # partitions that refused records for lack of disk space
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._cluster.subscribe(self._on_image)
        self._task = self._tasks.spawn(self._run(), "ISRs")

    async def close(self) -> None:
        await cancel_and_wait(self._task)

    def on_full(self, partition: Partition) -> None:
        """Schedule the handover of a partition for which the disk has no room.

        A replica with more room then leads, if enough replicas are in sync without this one.
        """
        if len(self._full) < PROPOSALS_MAX:
            self._full[partition] = None
            self._changes.note(partition)
            self._disturbed.set()

    def _on_image(self, old: Image, image: Image, records: tuple[Record, ...] | None) -> None:
        """Schedule a check of the ISRs that the new image affects.

        A node may have returned, or the controller may have removed a member from a set.
        """
        self._disturbed.set()
        if records is None or image.brokers is not old.brokers:
            self._schedule.review_all()
            return
        for record in records:
            if isinstance(record, PartitionChange) and (
                partition := self._replicas.by_id.get((record.topic_id, record.partition))
            ):
                self._changes.note(partition)

    async def _next_tick(self) -> None:
        """Wait for the next tick that has work. Skipped ticks do not shift the times of later ones."""
        began = self._clock.now()
        if not (self._full or self._ticks_to_skip):
            await self._schedule.wait()
        await sleep(self._interval_s - (self._clock.now() - began) % self._interval_s)

    async def _run(self) -> None:
        while True:
            await self._next_tick()
            if self._session.broker_epoch < 0:
                continue
            self._disturbed.clear()
            try:
                await self._propose()
                await self._hand_over_full()
            except ClusterError as error:
                logger.info("ISRs are not changed now: %s", error)
            if not self._schedule.due():
                await wait_at_most(self._disturbed, CALM_TICKS * self._interval_s)

    async def _propose(self) -> None:
        """Check the ISRs of all due partitions, and propose changes. If none is needed, skip some of the next ticks."""
        brokers = self._cluster.image.brokers
        if self._ticks_to_skip and brokers is self._brokers_at_last_search:  # otherwise a node may have returned
            self._ticks_to_skip -= 1
            return
        self._ticks_to_skip = 0
        self._brokers_at_last_search = brokers
        is_at_rest = True
        count = 0
        async for part in self._schedule.in_parts():
            count += len(part)
            is_at_rest &= not await self._propose_for(part)
        if is_at_rest:
            self._ticks_to_skip = min(count // PARTITIONS_PER_TICK, TICKS_SKIPPED_MAX)

    async def _propose_for(self, partitions: Sequence[Partition]) -> bool:
        """Send one AlterIsr request for those partitions that need another ISR.

        Return whether a change was proposed, or a follower is awaited.
        """
        now = self._clock.now()
        excluded = excluded_nodes(self._cluster.image)
        wanted: dict[TopicIdPartition, tuple[Partition, tuple[int, ...]]] = {}
        old_isrs: dict[TopicIdPartition, tuple[int, ...]] = {}
        awaited: list[tuple[Partition, NodeId]] = []
        unsettled = {
            partition: None for partition in partitions if partition.status.role is LEADER and not self._is_settled(partition)
        }
        self._schedule.postpone_each([partition for partition in partitions if partition not in unsettled])
        for partition in unsettled:
            isr = partition.leader.isr_wanted(now)
            if isr is not None:
                isr = self._admitted(partition, isr, excluded)
            if isr is not None and (isr != partition.isr or partition.replica.awaits_proposed_member):
                key = partition.topic_id, partition.tp.partition
                wanted[key], old_isrs[key] = (partition, isr), partition.isr
            elif len(partition.isr) < len(partition.replicas):
                awaited += self._await_close_followers(partition, now, excluded)
        if awaited:
            asyncio.get_running_loop().call_later(AWAITED_S, self._stop_awaiting, awaited)
        if not wanted:
            return bool(awaited)
        proposals = tuple(self._proposal(partition, isr) for partition, isr in wanted.values())
        for partition, isr in wanted.values():
            partition.replica.isr_proposed(isr, now)
        request = AlterIsr(self._replicas.node_id, self._session.broker_epoch, proposals)
        # After a timeout the change may still be committed, so the partition continues to count the larger set.
        reply = await self._controller.request(request, timeout_s=REQUEST_TIMEOUT_S)
        assert isinstance(reply, AlterIsrReply)
        summary = LogSummary(logger)
        for result in reply.partitions:
            key = result.topic_id, result.partition
            self._on_result(wanted[key][0], old_isrs[key], result, summary)
        summary.log()
        return True

    def _is_settled(self, partition: Partition) -> bool:
        """Return whether the ISR needs no check: its members have the whole log, and the other replicas are fenced."""
        replica = partition.replica
        if len(replica.isr) == len(replica.replicas):
            return replica.is_quiescent()
        if replica.awaits_proposed_member:
            return False
        is_live = self._cluster.image.is_live
        complete = replica.replicas_with(replica.log_end_offset)
        isr = replica.isr
        return all(node in complete if node in isr else not is_live(node) for node in replica.replicas)

    def _await_close_followers(
        self, partition: Partition, now: float, excluded: frozenset[NodeId]
    ) -> list[tuple[Partition, NodeId]]:
        """Let commits wait for followers that have nearly caught up, so that they can join the ISR. Return these followers."""
        nearly_caught_up_followers = partition.replica.nearly_caught_up_followers(now)
        admitted = (
            self._admitted(partition, (*partition.isr, *nearly_caught_up_followers), excluded)
            if nearly_caught_up_followers
            else ()
        )
        awaited = [node for node in nearly_caught_up_followers if node in admitted]
        for node in awaited:
            partition.replica.await_follower(node)
        return [(partition, node) for node in awaited]

    def _stop_awaiting(self, awaited: Iterable[tuple[Partition, NodeId]]) -> None:
        for partition, node in awaited:
            if partition.role is LEADER:
                partition.replica.stop_awaiting(node)
                self._replicas.effects.perform(partition)

    def _admitted(self, partition: Partition, isr: tuple[NodeId, ...], excluded: frozenset[NodeId]) -> tuple[NodeId, ...]:
        """Return `isr` without the new members that the controller would refuse or remove: fenced, stopping, or on probation."""
        image = self._cluster.image
        members = list(isr)
        state = image.partition(*partition.tp)
        for node in sorted(set(isr) - set(partition.isr)):
            broker = image.broker(node)
            if broker is None or broker.fenced or broker.in_shutdown:
                members.remove(node)
        if partition in self._full:  # a slow successor is better than none
            return tuple(members)
        for node in sorted(excluded.intersection(members).difference(partition.isr)):
            if state is not None and can_remove_from_isr(state, members, node, partition.min_insync_replicas):
                members.remove(node)
        return tuple(members)

    def _on_result(self, partition: Partition, old_isr: tuple[int, ...], result: IsrResult, summary: LogSummary) -> None:
        if result.error_code is ErrorCode.none:
            state: PartitionState | None = result.state
            assert state is not None
            joined = [(f"node {node} is in sync in", "more") for node in sorted(set(state.isr) - set(old_isr))]
            left = [(f"node {node} is in sync in", "less") for node in sorted(set(old_isr) - set(state.isr))]
            summary.add(joined + left, "%s: in sync are %s", partition.tp, list(state.isr))
            return
        summary.add([("the ISRs of", "stay")], "%s: ISR not changed: %s", partition.tp, result.error_message)
        # A refusal for a stale epoch may answer a repeated proposal whose first copy was committed: the metadata will show it.
        if result.error_code in FINAL_REFUSALS:
            partition.replica.isr_refused()
            self._replicas.effects.perform(partition)

    async def _hand_over_full(self) -> None:
        """Ask the controller for other leaders of the partitions without disk space.

        A replaced leader leaves the ISR, and joins it again when it has room.
        """
        full = self._full
        self._full = {}
        for partition in full:
            if partition.role is LEADER and len(partition.isr) > partition.min_insync_replicas:
                report = ReportDamage(
                    self._replicas.node_id, self._session.broker_epoch, partition.topic_id, partition.tp.partition, is_full=True
                )
                reply = await self._controller.request(report, timeout_s=REQUEST_TIMEOUT_S)
                assert isinstance(reply, ReportDamageReply)
                if reply.excluded:
                    logger.warning("%s: no room for its records here; node %d leads", partition.tp, reply.state.leader)

    def _proposal(self, partition: Partition, isr: tuple[NodeId, ...]) -> IsrProposal:
        own_epoch = {self._replicas.node_id: self._session.broker_epoch}
        return IsrProposal(
            topic_id=partition.topic_id,
            partition=partition.tp.partition,
            leader_epoch=partition.leader_epoch,
            partition_epoch=partition.partition_epoch,
            new_isr=isr,
            broker_epochs=tuple(own_epoch.get(node, self._leader_side.broker_epoch_of(partition, node)) for node in isr),
        )
