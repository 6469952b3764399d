"""Tests of how `quorumlog dlq` recognises dead-letter records and counts their causes."""

from typing import Any

import pytest
from confluent_kafka import Message

from quorumlog.admin import AdminError
from quorumlog.admin.dead_letters.routing import to_group, to_source
from quorumlog.admin.records import letters
from quorumlog.admin.records.filters import expression
from quorumlog.admin.records.letters import TOPIC_NAME, letter_of, replayed_offsets, wants
from quorumlog.cli.dlq import cause_rows
from quorumlog.clients.retries import records
from quorumlog.clients.retries.names import retry_topic
from quorumlog.clients.retries.records import ConsumedRecord, Record, Spot, moving_headers, record_of

CONNECT = [
    ("__connect.errors.topic", b"orders"),
    ("__connect.errors.partition", b"2"),
    ("__connect.errors.offset", b"17"),
    ("__connect.errors.connector.name", b"warehouse"),
    ("__connect.errors.exception.class.name", b"org.apache.kafka.connect.errors.DataException"),
    ("__connect.errors.exception.message", b"no schema"),
]
SPRING = [
    ("kafka_dlt-exception-fqcn", b"org.springframework.kafka.listener.ListenerExecutionFailedException"),
    ("kafka_dlt-exception-cause-fqcn", b"java.net.ConnectException"),
    ("kafka_dlt-exception-message", b"refused"),
    ("kafka_dlt-original-topic", b"orders"),
    ("kafka_dlt-original-partition", (2).to_bytes(4, "big")),
    ("kafka_dlt-original-offset", (17).to_bytes(8, "big")),
]
RECORD = Record("orders", 2, 17, b"c1", b"{}", (("event-id", b"e1"),), 1_000, attempt=3)


def message(headers: Any, offset: int = 0, value: bytes | None = b"{}", time_ms: int = 5_000) -> Message:
    key = b"c1" if value else None
    return Message(topic="dlq", partition=0, offset=offset, key=key, value=value, headers=headers, timestamp=(1, time_ms))


def client_library_headers(error: Exception) -> list[tuple[str, bytes | None]]:
    return [*moving_headers(RECORD, group="billing", attempts=3, due_ms=0, error=error)]


@pytest.mark.parametrize(
    ("headers", "error"),
    [
        (CONNECT, "org.apache.kafka.connect.errors.DataException"),
        (SPRING, "java.net.ConnectException"),
        (SPRING[::-1], "java.net.ConnectException"),
        (client_library_headers(ValueError("x"))[1:], "ValueError"),
        ([], "(no cause)"),
    ],
)
def test_dead_letter_headers_of_connect_and_spring_are_parsed(headers: list[tuple[str, bytes]], error: str) -> None:
    letter = letter_of(message([*headers, ("event-id", b"e1")]))
    assert letter.error == error
    assert letter.origin == ("orders:2:17" if headers else None)
    assert letter.fields()["headers"] == [{"key": "event-id", "value": "e1"}]


def test_a_group_receives_a_replayed_record_as_it_was() -> None:
    """A replayed record reaches its group as attempt 1, with its original headers, partition, offset and timestamp."""
    topic, headers = to_group(letter_of(message(client_library_headers(ValueError("x")))))
    assert topic == "billing.orders.retry.1"
    moved = ConsumedRecord(Spot("orders", 2, 1), 99, b"c1", b"{}", tuple(headers), 9_000)
    assert record_of(moved) == Record("orders", 2, 17, b"c1", b"{}", (("event-id", b"e1"),), 1_000, attempt=1)


def test_letters_without_a_retry_topic_go_to_their_source() -> None:
    letter = letter_of(message([*CONNECT, ("event-id", b"e1")]))
    with pytest.raises(AdminError, match="--to-source"):
        to_group(letter)
    assert to_source(letter) == ("orders", [("event-id", b"e1")])
    with pytest.raises(AdminError, match="do not say from which topic"):
        to_source(letter_of(message([])))


def test_causes_are_counted() -> None:
    """Causes of dead-letter records are listed by descending count, each with its newest error message as an example."""
    errors = [KeyError("a"), ValueError("b"), ValueError("c")]
    some = [
        letter_of(message(client_library_headers(error), number, time_ms=1_000 * number))
        for number, error in enumerate(errors, start=1)
    ]
    rows = cause_rows("dlq", some)
    assert [(row["cause"], row["letters"], row["example"]) for row in rows] == [("ValueError", 2, "c"), ("KeyError", 1, "'a'")]
    assert (rows[0]["first"], rows[0]["last"]) == ("1970-01-01T00:00:02+00:00", "1970-01-01T00:00:03+00:00")


def test_dead_letters_are_selected_by_offset_cause_and_group() -> None:
    letter = letter_of(message(client_library_headers(ValueError("no customer")), offset=7))
    assert wants([], None, None)(letter) and wants([(0, 7)], expression("ValueError: no"), "billing")(letter)
    others = [wants([(0, 8)], None, None), wants([], expression("KeyError"), None), wants([], None, "shipping")]
    assert not any(accepts(letter) for accepts in others)


def test_replay_notes_are_distinguished_from_dead_letters() -> None:
    assert replayed_offsets(message([("retries.replayed", b"3,5")], value=None)) == [3, 5]
    assert replayed_offsets(message([("retries.replayed", b"3,5")])) is None
    assert replayed_offsets(message(client_library_headers(ValueError("a tombstone")), value=None)) is None


@pytest.mark.parametrize(
    ("topic", "is_found"),
    [("billing.orders.dlq", True), ("orders.DLT", True), ("dlq-sink", True), ("orders_dlq", True), ("adltopic", False)],
)
def test_topics_of_dead_letters_are_found_by_their_names(topic: str, is_found: bool) -> None:
    assert bool(TOPIC_NAME.search(topic)) is is_found


def test_the_names_are_those_of_the_client_library() -> None:
    """admin/ uses the same names for headers and retry topics as the client library, which it cannot import."""
    for name in ("CONNECT", "OWN", "TOPIC", "PARTITION", "OFFSET", "ERROR", "MESSAGE", "STACK", "GROUP", "ATTEMPTS", "TIMESTAMP"):
        assert getattr(letters, name) == getattr(records, name)
    assert to_group(letter_of(message(client_library_headers(ValueError()))))[0] == retry_topic("billing", "orders", 1)


def test_a_delay_header_that_the_source_has_ignored_does_not_reach_a_retry_topic_under_its_name() -> None:
    record = Record("orders", 2, 17, b"c1", b"{}", (("Deliver-After-Ms", b"5"), ("event-id", b"e1")), 1_000)
    headers = moving_headers(record, group="billing", attempts=1, due_ms=0, error=None)
    assert "Deliver-After-Ms" not in dict(headers)
    assert record_of(ConsumedRecord(Spot("orders", 2, 1), 0, b"c1", b"{}", headers, 2_000)).headers == record.headers
