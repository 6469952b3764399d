"""Stores the event ids that a consumer has processed, to skip events that are in the log twice or also arrive another way."""

import hashlib
import time
from datetime import timedelta
from typing import Any

from quorumlog.clients.once.statements import execute, insert_new

EventId = str | bytes | None
HEADER, SCOPE_HEADER = "event-id", "quorumlog-event-scope"
LENGTH_MAX = 255


def is_first(target: Any, consumer: str, event_id: str | bytes) -> bool:
    """Record an event id, and return whether `consumer` sees it for the first time.

    Call it in the transaction of the effect. The caller commits.

    `target` is a SQLAlchemy session or connection, or a DB-API connection. If another open transaction has stored the same id,
    the call waits for its end.
    """
    values = {"consumer": consumer, "event_id": stored_id(event_id), "seen_ms": time.time_ns() // 1_000_000}
    return insert_new(target, "quorumlog_events", values)


def forget(target: Any, consumer: str, older_than: timedelta) -> int:
    """Delete a consumer's event ids that are older than `older_than`, and return their number. The caller commits."""
    before_ms = int((time.time() - older_than.total_seconds()) * 1000)
    statement = "DELETE FROM quorumlog_events WHERE consumer = :consumer AND seen_ms < :before_ms"
    return int(execute(target, statement, {"consumer": consumer, "before_ms": before_ms}).rowcount)


def event_id_of(headers: Any) -> EventId:
    """Return the last `event-id` header of a record, or None. If the record has a scope, the result is SCOPE:ID."""
    last_values = dict(list(headers or ()))
    event_id: EventId = last_values.get(HEADER)
    if event_id and (scope := last_values.get(SCOPE_HEADER)):
        return b":".join(part.encode() if isinstance(part, str) else part for part in (scope, event_id))
    return event_id


def stored_id(event_id: str | bytes) -> str:
    """Return an event id as it is stored: unchanged, or hashed if it is long, binary or has spaces at an end."""
    data = event_id if isinstance(event_id, bytes) else event_id.encode()
    text = data.decode(errors="replace")
    if len(text) <= LENGTH_MAX and text.isprintable() and text == text.strip() and "\ufffd" not in text:
        return text
    return f"sha256:{hashlib.sha256(data).hexdigest()}"
