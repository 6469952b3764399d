"""The dead-letter record for a failed record (KIP-1191). Its headers are Kafka's, and some more. All values are text."""

from uuid import UUID

from quorumlog.wire.ids import Offset, TopicPartition
from quorumlog.wire.records.record import Record
from quorumlog.wire.values import Value

from .states import Cause, Failure

PREFIX = "__dlq.errors."
MESSAGES = {
    Cause.REJECTED: "Offset rejected by client.",
    Cause.EXHAUSTED: "Offset delivery count exceeded the threshold.",
    Cause.EXPIRED: "The record has expired.",
}
GONE = " The record could not be read from its topic."


class Origin(Value, frozen=True):
    group_id: str
    tp: TopicPartition
    topic_id: UUID
    copies_records: bool
    position_id: int


def letter(
    origin: Origin, offset: Offset, failure: Failure, record: Record | None, *, leader_epoch: int, replays: int, wall_ms: int
) -> Record:
    """`record` is None if it is not copied, or cannot be read. A letter that is written twice has the same `id`."""
    is_gone = origin.copies_records and record is None
    context = {
        "topic": origin.tp.topic,
        "partition": origin.tp.partition,
        "offset": offset,
        "group": origin.group_id,
        "delivery.count": failure.deliveries,
        "message": MESSAGES[failure.cause] + (GONE if is_gone else ""),
        "id": f"{origin.topic_id.hex}-{origin.tp.partition}-{offset}-{origin.group_id}",
        "leader.epoch": leader_epoch,  # after a loss, another record can get the offset, and so the id
        "copied": "false" if record is None else "true",
    }
    if origin.position_id:
        context["position.id"] = f"{origin.position_id:016x}"
    if replays:
        context |= {"replays": replays, "id": f"{context['id']}#{replays}"}
    if record is not None:
        context["timestamp"] = record.timestamp
    headers = tuple((PREFIX + name, str(value).encode()) for name, value in context.items())
    if record is None:
        return Record(timestamp=wall_ms, headers=headers)
    own = tuple(header for header in record.headers if not header[0].startswith(PREFIX))  # it may be a letter itself
    return Record(timestamp=wall_ms, key=record.key, value=record.value, headers=own + headers)
