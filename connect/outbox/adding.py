"""`outbox.add`: stores an event in the transaction of the caller.

    with Session(engine) as session, session.begin():
        session.add(Order(id=17, total=12.5))
        outbox.add(session, "orders", "17", {"total": 12.5})

If the transaction is rolled back, the event has never existed.
"""

import inspect
import json
import re
import sys
import time
import uuid
from collections.abc import Iterable, Mapping
from contextlib import closing
from typing import Any

from quorumlog.connect.outbox.table import DEFAULT_TABLE, INSERTED, TEXT_MAX, checked_name

SURROGATE = re.compile("[\ud800-\udfff]")


def add(
    target: Any,
    topic: str,
    key: object,
    event: object,
    *,
    headers: Mapping[str, str] | None = None,
    event_type: str = "",
    event_id: str | None = None,
    table: str = DEFAULT_TABLE,
) -> str:
    """Store an event in the outbox table, within the caller's transaction. Returns its event id. The caller commits.

    target      a SQLAlchemy session or connection, or a DB-API connection (psycopg, sqlite3, PyMySQL, Django's `connection`)
    key         becomes text. The events of one key are published in order.
    event       bytes and text are published as they are, None as a tombstone, everything else as JSON, which has no NaN
    event_id    a new UUID by default. The cluster drops an event that repeats the id and the content of another.

    Raises ValueError and TypeError for values that cannot be stored, and the errors of the database.
    """
    if inspect.iscoroutinefunction(getattr(type(target), "execute", None)):
        raise TypeError(f"{type(target).__name__} is asynchronous: await outbox.add_async(...)")
    row = row_of(topic, key, event, headers or {}, event_type, event_id)
    if hasattr(target, "cursor"):
        with closing(target.cursor()) as cursor:
            cursor.execute(*_positional(target, table, row))
    elif hasattr(target, "execute"):
        _execute(target, table, row)
    else:
        raise TypeError(f"{type(target).__name__} is neither a SQLAlchemy session or connection nor a DB-API connection")
    return str(row["id"])


async def add_async(
    target: Any,
    topic: str,
    key: object,
    event: object,
    *,
    headers: Mapping[str, str] | None = None,
    event_type: str = "",
    event_id: str | None = None,
    table: str = DEFAULT_TABLE,
) -> str:
    """Store an event in the outbox table, as `add` does, with asyncio.

    Accepts SQLAlchemy's AsyncSession and AsyncConnection, and connections of psycopg and asyncpg.
    """
    row = row_of(topic, key, event, headers or {}, event_type, event_id)
    if not hasattr(target, "execute"):
        raise TypeError(f"{type(target).__name__} is neither a session nor a connection")
    match _package_of(type(target)):
        case "sqlalchemy":
            await _execute(target, table, row)
        case "asyncpg":
            placeholders = [f"${number}" for number in range(1, len(INSERTED) + 1)]
            await target.execute(insert_statement(table, placeholders), *(row[name] for name in INSERTED))
        case _:
            await target.execute(*_positional(target, table, row))
    return str(row["id"])


def row_of(
    topic: str, key: object, event: object, headers: Mapping[str, str], event_type: str, event_id: str | None
) -> dict[str, object]:
    """Validate an event, and return its outbox row by column name. Raises ValueError and TypeError."""
    if key is None:
        raise ValueError("an event needs a key: it selects the partition, which recognises the event if it is sent again")
    if isinstance(key, bytes | bytearray | memoryview):
        raise TypeError("the key of an event must be text or convertible to text, not bytes")
    if wrong := [name for name, value in headers.items() if not isinstance(value, str)]:
        raise TypeError(f"header {wrong[0]!r} must be a string")
    check_headers(headers.items())
    texts = {"id": event_id or str(uuid.uuid4()), "aggregatetype": topic, "aggregateid": str(key), "type": event_type}
    for name, value in texts.items():
        check_text(name, value)
        if len(value) > TEXT_MAX:
            raise ValueError(f"{name} has {len(value)} characters; allowed are {TEXT_MAX}")
    if not topic:
        raise ValueError("the name of the topic is empty")
    return {
        **texts,
        "payload": payload_of(event),
        "headers": json.dumps(dict(headers)) if headers else None,
        "created_ms": time.time_ns() // 1_000_000,
    }


def check_headers(headers: Iterable[tuple[object, str]]) -> None:
    """Raise ValueError if a header's name has a null character, or a name or value is not valid Unicode."""
    for name, value in headers:
        if "\0" in str(name):
            raise ValueError(f"the name of header {name!r} contains a null character")
        check_text(f"header {name!r}", f"{name}{value}")


def check_text(name: str, text: str) -> None:
    """Raise ValueError if the text cannot be encoded as UTF-8."""
    if not text.isascii() and (surrogate := SURROGATE.search(text)):
        raise ValueError(f"{name} is not valid Unicode: it contains {surrogate[0]!r}")


def payload_of(event: object) -> bytes | None:
    """Serialize an event: bytes and None stay as they are, text becomes UTF-8, and anything else JSON."""
    match event:
        case None | bytes():
            return event
        case str():
            return event.encode()
        case bytearray() | memoryview():
            return bytes(event)
        case _:
            return json.dumps(event, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()


def insert_statement(table: str, values: list[str]) -> str:
    return f"INSERT INTO {checked_name(table)} ({', '.join(INSERTED)}) VALUES ({', '.join(values)})"


def _execute(target: Any, table: str, row: Mapping[str, object]) -> Any:
    """Insert the row through SQLAlchemy. The result is awaitable if the target is asynchronous."""
    from sqlalchemy import text

    return target.execute(text(insert_statement(table, [f":{name}" for name in INSERTED])), row)


def _positional(target: Any, table: str, row: Mapping[str, object]) -> tuple[str, tuple[object, ...]]:
    """Return the INSERT statement and its values in the parameter style of the connection's DB-API driver."""
    modules = [sys.modules.get(_package_of(base)) for base in type(target).__mro__]
    styles = [getattr(module, "paramstyle", None) for module in modules]
    placeholder = "?" if "qmark" in styles else "%s"
    return insert_statement(table, [placeholder] * len(INSERTED)), tuple(row[name] for name in INSERTED)


def _package_of(kind: type) -> str:
    """Return the name of the top-level package that defines a class."""
    return kind.__module__.partition(".")[0]
