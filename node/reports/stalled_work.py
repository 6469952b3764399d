"""Reports the logs whose compaction or retention makes no progress."""

from itertools import islice

from quorumlog.metadata.records import ResourceKind
from quorumlog.wire.reports import STALLED_WORK, StalledWork

from ..compaction.compactor import Compactor
from ..leading.reports import Reporter, ReportRequest
from ..replication.retention import Retention

LOGS_MAX = 100  # for each kind of work


def stalled_work_reporter(compactor: Compactor, retention: Retention) -> Reporter:
    def read(_question: ReportRequest) -> list[StalledWork]:
        return [
            StalledWork(work, *partition.tp, problem)
            for work, problems in (("compaction", compactor.stalled()), ("retention", retention.problems()))
            for partition, problem in islice(problems.items(), LOGS_MAX)
        ]

    return Reporter(STALLED_WORK, ResourceKind.BROKER, read)
