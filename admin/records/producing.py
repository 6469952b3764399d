"""Sends an input to a topic: lines -> pieces (sources.py) -> records (lines.py) -> partitions (placement.py) -> delivery.py."""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import chain
from typing import Any

from confluent_kafka import KafkaError, KafkaException

from quorumlog.admin.client import Admin
from quorumlog.admin.delays import refuses_delays
from quorumlog.admin.errors import AdminError, InvalidInput, Refused, Unavailable
from quorumlog.admin.metadata import Topic
from quorumlog.admin.suggest import unknown
from quorumlog.admin.wording import counted
from quorumlog.metadata.features.delays import DELAY_ENABLE, DELAY_MAX
from quorumlog.wire.delays import DELIVER_AFTER, DELIVER_AT, DELIVER_CANCEL, ID_BYTES_MAX

from . import clients
from .ages import age_limit_ms
from .delivery import Delivery, Receipt, TooOld
from .lines import LineError, Record
from .partitioners import PARTITIONERS, Partitioner
from .placement import Placement
from .sources import Piece, Read

MESSAGE_TIMEOUT_S = 120.0  # librdkafka's own limit for one record, so waiting for the last ones ends
MESSAGE_BYTES_MAX = 1_000_000_000  # librdkafka's highest: the topic says how large a record may be
ANSWER_TIMEOUT_S = MESSAGE_TIMEOUT_S + 10
INTERRUPTED_TIMEOUT_S = 3.0
AHEAD_RECORDS, AHEAD_BYTES = 1_000, 8 << 20  # of an export: they show how many partitions its topic had
DELAY_RULES = {  # librdkafka drops the leader's explanation
    DELIVER_AT: "milliseconds since 1970, or a time with a time zone, such as 2030-01-31T12:00:00Z",
    DELIVER_AFTER: "a number of milliseconds, such as 60000",
    DELIVER_CANCEL: f"an id of 1 to {ID_BYTES_MAX} bytes, or @OFFSET",
}

Item = tuple[Piece, Record]
ChoosePartitions = Callable[[Record], Iterable[int]]


@dataclass(frozen=True, slots=True)
class Sending:
    """The topic and the producer options with which records are sent.

    `rate` is in records per second. Without a partition and a partitioner, see placement.py.
    """

    topic: str
    partition: int | None = None
    partitioner: Partitioner | None = None
    rate: float | None = None
    acks: str = "all"
    compression: str = "none"
    timeout_s: float = MESSAGE_TIMEOUT_S


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of sending an input: the numbers of acknowledged and failed records.

    `problems` is empty if the whole input is stored.
    """

    acknowledged: int
    failed: int
    problems: list[str]


def send(
    admin: Admin,
    sending: Sending,
    pieces: Iterable[Piece],
    read: Read,
    *,
    notify: Callable[[str], None] = lambda _text: None,
    on_stored: Callable[[Receipt], None] | None = None,
    has_more: Callable[[], bool] = lambda: True,
) -> Outcome:
    """Send the pieces as records, up to the first that cannot be sent, and wait for the responses. Raises AdminError.

    `has_more` says whether the next piece can be read without a long wait.
    """
    admin.transport.require_advertised()
    topic = admin.topics.find(sending.topic)
    if topic is not None and sending.partition is not None:
        topic.places([sending.partition])
    first, items = _looked_ahead(_items(pieces, read), has_more)
    if topic is None and first:
        notify(unknown("topic", sending.topic, admin.topics.all()))
        notify(f"creating topic {sending.topic!r} with default settings, if the cluster allows that")
    delivery, place = prepare(admin, sending, topic, first, notify=notify, on_stored=on_stored)
    problem = send_all(_paced(items, sending.rate), place, delivery, notify)
    before = f"the {counted(delivery.sent, 'record before it was', 'records before it were')}" if delivery.sent else "nothing was"
    problems = [f"{problem}; {before} sent"] if problem else []
    if delivery.failed:
        first_at = f"; the first is {delivery.first_failed_at}" if delivery.first_failed_at else ""
        problems.append(
            f"{counted(delivery.failed, 'record was', 'records were')} not acknowledged: "
            f"{_reason(admin, sending.topic, delivery)}{first_at}"
        )
    return Outcome(delivery.acknowledged, delivery.failed, problems)


def check_all(pieces: Iterable[Piece], read: Read) -> None:
    """Convert each piece to a record without sending it. Raises InvalidInput for the first that cannot be converted."""
    for _ in _items(pieces, read):
        pass


def send_one(admin: Admin, sending: Sending, record: Record, notify: Callable[[str], None]) -> list[Receipt]:
    """Send a record to a topic that exists. A tombstone can go to several partitions. Raises AdminError."""
    topic = admin.topics.describe(sending.topic)
    receipts = list[Receipt]()
    topic.places(() if sending.partition is None else [sending.partition])
    delivery, place = prepare(admin, sending, topic, [record], notify=notify, on_stored=receipts.append)
    if problem := send_all([(Piece("the record", None, b""), record)], place, delivery, notify):
        raise InvalidInput(problem)
    if delivery.failed:
        raise failure_of(admin, sending.topic, delivery, "the record was not acknowledged")
    return receipts


def failure_of(admin: Admin, topic: str, delivery: Delivery, consequence: str) -> AdminError:
    """Return the error that explains why records of a delivery have failed, with the cluster's error code if there is one."""
    message = f"{consequence}: {_reason(admin, topic, delivery)}"
    error = delivery.first_error
    if error is None or error.code() < 0:
        return Unavailable(message)
    refusal = Refused(error.code())
    refusal.args = (message,)
    return refusal


def prepare(
    admin: Admin,
    sending: Sending,
    topic: Topic | None,
    first: Sequence[Record],
    *,
    notify: Callable[[str], None],
    on_stored: Callable[[Receipt], None] | None = None,
) -> tuple[Delivery, ChoosePartitions]:
    """Create a `Delivery` with its producer, and a function that returns the partitions of each record.

    The partitioner is chosen from the `first` records. The caller must finish the delivery.
    """
    tuned = dict(admin.servers.tuning).get("partitioner", "").removesuffix("_random")
    chosen = sending.partitioner or next(
        (partitioner for partitioner in PARTITIONERS.values() if partitioner.setting == f"{tuned}_random"), None
    )
    placement = Placement(topic, chosen or (PARTITIONERS["murmur2"] if tuned else None), notify)
    is_placed = sending.partition is not None or placement.study_export(admin, first)
    if not is_placed and any(record.key for record in first):
        placement.study_topic(admin, for_tombstones=any(record.value is None for record in first))
    size_max = _size_max(admin, sending.topic) if topic is not None else None
    age_limit = cache(lambda: age_limit_ms(_default_settings(admin) if topic is None else _topic_settings(admin, sending.topic)))
    settings = _settings(admin, sending, placement) | {"batch.size": clients.batch_size(size_max)}
    producer = clients.producer(admin.servers, settings, {"delivery.report.only.error": False})
    delivery = Delivery(
        producer,
        sending.topic,
        notify=notify,
        explain=lambda: _hindrance(admin, sending.topic),
        on_stored=on_stored,
        age_limit=age_limit,
    )
    return delivery, placement.partitions if sending.partition is None else lambda _record: (sending.partition or 0,)


def send_all(items: Iterable[Item], place: ChoosePartitions, delivery: Delivery, notify: Callable[[str], None]) -> str:
    """Send all items, wait for the responses, and return the problem of the first piece that cannot be sent, or "".

    Responses are also awaited, briefly, after an interruption.
    """
    problem = ""
    try:
        try:
            for piece, record in items:
                for partition in place(record):
                    _send(piece, record, partition, delivery)
        except AdminError as error:
            problem = str(error)
        delivery.wait(ANSWER_TIMEOUT_S)
    except BaseException:
        delivery.finish(INTERRUPTED_TIMEOUT_S)
        notify(
            f"{counted(delivery.acknowledged, 'record was', 'records were')} acknowledged, "
            f"{counted(delivery.failed, 'was', 'were')} not"
        )
        raise
    delivery.finish(0)
    delivery.check()
    return problem


def _send(piece: Piece, record: Record, partition: int, delivery: Delivery) -> None:
    try:
        delivery.send(record, partition, piece.line, piece.source)
    except KafkaException as error:
        raise InvalidInput(f"{piece.name} cannot be sent: {error.args[0].str()}") from error
    except (BufferError, UnicodeError, TooOld) as error:
        raise InvalidInput(f"{piece.name} cannot be sent: {error}") from error


def _items(pieces: Iterable[Piece], read: Read) -> Iterator[Item]:
    for piece in pieces:
        try:
            yield piece, read(piece)
        except LineError as error:
            raise LineError(f"{piece.name} {error}") from error


def _looked_ahead(items: Iterator[Item], has_more: Callable[[], bool]) -> tuple[list[Record], Iterator[Item]]:
    """Read ahead, and return the first records together with an iterator over all items.

    An error while reading ahead is raised only when the iterator reaches it.
    """
    first: list[Item] = []
    size = 0
    deadline = None
    try:
        for piece, record in items:
            first.append((piece, record))
            size = size + len(piece.content)
            deadline = deadline or time.monotonic() + 1
            is_enough = len(first) == AHEAD_RECORDS or size > AHEAD_BYTES or time.monotonic() > deadline
            if is_enough or not has_more():
                break
    except AdminError as error:
        items = _raising(error)
    return [record for _, record in first], chain(first, items)


def _raising(error: AdminError) -> Iterator[Item]:
    """Return an iterator that raises `error` at its first step."""
    yield from ()
    raise error


def _paced(items: Iterable[Item], rate: float | None) -> Iterator[Item]:
    """Yield the items at no more than `rate` per second, or without a delay if it is None."""
    start_s = time.monotonic()
    for count, item in enumerate(items):
        if rate is not None:
            time.sleep(max(0.0, start_s + count / rate - time.monotonic()))
        yield item


def _settings(admin: Admin, sending: Sending, placement: Placement) -> dict[str, Any]:
    tuning = dict(admin.servers.tuning)
    acks = tuning.get("acks") or tuning.get("request.required.acks") or sending.acks
    return {
        "acks": acks,
        "enable.idempotence": acks in ("all", "-1"),
        "compression.type": sending.compression,
        "partitioner": placement.partitioner.setting,
        "linger.ms": 5,
        "message.max.bytes": MESSAGE_BYTES_MAX,
        "message.timeout.ms": int(sending.timeout_s * 1000),
    }


def _topic_settings(admin: Admin, topic: str) -> Mapping[str, str]:
    try:
        return admin.configs.of_topic(topic)
    except AdminError:  # the user may write without seeing the settings
        return {}


def _default_settings(admin: Admin) -> Mapping[str, str | None]:
    try:
        return admin.topics.default_settings()
    except AdminError:  # the user may create only some topics
        return {}


def _size_max(admin: Admin, topic: str) -> int | None:
    size = _topic_settings(admin, topic).get("max.message.bytes")
    return None if size is None else int(size)


def _hindrance(admin: Admin, topic: str) -> str | None:
    """Return why the topic cannot take records, as far as the quorum, the disks and its replicas show it, or None."""
    from quorumlog.admin.logs import full_disks  # `produce` starts faster without it

    if reason := clients.complaint(admin.servers):
        return reason
    try:
        described = admin.topics.find(topic)
    except AdminError as error:
        return str(error)
    full, _ = full_disks(admin.logs)
    for partition in described.partitions if described is not None else ():
        if partition.leader is None:
            return f"partition {partition.number} has no leader"
        if partition.leader in full:
            return f"the disk of node {partition.leader} is full; see `quorumlog disk usage`"
        if len(partition.in_sync) < len(partition.replicas):
            return f"{len(partition.in_sync)} of {len(partition.replicas)} replicas of partition {partition.number} are in sync"
    return None if described is not None else f"there is no topic {topic!r}"


def _reason(admin: Admin, topic: str, delivery: Delivery) -> str:
    """Explain the first failure of a delivery to the user, with advice for common causes."""
    error = delivery.first_error
    if error is None:
        return "no answer in time"
    if error.code() == KafkaError.MSG_SIZE_TOO_LARGE and delivery.first_failed is not None:
        limit = f"max.message.bytes={size_max}" if (size_max := _size_max(admin, topic)) else "a lower max.message.bytes"
        size = len(delivery.first_failed.value() or b"")
        return f"{clients.failure(error, admin.servers)}; a value has {size} bytes, and topic {topic!r} has {limit}"
    reason = str(clients.failure(error, admin.servers))
    if error.code() == KafkaError.INVALID_RECORD:
        settings = _topic_settings(admin, topic)
        if "compact" in settings.get("cleanup.policy", ""):
            reason = f"topic {topic!r} is compacted, so each record needs a key; see --key and --key-separator"
        if delivery.delay_headers and refuses_delays(settings):
            reason = (
                f"topic {topic!r} has no delays, so it refuses {' and '.join(sorted(delivery.delay_headers))}; "
                f"to enable them, run `quorumlog configs alter topic {topic} --set {DELAY_ENABLE}=true`"
            )
        elif delivery.delay_headers and settings.get(DELAY_ENABLE) != "false":
            reason += "".join(f"; {name} must be {DELAY_RULES[name]}" for name in sorted(delivery.delay_headers))
            reason += f"; a record can have one delay header, and a delay of at most {DELAY_MAX}"
    return reason
