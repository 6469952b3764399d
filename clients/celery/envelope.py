"""Converts between kombu's messages and records. The value is the message's body, and the header `kombu` has the rest as JSON."""

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from kombu.utils import json

from quorumlog.admin.sharing.locked import Record

HEADER = "kombu"
TRANSIENT = 1  # a delivery mode of AMQP
FIELDS = {
    "content_type": str | None,
    "content_encoding": str | None,
    "headers": dict,
    "properties": dict,
    "exchange": str,
    "routing_key": str,
}


@dataclass(slots=True)
class Envelope:
    """A message of kombu: its serialized body, and what AMQP would send beside that."""

    body: bytes
    content_type: str | None
    content_encoding: str | None
    headers: dict[str, Any]
    properties: dict[str, Any]
    exchange: str = ""
    routing_key: str = ""

    @property
    def is_task(self) -> bool:
        return "task" in self.headers

    @property
    def is_event(self) -> bool:
        """Whether this is one of Celery's monitoring events, whose exchange can have any name."""
        return "hostname" in self.headers and not self.is_task and self.properties.get("delivery_mode") == TRANSIENT

    def seconds_until_due(self) -> float:
        """Return the time until the task's `eta`, which Celery also derives from `countdown`. It is at most 0 if it is due."""
        try:
            return (datetime.fromisoformat(self.headers["eta"]) - datetime.now(UTC)).total_seconds()
        except KeyError, TypeError, ValueError:  # without a time zone, the worker decides
            return 0.0

    def record_header(self) -> tuple[str, bytes]:
        """Return the header with everything but the body, and without the properties that JSON cannot express.

        kombu makes a property of each unknown argument of `publish`. With RabbitMQ they are dropped, so they can be any object.
        """
        fields = {name: getattr(self, name) for name in FIELDS}
        try:
            return HEADER, json.dumps(fields).encode()
        except TypeError:
            fields["properties"] = {name: value for name, value in self.properties.items() if _is_json(value)}
            return HEADER, json.dumps(fields).encode()


def _is_json(value: object) -> bool:
    try:
        json.dumps(value)
    except TypeError:
        return False
    return True


def envelope_of(record: Record) -> Envelope | None:
    """Return the message in a record, or None if kombu has not sent it."""
    try:
        fields = json.loads(dict(record.headers)[HEADER])
        is_valid = all(isinstance(fields[name], kind) for name, kind in FIELDS.items())
    except KeyError, TypeError, ValueError, ArithmeticError, RecursionError:
        return None
    return Envelope(record.value or b"", **{name: fields[name] for name in FIELDS}) if is_valid else None
