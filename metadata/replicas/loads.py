"""The sizes and the traffic of partitions, as their leaders have reported them to this controller.

Traffic is averaged here and not by the leader, because the leader changes when the balancer moves a partition. A leader does not
repeat that a partition has no traffic: each of its later reports counts as such a sample.
"""

from collections import Counter
from typing import NamedTuple
from uuid import UUID

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId

from ..image import Image
from .balance import NOTHING, PartitionLoad
from .requests import UNKNOWN, ReportLoads

SAMPLES_MAX = 30  # of traffic that count, some five minutes


class _Load(NamedTuple):
    """The last reported size of one partition, and its average write rate over `samples` reports."""

    size: int = 0
    bytes_per_s: float = 0.0
    samples: int = 0
    idle_since: tuple[NodeId, int] | None = None  # the leader, and the number of its report


class Loads:
    """The balancer's table of the size and average write rate of each partition, built from the leaders' reports."""

    def __init__(self) -> None:
        self.reports = Counter[NodeId]()  # the number of complete reports from each node
        self._loads: dict[tuple[UUID, int], _Load] = {}

    def note(self, report: ReportLoads, image: Image) -> None:
        """Update the sizes and average write rates from a broker's report.

        Raises INVALID_REQUEST if the report has only changes, and this controller has no complete report from the broker.
        """
        node_id = report.node_id
        number = self.reports[report.node_id] + 1
        if report.only_changes and number == 1:
            raise ClusterError(ErrorCode.invalid_request, f"node {node_id} has not reported all its partitions yet")
        for topic in report.topics:
            for partition, size, rate in zip(topic.partitions, topic.size_bytes, topic.bytes_per_s, strict=False):
                key = topic.topic_id, partition
                average, samples = self._traffic(self._loads.get(key, _Load()))
                if rate != UNKNOWN:
                    samples = min(samples + 1, SAMPLES_MAX)
                    average += (rate - average) / samples
                self._loads[key] = _Load(size, average, samples, (node_id, number) if rate == 0 else None)
        if not report.has_more:
            self.reports[node_id] = number
        if report.topics and len(self._loads) > 2 * image.replica_index.partition_count:
            self._loads = {key: load for key, load in self._loads.items() if key[0] in image.topic_names}

    def of_partition(self, topic_id: UUID, partition: int) -> PartitionLoad:
        """Return the size and average write rate of a partition. Both are 0 if it has not been reported."""
        load = self._loads.get((topic_id, partition))
        return NOTHING if load is None else PartitionLoad(load.size, round(self._traffic(load)[0]))

    def _traffic(self, load: _Load) -> tuple[float, int]:
        """Return a partition's average write rate and number of samples, counting reports that omitted it as zero traffic."""
        if load.idle_since is None:
            return load.bytes_per_s, load.samples
        node_id, number = load.idle_since
        total = load.samples + max(0, self.reports[node_id] - number)
        samples = min(total, SAMPLES_MAX)
        return load.bytes_per_s * load.samples / samples * (1 - 1 / SAMPLES_MAX) ** (total - samples), samples
