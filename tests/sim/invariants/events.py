"""The invariant of topics that deduplicate events."""

from quorumlog.partitions.dedup.content import hash_content, hash_key_and_value
from quorumlog.partitions.dedup.event_ids import hashed, scoped
from quorumlog.wire.batches import HEADER_SIZE, read_header
from quorumlog.wire.records.record import Record, build_batch, walk_records

from .copies import ObservedReplica
from .ledger import event_of
from .model import ClusterModel
from .sight import ClusterChanges, Invariant


class EventsOnce(Invariant):
    """Checks that no event is committed twice, and that each acknowledged event is at its acknowledged offset.

    Each replica's deduplication index must also match its log exactly. That is checked at role changes and at the end.
    """

    name = "events-once"

    def __init__(self, model: ClusterModel) -> None:
        self._model = model
        self._acknowledged: list[tuple[str, int, bytes, int | None]] = []

    def acknowledged(self, topic: str, partition: int, event: bytes, offset: int | None) -> None:
        self._acknowledged.append((topic, partition, event, offset))

    def look(self, news: ClusterChanges) -> None:
        for key in news.keys:
            if repeated := self._model.ledgers[key].repeated:
                event, first, second = repeated[0]
                raise self.broken(f"{self._name(key[0])}-{key[1]}: {event!r} is committed at offsets {first} and {second}")
        for copy in news.copies:
            if copy.is_anew:
                self._check_remembered(copy)

    def finish(self) -> None:
        for topic, partition, event, offset in self._acknowledged:
            for topic_id in self._model.ids_of_topic.get(topic, []):
                ledger = self._model.ledgers[topic_id, partition]
                committed_offset = ledger.events.get(event)
                if ledger.excuse is not None or event in ledger.lost_events:
                    continue
                if committed_offset is None or committed_offset != (committed_offset if offset is None else offset):
                    raise self.broken(
                        f"{topic}-{partition}: {event!r} was acknowledged at offset {offset}, and is at {committed_offset}"
                    )
        for copies in self._model.copies.values():
            for copy in copies.values():
                if not copy.is_frozen:
                    self._check_remembered(copy)

    def _check_remembered(self, copy: ObservedReplica) -> None:
        dedup = copy.partition.dedup
        if dedup is None or copy.fault is not None or copy.stand.damage is not None:
            return
        if self._model.is_rotten(copy.node_id, copy.key):  # what it remembers may be what was there before
            return
        start = copy.stand.log_start
        events = [
            (record, event)
            for number, header in enumerate(copy.headers)
            if header.next_offset > start  # the files of earlier ones may be deleted
            for record in copy.records_of(number)
            if (event := event_of(record)) and record.offset >= start
        ]
        in_log = {event_hash: record.offset for record, event in events for event_hash in _hashes_of(record, event)}
        # Below the level CONTENT_ALWAYS_COMPARED, a record without a scope can also have the hash of its id alone.
        ids_alone = {(hashed(event.partition(b"#")[0]), record.offset) for record, event in events if b"@" not in event}
        in_index = dict(pair for pair in dedup.remembered(start) if pair not in ids_alone)
        if in_index != in_log:
            offsets = sorted({offset for _, offset in in_index.items() ^ in_log.items()})
            raise self.broken(f"{copy}: what it remembers of offsets {offsets[:10]} is not what its log has there")
        found = dedup.lookup(list(in_log), dedup.ids.now_ms)
        if found != in_log:
            offsets = sorted({offset for _, offset in found.items() ^ in_log.items()})
            raise self.broken(f"{copy}: a search in memory and in the index does not find the ids at offsets {offsets[:10]}")

    def _name(self, topic_id: object) -> str:
        return next((name for name, ids in self._model.ids_of_topic.items() if topic_id in ids), str(topic_id))


def _hashes_of(record: Record, event: bytes) -> tuple[bytes, ...]:
    batch = build_batch([record])
    (raw,) = walk_records(batch[HEADER_SIZE:], read_header(batch))
    event_id, _, scope = event.partition(b"@")
    if not scope:
        return (hash_content(raw, raw.headers())[0],)
    id_hash = scoped(hashed(event_id), scope)
    return id_hash, hash_key_and_value(raw, id_hash)
