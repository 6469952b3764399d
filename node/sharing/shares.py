"""All share partitions of this node. One is loaded by the first request for it, and dropped when the node stops leading."""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from uuid import UUID

from quorumlog.coordinators.groups.share.records import Place
from quorumlog.host.ports import NEVER, Clock
from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.group import effective_group_config
from quorumlog.metadata.configs.share import ShareConfig
from quorumlog.metadata.image import Image
from quorumlog.partitions.partition import Partition, Role
from quorumlog.security.client import Client
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..config import NodeConfig
from ..controller.cluster_view import ClusterView
from ..replication.cold_reads import ColdReads
from ..replication.effects import Listener
from ..replication.replicas import Replicas
from ..tasks import Tasks
from .dead_letters import DeadLetters
from .positions import PositionKeeper
from .sessions import ShareSession, ShareSessions
from .share_partition import SharePartition, Surroundings

CHECK_S = 5.0  # between two checks of the leases: a leader learns of a reset in no other way
IDLE_S = 60.0
UNLOADED = ClusterError(ErrorCode.not_leader_or_follower, "the deliveries of this partition were unloaded")

Wake = Callable[[], None]


class Shares(Listener):
    """Owned by the node; lives as long as it."""

    def __init__(
        self,
        config: NodeConfig,
        cluster: ClusterView,
        replicas: Replicas,
        keeper: PositionKeeper,
        letters: DeadLetters,
        cold_reads: ColdReads,
        clock: Clock,
        tasks: Tasks,
        *,
        new_uuid: Callable[[], UUID],
    ) -> None:
        self.sessions = ShareSessions(config.group_share_max_share_sessions, self._release)
        self.outcomes: dict[str, Counter[str]] = {}  # by group, while it has a share partition here
        self._config = config
        self._cluster = cluster
        self._keeper = keeper
        self._clock = clock
        self._tasks = tasks
        self._around = Surroundings(
            clock,
            tasks,
            cold_reads,
            new_lease=lambda: new_uuid().int % (2**64 - 1) + 1,
            send=keeper.send,
            write_letters=letters.write,
            wake=self._wake,
            on_dropped=self._on_dropped,
        )
        self._by_place: dict[Place, dict[str, SharePartition]] = {}
        self._waiting: dict[str, dict[Wake, ShareSession]] = {}  # by group
        self._checking: asyncio.Task[None] | None = None
        replicas.effects.subscribe(self)
        cluster.subscribe(self._on_image)

    def __iter__(self) -> Iterator[SharePartition]:
        """A copy, also for another thread."""
        return iter([share for of_groups in list(self._by_place.values()) for share in list(of_groups.values())])

    def config_of(self, group_id: str) -> ShareConfig:
        return effective_group_config(self._cluster.image, group_id, self._config.broker_defaults, self._config.node_id).share

    def find(self, group_id: str, place: Place) -> SharePartition | None:
        of_groups = self._by_place.get(place)
        return None if of_groups is None else of_groups.get(group_id)

    def load(self, group_id: str, partition: Partition) -> SharePartition:
        """The share partition, which may be loading. This node must lead the partition."""
        of_groups = self._by_place.setdefault((partition.topic_id, partition.tp.partition), {})
        if (share := of_groups.get(group_id)) is None:
            outcomes = self.outcomes.setdefault(group_id, Counter())
            share = of_groups[group_id] = SharePartition(group_id, partition, self.config_of(group_id), outcomes, self._around)
            self._keeper.send(share)
            if self._checking is None:
                self._checking = self._tasks.spawn(self._check(), "leases of share groups")
        return share

    def check_leases(self, group_id: str, places: Iterable[Place]) -> None:
        """A member begins to read these partitions. If their positions were reset, it need not wait for the next check."""
        for place in places:
            if (share := self.find(group_id, place)) is not None:
                self._keeper.send(share)

    def holds_locks(self, client: Client) -> bool:
        return any(
            lock.member_id == session.member_id
            for session in self.sessions.of(client)
            for place in session.used
            if (share := self.find(session.group_id, place)) is not None and share.deliveries is not None
            for lock in share.deliveries.locked.values
        )

    def expire_locks(self, group_id: str) -> int:
        """For tests: end the locks of a group as if their time were over. Returns the number of their records."""
        count = 0
        for share in self:
            if share.group_id == group_id and share.deliveries is not None:
                count += share.deliveries.locked.size
                share.deliveries.expire_locks(self._clock.now(), due_by=NEVER)
                share.on_changed()
        return count

    def close(self) -> None:
        for share in self:
            share.drop(UNLOADED)

    # --- requests that wait

    def subscribe(self, session: ShareSession, wake: Wake) -> None:
        self._waiting.setdefault(session.group_id, {})[wake] = session

    def unsubscribe(self, session: ShareSession, wake: Wake) -> None:
        del self._waiting[session.group_id][wake]
        if not self._waiting[session.group_id]:
            del self._waiting[session.group_id]

    def _wake(self, share: SharePartition) -> None:
        for wake, session in self._waiting.get(share.group_id, {}).items():
            if share.place in session.wanted:
                wake()

    # --- what the node says

    def on_role_changed(self, partition: Partition) -> None:
        if self._by_place and partition.role is not Role.LEADER:
            for share in list(self._by_place.get((partition.topic_id, partition.tp.partition), {}).values()):
                share.drop(
                    ClusterError(ErrorCode.not_leader_or_follower, f"{partition.tp} is now led by node {partition.leader_id}")
                )

    def _on_image(self, old: Image, image: Image, _records: object) -> None:
        if image.group_configs is not old.group_configs:
            for share in self:
                if (config := self.config_of(share.group_id)) != share.config:
                    share.apply_config(config)

    def _release(self, session: ShareSession) -> None:
        for place in session.used:
            if (share := self.find(session.group_id, place)) is not None and share.deliveries is not None:
                share.deliveries.release_all(session.member_id, self._clock.now())
                share.on_changed()

    def _on_dropped(self, share: SharePartition) -> None:
        del self._by_place[share.place][share.group_id]
        if not self._by_place[share.place]:
            del self._by_place[share.place]
        self._wake(share)

    async def _check(self) -> None:
        while self._by_place:
            await sleep(CHECK_S)
            for share in self:
                if share.is_idle and self._clock.now() - share.used_at > IDLE_S:
                    share.drop(UNLOADED)
                else:
                    self._keeper.send(share)
            self.outcomes = {share.group_id: self.outcomes[share.group_id] for share in self}
        self._checking = None
