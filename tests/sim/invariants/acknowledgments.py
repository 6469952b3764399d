"""The invariant that acknowledged records are committed."""

from .model import ClusterModel
from .sight import ClusterChanges, Invariant


class AcknowledgedIsCommitted(Invariant):
    """Checks that records are committed when a client receives their acknowledgment, unless that is an early one.

    The check runs at the first observation after the response. It skips the name of a deleted topic, because the response may
    refer to that topic. It also skips a partition with an unreadable log, because the commits of a corrupt leader cannot be seen.
    """

    name = "acknowledged-is-committed"

    def __init__(self, model: ClusterModel) -> None:
        self._model = model

    def look(self, news: ClusterChanges) -> None:
        for topic, partition, offset in news.acknowledged:
            ids = self._model.ids_of_topic.get(topic, [])
            if any(topic_id not in self._model.newest.topic_names for topic_id in ids):
                continue
            ledgers = [self._model.ledgers.get((topic_id, partition)) for topic_id in ids]
            if any(
                ledger.excuse is not None or ledger.end > offset or ledger.has_lost(offset) for ledger in filter(None, ledgers)
            ):
                continue
            held = [copy for topic_id in ids for copy in self._model.copies.get((topic_id, partition), {}).values()]
            if any(self._model.is_doubtful(copy) for copy in held):
                continue
            end = max((ledger.end for ledger in ledgers if ledger is not None), default=0)
            raise self.broken(f"{topic}-{partition}: offset {offset} was acknowledged, committed is up to {end} only")
