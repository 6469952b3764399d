"""Runs tiered storage if the node has an object store, and reports its state also if it has none."""

from collections.abc import Callable, Iterator
from uuid import UUID

from quorumlog.metadata.features.tiering import REMOTE_ENABLE
from quorumlog.metadata.records import ResourceKind
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.wire.acls import Operation
from quorumlog.wire.actions import FLUSH_TO_BUCKET
from quorumlog.wire.findings import ANY_TOPIC, THIS_NODE, Check, NodeFinding
from quorumlog.wire.flushes import FlushState
from quorumlog.wire.reports import BUCKET_CHECKS, STORE, TIERS, BucketCheck, ObjectStoreReport, ReplicaTier

from ...leading.actions import Caller, Performer
from ...leading.reports import Reporter, ReportRequest
from ...measures.metrics import BYTES, SECONDS, Observation, Observe, counter, gauge
from ..feature import NodeFeature, NodeParts
from .tiering import Tiering

LOSSES_MAX = 20  # in a report
UPLOAD_WAIT_MS = 1_800_000  # beyond remote_upload_interval_ms


class TieredStorage(NodeFeature):
    """The node's feature for tiered storage: it starts and stops `Tiering`, and provides its metrics and reports."""

    TITLE = "Tiered storage"
    METRICS = (
        gauge("remote.failing", "1 while requests to the object store fail, or its prefix is not this cluster's"),
        counter("remote.failures", "Uploads, downloads and checks that failed", kafka="RemoteCopyErrorsPerSec"),
        counter("remote.uploaded", "Bytes of records that were uploaded", BYTES, kafka="RemoteCopyBytesPerSec"),
        counter("remote.downloaded", "Bytes of objects that were downloaded", BYTES, kafka="RemoteFetchBytesPerSec"),
        gauge(
            "remote.size",
            "Bytes of records in the object store, for the partitions led by this node",
            BYTES,
            kafka="RemoteLogSizeBytes",
        ),
        gauge(
            "remote.lag",
            "Committed bytes that are not uploaded yet, for the tiered and compacted partitions led by this node",
            BYTES,
            kafka="RemoteCopyLagBytes",
        ),
        gauge(
            "remote.wait", "Longest time for which a committed record, or the metadata, has been waiting for its upload", SECONDS
        ),
        gauge("remote.cache", "Bytes of downloaded objects on the disk", BYTES),
        counter("remote.merged", "Small objects that were merged into larger ones"),
        counter("remote.scrubbed", "Bytes that were read from the object store to find damage", BYTES),
        counter("remote.repaired", "Missing or damaged objects that were written again"),
        gauge("remote.lost", "Partitions led by this node with retained records that have no intact copy"),
    )

    def __init__(self, parts: NodeParts) -> None:
        self._leading = parts.leading
        self._interval_ms = parts.config.remote_upload_interval_ms
        store = parts.host.object_store
        self.tiering = None if store is None else Tiering(parts, store)

    def start(self) -> None:
        if self.tiering is not None:
            self.tiering.start()

    async def prepare_stop(self) -> None:
        if self.tiering is not None:
            await self.tiering.prepare_stop()

    async def stop(self) -> None:
        if self.tiering is not None:
            await self.tiering.close()

    def observers(self) -> dict[str, Observe]:
        """Return the function that reads each metric, by name. A node without an object store has no series."""

        def of(value: Callable[[Tiering], float]) -> Observe:
            return lambda: [] if self.tiering is None else [Observation(value(self.tiering))]

        return {
            "remote.failing": of(lambda tiering: int(tiering.error is not None)),
            "remote.failures": of(lambda tiering: tiering.health.failure_count),
            "remote.uploaded": of(lambda tiering: tiering.shared.uploaded_bytes),
            "remote.downloaded": of(lambda tiering: tiering.cache.downloaded_bytes),
            "remote.size": of(lambda tiering: tiering.remote_bytes),
            "remote.lag": of(lambda tiering: tiering.lag_bytes),
            "remote.wait": of(lambda tiering: tiering.lag_s),
            "remote.cache": of(lambda tiering: tiering.cache.size),
            "remote.merged": of(lambda tiering: tiering.shared.merged_objects),
            "remote.scrubbed": of(lambda tiering: tiering.shared.scrubbed_bytes),
            "remote.repaired": of(lambda tiering: tiering.shared.repaired_objects),
            "remote.lost": of(lambda tiering: len(tiering.losses)),
        }

    def findings(self) -> Iterator[NodeFinding]:
        store = self._store()
        error = store["error"]
        losses = store["losses"]
        for loss in losses:
            yield Check.BUCKET_LOSS.finding(f"retained records are missing in the bucket: {loss}", topic=ANY_TOPIC)
        if error and error not in losses:
            yield Check.OBJECT_STORE.finding(f"{THIS_NODE} cannot use the object store: {error}", topic=ANY_TOPIC)
        if not error and store["lag_ms"] - self._interval_ms > UPLOAD_WAIT_MS:
            yield Check.LATE_UPLOADS.finding(
                f"on {THIS_NODE}, records have waited for their upload for {store['lag_ms'] // 60_000:,} min; "
                "`quorumlog disk usage` shows the topics. The store may be too slow, or a transaction may be open"
            )

    def reporters(self) -> list[Reporter]:
        return [
            Reporter(TIERS, ResourceKind.TOPIC, self._tiers),
            Reporter(BUCKET_CHECKS, ResourceKind.TOPIC, self._checks),
            Reporter(STORE, ResourceKind.BROKER, lambda _: self._store()),
        ]

    def performers(self) -> list[Performer]:
        return [Performer(FLUSH_TO_BUCKET, Operation.ALTER, self._flush)]

    async def _flush(self, _caller: Caller, flush_id: UUID) -> FlushState | None:
        """Advance the flush that a client requests, and return its state."""
        return None if self.tiering is None else await self.tiering.flushes.step(flush_id.hex)

    def _tiers(self, question: ReportRequest) -> list[ReplicaTier]:
        """Report the local and remote offsets and sizes of this node's replicas of a topic."""
        return [
            self._tier(partition) for partition in self._leading.replicas.of_topic(question.resource, self._leading.cluster.image)
        ]

    def _tier(self, partition: Partition) -> ReplicaTier:
        """Describe the local and remote offsets, the sizes and the upload lag of one replica."""
        tier = partition.tier
        tiering = self.tiering
        led = None if tiering is None else tiering.led.get(partition)
        error = None if tiering is None or led is None else led.store_error or led.loss or tiering.health.error_of(tiering.bucket)
        if tiering is None and partition.config.remote_storage_enable:
            error = f"node {partition.node_id} has no remote_storage_url"
        return ReplicaTier(
            partition=partition.tp.partition,
            is_leader=partition.role is ReplicaRole.LEADER,
            start_offset=partition.log_start_offset,
            local_start_offset=max(partition.local_start_offset, partition.log_start_offset),
            remote_end_offset=tier.end_offset,
            local_bytes=partition.size,
            remote_bytes=0 if tier.recorded is None else tier.recorded.size,
            lag_bytes=0 if led is None else led.lag_bytes,
            lag_ms=0 if led is None else round(1000 * led.lag_s(self._leading.clock.now())),
            error=error,
        )

    def _checks(self, question: ReportRequest) -> list[BucketCheck]:
        """Report the progress of the scrubber for the partitions of a topic that this node leads."""
        partitions = self._leading.replicas.of_topic(question.resource, self._leading.cluster.image)
        return (
            [] if self.tiering is None else [check for partition in partitions if (check := _check_of(self.tiering, partition))]
        )

    def _store(self) -> ObjectStoreReport:
        """Report the state of this node's use of the object store: errors, lag, cache size and losses."""
        image = self._leading.cluster.image
        tiering = self.tiering
        if tiering is None:
            is_needed = image.bucket is not None and any(
                settings.get(REMOTE_ENABLE) == "true" for settings in image.topic_configs.values()
            )
            error = "it has no remote_storage_url, so it neither uploads nor deletes the records of tiered topics"
            return ObjectStoreReport(
                state="off", error=error if is_needed else None, failing_ms=0, lag_bytes=0, lag_ms=0, cache_bytes=0, losses=[]
            )
        return ObjectStoreReport(
            state=tiering.state,
            error=tiering.error,
            failing_ms=round(1000 * tiering.failing_s),
            lag_bytes=tiering.lag_bytes,
            lag_ms=round(1000 * tiering.lag_s),
            cache_bytes=tiering.cache.size,
            interval_ms=self._interval_ms,
            losses=tiering.losses[:LOSSES_MAX],
        )


def _check_of(tiering: Tiering, partition: Partition) -> BucketCheck | None:
    """Describe the scrubbing of a partition's remote log or backup. Return None if this node does not scrub it."""
    log = tiering.led.get(partition)
    scrub = log.scrub if log else tiering.backup_scrubs.get(partition)
    if scrub is None or not (log or tiering.bucket.is_ours):
        return None
    return BucketCheck(
        partition=partition.tp.partition,
        node=partition.node_id,
        request=partition.config.quorumlog_scrub_request,
        is_requested=scrub.is_requested,
        left_bytes=scrub.left_bytes,
        damaged_objects=scrub.damaged,
        loss=log.loss if log else None,
    )
