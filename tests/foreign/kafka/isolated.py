"""The first process of a worker's namespace. It runs the JVM, and serves the calls of java/Nodes.java.

A call is one line of JSON: the name of a method of `Nodes`, followed by its arguments.
"""

import json
import os
import socket
import socketserver
import subprocess
import sys
import threading
import traceback
from collections.abc import Sequence

from tests.foreign.kafka.nodes import Nodes

PORT = 9999  # also in Nodes.java


def main(java: Sequence[str]) -> int:
    if os.getpid() != 1 or [name for _, name in socket.if_nameindex()] != ["lo"]:
        raise SystemExit("this is no network namespace with only loopback; run `python -m tests.foreign.kafka`")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    nodes = Nodes()

    class Call(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            method, *arguments = json.loads(self.rfile.readline())
            try:
                answer = {"result": getattr(nodes, method)(*arguments)}
            except Exception as error:
                traceback.print_exc()
                answer = {"error": repr(error)}
            self.wfile.write(json.dumps(answer).encode())

    with socketserver.ThreadingTCPServer(("127.0.0.1", PORT), Call) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        return subprocess.run(java, check=False).returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
