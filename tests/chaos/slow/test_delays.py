"""Tests that the injected delays affect only fsyncs, uncached reads and links between nodes."""

import asyncio
import subprocess
import sys

import pytest

from tests.chaos.slow.delays import Delays
from tests.chaos.slow.node import LINK, slow_link
from tests.fakes.virtual_time import run

# The delay is so long that the alarm ends the program in the first slow call.
PROGRAM = """
import ctypes, os, signal, sys
from quorumlog.host import page_cache
fd = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
os.write(fd, bytes(8 << 20))
os.fsync(fd)
os.posix_fadvise(fd, 4 << 20, 0, os.POSIX_FADV_DONTNEED)
if page_cache.is_cached(fd, 4 << 20, 1 << 20):
    sys.exit(77)
delays = (ctypes.c_double * 2)(1000, 1000)
ctypes.CDLL(None).slow_disk_obey(delays)
signal.setitimer(signal.ITIMER_REAL, 0.5)
exec(sys.argv[2])
os._exit(0)
"""


@pytest.fixture(scope="module")
def preload(tmp_path_factory):
    return Delays(tmp_path_factory.mktemp("slow") / "delays").node_command[:2]


@pytest.mark.sampled(every=4)
@pytest.mark.needs("cc")
@pytest.mark.parametrize(
    ("call", "is_slow"),
    [
        ("os.pread(fd, 9, 0)", False),
        ("os.write(fd, b'a')", False),
        ("os.pread(fd, 9, (4 << 20) - 1)", True),
        ("os.fdatasync(fd)", True),
    ],
)
def test_only_syncs_and_reads_of_missing_pages_are_slow(preload, tmp_path, call, is_slow) -> None:
    status = subprocess.run(
        [*preload, sys.executable, "-c", PROGRAM, tmp_path / "file", call], check=False, timeout=60
    ).returncode
    if status == 77:
        pytest.skip("this file system keeps all pages in memory")
    assert status == (-14 if is_slow else 0)


class Echo:
    """A buffered protocol that echoes the received bytes through a two-byte buffer."""

    def connection_made(self, transport) -> None:
        self.transport, self.buffer = transport, memoryview(bytearray(2))

    def get_buffer(self, _size_hint):
        return self.buffer

    def buffer_updated(self, size) -> None:
        self.transport.write(self.buffer[:size])


class RecordingTransport:
    def __init__(self) -> None:
        self.data, self.at = b"", None

    def is_closing(self) -> bool:
        return False

    def writelines(self, buffers) -> None:
        self.data, self.at = self.data + b"".join(buffers), asyncio.get_running_loop().time()


def test_a_link_delays_both_directions_and_keeps_the_order_when_it_heals() -> None:
    async def main() -> None:
        delays, wire, start = [0, 0, 1.0], RecordingTransport(), asyncio.get_running_loop().time()
        link = slow_link(Echo, delays)()
        link.connection_made(wire)

        def receive(data) -> None:
            link.get_buffer(-1)[: len(data)] = data
            link.buffer_updated(len(data))

        receive(b"abc")
        await asyncio.sleep(3)
        assert (wire.data, round(wire.at - start)) == (b"abc", 2)
        receive(b"de")
        delays[LINK] = 0
        receive(b"f")
        await asyncio.sleep(3)
        assert wire.data == b"abcdef"

    run(main())
