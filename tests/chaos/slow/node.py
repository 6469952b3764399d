"""The node program with delays that another process sets: `python node.py DIRECTORY run ...`, with disk.c preloaded.

The delays are in the file DIRECTORY/PID, as three doubles in seconds: of a sync, of a read, and of the links to other nodes.
"""

import asyncio
import ctypes
import mmap
import os
import runpy
import sys
from collections import deque
from pathlib import Path

SYNC, READ, LINK = range(3)
FILE_BYTES = 3 * ctypes.sizeof(ctypes.c_double)


class DelayLine:
    """A queue for one direction of a connection, which runs callbacks in order after the link's delay."""

    def __init__(self, delays):
        self._delays = delays
        self._calls = deque()

    @property
    def is_direct(self):
        return not self._calls and not self._delays[LINK]

    def call(self, function, *arguments):
        if self.is_direct:
            function(*arguments)
            return
        loop = asyncio.get_running_loop()
        self._calls.append((function, arguments))
        loop.call_later(self._delays[LINK], self._call_first)

    def _call_first(self):
        function, arguments = self._calls.popleft()
        function(*arguments)


class SlowTransport:
    def __init__(self, transport, line):
        self._transport, self._line = transport, line

    def __getattr__(self, name):
        return getattr(self._transport, name)

    def write(self, data):
        self.writelines([data])

    def writelines(self, buffers):
        self._line.call(self._write, buffers if self._line.is_direct else [b"".join(buffers)])

    def close(self):
        self._line.call(self._transport.close)

    def abort(self):
        self._line.call(self._transport.abort)

    def _write(self, buffers):
        if not self._transport.is_closing():
            self._transport.writelines(buffers)


def slow_link(link_class, delays):
    """Return a subclass of `link_class` that delays traffic in both directions, except the TCP and TLS handshakes."""
    scratch = memoryview(bytearray(1 << 18))

    class SlowLink(link_class):
        def connection_made(self, transport):
            self.incoming = DelayLine(delays)
            super().connection_made(SlowTransport(transport, DelayLine(delays)))

        def connection_lost(self, error):
            self.incoming.call(super().connection_lost, error)

        def get_buffer(self, size_hint):
            self.reads_directly = self.incoming.is_direct
            return super().get_buffer(size_hint) if self.reads_directly else scratch

        def buffer_updated(self, size):
            if self.reads_directly:
                super().buffer_updated(size)
            else:
                self.incoming.call(self.deliver, memoryview(bytes(scratch[:size])))

        def deliver(self, data):
            while data:
                buffer = super().get_buffer(len(data))
                size = min(len(buffer), len(data))
                buffer[:size], data = data[:size], data[size:]
                super().buffer_updated(size)

    return SlowLink


def main():
    with Path(sys.argv.pop(1), str(os.getpid())).open("w+b") as file:
        file.truncate(FILE_BYTES)
        delays = (ctypes.c_double * 3).from_buffer(mmap.mmap(file.fileno(), FILE_BYTES))
    ctypes.CDLL(None).slow_disk_obey(delays)
    if sys.argv[1] == "run":
        from quorumlog.host.rpc import link

        link.Link = slow_link(link.Link, delays)  # before the modules that use it are imported
    try:
        runpy.run_module("quorumlog.node", run_name="__main__", alter_sys=True)
    finally:
        ctypes.CDLL(None).slow_disk_obey(None)  # the mapping ends with `delays`


if __name__ == "__main__":
    main()
