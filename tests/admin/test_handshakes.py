"""Tests that a process can exit cleanly while a background thread opens a TLS connection."""

import subprocess
import sys

PROGRAM = """
import contextlib, gc, socket, ssl, threading, time
from quorumlog.admin import AdminError
from quorumlog.admin.connection import Connection
from quorumlog.admin.settings.servers import read_security

def connect():
    with contextlib.suppress(AdminError):
        Connection(f"127.0.0.1:{server.getsockname()[1]}", read_security({"security.protocol": "SSL"}), "test", 3)

server = socket.create_server(("127.0.0.1", 0))
threading.Thread(target=connect, daemon=True).start()
server.accept()[0].close()
time.sleep(0.005)  # the thread now loads the system's certificates
gc.freeze()  # a quick exit, like that of the commands
"""


def test_an_exit_during_a_handshake_does_not_crash():
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=False, timeout=60)
    assert (done.returncode, done.stderr) == (0, "")
