"""Reads the committed records of topics from stored offsets on. It never skips a record by itself."""

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass

from confluent_kafka import KafkaError, KafkaException, Message, TopicPartition

from quorumlog.admin.records import clients
from quorumlog.admin.records.gapless import NEEDED
from quorumlog.admin.settings.servers import Servers

POLL_S = 0.1
AT_ONCE_MAX, AT_ONCE_BYTES = 4_000, 4 << 20
SETTINGS = {"queued.max.messages.kbytes": 8 << 10, "fetch.max.bytes": 4 << 20, "fetch.queue.backoff.ms": 5}
OUT_OF_RANGE = (KafkaError._AUTO_OFFSET_RESET, KafkaError.OFFSET_OUT_OF_RANGE, KafkaError._LOG_TRUNCATION)
UNKNOWN = (
    KafkaError.UNKNOWN_TOPIC_OR_PART,
    KafkaError._UNKNOWN_TOPIC,
    KafkaError._UNKNOWN_PARTITION,
    KafkaError.UNKNOWN_TOPIC_ID,
)


@dataclass(slots=True)
class Position:
    """The next offset of each partition of a topic, and the leader epoch before it."""

    offsets: list[int]
    epochs: list[int]


class Reader:
    """It advances the positions. After a `break_at`, they stay correct, but that partition does not continue."""

    def __init__(self, servers: Servers, positions: Mapping[str, Position]) -> None:
        self._positions = positions
        self._consumer = clients.consumer(servers, SETTINGS, NEEDED)
        self._at_once = 8  # until the size of the records is known
        self.break_at: tuple[str, int, KafkaError] | None = None
        # With the epoch, the leader notices if its log was truncated and written anew below the offset (KIP-320).
        self._consumer.assign(
            [
                TopicPartition(topic, number, offset, leader_epoch=position.epochs[number])
                for topic, position in positions.items()
                for number, offset in enumerate(position.offsets)
            ]
        )

    def close(self) -> None:
        self._consumer.close()

    def poll(self) -> dict[str, list[Message]]:
        """Some records, by topic. Raises KafkaException."""
        messages = self._consumer.consume(self._at_once, POLL_S)
        if messages:
            self._at_once = max(1, min(AT_ONCE_MAX, 4 * self._at_once, AT_ONCE_BYTES // (1 + max(map(len, messages)))))
        events = [one for one in messages if one.error() is not None] if any(map(Message.error, messages)) else []
        records = [one for one in messages if one.error() is None] if events else messages
        found = self._by_topic(records) if records else {}
        for topic, some in found.items():
            position = self._positions[topic]
            for number, last in dict(zip(map(Message.partition, some), some, strict=True)).items():
                epoch = last.leader_epoch()
                position.offsets[number or 0] = (last.offset() or 0) + 1
                position.epochs[number or 0] = -1 if epoch is None else epoch
        for event in events:
            self._on_event(event)
        return found

    def _by_topic(self, records: list[Message]) -> dict[str, list[Message]]:
        if len(self._positions) == 1:
            return dict.fromkeys(self._positions, records)
        found: dict[str, list[Message]] = defaultdict(list)
        for record in records:
            found[record.topic() or ""].append(record)
        return found

    def _on_event(self, event: Message) -> None:
        error, topic, number = event.error(), event.topic() or "", event.partition() or 0
        assert error is not None
        if error.code() == KafkaError._PARTITION_EOF:
            # The last offsets may have no records: markers of transactions and aborted records have them.
            position, end = self._positions[topic], event.offset() or 0
            if end > position.offsets[number]:
                position.offsets[number], position.epochs[number] = end, -1
        elif error.code() in OUT_OF_RANGE + UNKNOWN:
            self.break_at = topic, number, error
        elif error.code() != KafkaError.GROUP_AUTHORIZATION_FAILED:  # librdkafka requests the coordinator of an unused group
            raise KafkaException(error)
