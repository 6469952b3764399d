"""Assembles tiered storage on a node, and decides which of its partitions work next."""

import asyncio
from collections.abc import Callable
from functools import partial
from itertools import count
from uuid import UUID

from quorumlog.host.objects import ObjectStore
from quorumlog.host.ports import Clock, Disk, Worker
from quorumlog.host.sleep import sleep
from quorumlog.partitions.partition import Partition, Role

from ..config import NodeConfig
from ..controller.client import ControllerClient
from ..controller.cluster_view import ClusterView
from ..parts import InParts
from ..replication.cold_reads import ColdReads
from ..replication.effects import Listener
from ..replication.replicas import Replicas
from ..tasks import Tasks
from .backups import Backups
from .bucket import Bucket
from .cache import Cache
from .health import Health
from .led_log import OBJECTS_AT_ONCE, LedLog, Shared
from .sweeper import Sweeper

WORKING_MAX = 32  # partitions
UPLOAD_BYTES_MAX = 96 << 20  # in memory at once
LOADS_MAX = 16  # of manifests


class Tiering(Listener):
    """Owned by a node that has an object store. Appends cost it nothing: it looks at its partitions at intervals."""

    def __init__(
        self,
        config: NodeConfig,
        store: ObjectStore,
        replicas: Replicas,
        cluster: ClusterView,
        controller: ControllerClient,
        *,
        clock: Clock,
        disk: Disk,
        make_worker: Callable[[str], Worker],
        new_uuid: Callable[[], UUID],
        is_controller: Callable[[], bool],
        on_fatal: Callable[[BaseException], None],
    ) -> None:
        self._config, self._replicas, self._clock = config, replicas, clock
        self._tasks = tasks = Tasks(on_fatal)
        self._workers = make_worker("uploads"), make_worker("downloads")
        uploads, downloads = (ColdReads([worker]) for worker in self._workers)
        self.health = health = Health(clock.now)
        self.bucket = Bucket(store, cluster, controller, health, is_controller=is_controller, new_uuid=new_uuid)
        self.cache = cache = Cache(store, disk, downloads, tasks, health, bytes_max=config.remote_cache_bytes)
        self._sweeper = Sweeper(self.bucket, cluster, health, is_controller)
        interval_s = config.remote_upload_interval_ms / 1000
        self._backups = Backups(self.bucket, health, cluster, replicas, clock, is_controller=is_controller, interval_s=interval_s)
        loads = asyncio.Semaphore(LOADS_MAX)
        self._shared = Shared(config, clock, tasks, replicas, controller, self.bucket, cache, health, uploads, loads, count())
        self.led: dict[Partition, LedLog] = {}
        self._due: dict[LedLog, None] = {}  # in the order in which they will work
        self._working: dict[LedLog, tuple[asyncio.Task[None], int]] = {}  # with the bytes that each may hold
        self._is_closed = False
        replicas.effects.subscribe(self)
        cluster.subscribe(self._sweeper.on_image)

    def start(self) -> None:
        check_s, sweep_s = self._config.remote_check_interval_ms / 1000, self._config.remote_orphan_check_interval_ms / 1000
        self.cache.start()
        self._tasks.spawn(self.bucket.watch(check_s), "claim of the object store")
        self._tasks.spawn(self._sweeper.run(check_interval_s=check_s, sweep_interval_s=sweep_s), "orphans")
        self._tasks.spawn(self._run(check_s), "uploads")
        self._tasks.spawn(self._backups.save_metadata(), "back-ups of the metadata")
        self._tasks.spawn(self._backups.save_partitions(), "back-ups of compacted topics")

    async def close(self) -> None:
        self._is_closed = True
        for partition in list(self.led):
            self._follow(partition)
        self.cache.close()
        await self._tasks.close()
        for worker in self._workers:
            worker.close()

    # --- for operators

    @property
    def state(self) -> str:
        if self.bucket.is_refused:
            return "refused"
        return "failing" if self.health.error is not None else "ok" if self.bucket.is_ours else "starting"

    @property
    def uploaded_bytes(self) -> int:
        return self._shared.uploaded_bytes

    @property
    def remote_bytes(self) -> int:
        return sum(partition.tier.recorded.size for partition in self.led if partition.tier.recorded is not None)

    @property
    def lag_bytes(self) -> int:
        return sum(log.lag_bytes for log in self.led.values())

    @property
    def lag_s(self) -> float:
        now = self._clock.now()
        return max([self._backups.lag_s, *(log.lag_s(now) for log in self.led.values())])

    # --- the partitions

    def on_role_changed(self, partition: Partition) -> None:
        self._follow(partition)

    def on_settings_changed(self) -> None:
        for partition in self._replicas.by_id.values():
            self._follow(partition)

    def _follow(self, partition: Partition) -> None:
        self._backups.on_change(partition)
        is_wanted = partition.config.remote_storage_enable and partition.role is Role.LEADER and not self._is_closed
        log = self.led.get(partition)
        if log is not None and not (is_wanted and log.leader_epoch == partition.leader_epoch):
            self.led.pop(partition).close()
            self._due.pop(log, None)
            if log in self._working:
                self._working[log][0].cancel()
        if is_wanted and partition not in self.led:
            self.led[partition] = LedLog(partition, self._shared)

    async def _run(self, interval_s: float) -> None:
        while True:
            await sleep(interval_s)
            self.cache.forget_old_failure()
            async for part in InParts(list(self.led.values()), self._config.partitions_handled_at_once_max):
                for log in part:
                    self._check(log)
                self._begin_work()

    def _check(self, log: LedLog) -> None:
        if self.led.get(log.partition) is log and log.is_due(self._clock.now()) and log not in self._working:
            self._due[log] = None

    def _begin_work(self) -> None:
        while self._due and len(self._working) < WORKING_MAX:
            log = next(iter(self._due))
            size = min(log.lag_bytes, OBJECTS_AT_ONCE * self._config.remote_object_bytes)
            if self._working and size + sum(held for _, held in self._working.values()) > UPLOAD_BYTES_MAX:
                return
            del self._due[log]
            task = self._tasks.spawn(log.work(), f"tiering of {log.partition.tp}")
            task.add_done_callback(partial(self._on_worked, log, log.partition.tier.upload_offset))
            self._working[log] = task, size

    def _on_worked(self, log: LedLog, offset_before: int, _task: asyncio.Task[None]) -> None:
        del self._working[log]
        if log.partition.tier.upload_offset > offset_before:  # a backlog does not wait for the next interval
            self._check(log)
        self._begin_work()
