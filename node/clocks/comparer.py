"""Compares this node's wall clock with those of the other machines, and logs when expiry is suspended and resumed."""

import asyncio
import logging
from collections.abc import Callable, Mapping

from quorumlog.host.ports import Clock
from quorumlog.host.waiting import pause_after
from quorumlog.metadata.image import Image
from quorumlog.wire.ids import NodeId

from ..controller.cluster_view import ClusterView
from ..tasks import wait_at_most
from .agreement import TOLERANCE_MS, Agreement
from .clocks import Clocks
from .machines import other_machines

logger = logging.getLogger(__name__)

CHECK_S = 1.0  # the own clock is checked for a jump at this interval, without any message
INTERVAL_S = 300.0  # between comparisons while the clock agrees
RETRY_FIRST_S = 0.1
RETRY_LONGEST_S = 5.0
SAMPLE_MACHINES = 4  # if all of these agree with the own clock, the others are not read
NODES_PER_MACHINE = 2  # in a comparison with all machines


class ClockComparer:
    """The task that reads other machines' clocks: at the start, after a jump, when machines join or leave, and rarely otherwise.

    The node owns it; `run` ends with the node. `is_registered` tells whether the image is current, so that it lacks no node.
    `on_resumed` is called when things may expire again.
    """

    def __init__(
        self,
        node_id: NodeId,
        clock: Clock,
        clocks: Clocks,
        cluster: ClusterView,
        agreement: Agreement,
        *,
        is_registered: Callable[[], bool],
        on_resumed: Callable[[], None],
    ) -> None:
        self._node_id = node_id
        self._clock = clock
        self._clocks = clocks
        self._agreement = agreement
        self._is_registered = is_registered
        self._on_resumed = on_resumed
        self._machines: dict[str, list[NodeId]] = {}  # the nodes of the other machines
        self._sample: dict[NodeId, str] = {}  # one node of each of the first machines
        self._has_sample_sufficed = False  # in the last comparison
        self._is_due = asyncio.Event()
        self._is_suspended = True
        cluster.subscribe(self._on_image)

    def compare_soon(self) -> None:
        self._is_due.set()

    async def run(self) -> None:
        failures = 0
        while True:
            self._is_due.clear()
            self._note_suspension()
            await self._compare()
            self._note_suspension()
            if self._agrees():
                failures = 0
                await self._wait_while_it_agrees()
            else:
                failures += 1
                pause_s = pause_after(failures, first_s=RETRY_FIRST_S, max_s=RETRY_LONGEST_S)
                await wait_at_most(self._is_due, pause_s)

    async def _wait_while_it_agrees(self) -> None:
        """Wait until the next regular comparison is due, the nodes have changed, or the own clock has jumped."""
        due_at = self._clock.now() + INTERVAL_S
        while self._agrees() and self._clock.now() < due_at and not self._is_due.is_set():
            await wait_at_most(self._is_due, CHECK_S)

    def _note_suspension(self) -> None:
        """Record whether expiry is suspended, and call `on_resumed` if a suspension has ended."""
        may_expire = self._agreement.judge(self._clock.wall_ms(), self._clock.now()).may_expire
        if self._is_suspended and may_expire:
            self._on_resumed()
        self._is_suspended = not may_expire

    async def _read_offsets(self) -> dict[str, float]:
        """Return the clock offsets of a sample of the other machines if all of them agree with this one, otherwise of all.

        Fenced nodes are read, too.
        """
        sample = self._sample
        self._has_sample_sufficed = False
        offsets_ms = await self._read(sample)
        own_ms = self._clock.wall_ms() - 1000 * self._clock.now()
        if sum(abs(offset_ms - own_ms) <= TOLERANCE_MS for offset_ms in offsets_ms.values()) == len(sample):
            self._has_sample_sufficed = True
            return offsets_ms
        rest = {
            node_id: machine
            for machine, nodes in self._machines.items()
            for node_id in nodes[:NODES_PER_MACHINE]
            if machine not in offsets_ms and node_id not in sample
        }
        return offsets_ms | await self._read(rest)

    async def _read(self, machines: Mapping[NodeId, str]) -> dict[str, float]:
        """Read the clocks of these nodes, and return the offset of each machine that has answered."""
        readings = await asyncio.gather(*map(self._clocks.read, machines))
        return {
            machine: reading.offset_ms
            for machine, reading in zip(machines.values(), readings, strict=True)
            if reading is not None
        }

    async def _compare(self) -> None:
        """Compare the own clock with those of other machines. Each machine that answers has one vote."""
        offsets_ms = await self._read_offsets()
        was_wrong = self._agreement.error_ms is not None
        self._agreement.on_compared(list(offsets_ms.values()), wall_ms=self._clock.wall_ms(), now=self._clock.now())
        error_ms = self._agreement.error_ms
        if error_ms is not None and not was_wrong:
            logger.warning(
                "the clock of this node is %d s %s those of other nodes: it deletes nothing by time until the clocks agree. "
                "Synchronize the clocks with NTP",
                abs(error_ms) // 1000,
                "ahead of" if error_ms > 0 else "behind",
            )
        elif error_ms is None and was_wrong and self._agrees():
            logger.info("the clock of this node agrees with the others again: retention and expiry resume")
        elif error_ms is None and was_wrong:
            logger.warning("no other node tells its time: retention and expiry resume by the time that the clocks last agreed on")

    def _on_image(self, old: Image, image: Image, _records: object) -> None:
        """Compare again if a machine whose clock matters has joined or left, or may have been silent and is in service again."""
        if image.brokers is old.brokers:
            return
        machines = other_machines(image, self._node_id)
        sample = {nodes[0]: machine for machine, nodes in list(machines.items())[:SAMPLE_MACHINES]}
        is_only_machine = not machines and self._is_registered()
        returned = {node_id for node_id in image.live_nodes() if not old.is_live(node_id)}
        if returned:
            self._agreement.on_node_returned()
        if self._has_sample_sufficed and self._agrees():
            is_outdated = set(sample.values()) != set(self._sample.values())
        else:
            is_outdated = bool(returned) or machines.keys() != self._machines.keys()
        if is_outdated or is_only_machine != self._agreement.is_only_machine:
            self.compare_soon()
        self._machines = machines
        self._sample = sample
        self._agreement.is_only_machine = is_only_machine

    def _agrees(self) -> bool:
        return self._agreement.agrees(self._clock.wall_ms(), self._clock.now())
