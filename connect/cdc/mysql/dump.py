"""Receives the binary log as a replica does.

https://mariadb.com/kb/en/com_binlog_dump/
https://dev.mysql.com/doc/dev/mysql-server/latest/page_protocol_replication.html

packet    size int24, sequence number int8, payload; a payload of the greatest size continues in the next packet
payload   0x00 and an event, or 0xFE at the end, or 0xFF, an error code int16, six bytes of SQL state and a message
"""

import random
import ssl
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from struct import pack

from quorumlog.connect.cdc.errors import LostChangesError
from quorumlog.connect.cdc.mysql.connection import SILENCE_S, MySqlConnection, error_of
from quorumlog.connect.cdc.mysql.gtids import Gtids, MariaGtids, MySqlGtids
from quorumlog.connect.errors import TransientDatabaseError

HEARTBEAT_NS = 5 * 10**9
HEAD_BYTES, PAYLOAD_MAX, RECEIVE_BYTES = 4, 0xFFFFFF, 2**16
EVENT, ERROR = 0x00, 0xFF
COM_BINLOG_DUMP, COM_BINLOG_DUMP_GTID, THROUGH_GTID, FIRST_EVENT = 0x12, 0x1E, 4, 4
NON_BLOCKING = 1  # a flag of the request: the server ends the stream at the end of its log
UNREADABLE_LOG = 1236
SESSION = (
    "SET @master_binlog_checksum = 'NONE', @source_binlog_checksum = 'NONE', "  # of the first event; each file names its own
    f"@master_heartbeat_period = {HEARTBEAT_NS}, @source_heartbeat_period = {HEARTBEAT_NS}, "
    "@mariadb_slave_capability = 4, @slave_gtid_strict_mode = 1"
)


class DumpEnded(TransientDatabaseError):
    """Raised when the server ends a dump without an error."""


class Dump:
    """A replication connection that receives the transactions that are not in the GTIDs `start`.

    If `start` is the name of a file, it receives that file and the later ones, and ends there.
    Methods raise TransientDatabaseError and LostChangesError.
    """

    def __init__(self, url: str, start: Gtids | str) -> None:
        self._start = str(start) or "the first start"
        self._buffer = bytearray()
        self._payload = b""
        with ExitStack() as on_failure:
            self._connection = on_failure.enter_context(closing(MySqlConnection(url)))
            if isinstance(start, MariaGtids):
                self._connection.run(f"{SESSION}, @slave_connect_state = %s", str(start))
            else:
                self._connection.run(SESSION)
            self._socket = self._connection.socket()
            self._send(_request(start))
            on_failure.pop_all()
        self._received_at = time.monotonic()

    def close(self) -> None:
        self._connection.close()

    def _send(self, payload: bytes) -> None:
        try:
            self._socket.sendall(pack("<I", len(payload)) + payload)
        except OSError as error:
            raise TransientDatabaseError(f"cannot request the binary log: {error}") from error

    def read(self, timeout_s: float) -> bytes | None:
        """Return the next event of the binary log, or None if none arrives in time."""
        while (payload := self._take()) is None:
            if not self._receive(timeout_s):
                return None
        if payload[0] == EVENT:
            return payload[1:]
        if payload[0] != ERROR:
            raise DumpEnded("the server has ended the stream")
        code = int.from_bytes(payload[1:3], "little")
        text = payload[9:].decode(errors="replace")
        if code == UNREADABLE_LOG:
            raise LostChangesError(f"the binary log after {self._start} is purged or cannot be read ({text})")
        raise error_of(code, text)

    def events(self) -> Iterator[bytes]:
        """Yield the events until the server ends the dump."""
        with suppress(DumpEnded):
            while True:
                if event := self.read(SILENCE_S):
                    yield event

    def _take(self) -> bytes | None:
        """Remove the next payload from the buffer and return it, or return None if it is incomplete."""
        while len(self._buffer) >= HEAD_BYTES + (size := int.from_bytes(self._buffer[:3], "little")):
            self._payload += self._buffer[HEAD_BYTES : HEAD_BYTES + size]
            del self._buffer[: HEAD_BYTES + size]
            if size < PAYLOAD_MAX:
                payload = self._payload
                self._payload = b""
                return payload
        return None

    def _receive(self, timeout_s: float) -> bool:
        try:
            self._socket.settimeout(timeout_s)
            data = self._socket.recv(RECEIVE_BYTES)
        except TimeoutError, BlockingIOError, ssl.SSLWantReadError:
            if time.monotonic() - self._received_at >= SILENCE_S:
                raise TransientDatabaseError(f"the server has sent no heartbeat for {SILENCE_S} s") from None
            return False
        except OSError as error:
            raise TransientDatabaseError(f"the connection is lost: {error}") from error
        if not data:
            raise TransientDatabaseError("the connection is lost")
        self._buffer += data
        self._received_at = time.monotonic()
        return True


def _request(start: Gtids | str) -> bytes:
    replica_id = random.randrange(2**31, 2**32)  # the server disconnects an earlier replica with the same one
    if isinstance(start, str):
        return pack("<BIHI", COM_BINLOG_DUMP, FIRST_EVENT, NON_BLOCKING, replica_id) + start.encode()
    if isinstance(start, MySqlGtids):
        gtid_set = bytes(start)
        return pack("<BHIIQI", COM_BINLOG_DUMP_GTID, THROUGH_GTID, replica_id, 0, FIRST_EVENT, len(gtid_set)) + gtid_set
    return pack("<BIHI", COM_BINLOG_DUMP, FIRST_EVENT, 0, replica_id)
