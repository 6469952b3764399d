"""The connections from the nodes of a mirror to its source, over the source's simulated wire."""

import asyncio

from tests.sim.clients.connection import SIZE
from tests.sim.wire import ClientStream, SimWire

CONNECT_TIMEOUT_S = 120.0  # the node sets a shorter one


class SourceLinks:
    """The connections of one mirror node to its source (`Host.dial`). While they are cut, messages are held back."""

    def __init__(self, wire: SimWire, node_id: int) -> None:
        self._cuts = 0
        self._is_passable = asyncio.Event()
        self._is_passable.set()
        self.wire = wire
        self._name = f"mirror-{node_id}"

    async def dial(self, host: str, _port: int, _tls: object) -> SourceLink:
        await self.passable()
        return SourceLink(self, self.wire, await self.wire.connect(self._name, int(host.rpartition("-")[2]), CONNECT_TIMEOUT_S))

    async def passable(self) -> None:
        await self._is_passable.wait()

    def cut(self) -> None:
        self._cuts += 1
        self._is_passable.clear()

    def redirect(self, wire: SimWire) -> None:
        """Connect to the cluster on `wire` from now on, end all cuts, and reset the old connections."""
        self.wire = wire
        self._cuts = 0
        self._is_passable.set()

    def heal(self) -> None:
        """Undo one call of `cut`. Traffic resumes when no cut remains."""
        self._cuts -= 1
        if not self._cuts:
            self._is_passable.set()


class SourceLink:
    def __init__(self, lines: SourceLinks, wire: SimWire, stream: ClientStream) -> None:
        self._lines = lines
        self._wire = wire
        self._stream = stream

    async def exchange(self, frame: bytes, bytes_max: int) -> bytes:
        await self._lines.passable()
        if self._wire is not self._lines.wire:
            raise ConnectionResetError("the source was replaced")
        self._stream.write(SIZE.pack(len(frame)) + frame)
        (size,) = SIZE.unpack(await self._stream.read_exactly(SIZE.size))
        assert 0 <= size <= bytes_max, (size, bytes_max)
        response = await self._stream.read_exactly(size)
        await self._lines.passable()
        return response

    def close(self) -> None:
        self._stream.close()
