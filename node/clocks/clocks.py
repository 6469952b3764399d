"""Reads the wall clocks of other nodes, and estimates the time for delayed records, so that one wrong clock delivers none early.

`ClockComparer` uses single readings, which are rare. Delayed records need an exact estimate.

While a node has a replica with delayed records, it reads the wall clocks of two other machines every second. Between two
readings it extrapolates them with its monotonic clock, so a jump of its own wall clock is noticed at once.

    earliest_ms    the lower of its own clock and the median: a record is delivered when this has reached its time
    latest_ms      the higher of the two: a delay counts from this

Its own clock does not count if it is far from the median. Of two clocks, the median is the one that makes records later.
"""

import asyncio
import math
from typing import NamedTuple

from quorumlog.host.ports import Clock, PeerGone, Peers
from quorumlog.metadata.image import Image
from quorumlog.proto import peers_pb2 as pb
from quorumlog.wire.ids import NodeId

from ..controller.cluster_view import ClusterView
from ..peers.parsing import parsed
from ..tasks import wait_at_most
from .machines import machine_of

METHOD = "ReadClock"
OTHERS_MAX = 2
INTERVAL_S = 1.0
TIMEOUT_S = 2.0
PREFERRED_S = 10.0  # a reading is kept for so long if the newer ones agree with it, and are less exact
VALID_S = 60.0  # a reading of a node that has stopped responding counts for so long
EQUAL_MS = 20  # clocks that may differ by so little count as equal
OUTVOTED_MS = 3_000  # this node's clock does not count if it is further from the median
JUMP_MS = 400


class PeerClockReading(NamedTuple):
    """One reading of another node's wall clock, with the local monotonic times of the request and the response."""

    wall_ms: int
    sent_at: float
    received_at: float

    @property
    def offset_ms(self) -> float:
        """The other node's wall time minus the local monotonic time, exact to half of the round trip."""
        return self.wall_ms - 1000 * (self.sent_at + self.received_at) / 2

    def least_ms(self, now: float) -> int:
        """Return the lowest time that the other node's clock can show at the local monotonic time `now`."""
        return self.wall_ms + math.floor((now - self.received_at) * 1000)

    def most_ms(self, now: float) -> int:
        """Return the highest time that the other node's clock can show at the local monotonic time `now`."""
        return self.wall_ms + math.ceil((now - self.sent_at) * 1000)


class Clocks:
    """An estimate of the wall time from this node's clock and those of up to two other machines.

    The node owns it. The feature `DelayedRecords` calls `read_once` in a loop while it needs the time.
    """

    def __init__(self, node_id: NodeId, clock: Clock, peers: Peers, cluster: ClusterView) -> None:
        self._node_id = node_id
        self._clock = clock
        self._peers = peers
        self._cluster = cluster
        self._readings: dict[str, PeerClockReading] = {}  # by machine
        self._failed_at: dict[NodeId, float] = {}
        self._offsets_ms = 0.0, 0.0  # of the wall clock and of `earliest_ms` from the monotonic clock, at the last jump
        self._is_outdated = asyncio.Event()
        self.is_known = asyncio.Event()  # set if another clock was read, or no other machine is in service
        peers.serve_call(METHOD, self._on_call)
        cluster.subscribe(self._on_image)

    def earliest_ms(self) -> int:
        """Return a low estimate of the current time, which decides whether a record is due.

        It is the lower of this node's clock and the median, unless this node's clock is far behind.
        """
        own_ms = self._clock.wall_ms()
        now = self._clock.now()
        times = sorted([own_ms, *(reading.least_ms(now) for reading in self._readings.values())])
        median_ms = times[(len(times) - 1) // 2]
        return own_ms if -EQUAL_MS <= median_ms - own_ms <= OUTVOTED_MS else median_ms

    def latest_ms(self) -> int:
        """Return a high estimate of the current time, from which a new record's delay counts.

        It is the higher of this node's clock and the median, unless this node's clock is far ahead.
        """
        own_ms = self._clock.wall_ms()
        now = self._clock.now()
        times = sorted([own_ms, *(reading.most_ms(now) for reading in self._readings.values())])
        median_ms = times[len(times) // 2]
        return 1 + (own_ms if -OUTVOTED_MS <= median_ms - own_ms <= EQUAL_MS else median_ms)  # clocks round down

    def take_jump(self) -> bool:
        """Return whether the wall clock or `earliest_ms` has jumped or drifted since this method last returned True."""
        now_ms = 1000 * self._clock.now()
        offsets_ms = self._clock.wall_ms() - now_ms, self.earliest_ms() - now_ms
        if has_jumped := math.dist(offsets_ms, self._offsets_ms) > JUMP_MS:
            self._offsets_ms = offsets_ms
        return has_jumped

    def forget(self) -> None:
        """Discard the readings of other nodes' clocks, so that they are read again before the time is used."""
        self._readings.clear()
        self.is_known.clear()
        self._is_outdated.set()

    def _on_image(self, _old: Image, image: Image, _records: object) -> None:
        """Mark the time as unknown when another node joins a node without readings: it trusts its own clock only while alone."""
        if self.is_known.is_set() and not self._readings and self._others_in(image):
            self.forget()

    def _others_in(self, image: Image) -> list[NodeId]:
        """Return the ids of the brokers on other machines that are not fenced."""
        own = machine_of(image, self._node_id)
        return [node_id for node_id in sorted(image.brokers) if image.is_live(node_id) and machine_of(image, node_id) != own]

    async def read_once(self) -> None:
        """Read the clocks of up to two other machines, and wait until the next reading is due."""
        self._is_outdated.clear()
        others = self._others_in(self._cluster.image)
        since = self._clock.now() - VALID_S
        self._readings = {machine: reading for machine, reading in self._readings.items() if reading.received_at > since}
        if self._readings or (not others and self._cluster.image.is_live(self._node_id)):
            self.is_known.set()
        else:
            self.is_known.clear()
        others.sort(key=lambda node_id: self._failed_at.get(node_id, -math.inf))
        chosen: dict[str, NodeId] = {}
        for node_id in others:
            if len(chosen) < OTHERS_MAX:
                chosen.setdefault(machine_of(self._cluster.image, node_id), node_id)
        await asyncio.gather(*(self._update(node_id, machine) for machine, node_id in chosen.items()))
        await wait_at_most(self._is_outdated, INTERVAL_S if self.is_known.is_set() else INTERVAL_S / 10)

    async def read(self, node_id: NodeId) -> PeerClockReading | None:
        """Read one node's clock. Return None if the node does not answer, or is of a version without this call."""
        sent_at = self._clock.now()
        try:
            wall_ms = parsed(pb.WallClock, await self._peers.call(node_id, METHOD, b"", TIMEOUT_S)).ms
        except PeerGone:
            return None
        received_at = self._clock.now()
        if received_at - sent_at > VALID_S:  # this process was paused, so the reading is too inexact
            return None
        return PeerClockReading(wall_ms, sent_at, received_at)

    async def _update(self, node_id: NodeId, machine: str) -> None:
        """Read one node's clock and store the reading. Keep its previous reading instead if that is recent and more exact."""
        sent_at = self._clock.now()
        new = await self.read(node_id)
        if new is None:
            self._failed_at[node_id] = sent_at  # its last reading stays until another node has responded instead
            return
        now = self._clock.now()
        old = self._readings.pop(machine, None)
        is_old_better = old is not None and new.least_ms(now) <= old.least_ms(now) and old.most_ms(now) <= new.most_ms(now)
        self._readings[machine] = old if old is not None and is_old_better and now - old.received_at < PREFERRED_S else new
        if len(self._readings) > OTHERS_MAX:
            del self._readings[next(iter(self._readings))]
        self.is_known.set()

    async def _on_call(self, _source: NodeId, _request: bytes) -> bytes:
        return pb.WallClock(ms=self._clock.wall_ms()).SerializeToString()
