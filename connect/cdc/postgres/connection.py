"""Connections to PostgreSQL, with a fixed text format of values, one-line errors, and waits that can be canceled."""

import logging
import re
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent import futures
from contextlib import closing, contextmanager, suppress
from functools import cached_property
from typing import Any

import psycopg
from psycopg import sql
from psycopg.conninfo import make_conninfo

from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.source import SourceObserver
from quorumlog.connect.errors import TransientDatabaseError, first_line
from quorumlog.connect.urls import UrlError, libpq_parameters, parse_url

logging.getLogger("psycopg").setLevel(logging.ERROR)  # it warns of lost connections, which the capture reports
CONNECT_S, SILENCE_S = 10, 60
STEP_S, QUIET_S, REMIND_S = 0.2, 1.0, 10.0  # of a wait: between two calls of the observer, before and between two notices
PLAIN_MONEY = "lc_monetary=C"
OPTIONS = (
    # Values have the same text in copies and in the stream, whatever the settings of the server are.
    *("intervalstyle=postgres", "extra_float_digits=3", "bytea_output=hex", PLAIN_MONEY),
    *("array_nulls=on", "row_security=off"),  # a policy causes an error instead of hiding rows
    *("statement_timeout=0", "lock_timeout=0", "idle_in_transaction_session_timeout=0"),  # a copy may take hours
    *("synchronous_commit=local", "jit=off"),
)
# A server refuses the connection if `options` has a setting of a later version. PGTZ and PGDATESTYLE override `options`.
SETUP = """\
SELECT set_config(name, CASE name WHEN 'TimeZone' THEN 'UTC' WHEN 'DateStyle' THEN 'ISO' ELSE '0' END, false)
FROM pg_settings WHERE name IN ('TimeZone', 'DateStyle', 'transaction_timeout', 'idle_session_timeout')"""
BLOCKERS = """\
SELECT string_agg(CASE pid WHEN 0 THEN 'a prepared transaction' ELSE 'the transaction of process ' || pid END, ', ')
FROM unnest(pg_blocking_pids(%s)) pid"""
# SQLSTATE codes and classes of permanent errors: permissions, missing objects, wrong data, limits.
PERMANENT_SQLSTATES = ("42501", "42704", "42883", "55000", "53400", "0A", "22", "54")
# libpq has no code for a refused login.
DENIED = re.compile(r"to start (walsender|WAL sender)|authentication failed|pg_hba\.conf|not permitted to log in")
Statement = str | sql.Composed


class Waits:
    """The callbacks that run while a statement waits.

    They notify the observer, and `keep_alive` keeps the server from ending a silent replication stream.
    """

    def __init__(self, observer: SourceObserver | None = None) -> None:
        self._observer = observer
        self.keep_alive: Callable[[], None] = lambda: None

    def notice(self, text: str) -> None:
        if self._observer:
            self._observer.on_notice(text)

    def step(self) -> None:
        """Let the observer end the wait with an exception, and keep the stream alive."""
        if self._observer:
            self._observer.on_wait()
        self.keep_alive()


class PostgresConnection:
    """A connection to PostgreSQL in autocommit mode.

    Methods raise TransientDatabaseError if a retry may help, otherwise CaptureError.
    """

    def __init__(self, url: str, waits: Waits, *, is_replication: bool = False) -> None:
        """Connect to the server. `url` is the result of `connection_text`."""
        self.url = url
        self.waits = waits
        with translating_errors():
            self.raw = psycopg.connect(
                make_conninfo(url, replication="database") if is_replication else url, autocommit=True, prepare_threshold=None
            )
            self.raw.execute(SETUP)
            self.process_id = self.raw.info.backend_pid
            self.version = self.raw.info.server_version // 10_000

    def close(self) -> None:
        self.raw.close()

    @cached_property
    def money_scale(self) -> int:
        """The digits after the point in the database's currency. This connection shows two for each, so another one asks."""
        with closing(PostgresConnection(self.url.replace(f"-c {PLAIN_MONEY}", ""), self.waits)) as connection:
            [(scale,)] = connection.rows("SELECT scale(0::money::numeric)")
        return int(scale)

    def rows(self, statement: Statement, values: Sequence[object] = ()) -> list[Any]:
        """Execute a statement, and return its rows, if any."""
        with translating_errors():
            cursor = self.raw.execute(statement, values or None)
            return cursor.fetchall() if cursor.description else []

    def wait_for(self, purpose: str, statement: Statement, values: Sequence[object] = ()) -> list[Any]:
        """Execute a statement that may wait for other transactions, and return its rows.

        During a long wait, notices name the blockers and the `purpose`. The statement is canceled if the observer raises an
        exception.
        """
        with futures.ThreadPoolExecutor(1) as pool:
            result = pool.submit(self.rows, statement, values)
            notice_at = time.monotonic() + QUIET_S
            try:
                while not futures.wait([result], STEP_S).done:
                    self.waits.step()
                    if time.monotonic() >= notice_at:
                        notice_at = time.monotonic() + REMIND_S
                        self.waits.notice(f"waiting for {self._blockers()}, in order to {purpose}")
            finally:
                while not result.done():
                    with suppress(psycopg.Error):
                        self.raw.cancel()
                    futures.wait([result], STEP_S)
            return result.result()

    def _blockers(self) -> str:
        with suppress(TransientDatabaseError), closing(PostgresConnection(self.url, Waits())) as connection:
            if blockers := connection.rows(BLOCKERS, [self.process_id])[0][0]:
                return f"the end of {blockers}"
        return "the database"


@contextmanager
def translating_errors() -> Iterator[None]:
    """Translate psycopg's errors in the block: permanent ones to CaptureError, all others to TransientDatabaseError."""
    try:
        yield
    except psycopg.Error as error:
        is_lasting = (error.sqlstate or "").startswith(PERMANENT_SQLSTATES) or (
            not error.sqlstate and DENIED.search(first_line(error))
        )
        hint = f" ({error.diag.message_hint})" if is_lasting and error.diag.message_hint else ""
        raise (CaptureError if is_lasting else TransientDatabaseError)(first_line(error) + hint) from error


def is_out_of_space(error: Exception) -> bool:
    """Return whether a translated error says that the server's disk is full, or that `temp_file_limit` is reached."""
    return isinstance(error.__cause__, psycopg.errors.DiskFull | psycopg.errors.ConfigurationLimitExceeded)


def connection_text(url: str) -> str:
    """Convert a URL to a libpq connection string, with timeouts and a fixed format of values. Raises CaptureError."""
    try:
        parameters = libpq_parameters(parse_url(url))
    except UrlError as error:
        raise CaptureError(str(error)) from error
    options = " ".join([str(parameters.pop("options", "")), *(f"-c {option}" for option in OPTIONS)]).strip()
    defaults: dict[str, Any] = {"connect_timeout": CONNECT_S, "tcp_user_timeout": 1000 * SILENCE_S}
    overrides = {"application_name": "quorumlog cdc", "client_encoding": "UTF8", "options": options}
    return make_conninfo("", **{**defaults, **parameters, **overrides})
