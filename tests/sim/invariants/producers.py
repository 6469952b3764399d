"""The invariant of the producers that a replica remembers."""

from quorumlog.wire.batches import NO_SEQUENCE
from quorumlog.wire.records.producer_reset import is_reset

from .copies import ObservedReplica
from .model import ClusterModel
from .sight import ClusterChanges, Invariant


class ProducersMatchTheLog(Invariant):
    """Checks that a replica remembers the last batch of each producer in its log, and no batch beyond its end.

    It does not matter whether the producer is in memory or in the store. That is checked at role changes and at the end.
    """

    name = "producers-match-the-log"

    def __init__(self, model: ClusterModel) -> None:
        self._model = model

    def look(self, news: ClusterChanges) -> None:
        for copy in news.copies:
            if copy.is_anew:
                self._check(copy)

    def finish(self) -> None:
        for copies in self._model.copies.values():
            for copy in copies.values():
                self._check(copy)

    def _check(self, copy: ObservedReplica) -> None:
        if copy.is_frozen or copy.fault is not None or copy.stand.damage is not None or copy.partition.status.is_closed:
            return
        if self._model.is_rotten(copy.node_id, copy.key):  # what it remembers may be what was there before
            return
        producers = copy.partition.log.producers
        known = dict(producers.known())
        for producer_id, state in known.items():
            if state.batches and state.batches[-1].first_offset >= copy.partition.log_end_offset:
                raise self.broken(f"{copy} remembers {state.batches[-1]} of producer {producer_id}, which is beyond its end")
        last_batches = {}
        for header in copy.headers:
            if is_reset(header):
                last_batches.clear()
            elif header.producer_id >= 0 and header.base_sequence != NO_SEQUENCE and header.base_offset >= copy.stand.log_start:
                last_batches[header.producer_id] = header
        for producer_id, header in last_batches.items():
            state = known.get(producer_id)
            if state is None and producers._has_forgotten:  # it may have expired
                continue
            is_superseded = state is not None and state.epoch > header.producer_epoch
            if not is_superseded and not (state and state.batches and state.batches[-1].first_offset >= header.base_offset):
                raise self.broken(f"{copy} has forgotten the batch of producer {producer_id} at offset {header.base_offset}")
