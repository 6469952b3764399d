"""Records every batch that a mirror's source has committed, including those later lost, compacted or deleted."""

from collections.abc import Iterator
from dataclasses import dataclass, field

from quorumlog.wire.batches import BatchHeader
from quorumlog.wire.ids import TopicIdPartition
from quorumlog.wire.records.record import Record

from .copies import ObservedReplica
from .model import ClusterModel
from .sight import ClusterChanges, Invariant

NamedPartition = tuple[str, int]  # a name may stand for several topics, one after the other
BatchId = tuple[int, int]  # base offset and leader epoch: a compaction changes neither
History = list[BatchHeader]  # as they were written


def id_of(header: BatchHeader) -> BatchId:
    return header.base_offset, header.leader_epoch


@dataclass(slots=True)
class SourceLog:
    """All batches ever committed in one source partition. Its history forks if a leader lacks committed records."""

    key: TopicIdPartition
    histories: list[History] = field(default_factory=lambda: [[]])
    forms: dict[BatchId, dict[BatchHeader, list[Record]]] = field(default_factory=dict)  # the first is as it was written
    removed: set[BatchId] = field(default_factory=set)  # by a compaction on some replica
    start: int = 0  # the greatest that any replica has had
    epoch_starts: dict[int, int] = field(default_factory=dict)

    def learn(self, copy: ObservedReplica, *, is_compacted: bool) -> None:
        stand, headers = copy.stand, copy.headers
        self.start = max(self.start, stand.log_start)
        if copy.is_leading and stand.leader_epoch not in self.epoch_starts:
            own = (header.base_offset for header in headers if header.leader_epoch == stand.leader_epoch)
            self.epoch_starts[stand.leader_epoch] = next(own, stand.log_end)
        for number, header in enumerate(headers):
            if header.next_offset > stand.high_watermark:
                break
            if id_of(header) not in self.forms:
                self._append(header, headers[number - 1] if number else None)
            forms = self.forms.setdefault(id_of(header), {})
            if header not in forms:
                forms[header] = copy.records_of(number)
        if is_compacted:
            held = {id_of(header) for header in headers}
            self.removed |= {
                batch_id
                for batch_id in self.forms
                if stand.log_start <= batch_id[0] < stand.high_watermark and batch_id not in held
            }

    def _append(self, header: BatchHeader, previous: BatchHeader | None) -> None:
        fitting = [one for one in self.histories if previous is None or id_of(previous) in map(id_of, one)]
        history = next((one for one in fitting if (one[-1].next_offset if one else 0) == header.base_offset), None)
        if history is None:
            history = [one for one in fitting[0] if one.next_offset <= header.base_offset]
            self.histories.append(history)
        history.append(header)

    def is_compacted_after_transaction(self, copied_end: int) -> bool:
        """Return whether compaction has removed a batch from `copied_end` on, before which a transaction was open.

        A mirror cannot tell whether the removed batch was the marker of that transaction.
        """
        for history in self.histories:
            open_ids: set[int] = set()
            for header in history:
                is_gone = id_of(header) in self.removed or any(not form.record_count for form in self.forms[id_of(header)])
                if open_ids and is_gone and header.next_offset > copied_end:
                    return True
                if header.is_control:
                    open_ids.discard(header.producer_id)
                elif header.is_transactional:
                    open_ids.add(header.producer_id)
        return False

    def has_lost(self, below: int) -> bool:
        """Return whether a leader has lacked a committed record below the offset `below`."""
        return any(
            header.leader_epoch < epoch and start < min(header.next_offset, below)
            for epoch, start in self.epoch_starts.items()
            for history in self.histories
            for header in history
        )


class SourceLogs(Invariant):
    """An observer that records the committed batches of a mirror's source cluster. It checks nothing itself."""

    def __init__(self, model: ClusterModel) -> None:
        self.model = model
        self._logs: dict[TopicIdPartition, SourceLog] = {}
        self._seen: dict[ObservedReplica, tuple[int, ...]] = {}

    def look(self, news: ClusterChanges) -> None:
        # The replicas of a deleted topic are not in the news, but they go on until their nodes learn of it.
        deleted = [copy for copy in self._seen if copy.key not in self.model.states]
        for copy in (*news.copies, *deleted):
            stand = copy.stand
            seen = (copy.swaps, stand.high_watermark, stand.log_start, stand.leader_epoch, copy.is_leading)
            before = self._seen.get(copy)
            if seen != before and not copy.partition.tp.topic.startswith("_"):
                self._seen[copy] = seen
                self._log(copy.key).learn(copy, is_compacted=copy.is_keyed)

    def _log(self, key: TopicIdPartition) -> SourceLog:
        return self._logs.setdefault(key, SourceLog(key))

    def of(self, place: NamedPartition) -> list[SourceLog]:
        """Return the logs of the partition, one for each topic that has had this name."""
        return [self._log((topic_id, place[1])) for topic_id in self.model.ids_of_topic.get(place[0], ())]

    def leaders(self) -> Iterator[tuple[NamedPartition, ObservedReplica | None]]:
        """Yield each existing non-internal partition with its leader replica, or with None if it has no leader."""
        for key, state in self.model.states.items():
            if not (name := self.model.newest.topic_names[key[0]]).startswith("_"):
                copy = self.model.copies.get(key, {}).get(state.leader)
                yield (name, key[1]), copy if copy is not None and copy.is_leading else None
