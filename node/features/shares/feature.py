"""All share partitions of this node. One is loaded by the first request for it, and dropped when the node stops leading."""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from functools import partial

from quorumlog.coordinators.deliveries.cache import CacheRoom
from quorumlog.coordinators.deliveries.deliveries import DeliveryState
from quorumlog.coordinators.deliveries.ranges import INFINITY
from quorumlog.host.ports import NEVER
from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.group import effective_group_config
from quorumlog.metadata.configs.share import ShareConfig
from quorumlog.metadata.configs.tenant import tenants_of
from quorumlog.metadata.image import Image
from quorumlog.metadata.read_only import cluster_read_only_reason
from quorumlog.metadata.records import ResourceKind
from quorumlog.partitions.partition import Partition
from quorumlog.security.client import Client
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicIdPartition
from quorumlog.wire.reports import BUSY_WORKERS, DELIVERIES, BusyWorkers
from quorumlog.wire.workers import TAKEOVER_S

from ...leading.partition_tasks import PartitionTask
from ...leading.reports import Reporter, ReportRequest
from ...measures.metrics import PARTITION, Observation, Observe, counter, gauge, labels_of, single
from ..feature import NodeFeature, NodeParts
from .acknowledgment_forwarder import AcknowledgmentForwarder
from .dead_letters import DeadLetters
from .finished_jobs import FinishedJobs
from .heartbeats import Heartbeats
from .inspections import Inspections
from .positions import PositionKeeper
from .reading import ShareReader
from .reports import deliveries_of
from .sessions import ShareSession, ShareSessions
from .share_partition import ShareContext, SharePartition
from .summons import Summons
from .watches import Watches

CHECK_S = 5.0  # between two checks of the leases: a leader learns of a reset in no other way
IDLE_S = 60.0
DRAIN_MAX_S = 4.0  # Docker kills a container 10 s after its SIGTERM
DRAIN_CHECK_S = 0.02
UNLOADED = ClusterError(ErrorCode.not_leader_or_follower, "the deliveries of this partition were unloaded")


class LedShares(PartitionTask):
    """The partition task that holds the share partitions of all groups for one led partition, and drops them at its end."""

    def __init__(self, note_readiness: Callable[[SharePartition], None], partition: Partition) -> None:
        self.partition = partition
        self.by_group = dict[str, SharePartition]()
        self._note_readiness = note_readiness
        self._truncations = partition.truncations

    def wake(self) -> None:
        for share in self.by_group.values():
            self._note_readiness(share)

    def outlasts_epoch(self) -> bool:
        return self.partition.truncations == self._truncations

    def close(self) -> None:
        tp = self.partition.tp
        leader_id = self.partition.leader_id
        for share in list(self.by_group.values()):
            share.drop(ClusterError(ErrorCode.not_leader_or_follower, f"{tp} is now led by node {leader_id}"))


class ShareGroupService(NodeFeature):
    """The feature that serves share groups on the partitions that this node leads, and owns their sessions and deliveries."""

    TITLE = "Share groups"
    METRICS = (
        gauge("share.sessions", "Share sessions", kafka="ShareSessionsCount"),
        counter(
            "share.outcomes",
            "Records whose delivery has ended on this node. `outcome` is `accepted`, `released`, `rejected`, `renewed`, "
            "`gap`, `timed_out` (its lock), `abandoned` (its member is gone), or `unlocked` and `replayed` (by an operator). "
            "`exhausted` (the delivery limit), `expired` and `deleted` (by retention) records are not delivered again",
            labels=("group", "outcome"),
            kafka="RecordAcknowledgementsPerSec, AcquisitionLockTimeoutPerSec",
        ),
        gauge(
            "share.records",
            "Unfinished records. `state` is `acquired`, `backing_off`, `waiting_for_key` or `archiving` (its dead-letter "
            "record is not written yet)",
            labels=("group", *PARTITION, "state"),
            kafka="InFlightMessageCount",
        ),
    )

    def __init__(self, parts: NodeParts) -> None:
        config = parts.config
        leading = parts.leading
        self._config = config
        self._cluster = leading.cluster
        self._replicas = leading.replicas
        self._clock = leading.clock
        self._tasks = leading.tasks
        self.sessions = ShareSessions(
            config.group_share_max_share_sessions, self._on_closed, tenant_of=self._tenant_of, has_locks=self._has_locks
        )
        self.outcomes: dict[str, Counter[str]] = {}  # by group, while it has a share partition here
        self._keeper = PositionKeeper(parts)
        self.inspections = Inspections(parts, self.sessions, find=self.find, load=self.load)
        self.acknowledgment_forwarder = AcknowledgmentForwarder(parts, self.load)
        self.heartbeats = Heartbeats(parts)
        self.summons = Summons(parts, self.sessions)
        self.watches = Watches(self.sessions, self._is_worth_fetching)
        self._around = ShareContext(
            leading.agreed_clock,
            self._tasks,
            new_reader=partial(ShareReader, parts, CacheRoom()),
            new_lease=lambda: parts.host.new_uuid().int % (2**64 - 1) + 1,
            send=self._keeper.send,
            write_dead_letters=DeadLetters(parts).write,
            wake=self._wake,
            note_readiness=self._note_readiness,
            on_dropped=self._on_dropped,
        )
        self._led = leading.partition_tasks.register(partial(LedShares, self._note_readiness))
        self.finished_jobs = FinishedJobs(
            parts, load=self.load, begins_at_start=lambda group_id: self.config_of(group_id).share_auto_offset_reset == "earliest"
        )
        self._checking: asyncio.Task[None] | None = None
        self._is_draining = self._is_stopping = False  # queues get no more jobs; the node then closes the connections
        self._is_read_only = cluster_read_only_reason(self._cluster.image) is not None
        self._cluster.subscribe(self._on_image)

    def __iter__(self) -> Iterator[SharePartition]:
        """Iterate over a snapshot of all share partitions on this node. Safe to call from another thread."""
        return iter([share for led in self._led for share in list(led.by_group.values())])

    def config_of(self, group_id: str) -> ShareConfig:
        return effective_group_config(self._cluster.image, group_id, self._config.broker_defaults).share

    def find(self, group_id: str, partition_id: TopicIdPartition) -> SharePartition | None:
        """Return the group's share partition for a topic id and partition number, or None if this node has none in memory."""
        led = self._led.get(self._replicas.by_id.get(partition_id))
        return None if led is None else led.by_group.get(group_id)

    def load(self, group_id: str, partition: Partition) -> SharePartition:
        """Return the group's share partition, and start to load it if it is new. This node must lead the partition."""
        by_group = self._led.get_or_create(partition).by_group
        if (share := by_group.get(group_id)) is None:
            outcomes = self.outcomes.setdefault(group_id, Counter())
            share = by_group[group_id] = SharePartition(group_id, partition, self.config_of(group_id), outcomes, self._around)
            self._keeper.send(share)
            if self._checking is None:
                self._checking = self._tasks.spawn(self._check(), "leases of share groups")
        return share

    def check_leases(self, group_id: str, partition_ids: Iterable[TopicIdPartition]) -> None:
        """Have the coordinator check the leases of these share partitions now, because a member begins to read them.

        If their positions were reset, the member then need not wait for the periodic check.
        """
        for partition_id in partition_ids:
            if (share := self.find(group_id, partition_id)) is not None:
                self._keeper.send(share)

    def needs_connection(self, client: Client) -> bool:
        """Return whether a share session of this connection has locked records, or still owes an acknowledgment."""
        return any(map(self._has_locks, self.sessions.of(client)))

    def _has_locks(self, session: ShareSession) -> bool:
        return bool(session.unacknowledged_partitions or self.held_by(session))

    def _tenant_of(self, group_id: str) -> str:
        tenant = tenants_of(self._cluster.image).owner(group_id)
        return "" if tenant is None else tenant.name

    def held_by(self, session: ShareSession) -> int:
        """Return the number of records that the session's member has locked on this node, without inherited locks."""
        return sum([share.held_by(session.member_id) for share in self._used_by(session)])

    def on_acknowledged(self, session: ShareSession, partition_id: TopicIdPartition) -> None:
        """Note that the member owes no more acknowledgments for a partition, unless it still has locks there."""
        share = self.find(session.group_id, partition_id)
        if share is None or not share.held_by(session.member_id):
            session.unacknowledged_partitions.discard(partition_id)

    def release(self, session: ShareSession) -> None:
        """End all locks of the session's member on this node, so that the records can be delivered again."""
        session.unacknowledged_partitions.clear()
        for share in self._used_by(session):
            share.release(session.member_id)

    def require_renewal(self, session: ShareSession) -> None:
        """End the member's locks soon unless it renews them. It may have missed a response of its previous session."""
        for share in self._used_by(session):
            share.extend_locks(session.member_id, [(0, INFINITY)], self._clock.now() + TAKEOVER_S)

    def _used_by(self, session: ShareSession) -> list[SharePartition]:
        """Return the share partitions in memory from which the session has received records."""
        return [
            share for partition_id in session.used_partitions if (share := self.find(session.group_id, partition_id)) is not None
        ]

    def is_paused(self, config: ShareConfig) -> bool:
        """Return whether a group with these settings gets no records now: it is paused, or is a queue on a stopping node.

        In a read-only cluster no group gets any, because the new primary delivers them.
        """
        return config.share_delivery_paused or self._is_read_only or (self._is_draining and config.limits_members)

    def expire_locks(self, group_id: str) -> int:
        """End all locks of a group as if they had timed out, and return the number of their records. For tests."""
        count = 0
        for share in self:
            if share.group_id == group_id and share.deliveries is not None:
                count += share.deliveries.locked.size
                share.deliveries.expire_locks(self._clock.now(), due_by=NEVER)
                share.on_changed()
        return count

    def on_disconnected(self, client: Client) -> None:
        """Close the share sessions of a connection that has ended, so that its locked records count as failed deliveries.

        Does nothing if the node itself closes the connection at shutdown.
        """
        if not self._is_stopping:
            self.sessions.on_disconnected(client)

    async def prepare_stop(self) -> None:
        """Stop handing out jobs of queues, and wait up to `DRAIN_MAX_S` for the acknowledgments of running ones.

        A client cannot acknowledge after its connection is closed.
        """
        self._is_draining, deadline = True, self._clock.now() + DRAIN_MAX_S
        for share in self:
            self._note_readiness(share)
        while self._clock.now() < deadline and self._busy():
            await sleep(DRAIN_CHECK_S)
        self._is_stopping = True

    def _busy(self) -> list[ShareSession]:
        """Return the sessions of queue workers that have an unacknowledged job whose lock has not expired."""
        return [
            session
            for session in self.sessions
            if session.unacknowledged_partitions and self._clock.now() < session.acknowledgment_deadline
        ]

    async def stop(self) -> None:
        self.unload()

    def unload(self) -> None:
        """Drop all share partitions from memory. The next request for one loads it again from the coordinator."""
        for share in self:
            share.drop(UNLOADED)

    # --- for operators

    def reporters(self) -> list[Reporter]:
        return [
            Reporter(DELIVERIES, ResourceKind.GROUP, partial(deliveries_of, self.inspections)),
            Reporter(BUSY_WORKERS, ResourceKind.BROKER, self._report_workers),
        ]

    async def _report_workers(self, question: ReportRequest) -> BusyWorkers:
        """Report how many queue workers have a job from this node, and how many of them in a partition that has moved."""
        await asyncio.gather(*map(self._forget_ended, dict.fromkeys(session.group_id for session in self._busy())))
        busy = self._busy()
        tenants = tenants_of(question.authorizer.image())
        report: BusyWorkers = {"total": len(busy), "moved": sum(bool(self._moved(session)) for session in busy)}
        if owned := [session for session in busy if tenants.owner(session.group_id)]:
            report["of_tenants"] = {"total": len(owned), "moved": sum(bool(self._moved(session)) for session in owned)}
        return report

    def _moved(self, session: ShareSession) -> list[TopicIdPartition]:
        """Return the partitions for which the session owes an acknowledgment, but whose deliveries this node no longer has."""
        return [
            partition_id
            for partition_id in sorted(session.unacknowledged_partitions)
            if self.find(session.group_id, partition_id) is None
        ]

    async def _forget_ended(self, group_id: str) -> None:
        """Check with the new leaders of moved partitions which jobs of the group have ended, and stop waiting for those.

        If a client drops an acknowledgment, only the new leader notices the end of the job.
        """
        moved = dict.fromkeys(
            partition_id for session in self.sessions.in_group(group_id) for partition_id in self._moved(session)
        )
        findings = await self.inspections.fetch_live_states(group_id, moved, loads=True)
        for session in self.sessions.in_group(group_id):
            for partition_id in self._moved(session):
                if (
                    partition_id in findings
                    and findings[partition_id].is_loaded
                    and session.member_id not in findings[partition_id].inherited_holders
                ):
                    session.unacknowledged_partitions.discard(partition_id)

    def observers(self) -> dict[str, Observe]:
        def served() -> Iterator[tuple[dict[str, str | int], DeliveryState]]:
            for share in self:
                if (deliveries := share.deliveries) is not None:
                    yield {"group": share.group_id, **labels_of(share.partition.tp)}, deliveries

        def records() -> Iterator[Observation]:
            for labels, deliveries in served():
                sizes = deliveries.locked.size, deliveries.backing_off.size, deliveries.waiting_for_key, deliveries.archiving.size
                for state, size in zip(("acquired", "backing_off", "waiting_for_key", "archiving"), sizes, strict=True):
                    yield Observation(size, labels | {"state": state})

        return {
            "share.sessions": single(lambda: len(self.sessions)),
            "share.outcomes": lambda: [
                Observation(count, {"group": group, "outcome": outcome})
                for group, counts in dict(self.outcomes).items()
                for outcome, count in dict(counts).items()
            ],
            "share.records": records,
        }

    # --- requests that wait

    def _wake(self, share: SharePartition) -> None:
        """Wake the waiting fetches of the sessions that read this share partition."""
        for session in self.sessions.in_group(share.group_id):
            for wake in session.wakes if share.partition_id in session.wanted else ():
                wake()

    def _note_readiness(self, share: SharePartition) -> None:
        """Notify `Watches` and `Summons` whether the share partition has records to deliver."""
        self.watches.on_changed(share.group_id, share.partition_id)
        self.summons.set_ready(
            share.group_id, share.partition_id, is_ready=share.bytes_ready > 0 and not self.is_paused(share.config)
        )

    def _is_worth_fetching(self, group_id: str, partition_id: TopicIdPartition) -> bool:
        """Return whether a fetch would get records, load the share partition, or learn of another leader."""
        share = self.find(group_id, partition_id)
        return share is None or (share.bytes_ready > 0 and not self.is_paused(share.config))

    # --- events of the node

    def _on_image(self, old: Image, image: Image, _records: object) -> None:
        """Apply a change of the cluster's read-only state, or of the groups' settings, to the share partitions."""
        if image.standbys is not old.standbys:
            self._is_read_only = cluster_read_only_reason(image) is not None
            for share in self:
                self._note_readiness(share)
        if image.group_configs is not old.group_configs or image.subscription_configs is not old.subscription_configs:
            for share in self:
                if (config := self.config_of(share.group_id)) != share.config:
                    share.apply_config(config)

    def _on_closed(self, session: ShareSession) -> None:
        """Release the locks of a closed session, here and at the new leaders of partitions that have moved."""
        for partition_id in session.used_partitions:
            has_moved = partition_id in session.unacknowledged_partitions and self.find(session.group_id, partition_id) is None
            if has_moved and not session.manages_own_locks:  # our worker may be about to renew the lock there
                self.acknowledgment_forwarder.acknowledge(session.group_id, session.member_id, partition_id, ())
        self.release(session)

    def _on_dropped(self, share: SharePartition) -> None:
        """Forget a dropped share partition, and wake the fetches that wait for it."""
        if (led := self._led.get(share.partition)) is not None:  # otherwise the partition task is ending
            del led.by_group[share.group_id]
            if not led.by_group:
                self._led.end(share.partition)
        self._wake(share)
        self._note_readiness(share)

    def _is_wanted(self, share: SharePartition) -> bool:
        """Return whether a member that polls one node at a time reads this share partition, so that it must stay loaded.

        Such members may all be busy, and they are summoned only while it is loaded.
        """
        return any(
            session.fetches_one_node_at_a_time and share.partition_id in session.wanted
            for session in self.sessions.in_group(share.group_id)
        )

    async def _check(self) -> None:
        """Unload idle share partitions and check the leases of the others, every `CHECK_S`, as long as there are any."""
        while self._led:
            await sleep(CHECK_S)
            for share in self:
                if share.is_idle and self._clock.now() - share.used_at > IDLE_S and not self._is_wanted(share):
                    share.drop(UNLOADED)
                else:
                    share.skip_gaps()
                    self._keeper.send(share)
            self.outcomes = {share.group_id: self.outcomes[share.group_id] for share in self}
        self._checking = None
