"""Checks the backup of a compacted partition in the bucket. If an object is missing or damaged, the leader saves it again."""

import logging
from collections.abc import Callable
from functools import partial

from crc32c import crc32c

from quorumlog.host.objects import NoSuchObject
from quorumlog.partitions.remote.backup import backup_folder
from quorumlog.partitions.remote.checks import is_scrub_due
from quorumlog.partitions.remote.sealed import CorruptObject, check_seal

from ...leading.partition_tasks import PartitionTask
from .context import TieringContext
from .led_backup import LedBackup
from .maintenance import MaintenanceJob
from .manifest_store import damage_text

logger = logging.getLogger(__name__)


class BackupScrub(MaintenanceJob, PartitionTask):
    """The maintenance job that verifies the objects of a compacted partition's backup, and has a damaged one rewritten.

    A new leader writes and verifies all of its backup, which fulfils each earlier scrub request of an operator.
    """

    AT_ONCE = 1

    def __init__(self, led: LedBackup, shared: TieringContext, on_end: Callable[[MaintenanceJob], None]) -> None:
        super().__init__(led.partition, shared)
        self.led = led
        self._store = shared.bucket.store
        self._on_end = on_end
        self._cycle_s = shared.config.remote_orphan_check_interval_ms / 1000
        self._next_at = self._clock.now() + self._cycle_s
        self._turns_from_ms = self._clock.wall_ms()
        self._request = led.partition.config.quorumlog_scrub_request  # the last request that it has begun or need not run
        self._left: dict[str, int] = {}  # the keys to read, with their sizes
        self.damaged = 0  # objects, since the last request

    def close(self) -> None:
        self._on_end(self)

    @property
    def is_requested(self) -> bool:
        """Whether a check is still pending: objects remain to be read, a request is new, or there is no valid backup yet."""
        return self._has_work or self.led.saved_to < 0

    @property
    def left_bytes(self) -> int:
        """The bytes of the objects that the current cycle has yet to read."""
        return sum(self._left.values())

    @property
    def _has_work(self) -> bool:
        """Whether objects remain to be read, or an operator has made a new request."""
        return bool(self._left) or self.partition.config.quorumlog_scrub_request not in (0, self._request)

    def due_at(self) -> float:
        return 0.0 if self._has_work else self._next_at

    async def step(self) -> None:
        """Verify the next object of the current cycle, or begin a new cycle."""
        if not self._left:
            await self._choose()
            return
        key = next(iter(self._left))
        try:
            await self._shared.thread.run(partial(check_seal, await self._store.get(key)))
        except (NoSuchObject, CorruptObject) as error:
            if key in self.led.keys:
                logger.warning("%s: %s. Its backup is written again", self.partition.tp, damage_text(self._store.url, key, error))
                self.led.on_damaged(key)
                self.damaged += 1
                self._shared.repaired_objects += 1
        await self._shared.rest_after_scrubbing(objects=1, size=self._left.pop(key))

    async def _choose(self) -> None:
        """Select the objects for a cycle: all after an operator's request, otherwise those that are due or not in the listing."""
        partition = self.partition
        keys = self.led.keys
        to_ms = self._clock.wall_ms()
        sizes = {
            listed.key: listed.size
            for listed in await self._store.list(backup_folder(partition.topic_id, partition.tp.partition))
        }
        if is_requested := self._has_work:
            self._request = partition.config.quorumlog_scrub_request
            self.damaged = 0
        interval_ms = 1000 * self._shared.config.remote_scrub_interval_s
        is_due = partial(is_scrub_due, from_ms=self._turns_from_ms, to_ms=to_ms, interval_ms=interval_ms)
        self._left = {key: sizes.get(key, 0) for key in keys if is_requested or key not in sizes or is_due(crc32c(key.encode()))}
        self._next_at = self._clock.now() + self._cycle_s
        self._turns_from_ms = to_ms
