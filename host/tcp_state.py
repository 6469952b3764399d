"""What the kernel knows about a TCP connection. Only Linux tells; elsewhere each function returns 0."""

import socket
import struct
import sys
from contextlib import suppress

from quorumlog.host.support import optional_module

SIOCOUTQ = 0x5411
TCP_INFO_LAST_DATA_RECEIVED = struct.Struct("52xI")  # tcpi_last_data_recv, in ms


def unacknowledged_bytes(connection: socket.socket | None) -> int:
    """Return the bytes in a socket's send queue, which shrinks whenever the peer reads."""
    fcntl = optional_module("fcntl")
    if sys.platform == "linux" and fcntl is not None and connection is not None:
        with suppress(OSError, ValueError):  # it was closed
            return int.from_bytes(fcntl.ioctl(connection.fileno(), SIOCOUTQ, bytes(4)), sys.byteorder)
    return 0


def silent_s(connection: socket.socket) -> float:
    """Return the time since the peer has connected or last sent something, including the time before the `accept`."""
    if sys.platform == "linux":
        with suppress(OSError, struct.error):
            info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, TCP_INFO_LAST_DATA_RECEIVED.size)
            return float(TCP_INFO_LAST_DATA_RECEIVED.unpack(info)[0]) / 1000
    return 0.0
