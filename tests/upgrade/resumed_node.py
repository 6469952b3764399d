"""Runs the node program on frozen data, at the time and with the addresses that the data knows.

    python resumed_node.py CLOCK_SHIFT_MS MOVED_PORTS quorumlog.node ARGUMENTS...

The wall clock is shifted, so that no retention, expiry or timeout depends on the age of the data. MOVED_PORTS is a JSON object
with the present port for each stored one. So a mirror finds its source, and never calls another program that has the old port.
"""

import json
import runpy
import sys

from quorumlog.host import dialing
from quorumlog.host.clock import SystemClock


def main() -> None:
    _, clock_shift_ms, moved_ports, module, *arguments = sys.argv
    wall_ms, dial_tcp, ports = SystemClock.wall_ms, dialing.dial_tcp, json.loads(moved_ports)
    SystemClock.wall_ms = lambda clock: wall_ms(clock) + int(clock_shift_ms)
    dialing.dial_tcp = lambda host, port, tls: dial_tcp(host, ports.get(str(port), port), tls)
    sys.argv[1:] = arguments
    runpy.run_module(module, run_name="__main__")


if __name__ == "__main__":
    main()
