"""Compares this node's wall clock with those of the other machines, and logs when expiry is suspended and resumed."""

import asyncio
import logging
from collections.abc import Callable

from quorumlog.host.ports import Clock
from quorumlog.host.waiting import pause_after
from quorumlog.metadata.image import Image
from quorumlog.wire.ids import NodeId

from ..controller.cluster_view import ClusterView
from ..tasks import wait_at_most
from .agreement import Agreement
from .clocks import Clocks

logger = logging.getLogger(__name__)

CHECK_S = 1.0  # the own clock is checked for a jump at this interval, without any message
INTERVAL_S = 300.0  # between comparisons while the clock agrees
RETRY_FIRST_S = 0.1
RETRY_LONGEST_S = 5.0


class ClockComparer:
    """The task that reads the other machines' clocks: at the start, after a jump, when nodes join or leave, and rarely otherwise.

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
        self._machines: dict[NodeId, str] = {}  # of the nodes on other machines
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

    async def _compare(self) -> None:
        """Read the clocks of all nodes on other machines, also of fenced ones. Each machine that answers has one vote."""
        machines = self._machines
        readings = await asyncio.gather(*map(self._clocks.read, machines))
        offsets_ms = {
            machine: reading.offset_ms
            for machine, reading in zip(machines.values(), readings, strict=True)
            if reading is not None
        }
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
        """Compare again if the other machines have changed, or if one that may have been silent is in service again."""
        if image.brokers is old.brokers:
            return
        own = _machine_of(image, self._node_id) if self._node_id in image.brokers else None
        machines = {node_id: machine for node_id in sorted(image.brokers) if (machine := _machine_of(image, node_id)) != own}
        is_only_machine = not machines and self._is_registered()
        has_returned = any(image.is_live(node_id) and not old.is_live(node_id) for node_id in image.brokers)
        if has_returned:
            self._agreement.on_node_returned()
        if has_returned or machines != self._machines or is_only_machine != self._agreement.is_only_machine:
            self.compare_soon()
        self._machines = machines
        self._agreement.is_only_machine = is_only_machine

    def _agrees(self) -> bool:
        return self._agreement.agrees(self._clock.wall_ms(), self._clock.now())


def _machine_of(image: Image, node_id: NodeId) -> str:
    """Return a name for the machine of a node. Nodes on one host share its clock."""
    return image.brokers[node_id].host or f"node {node_id}"
