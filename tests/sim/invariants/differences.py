"""The invariant that the comparison of replicas reports no difference without a cause."""

from quorumlog.partitions.repair.differences import ComparisonRecord
from quorumlog.wire.reports import Difference

from .copies import ObservedReplica
from .model import ClusterModel
from .sight import ClusterChanges, Invariant


class NoFalseDifference(Invariant):
    """Checks that no replica has stored a difference, unless a loss in its partition was excused, or given up."""

    name = "no-false-difference"

    def __init__(self, model: ClusterModel) -> None:
        self._model = model

    def look(self, news: ClusterChanges) -> None:
        for copy in news.copies:
            self._check(copy)

    def finish(self) -> None:
        for copies in self._model.copies.values():
            for copy in copies.values():
                self._check(copy)

    def _check(self, copy: ObservedReplica) -> None:
        difference = stored_difference(copy)
        if difference is not None and copy.key not in self._model.excused and copy.key not in self._model.given_up:
            raise self.broken(f"{copy} has stored that the replicas differ: {difference}")


def stored_difference(copy: ObservedReplica) -> Difference | None:
    log = copy.partition.log
    stored = log.store._values.get(log.keys.comparison())  # `get` could meet a planted fault
    return None if stored is None else ComparisonRecord.decode(stored).difference
