"""A history file: the requests of clients and the answers of the cluster, one operation per line of JSON.

    {"process": 3, "invoked": 12.501, "completed": 12.533, "kind": "send", "outcome": "ok",
     "steps": [{"send": "orders-0", "value": "p3-17", "offset": 41}]}
    {"process": 9, "invoked": 13.0, "completed": 13.1, "kind": "poll", "outcome": "ok",
     "steps": [{"poll": "orders-0", "records": [[41, "p3-17"], [42, "p4-2"]]}]}
    {"process": 9, "invoked": 14.0, "completed": 14.1, "kind": "assign", "outcome": "ok", "keys": ["orders-0", "orders-1"]}

A *key* is a partition, "topic-number". Times are seconds from any one start. Each value is sent once in a history.
`docs/reference/checker.md` explains every field. Files of Jepsen's events are recognized and read as well: `events.py`.
"""

import itertools
import json
import os
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Self

from quorumlog.checker.collector import collector_paused
from quorumlog.checker.events import is_event, read_events
from quorumlog.checker.lines import HistoryError, JsonLine, are_records, as_text, is_integer, is_number, is_offset, json_lines
from quorumlog.checker.operations import Operation, Outcome, Poll, Queued, Send
from quorumlog.host import text

__all__ = ["KINDS", "HistoryError", "HistoryWriter", "Operation", "Outcome", "Poll", "Queued", "Send", "read_history", "to_json"]

QUEUE_KINDS = ("deliver", "accept", "release", "reject", "dead", "drained")
KINDS = ("assign", "poll", "seek", "send", "subscribe", "txn", *QUEUE_KINDS)
OUTCOMES = {outcome.value: outcome for outcome in Outcome}
LINE_BYTES_MAX = 256 << 20  # a poll can have many records


class HistoryWriter:
    """A writer that appends operations to a new history file, from any thread.

    It is line-buffered, so a run that is killed keeps its history.
    """

    def __init__(self, path: Path | str) -> None:
        # For its owner only: it contains the values of records.
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        self._file = open(descriptor, "w", buffering=1, encoding="utf-8")  # noqa: SIM115  close() closes it
        self._lock = threading.Lock()

    def write(self, operation: Operation) -> None:
        line = to_json(operation) + "\n"
        with self._lock:
            self._file.write(line)

    def close(self) -> None:
        with self._lock:
            self._file.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def to_json(operation: Operation) -> str:
    """Serialize an operation as one line of a history file, without the newline."""
    fields: dict[str, Any] = {
        "process": operation.process,
        "invoked": operation.invoked,
        "completed": operation.completed,
        "kind": operation.kind,
        "outcome": operation.outcome.value,
    }
    if operation.steps:
        fields["steps"] = [_step_fields(step) for step in operation.steps]
    if operation.keys:
        fields["keys"] = operation.keys
    if operation.rebalanced:
        fields["rebalanced"] = operation.rebalanced
    if operation.ending is not None:
        fields["ending"] = operation.ending
    if operation.group is not None:
        fields["group"] = operation.group
    if operation.records:
        fields["records"] = [
            (record.key, record.offset, record.value, record.count, record.order) for record in operation.records
        ]
    return json.dumps(fields, ensure_ascii=False)


def _step_fields(step: Send | Poll) -> dict[str, Any]:
    match step:
        case Send(key, value, offset):
            return {"send": key, "value": value, "offset": offset}
        case Poll(key, records):
            return {"poll": key, "records": records}


def read_history(path: Path | str) -> list[Operation]:
    """Read the operations of a history file, in quorumlog's or Jepsen's format.

    Raises HistoryError, which names the line, and OSError.
    """
    with collector_paused(), open(path, "rb") as file:
        try:
            return _operations(json_lines(text.lines(file, str(path), bytes_max=LINE_BYTES_MAX), str(path)))
        except text.TextError as error:
            raise HistoryError(str(error)) from error


def _operations(lines: Iterator[JsonLine]) -> list[Operation]:
    first = next(lines, None)
    if first is None:
        return []
    lines = itertools.chain([first], lines)
    return read_events(lines) if is_event(first) else [_operation(line) for line in lines]


def _operation(line: JsonLine) -> Operation:
    fields = line.fields
    kind = fields.get("kind")
    if kind not in KINDS:
        line.refuse("kind", f"one of {', '.join(KINDS)}")
    outcome = OUTCOMES.get(fields["outcome"]) if isinstance(fields.get("outcome"), str) else None
    if outcome is None:
        line.refuse("outcome", f"one of {', '.join(OUTCOMES)}")
    if not is_integer(fields.get("process")):
        line.refuse("process", "a whole number")
    _require_times(line)
    return Operation(
        process=fields["process"],
        kind=kind,
        invoked=fields["invoked"],
        completed=fields.get("completed"),
        outcome=outcome,
        steps=_steps(line, kind),
        keys=_names(line, "keys"),
        rebalanced=_names(line, "rebalanced"),
        ending=_ending(line, kind),
        group=_group(line) if kind in QUEUE_KINDS else None,
        records=_queued(line) if kind in QUEUE_KINDS else (),
    )


def _group(line: JsonLine) -> str:
    group = line.fields.get("group")
    if not isinstance(group, str):
        line.refuse("group", "a string")
    return group


def _queued(line: JsonLine) -> tuple[Queued, ...]:
    records = line.fields.get("records", [])
    if not isinstance(records, list) or not all(
        isinstance(record, list) and len(record) == 5 and is_offset(record[1]) and is_integer(record[3]) for record in records
    ):
        line.refuse("records", "a list of [KEY, OFFSET, VALUE, COUNT, ORDER or null]")
    return tuple(
        Queued(as_text(key), offset, as_text(value), count, None if order is None else as_text(order))
        for key, offset, value, count, order in records
    )


def _require_times(line: JsonLine) -> None:
    invoked = line.fields.get("invoked")
    completed = line.fields.get("completed")
    if not is_number(invoked):
        line.refuse("invoked", "a number of seconds")
    if completed is not None and not (is_number(completed) and completed >= invoked):
        line.refuse("completed", f'null or a number of seconds not before "invoked" ({invoked})')


def _ending(line: JsonLine, kind: str) -> float | None:
    ending = line.fields.get("ending")
    if ending is None:
        return None
    invoked = line.fields["invoked"]
    completed = line.fields.get("completed")
    if kind != "txn" or not is_number(ending) or not invoked <= ending <= (ending if completed is None else completed):
        line.refuse("ending", 'null, or, of a txn, a number of seconds between "invoked" and "completed"')
    return ending


def _names(line: JsonLine, field: str) -> tuple[str, ...]:
    names = line.fields.get(field)
    if names is None:
        return ()
    if not isinstance(names, list):
        line.refuse(field, "a list of strings")
    return tuple(map(as_text, names))


def _steps(line: JsonLine, kind: str) -> tuple[Send | Poll, ...]:
    steps = line.fields.get("steps")
    if steps is None:
        return ()
    if not isinstance(steps, list):
        line.refuse("steps", "a list of sends and polls")
    return tuple(_step(line, kind, step) for step in steps)


def _step(line: JsonLine, kind: str, step: Any) -> Send | Poll:
    match step:
        case {"send": key, "value": value} if kind in ("send", "txn"):
            offset = step.get("offset")
            if offset is None or is_offset(offset):
                return Send(as_text(key), as_text(value), offset)
        case {"poll": key, "records": list(records)} if kind in ("poll", "txn"):
            if are_records(records):
                return Poll(as_text(key), tuple([(offset, as_text(value)) for offset, value in records]))
    raise HistoryError(f'{line.location}: "steps" holds {json.dumps(step, ensure_ascii=False)[:200]}; {_allowed_steps(kind)}')


def _allowed_steps(kind: str) -> str:
    forms = []
    if kind in ("send", "txn"):
        forms.append('{"send": KEY, "value": VALUE, "offset": a whole number from 0 or null}')
    if kind in ("poll", "txn"):
        forms.append('{"poll": KEY, "records": [[OFFSET, VALUE], ...]}')
    return f"a step of {kind} must be " + " or ".join(forms) if forms else f"{kind} has no steps"
