import socket
import sys
import time
from contextlib import suppress

from quorumlog.host.tcp_state import silent_s, unacknowledged_bytes

IS_LINUX = sys.platform == "linux"


def test_linux_reports_the_silence_before_an_accept_and_the_bytes_that_a_peer_has_not_taken():
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()):
        time.sleep(0.2)
        with server.accept()[0] as accepted:
            assert (silent_s(accepted) > 0.1) == IS_LINUX
            assert unacknowledged_bytes(accepted) == 0
            accepted.setblocking(False)
            with suppress(BlockingIOError):
                while True:
                    accepted.send(bytes(1 << 20))
            assert (unacknowledged_bytes(accepted) > 0) == IS_LINUX
    assert (silent_s(accepted), unacknowledged_bytes(accepted)) == (0, 0)
