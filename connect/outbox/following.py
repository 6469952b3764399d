"""Finds new rows by following PostgreSQL's log, with logical replication. `waiting_rows.py` decides.

The replication slot is temporary. It ends with its connection, so a relay that does not run keeps no log on the database's disk.
"""

import time
import uuid
from collections.abc import Sequence
from typing import Any

from psycopg.conninfo import make_conninfo

from quorumlog.admin.retry import pause_after
from quorumlog.connect import errors
from quorumlog.connect.outbox.database import CONNECT_S, STATEMENT_S, OutboxDatabase
from quorumlog.connect.outbox.polling import PolledRows
from quorumlog.connect.outbox.relay import ReadRows, Rows
from quorumlog.connect.outbox.waiting_rows import WAITING_MAX, WaitingRows
from quorumlog.connect.stopping import Stop
from quorumlog.connect.wal import pgoutput
from quorumlog.connect.wal.replication import ReplicationStream

SLOT_TIMEOUT_MS = 2_000  # a new slot waits for all transactions that write, and nothing is published meanwhile
REOPEN_S = 15.0
CONFIRM_S = 1.0
VISIBLE_S = 0.005  # between reads of rows that are in the log, but cannot be seen yet


class ReplicatedRows(PolledRows):
    """A source of outbox rows that learns of inserts through logical replication.

    It polls while it has no stream. `problem` says why the last stream failed.
    """

    def __init__(self, database: OutboxDatabase) -> None:
        """Create the publication if it is missing. Raises DatabaseError, also if the database has no logical replication."""
        super().__init__(database)
        self._publication = database.create_publication()
        self._inserts: _Inserts | None = None
        self._open_at = 0.0
        self._polls = True  # in the last read
        self._early_reads = 0  # in a row

    def read(self, step: ReadRows) -> Rows:
        waiting = self._waiting_rows()
        step = waiting.narrowed(step) if waiting else step
        self._polls = step.among is None
        rows = () if step.among == () else self.database.read(step)
        if waiting:
            waiting.on_rows(step, [row.seq for row in rows])
        return Rows(rows, are_first=self._polls)

    def remove(self, seqs: Sequence[int]) -> None:
        super().remove(seqs)
        if self._inserts:
            self._inserts.waiting.on_removed(seqs)

    def wait_for_rows(self, seconds: float, stop: Stop) -> None:
        if self._inserts is None or self._polls:
            stop.wait(seconds)
        elif self._inserts.waiting.is_empty:
            self._early_reads = 0
            self._receive(seconds)
        else:
            self._early_reads += 1
            stop.wait(pause_after(self._early_reads, first_s=VISIBLE_S, max_s=seconds))

    def close(self) -> None:
        if self._inserts:
            self._inserts.close()
        self._inserts = None
        self.problem = ""

    def _waiting_rows(self) -> WaitingRows | None:
        """Bring the list of waiting rows up to date and return it, or None if the relay must poll."""
        self._receive(0.0)
        if self._inserts is None:
            return None
        waiting = self._inserts.waiting
        now = time.monotonic()
        if waiting.needs_running:
            waiting.on_running(self.database.running_transactions())
        if waiting.needs_listing(now):
            waiting.on_listing(self.database.numbers(WAITING_MAX), now)
        if waiting.is_full:
            self._poll_for_a_while()
            return None
        return waiting

    def _receive(self, timeout_s: float) -> None:
        """Open the stream if that is due, and process its messages. Falls back to polling if the stream fails."""
        try:
            if self._inserts is None and time.monotonic() >= self._open_at:
                self._inserts = _Inserts(self.database, self._publication)
                self.problem = ""
            if self._inserts:
                self._inserts.receive(timeout_s)
        except errors.TransientDatabaseError as error:
            self._poll_for_a_while()
            self.problem = f"the relay polls, because logical replication has failed: {error}"

    def _poll_for_a_while(self) -> None:
        self.close()
        self._open_at = time.monotonic() + REOPEN_S


class _Inserts:
    """A replication stream on a temporary slot, which records the inserted rows in `WaitingRows`."""

    def __init__(self, database: OutboxDatabase, publication: str) -> None:
        slot = f"quorumlog_outbox_{uuid.uuid4().hex}"
        create = f"SELECT pg_create_logical_replication_slot('{slot}', 'pgoutput', temporary => true)"
        setup = f"SET LOCAL statement_timeout = {SLOT_TIMEOUT_MS}; {create}"
        self._stream = ReplicationStream(_libpq_url(database), slot, publication, 0, setup=setup)
        try:
            self.waiting = WaitingRows(database.running_transactions())
        except BaseException:
            self.close()
            raise
        self._transaction = self._seq_column = self._received_lsn = 0
        self._confirm_at = 0.0

    def close(self) -> None:
        self._stream.close()

    def receive(self, timeout_s: float) -> None:
        """Process the messages that have arrived, and periodically confirm them to the server.

        Waits only for the first message.
        """
        while not self.waiting.is_full and (message := self._stream.read(timeout_s)):
            timeout_s = 0.0
            match pgoutput.parse(message[1]):
                case pgoutput.Begin(xid=xid):
                    self._transaction = xid
                case pgoutput.RelationMessage(columns=columns):
                    self._seq_column = [column.name for column in columns].index("seq")
                case pgoutput.ChangeMessage(new=[*row]):
                    self.waiting.on_insert(int(str(row[self._seq_column])), transaction=self._transaction)
                case pgoutput.CommitMessage(end_lsn):
                    self._received_lsn = end_lsn
        if time.monotonic() >= self._confirm_at:  # also what is not published: the table has it
            self._stream.confirm(max(self._received_lsn, self._stream.end))
            self._confirm_at = time.monotonic() + CONFIRM_S


def _libpq_url(database: OutboxDatabase) -> str:
    url = database.url.set(drivername="postgresql+psycopg")
    _, parameters = url.get_dialect()().create_connect_args(url)  # the dialect knows SQLAlchemy's forms of several hosts
    parameters = dict(parameters)
    overrides: dict[str, Any] = {"connect_timeout": CONNECT_S, "tcp_user_timeout": 1000 * STATEMENT_S, "client_encoding": "UTF8"}
    return make_conninfo(**parameters | overrides)
