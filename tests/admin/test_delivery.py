"""Tests of how `produce` counts and reports acknowledged and failed records, using a fake producer."""

from collections.abc import Callable
from typing import Any

import pytest
from confluent_kafka import KafkaError

from quorumlog.admin.records.delivery import Delivery
from quorumlog.admin.records.lines import Record

REFUSED = KafkaError(KafkaError.INVALID_RECORD)


class FakeProducer:
    """A fake producer that reports the delivery result `answers[value]` at the next poll or flush.

    Values that are not in `answers` never get a delivery report.
    """

    def __init__(self, answers: dict[bytes, KafkaError | None]) -> None:
        self._answers = answers
        self._due: list[Callable[[], None]] = []

    def produce(self, _topic: str, value: bytes, *_place: object, on_delivery: Callable[..., None], **_more: object) -> None:
        if value in self._answers:
            self._due.append(lambda: on_delivery(self._answers[value], None))

    def poll(self, _timeout_s: float) -> None:
        while self._due:
            self._due.pop(0)()

    def purge(self) -> None:
        pass

    def flush(self, timeout_s: float) -> int:
        self.poll(timeout_s)
        return 0


def delivered(answers: dict[bytes, KafkaError | None], *values: bytes, timeout_s: float = 60) -> tuple[Delivery, list[str]]:
    notices: list[str] = []
    producer: Any = FakeProducer(answers)
    delivery = Delivery(producer, "t", notify=notices.append, explain=lambda: "no quorum", notice_s=timeout_s / 10)
    for value in values:
        delivery.send(Record(None, value), 0)
    delivery.finish(timeout_s)
    return delivery, notices


def test_records_refused_during_the_final_flush_count_as_failed() -> None:
    """Every record that is refused during the final flush counts as failed, and only the first error is printed."""
    delivery, told = delivered({b"a": REFUSED, b"b": None, b"c": REFUSED}, b"a", b"b", b"c")
    assert (delivery.acknowledged, delivery.failed, delivery.first_error) == (1, 2, REFUSED)
    assert told == ["a record was not stored: Broker: Broker failed to validate record (INVALID_RECORD)"]


def test_unacknowledged_records_are_reported_and_fail_at_the_timeout() -> None:
    """A periodic notice says how many records are unacknowledged and why; at the timeout they count as failed."""
    delivery, told = delivered({b"a": None}, b"a", b"b", timeout_s=1.0)
    assert (delivery.acknowledged, delivery.failed) == (1, 1)
    assert told and told[0].startswith("still waiting for the acknowledgment of 1 record,")
    assert told[0].endswith(": no quorum")


@pytest.mark.parametrize("count", [0, 3])
def test_stored_records_cause_no_notice(count: int) -> None:
    """No notice is printed if all records are acknowledged, or if there are no records."""
    delivery, told = delivered({b"a": None}, *[b"a"] * count)
    assert (delivery.acknowledged, delivery.failed, told) == (count, 0, [])
