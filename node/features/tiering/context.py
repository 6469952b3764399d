"""What the tiered partitions of a node have in common."""

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass

from quorumlog.host.sleep import sleep
from quorumlog.host.waiting import pause_after
from quorumlog.metadata.requests import Request

from ...config import NodeConfig
from ...controller.client import ControllerClient
from ...leading.leading import Leading
from ...replication.cold_reads import ColdReads
from ...replication.schedule import ChangedPartitions
from ...tasks import Tasks
from .bucket import ClaimedBucket
from .cache import SegmentCache
from .health import TieringHealth

PAUSE_INTERVALS_MAX = 15  # after failures
REQUEST_COST_BYTES = 16 << 10  # for the rate of the scrubber


@dataclass(slots=True, kw_only=True)
class TieringContext:
    """The services and counters that all tiered partitions of a node use. The node's tiering owns it."""

    config: NodeConfig
    leading: Leading
    changes: ChangedPartitions
    tasks: Tasks
    controller: ControllerClient
    bucket: ClaimedBucket
    cache: SegmentCache
    health: TieringHealth
    thread: ColdReads
    loads: asyncio.Semaphore  # limits the concurrent loads of manifests and pages
    sequences: Iterator[int]  # for stamps. A leader epoch belongs to one process.
    uploaded_bytes: int = 0
    scrubbed_bytes: int = 0
    merged_objects: int = 0
    repaired_objects: int = 0

    def backoff_s(self, failures: int) -> float:
        """Return the pause before the next attempt, after so many failures in a row."""
        interval_s = self.config.remote_check_interval_ms / 1000
        return pause_after(failures, first_s=interval_s, max_s=PAUSE_INTERVALS_MAX * interval_s)

    async def request(self, request: Request) -> None:
        """Send a request to the controller, and wait for its result. Raises ClusterError."""
        await self.controller.request(request, timeout_s=self.bucket.controller_timeout_s)

    async def rest_after_scrubbing(self, *, objects: int, size: int) -> None:
        """Count the scrubbed bytes, and sleep for as long as the rate limit `scrub_mb_per_s` requires."""
        self.scrubbed_bytes += size
        await sleep((size + objects * REQUEST_COST_BYTES) / (self.config.scrub_mb_per_s * 1e6))
