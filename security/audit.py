"""The format and the size limits of the audit log, which has one JSON object per line.

    {"time": "2026-01-31T12:00:00.123+00:00", "node": 1, "event": "denied", "principal": "User:alice", "host": "10.0.0.5",
     "operation": "WRITE", "resource": "TOPIC:orders"}

A window lasts `WINDOW_S`. A denial that repeats within a window is only counted, and one more line reports the count. Each kind
of event has its own limit per window, so that a client that fails all the time cannot displace the changes of an administrator.
"""

import json
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import islice
from typing import Any
from uuid import UUID

from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.log_levels import LEVELS
from quorumlog.wire.message import Struct

WINDOW_S = 10.0
WINDOW_BYTES_MAX = 1 << 20  # for each kind of event in one window: 1 to 5 thousand lines
TEXT_MAX = 256  # characters of one name or value
VALUES_MAX = 200  # in one line
HELD_BYTES_MAX = 16 << 20  # limits the buffer if `AuditTrail.take` is not called
NOT_SHOWN = frozenset({"timeout_ms"})

Fields = Mapping[str, Any]


@dataclass(slots=True)
class AuditTrail:
    """A rate-limited buffer of audit log lines that are not yet written to the file.

    The node owns it. `now` is in monotonic seconds, `wall_ms` in Unix milliseconds.
    """

    node_id: int
    _lines: list[bytes] = field(default_factory=list)
    _buffered_bytes: int = 0
    _window_ends: float = 0.0
    _bytes: Counter[str] = field(default_factory=Counter)  # bytes logged in this window, by kind of event
    _left_out: Counter[str] = field(default_factory=Counter)  # events that a limit dropped in this window, by kind
    _repeated: dict[tuple[Any, ...], int] = field(default_factory=dict)  # repetitions in this window, by (event, *fields)

    def add(self, event: str, fields: Fields, *, now: float, wall_ms: int, is_repeatable: bool = False, kind: str = "") -> None:
        """Buffer one line for an event, unless a size limit is reached.

        If `is_repeatable`, an equal event in the same window is only counted, and the values of `fields` must be hashable. `kind`
        names the limit that applies; the default is the event's own.
        """
        self._end_window(now, wall_ms)
        key = (event, *fields.items()) if is_repeatable else None
        if key is not None and key in self._repeated:
            self._repeated[key] += 1
        elif self._write(event, fields, wall_ms, kind) and key is not None:
            self._repeated[key] = 0

    def take(self, now: float, wall_ms: int) -> bytes:
        """Remove and return the lines buffered since the last call. The caller must write them."""
        self._end_window(now, wall_ms)
        lines = self._lines
        self._lines = []
        self._buffered_bytes = 0
        return b"".join(lines)

    def _write(self, event: str, fields: Fields, wall_ms: int, kind: str = "") -> bool:
        """Append a JSON line to the buffer. If a size limit is reached, count the event as dropped and return False."""
        kind = kind or event
        if self._bytes[kind] >= WINDOW_BYTES_MAX or self._buffered_bytes >= HELD_BYTES_MAX:
            self._left_out[kind] += 1
            return False
        time = datetime.fromtimestamp(wall_ms / 1000, UTC).isoformat(timespec="milliseconds")
        line = json.dumps({"time": time, "node": self.node_id, "event": event, **fields}).encode() + b"\n"
        self._bytes[kind] += len(line)
        self._buffered_bytes += len(line)
        self._lines.append(line)
        return True

    def _end_window(self, now: float, wall_ms: int) -> None:
        """Start a new window if the current one is over, and log the counts of its dropped and repeated events."""
        if now < self._window_ends:
            return
        repeated = self._repeated
        left_out = self._left_out
        self._repeated = {}
        self._left_out = Counter()
        self._bytes = Counter()
        self._window_ends = now + WINDOW_S
        for event, count in left_out.items():
            self._write("left out", {"of": event, "count": count}, wall_ms)
        for (event, *fields), count in repeated.items():
            if count:
                self._write(event, {**dict(fields), "repeated": count}, wall_ms)


# --- what an administrator has changed


def redact_request(message: Struct, known_settings: frozenset[str]) -> Any:
    """Convert a request to JSON-compatible values for the audit log, without secrets.

    Bytes are omitted, and the values of unknown settings are hidden unless they are log levels.
    Long strings and lists are truncated.
    """
    return _redact(message, known_settings, iter(range(VALUES_MAX)))


def errors_in(body: Any) -> list[dict[str, Any]]:
    """Return up to `VALUES_MAX` errors from a response body, each with the names of the resource that it concerns."""
    return list(islice(_errors(body), VALUES_MAX))


def _redact(value: Any, known_settings: frozenset[str], budget: Iterator[int]) -> Any:
    """Redact and truncate one value recursively. Each list item consumes one element of the shared `budget`."""
    match value:
        case Struct():
            names: tuple[str, ...] = value.__slots__
            fields = {name: getattr(value, name) for name in names if name not in NOT_SHOWN}
            if (
                isinstance(fields.get("value"), str)
                and fields.get("name") not in known_settings
                and fields["value"] not in LEVELS
            ):
                fields["value"] = "(hidden)"
            is_shown = {
                name: field_value not in (None, "", ()) and not isinstance(field_value, bytes)
                for name, field_value in fields.items()
            }
            return {name: _redact(field_value, known_settings, budget) for name, field_value in fields.items() if is_shown[name]}
        case tuple():
            items = [_redact(item, known_settings, budget) for item, _ in zip(value, budget, strict=False)]
            return items if len(items) == len(value) else [*items, f"and {len(value) - len(items)} more"]
        case str():
            return value if len(value) <= TEXT_MAX else value[:TEXT_MAX] + "..."
        case UUID():
            return str(value)
        case _:
            return value


def _errors(body: Any) -> Iterator[dict[str, Any]]:
    """Yield the error name and the string fields of each dictionary in a response body that has a nonzero `error_code`.

    `error_message` is left out. The search descends through lists and tuples, not into a field that is itself a dictionary.
    """
    if isinstance(body, dict):
        code = body.get("error_code", ErrorCode.none)
        if code:
            names = {name: value[:TEXT_MAX] for name, value in body.items() if isinstance(value, str) and name != "error_message"}
            yield {**names, "error": ErrorCode(code).name.upper()}
        for value in body.values():
            if isinstance(value, list | tuple):
                yield from _errors(value)
    elif isinstance(body, list | tuple):
        for item in body:
            yield from _errors(item)
