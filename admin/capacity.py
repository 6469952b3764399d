"""The CPU time, nodes and disks that a load needs, computed from measured figures. docs/reference/capacity.md explains them."""

import math
from dataclasses import dataclass

from . import measured

MB, MIB = 10**6, 2**20
SEGMENT_BYTES, SEGMENT_S = 2**30, 7 * 86_400  # defaults of segment.bytes and segment.ms
BUFFER_BYTES = 2 * 512 * MIB  # defaults of request_bytes_total_max and response_bytes_total_max
OBJECT_BYTES, UPLOAD_INTERVAL_S = 8 * MIB, 60  # defaults of remote_object_bytes and remote_upload_interval_ms
PARTITIONS_MAX = 100_000  # default of partitions_max
PUTS_PER_UPLOAD = 2  # the object and its manifest
MEASURED_REPLICAS = 3

# Each measured figure names the workload of `make bench` that measures it again, and the case of that workload.
WRITE_MS = measured.WRITE_MS  # CPU time of three nodes per MB in large batches. throughput: 1 KiB, four producers
BATCH_MS = measured.BATCH_MS  # the same per batch, in addition to its bytes. batches, or many: 100 producers
READ_MS = measured.READ_MS  # CPU time of the nodes per MB that consumers read. consuming: 4 consumers and a producer
IDLE_MS = measured.IDLE_MS  # CPU time of a node per second. idling: no client
POLL_US = measured.POLL_US  # CPU time per second for a partition that a group reads, without records. idling: idle clients
DELIVERY_MS = measured.DELIVERY_MS  # CPU time to pass a batch to a group in a fetch of its own. ordinary
DELIVERY_INTERVAL_S = measured.DELIVERY_INTERVAL_S  # between two batches of a partition in that workload
NODE_MIB = measured.NODE_MIB  # peak memory of a node that receives records. throughput: 1 KiB, four producers
REPLICA_KIB = measured.REPLICA_KIB  # memory of a replica. start: 1,000 partitions, after a restart
REPLICAS_MAX = 5_000  # of a node. Chosen: a failover takes longer with more, as the workload `partitions` shows
# Of a core that a node may use: the rest is for failures, returning nodes and compaction. It is chosen, not measured.
BUSY_FRACTION = 0.5


@dataclass(frozen=True, slots=True, kw_only=True)
class Workload:
    """The workload and layout of a whole cluster, from which its capacity is estimated."""

    bytes_per_s: int  # that producers send, after their compression
    partitions: int
    replicas: int
    retention_s: int
    batch_bytes: int
    reads: float  # how often each record is read
    hosts: int
    local_retention_s: int | None = None  # with tiered storage


def processor_ms(load: Workload) -> float:
    """Estimate the milliseconds of CPU time that all nodes together need per second.

    The cost of a record grows with its replicas, and that of a group with its partitions.
    """
    batches = load.bytes_per_s / load.batch_bytes
    megabytes = load.bytes_per_s / MB
    producing = (batches * BATCH_MS + megabytes * WRITE_MS) * load.replicas / MEASURED_REPLICAS
    deliveries = min(batches, load.partitions / DELIVERY_INTERVAL_S)  # further batches are assumed to share these fetches
    consuming = megabytes * READ_MS + deliveries * DELIVERY_MS + load.partitions * POLL_US / 1000
    return load.hosts * IDLE_MS + producing + load.reads * consuming


def node_count(load: Workload, cores: float) -> int:
    """Return the number of nodes for a load that keeps `cores` busy. It is a multiple of the number of hosts."""
    least = max(cores / BUSY_FRACTION, load.partitions * load.replicas / REPLICAS_MAX, load.hosts)
    return math.ceil(least / load.hosts) * load.hosts


def stored_bytes(load: Workload) -> int:
    """Estimate the bytes on all disks of the cluster together.

    Retention deletes a segment when its newest record is old enough, so each partition has up to one more.
    """
    segment = min(SEGMENT_BYTES, load.bytes_per_s * SEGMENT_S / load.partitions)
    return round((load.bytes_per_s * (load.local_retention_s or load.retention_s) + load.partitions * segment) * load.replicas)


def uploads_per_s(load: Workload) -> float:
    """Estimate how many objects with records are uploaded to tiered storage per second.

    A partition uploads an object when the object is full, or when the upload interval is over.
    """
    return max(load.bytes_per_s / OBJECT_BYTES, min(load.partitions / UPLOAD_INTERVAL_S, load.bytes_per_s / load.batch_bytes))


def written(load: Workload) -> float:
    """Return the bytes per second that each host writes to its disks."""
    return load.bytes_per_s * load.replicas / load.hosts
