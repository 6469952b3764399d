"""Copies the audit log into a topic, so that a consumer can read the events of all nodes.

    Audit -> AuditTopic.add -> (at most HELD_BYTES_MAX in memory) -> Forwarder.append

No client is involved, so writing the audit log causes no further audit events. Each node uses one partition, in which its
events keep their order. A batch is sent again if the response is missing, so its events can be in the topic twice.
"""

import asyncio
import logging
from collections import deque

from quorumlog.host.ports import Clock, PeerGone
from quorumlog.host.sleep import sleep
from quorumlog.metadata.features.compaction import CLEANUP_POLICY
from quorumlog.metadata.requests import ConfigEntry, NewTopic
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.record import Record, build_batch

from ...config import NodeConfig
from ...controller.cluster_view import ClusterView
from ...controller.topic_autocreation import TopicAutoCreator
from ...leading.forwarding import Forwarder
from ...tasks import wait_at_most

logger = logging.getLogger(__name__)

HELD_BYTES_MAX = 16 << 20
BATCH_BYTES_MAX = 64 << 10  # takes the event loop about a millisecond
CREATION_TIMEOUT_S = 5.0
RETRY_S = 1.0
LOG_INTERVAL_S = 60.0
LAST_TIMEOUT_S = 2.0
# The records have no keys, and no default of the cluster may delete them.
OWN_SETTINGS = (ConfigEntry(CLEANUP_POLICY, "delete"), ConfigEntry("retention.ms", "-1"), ConfigEntry("retention.bytes", "-1"))
PERMANENT_ERRORS = frozenset({ErrorCode.message_too_large, ErrorCode.invalid_record})  # a retry cannot succeed


class AuditTopic:
    """A bounded queue of audit lines, and the loop that appends them to the audit topic. The feature `Auditing` owns it."""

    def __init__(
        self, config: NodeConfig, clock: Clock, cluster: ClusterView, topic_auto_creator: TopicAutoCreator, forwarder: Forwarder
    ) -> None:
        self.lost_bytes = 0
        self._topic = config.audit_topic
        self._node_id = config.node_id
        self._clock = clock
        self._cluster = cluster
        self._topic_auto_creator = topic_auto_creator
        self._forwarder = forwarder
        self._lines: deque[bytes] = deque()
        self._queued_bytes = 0
        self._filled = asyncio.Event()
        self._emptied = asyncio.Event()
        self._emptied.set()
        self._logged_at = float("-inf")

    def add(self, lines: bytes) -> None:
        """Queue newline-terminated audit lines for the topic. If the queue is full, drop them and count them as lost."""
        if self._queued_bytes + len(lines) > HELD_BYTES_MAX:
            self._count_lost(len(lines), f"{self._queued_bytes} bytes wait already")
            return
        self._lines.extend(lines.splitlines())
        self._queued_bytes += len(lines)
        self._filled.set()
        self._emptied.clear()

    async def run(self) -> None:
        """Append the queued lines to the topic in batches, until cancelled. Retry a batch unless its error is permanent."""
        while True:
            await self._filled.wait()
            lines = self._next()
            try:
                await self._send(lines)
            except (ClusterError, PeerGone) as error:
                if not isinstance(error, ClusterError) or error.code not in PERMANENT_ERRORS:
                    self._log(f"the audit log waits for the topic {self._topic}: {error}")
                    await sleep(RETRY_S)
                    continue
                self._count_lost(sum(map(len, lines)), str(error))
            self._remove(len(lines))

    async def finish(self) -> None:
        """Wait until all queued lines are sent, for at most `LAST_TIMEOUT_S`."""
        await wait_at_most(self._emptied, LAST_TIMEOUT_S)

    def _next(self) -> list[bytes]:
        """Return the oldest queued lines that fit into one batch, and at least one. They stay in the queue."""
        chosen = list[bytes]()
        size = 0
        for line in self._lines:
            size += len(line)
            if chosen and size > BATCH_BYTES_MAX:
                break
            chosen.append(line)
        return chosen

    def _remove(self, count: int) -> None:
        """Remove the oldest `count` lines from the queue."""
        for _ in range(count):
            self._queued_bytes -= len(self._lines.popleft()) + 1
        if not self._lines:
            self._filled.clear()
            self._emptied.set()

    def _count_lost(self, size: int, reason: str) -> None:
        """Count `size` bytes of audit events as lost, and log the reason."""
        self.lost_bytes += size
        self._log(f"the topic {self._topic} lacks {self.lost_bytes} bytes of the audit log: {reason}")

    def _log(self, message: str) -> None:
        """Log an error, at most once per `LOG_INTERVAL_S`."""
        now = self._clock.now()
        if now - self._logged_at >= LOG_INTERVAL_S:
            self._logged_at = now
            logger.error("%s", message)

    async def _send(self, lines: list[bytes]) -> None:
        """Append the lines to the topic as one batch, and wait for its commit. Create the topic if it is missing.

        Raises ClusterError and PeerGone.
        """
        if self._topic not in self._cluster.image.topics:
            self._topic_auto_creator.create([NewTopic(self._topic, configs=OWN_SETTINGS)])
        if not await self._cluster.wait_until(lambda image: self._topic in image.topics, CREATION_TIMEOUT_S):
            raise ClusterError(ErrorCode.unknown_topic_or_partition, "it does not exist")
        partition_count = len(self._cluster.image.topics[self._topic].partitions)
        wall_ms = self._clock.wall_ms()
        batch = build_batch([Record(offset=index, timestamp=wall_ms, key=None, value=line) for index, line in enumerate(lines)])
        await self._forwarder.append(TopicPartition(self._topic, self._node_id % max(1, partition_count)), batch)
