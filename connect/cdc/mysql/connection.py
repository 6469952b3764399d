"""A connection to MySQL or MariaDB, by PyMySQL."""

import socket
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

import pymysql
from pymysql.constants import ER

from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.mysql.cells import Decode, utf8
from quorumlog.connect.cdc.mysql.gtids import Gtids, MariaGtids, MySqlGtids
from quorumlog.connect.cdc.source import Rows
from quorumlog.connect.errors import TransientDatabaseError
from quorumlog.connect.mysql_login import log_in
from quorumlog.connect.urls import invalid_url

CONNECT_S, SILENCE_S = 10, 60
SERVER_TIMEOUT_S = 900  # of the server, while the capture waits for the cluster and reads nothing
IDLE_S = 28_800  # the server's default; one connection is idle while another one reads a table
LOCK_S = 5
OPTIONS = ("unix_socket", "ssl_ca", "ssl_cert", "ssl_key")
FIXED_OPTIONS = ("charset", "connect_timeout", "read_timeout", "write_timeout")  # of a service's URL; the capture has its own
# Values have the same text in copies and in the stream, whatever the settings of the server are.
SESSION = (
    f"SET time_zone = '+00:00', sql_mode = '', sql_select_limit = {2**64 - 1}, sql_big_selects = 1, "
    f"net_write_timeout = {SERVER_TIMEOUT_S}, lock_wait_timeout = {LOCK_S}, wait_timeout = {IDLE_S} "
    "/*M! , idle_transaction_timeout = 0, idle_readonly_transaction_timeout = 0 */ "  # only MariaDB runs this
    "/*!80030 , show_gipk_in_create_table_and_information_schema = ON */"  # only MySQL: the log has a generated key in any case
)
FINAL = {  # permanent errors: the operator must change a permission, a setting or a table
    *(ER.ACCESS_DENIED_ERROR, ER.DBACCESS_DENIED_ERROR, ER.TABLEACCESS_DENIED_ERROR, ER.COLUMNACCESS_DENIED_ERROR),
    *(ER.SPECIFIC_ACCESS_DENIED_ERROR, ER.HOST_NOT_PRIVILEGED, ER.PARSE_ERROR, ER.NOT_SUPPORTED_YET, ER.OUT_OF_SORTMEMORY),
    *(ER.NET_PACKET_TOO_LARGE, ER.TOO_BIG_SELECT, ER.CANT_AGGREGATE_2COLLATIONS, ER.UNKNOWN_SYSTEM_VARIABLE),
    *(1698, 1820, 1862, 3118, 3159, 4151),  # the login: no password, an expired one, a locked account, no TLS
    *(1690, 1814),  # a generated value is out of range; the tablespace is discarded
}


class MySqlConnection:
    """A connection to MySQL or MariaDB whose results are texts or None.

    Methods raise TransientDatabaseError if a retry may help, otherwise CaptureError.
    """

    def __init__(self, url: str) -> None:
        timeouts: dict[str, Any] = {"connect_timeout": CONNECT_S, "read_timeout": SILENCE_S, "write_timeout": SILENCE_S}
        fixed = {"charset": "utf8mb4", "autocommit": True, "init_command": SESSION, "conv": pymysql.converters.encoders}
        fixed["use_unicode"] = False  # the driver would raise an error for some texts that the server accepts
        with _errors():
            self._driver = log_in(**_arguments(url), **timeouts, **fixed, program_name="quorumlog cdc")
        self.is_mariadb = "MariaDB" in self._driver.get_server_info()

    def close(self) -> None:
        self._driver.close()

    def run(self, statement: str, *values: object) -> list[Any]:
        """Execute a statement, and return its rows."""
        with _errors(), self._driver.cursor() as cursor:
            cursor.execute(statement, values or None)
            return [tuple(None if value is None else utf8(value) for value in row) for row in cursor]

    def value(self, expression: str, *values: object) -> Any:
        """Select one SQL expression, and return its value."""
        return self.run(f"SELECT {expression}", *values)[0][0]

    def scan(self, query: str, decoders: Sequence[Decode]) -> Rows:
        """Yield the rows of a query without buffering them. If they are not read to the end, only `close` is allowed."""
        with _errors():
            cursor = self._driver.cursor(pymysql.cursors.SSCursor)
            cursor.execute(query)
            try:
                for row in iter(cursor.fetchone, None):
                    yield [None if value is None else decode(value) for decode, value in zip(decoders, row, strict=True)]
            finally:
                cursor._result.unbuffered_active = False  # otherwise PyMySQL reads the rest of the table

    def socket(self) -> "socket.socket":
        """Return the driver's socket, logged in and with TLS if that is used. PyMySQL has no calls for replication.

        A socket of our own would not do: the driver hides its TLS, and takes a Unix socket for safe only if it has opened it.
        """
        driver_socket: socket.socket = self._driver._sock
        return driver_socket

    def gtids(self, text: str) -> Gtids:
        """Parse GTIDs in the format of this server."""
        return MariaGtids(text) if self.is_mariadb else MySqlGtids(text)

    def committed(self) -> Gtids:
        """Return the GTIDs of all transactions that the server has committed."""
        return self.gtids(self.value("@@global.gtid_binlog_pos" if self.is_mariadb else "@@global.gtid_executed"))

    def server(self) -> str:
        """Return the name of this server in the GTIDs that it assigns."""
        return str(self.value("@@global.server_id" if self.is_mariadb else "@@global.server_uuid"))

    def log_status(self) -> list[str]:
        """Return the current file of the binary log, its size, and the settings `binlog_do_db` and `binlog_ignore_db`."""
        is_renamed = not self.is_mariadb and not self._driver.get_server_info().startswith(("8.0.", "8.1."))
        return list(self.run("SHOW BINARY LOG STATUS" if is_renamed else "SHOW MASTER STATUS")[0][:4])


def quoted(*names: str) -> str:
    return ".".join(f"`{name.replace('`', '``')}`" for name in names)


def error_of(code: object, text: str) -> Exception:
    """Return a CaptureError for a permanent error code of the server, otherwise a TransientDatabaseError."""
    return CaptureError(text) if code in FINAL else TransientDatabaseError(text or "the connection is lost")


@contextmanager
def _errors() -> Iterator[None]:
    try:
        yield
    except pymysql.Error as error:
        raise error_of(error.args[0], str(error.args[-1])) from error
    except OSError as error:  # the driver wraps those of the network
        raise CaptureError(f"cannot use ssl_ca, ssl_cert or ssl_key of the database's URL: {error}") from error


def _arguments(url: str) -> dict[str, Any]:
    try:
        parts = urlsplit(url)
        address = {"host": parts.hostname, "port": parts.port or 3306}
    except ValueError as error:
        raise CaptureError(str(invalid_url("mysql"))) from error
    options: dict[str, Any] = {name: value for name, value in parse_qsl(parts.query) if name not in FIXED_OPTIONS}
    if unknown := sorted(options.keys() - OPTIONS):
        raise CaptureError(f"the URL of the database has the option {unknown[0]!r}; allowed are {', '.join(OPTIONS)}")
    if "ssl_ca" in options:
        options |= {"ssl_verify_cert": True, "ssl_verify_identity": True}
    elif "unix_socket" in options:
        options["ssl_disabled"] = True
    return {**address, "user": unquote(parts.username or ""), "password": unquote(parts.password or ""), **options}
