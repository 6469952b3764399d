"""Publishes the rows of a table again after an ALTER TABLE has changed their values.

The stream continues up to the address of a new snapshot, and waits there while the rows are sent. So no change is left out, and
no row is older than a change before it. After an interruption, a later snapshot continues after the last key.
"""

import time
from collections.abc import Callable, Generator
from contextlib import closing, suppress

from quorumlog.connect.cdc.errors import SnapshotError
from quorumlog.connect.cdc.events import EventOrigin
from quorumlog.connect.cdc.source import DatabaseSnapshot, Rows
from quorumlog.connect.cdc.streaming import StreamRun
from quorumlog.connect.wal.pgoutput import Row

ROWS_MAX, CHARACTERS_MAX = 1000, 2**22  # in one step


def refresh(streaming: StreamRun, log_end: Callable[[], int], snapshot_of: Callable[[str], DatabaseSnapshot]) -> Generator[bool]:
    """Publish the rows of stale tables again, one step for each `next`.

    Advance it only between transactions. A step yields True if the stream must wait, and False if it may read on.
    """
    while True:
        if streaming.position.to_refresh():
            yield from _reach(streaming, log_end())  # first, because a snapshot blocks DDL
        if not (names := streaming.position.to_refresh()):
            yield False
            continue
        with closing(snapshot_of(names[0])) as snapshot, suppress(SnapshotError):
            yield from _reach(streaming, snapshot.lsn)
            if streaming.position.lsn != snapshot.lsn:  # queries do not see all published changes yet
                yield False
            elif names[0] in streaming.position.to_refresh():
                yield from _send(streaming, snapshot, names[0])


def _reach(streaming: StreamRun, lsn: int) -> Generator[bool]:
    """Let the stream read on until it has reached `lsn`."""
    while streaming.position.lsn < lsn:
        yield False


def _send(streaming: StreamRun, snapshot: DatabaseSnapshot, name: str) -> Generator[bool]:
    table, rows = snapshot.read(name, streaming.position.stale[name])
    origin = EventOrigin(time.time_ns() // 1000, {}, is_copy=True)
    with closing(rows):
        while batch := _batch(rows):
            streaming.on_refreshed(table, batch, origin, snapshot.address, is_last=False)
            yield True
    streaming.on_refreshed(table, [], origin, snapshot.address, is_last=True)


def _batch(rows: Rows) -> list[Row]:
    batch = []
    size = 0
    for row in rows:
        batch.append(row)
        size += sum(len(value) for value in row if isinstance(value, str))
        if len(batch) >= ROWS_MAX or size >= CHARACTERS_MAX:
            break
    return batch
