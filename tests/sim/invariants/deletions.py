"""The invariant that records removed by DeleteRecords stay deleted."""

from quorumlog.wire.ids import TopicIdPartition

from .model import ClusterModel
from .sight import ClusterChanges, Invariant


class DeletedStaysDeleted(Invariant):
    """Checks that, after a DeleteRecords response, the new log start is durable on each ISR and ELR member.

    This includes replicas that become members later.
    """

    name = "deleted-stays-deleted"

    def __init__(self, model: ClusterModel) -> None:
        self._model = model
        self._starts: dict[TopicIdPartition, int] = {}  # the greatest that was answered
        self._answered: dict[TopicIdPartition, None] = {}  # since the last look

    def deleted(self, topic: str, partition: int, low_watermark: int) -> None:
        """Record a DeleteRecords response for the next check. The topic must never have been recreated."""
        (topic_id,) = self._model.ids_of_topic[topic]
        key = (topic_id, partition)
        self._starts[key] = max(low_watermark, self._starts.get(key, 0))
        self._answered[key] = None

    def look(self, news: ClusterChanges) -> None:
        if not self._starts:
            return
        for key in {**self._answered, **news.keys}:
            if key in self._starts and self._model.ledgers[key].excuse is None:
                self._check(key, self._starts[key])
        self._answered.clear()

    def _check(self, key: TopicIdPartition, start: int) -> None:
        model = self._model
        state, copies = model.states[key], model.copies.get(key, {})
        for member in (*state.isr, *state.elr):
            copy = copies.get(member)
            if copy is None or member in model.wiped or model.is_doubtful(copy):
                continue
            held = copy.durable_log_start()
            if held < start:
                raise self.broken(f"{copy} starts at {held} after a power cut, records before {start} are deleted; {state}")
