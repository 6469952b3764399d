"""Sends records that were read to a topic again, byte for byte, in steps between which the caller can stop."""

from collections.abc import Callable, Generator, Iterable, Iterator, Sequence

from confluent_kafka import KafkaException, Message

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, InvalidInput
from quorumlog.admin.wording import counted

from .delivery import Delivery, TooOld
from .headers import headers_of
from .lines import Record
from .producing import INTERRUPTED_TIMEOUT_S, ChoosePartitions, Sending, failure_of, prepare

STEP_S = 0.2
WAITING_RECORDS, WAITING_BYTES = 20_000, 8 << 20  # without an acknowledgment
TIMEOUT_S = 60.0


def resend(
    admin: Admin, batches: Iterable[Sequence[Message]], target: str, *, keeps_times: bool, notify: Callable[[str], None]
) -> Generator[int]:
    """Send the records to the topic `target`, and repeatedly yield how many are acknowledged so far.

    Partitions are chosen as in placement.py. Raises AdminError.
    """
    topic = admin.topics.describe(target)
    delivery: Delivery | None = None
    place: ChoosePartitions
    size = 0
    try:
        for batch in batches:
            records = [_record(message, keeps_times) for message in batch]
            if records and delivery is None:
                delivery, place = prepare(admin, Sending(target, timeout_s=TIMEOUT_S), topic, records, notify=notify)
            if delivery is None:
                yield 0
                continue
            _send(delivery, place, records)
            size += sum(map(len, batch))
            if delivery.failed or delivery.waiting > WAITING_RECORDS or size > WAITING_BYTES:
                yield from _settled(admin, target, delivery)
                size = 0
            yield delivery.acknowledged
        if delivery is not None:
            yield from _settled(admin, target, delivery)
    finally:
        if delivery is not None:
            delivery.finish(INTERRUPTED_TIMEOUT_S)


def _record(message: Message, keeps_time: bool) -> Record:
    time_ms = max(1, message.timestamp()[1]) if keeps_time else None
    return Record(message.key(), message.value(), headers_of(message) or (), time_ms, message.topic(), message.partition())


def _send(delivery: Delivery, place: ChoosePartitions, records: Iterable[Record]) -> None:
    try:
        for record in records:
            for partition in place(record):
                delivery.send(record, partition)
    except TooOld as error:
        raise InvalidInput(f"a record cannot be sent with its time after {counted(delivery.sent, 'other')}: {error}") from error
    except KafkaException as error:
        if not delivery.failed:  # otherwise the first failure says more
            raise AdminError(f"a record cannot be sent after {counted(delivery.sent, 'other')}: {error.args[0].str()}") from error


def _settled(admin: Admin, target: str, delivery: Delivery) -> Iterator[int]:
    """Wait for all responses while yielding the acknowledged count, and raise AdminError if a record has failed.

    The wait ends because librdkafka gives up on a record after TIMEOUT_S.
    """
    while delivery.waiting:
        delivery.wait(STEP_S)
        yield delivery.acknowledged
    yield delivery.acknowledged
    if delivery.failed:
        raise failure_of(
            admin,
            target,
            delivery,
            f"{counted(delivery.acknowledged, 'record was', 'records were')} stored, "
            f"and {counted(delivery.failed, 'was', 'were')} not",
        )
