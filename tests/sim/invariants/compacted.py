"""The invariant that compaction keeps the last record of each key."""

from quorumlog.wire.records.record import Record

from .copies import BatchChangedOnDisk, ObservedReplica
from .model import ClusterModel
from .sight import ClusterChanges, Invariant


class CompactionKeepsLast(Invariant):
    """Checks that every replica keeps the last committed record of each key unchanged, unless it is a tombstone.

    Other committed records may be removed, but not changed. The check runs after each compaction, and at the end.
    """

    name = "compaction-keeps-last"

    def __init__(self, model: ClusterModel) -> None:
        self._model = model

    def look(self, news: ClusterChanges) -> None:
        for copy in news.copies:
            if copy.is_keyed and copy.swaps != copy.swaps_judged:
                copy.swaps_judged = copy.swaps
                self._check(copy)

    def finish(self) -> None:
        for key in self._model.states:
            for copy in self._model.copies.get(key, {}).values():
                if copy.is_keyed and not copy.is_frozen:
                    self._check(copy)

    def _check(self, copy: ObservedReplica) -> None:
        if copy.ledger.excuse is not None or self._model.is_doubtful(copy) or copy.fault is not None:
            return
        try:
            held = {record.offset: record for number in range(len(copy.headers)) for record in copy.records_of(number)}
        except BatchChangedOnDisk as error:
            if self._model.is_rotten(copy.node_id, copy.key):
                return
            raise self.broken(f"{copy}: {error}") from None
        for key, last in copy.ledger.last.items():
            if copy.stand.log_start <= last.offset < copy.stand.high_watermark:
                self._check_last(copy, key, last, held.get(last.offset))
        for offset, record in held.items():
            written = copy.ledger.written.get(offset)
            if written is None or not copy.stand.log_start <= offset < copy.stand.high_watermark:
                continue
            if (record.key, record.value, record.timestamp) != (written.key, written.value, written.timestamp):
                raise self.broken(f"{copy}: {written} was committed, and at its offset there is {record}")

    def _check_last(self, copy: ObservedReplica, key: bytes, last: Record, found: Record | None) -> None:
        if found is None and last.value is None:
            return
        if found is None or (found.key, found.value, found.timestamp) != (last.key, last.value, last.timestamp):
            raise self.broken(f"{copy}: the last record of {key!r} is {last}, and at its offset there is {found}")
