"""Simulates a cluster that mirrors another, with faults in both clusters and in the connections between them.

create the mirror -> faults -> healing -> it catches up or has stopped -> (repair) -> promote -> local producers -> read all
                     or: fail over among the faults, and local producers begin at once
"""

import asyncio
import random
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from quorumlog.metadata.image import Image
from quorumlog.partitions.mirroring import ABSENCE_MS_MIN
from tests.fakes.loop import Process
from tests.sim.clients.byte_reader import read_committed
from tests.sim.clients.client import Client
from tests.sim.clients.workload import Hang, Workload
from tests.sim.faults import End, find_victim
from tests.sim.invariants.logs import SequencesAreContiguous
from tests.sim.invariants.mirrored_settings import check_ended_settings
from tests.sim.invariants.mirrors import LocalBatch, MirrorIsAPrefix
from tests.sim.invariants.sight import Violation
from tests.sim.invariants.source_logs import NamedPartition
from tests.sim.mirror.clients import MirrorOperator, produce
from tests.sim.mirror.drawing import CUT_OFF, KEYED, PAUSE_MIRROR, PLAIN, RESET_LINES
from tests.sim.mirror.lines import SourceLinks
from tests.sim.mirror.source import SourceWorld
from tests.sim.plan import Fault, Plan
from tests.sim.wire import Factory, SimServer
from tests.sim.world import FINISH_WITHIN_S, SimulatedCluster

CAUGHT_UP_WITHIN_S = 60.0  # a request that a dead source never answers has to time out first
LOOK_EVERY_S = 0.25
LOCAL_BATCHES = 2
RETENTION = "delete.retention.ms"


class MirrorWorld(SimulatedCluster):
    """A simulation of a mirror, from its creation through faults to its promotion or failover."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        assert plan.mirror is not None
        self._mirror = plan.mirror
        self.source = SourceWorld(plan.mirror.source, self)
        self._lines = {node_id: SourceLinks(self.source.wire, node_id) for node_id in self.machines}
        self.copied = MirrorIsAPrefix(self.watch.model, self.source.logs)
        # The source's sequences have gaps here, where it has compacted or deleted; those of local producers begin again.
        self.watch.invariants[:] = [
            self.copied,
            *(invariant for invariant in self.watch.invariants if not isinstance(invariant, SequencesAreContiguous)),
        ]
        self._changes: list[asyncio.Task[None]] = []
        self._is_created = False
        self._before_end: Image | None = None
        self._wall_starts = {machine.clock.wall_start_ms for machine in self.machines.values()}  # also after jumps

    def more_ports(self, node_id: int) -> dict[str, Any]:
        return {"dial": self._lines[node_id].dial}

    def _listen(self, node_id: int, factory: Factory) -> SimServer:
        world = self.source if self.loop.running.startswith(self.source.node_title) else self
        return world.wire.listen(node_id, factory)

    def allowance_counts(self) -> Counter[str]:
        return super().allowance_counts() + self.source.allowance_counts()

    def _look(self) -> None:
        self.source._look()
        super()._look()

    def on_logged_error(self, text: str, error: BaseException) -> None:
        if self.loop.running.startswith(self.source.node_title):
            self.source.on_logged_error(text, error)
        else:
            super().on_logged_error(text, error)

    # --- among the faults

    async def _run(self) -> None:
        self._serving = self._spawn(self.source.serve())
        await super()._run()

    def _spawn(self, work: Coroutine[Any, Any, None], process: Process | None = None) -> asyncio.Task[None]:
        """Run `work` as a background task whose failure ends the simulation."""
        task = self.loop.create_task(work, context=None if process is None else process.main.context.copy())
        self._background[task] = None
        task.add_done_callback(self._on_background_done)
        return task

    def _client(self, name: str) -> Client:
        return Client(name, self.wire, sorted(self.machines), random.Random(f"{self.plan.seed} {name}"))

    def _make_workload(self) -> Workload:
        self._mirror_operator = MirrorOperator(self._client("operator of the mirror"))
        self._producer = self._client("local producer")
        self._operating, self._observing = self._spawn(self._operate()), self._spawn(self._observe())
        return super()._make_workload()

    async def _operate(self) -> None:
        mirror, began = self._mirror, self.loop.now
        await asyncio.sleep(mirror.created_at_s)
        await self._mirror_operator.change(mirror.settings)
        self._is_created = True
        self.note("the mirror is created")
        if mirror.fails_over_at_s is not None:
            await asyncio.sleep(began + mirror.fails_over_at_s - self.loop.now)
            await self._end_mirror()
            await self._produce_locally()

    async def _observe(self) -> None:
        """Check periodically for unjustified stops, group offsets beyond the log end, and accepted local writes."""
        rng = self._mirror_operator.client.rng
        while True:
            await asyncio.sleep(rng.uniform(0.0, 2 * LOOK_EVERY_S))
            status = await self._mirror_operator.status(rng.choice(sorted(self.machines)))
            for place, reason in _stops(status).items():
                self._check_stop(place, reason)
            await self._group_offsets()
            if not self.copied.may_end and (places := self.copied.places()):
                place, batch = rng.choice(places), LocalBatch(-1, -1, 1)
                self.copied.on_sent(place, batch)
                if await produce(self._producer, *place, batch) is not None and not self.copied.may_end:
                    raise Violation("mirror-takes-no-producer", f"{place} has acknowledged a record")

    def _check_stop(self, place: NamedPartition, reason: str) -> None:
        """Raise Violation if a mirrored partition has stopped without a cause, allowing for clock skew.

        A leader cannot distinguish a long lag from a clock that is far ahead of an earlier leader's, and must stop in both cases.
        """
        if place[0] == KEYED and RETENTION in reason:
            retention_ms = int(self.source.plan.workload.topic(KEYED).configs[RETENTION])
            if max(self._wall_starts) - min(self._wall_starts) + 1000 * self.loop.now > max(retention_ms, ABSENCE_MS_MIN):
                return
        self.copied.check_stop(place, reason)

    async def _group_offsets(self) -> dict[NamedPartition, int] | None:
        offsets = await self._mirror_operator.group_offsets({PLAIN: [0, 1], KEYED: [0]})
        for place, offset in (offsets or {}).items():
            self.copied.check_group_offset(place, offset, self.source.group_offsets.get(place, -1))
        return offsets

    def _strike(self, fault: Fault) -> None:
        super()._strike(fault)
        self._wall_starts |= {machine.clock.wall_start_ms for machine in self.machines.values()}

    def _make_fault(self, fault: Fault) -> tuple[str, End]:
        if fault.kind == PAUSE_MIRROR:
            self._set_state("paused")
            return fault.kind, lambda: self._set_state("running")
        if fault.kind == RESET_LINES:
            for node_id in self.source.machines:
                self.source.wire.reset(node_id)
            return fault.kind, lambda: None
        if fault.kind != CUT_OFF:
            return super()._make_fault(fault)
        node_ids = sorted(self.machines) if int(fault.chance * 1e5) % 2 else [find_victim(self, fault).node_id]

        for node_id in node_ids:
            self._lines[node_id].cut()

        def heal() -> None:
            for node_id in node_ids:
                self._lines[node_id].heal()

        return f"{fault.kind} of nodes {node_ids}", heal

    def _set_state(self, state: str) -> None:
        if self._is_created and not self.copied.may_end:
            self._changes.append(self._spawn(self._mirror_operator.change({"state": state}), self._clients))

    # --- the end

    async def _finish(self, workload: Workload, running: asyncio.Task[None], clients: Process) -> None:
        await self.until_whole()
        await self._serving
        await self._spawn(self._finish_mirror(), clients)
        await super()._finish(workload, running, clients)

    async def _finish_mirror(self) -> None:
        await asyncio.gather(self._operating, *self._changes)
        self._observing.cancel()
        if self._mirror.fails_over_at_s is None:
            await self._catch_up()
            await self._end_mirror()
            await self._eventually(self._not_ended, "the mirror has not ended")
            if self._mirror.restarts:
                await self._spawn(self._lose_power(), self.loop._outside)
            await self._produce_locally()
        await self._eventually(self._not_ended, "the mirror has not ended")
        await self._group_offsets()
        await self.until_whole()
        if self._before_end is not None:
            node = next(machine.node for machine in self.machines.values() if machine.node is not None)
            check_ended_settings(self._before_end, self.image(), node.config.broker_defaults)
        for place in self.copied.places():
            try:
                async with asyncio.timeout(FINISH_WITHIN_S):
                    end = self.copied.end_of(place)
                    self.copied.check_read(place, *await read_committed(self._producer, *place, end), end)
            except TimeoutError:
                raise Hang(f"a consumer of committed records does not reach the end of {place}") from None
        await self._producer.close()
        await self._mirror_operator.client.close()

    async def _catch_up(self) -> None:
        stops: dict[NamedPartition, str] = {}

        async def behind(*, may_stop: bool = True) -> str | None:
            stops.clear()
            statuses = [await self._mirror_operator.status(node_id) for node_id in sorted(self.machines)]
            for status in statuses if may_stop else ():
                stops.update(_stops(status))
            for place, reason in stops.items():
                self._check_stop(place, reason)
            missing = self.copied.behind(stops) or await self._offsets_behind(stops)
            return missing and f"{missing}; the nodes say {statuses}"

        await self._eventually(behind, "the mirror has not caught up")
        self.struck.update("stop of a partition" for _ in stops)
        self.note(f"the mirror has caught up; stopped: {stops}")
        if stops and self._mirror.repairs:
            for topic in sorted({topic for topic, _ in stops}):
                await self._mirror_operator.admin.delete_topic(topic)
            await self._eventually(lambda: behind(may_stop=False), "the deleted topics are not copied again")

    async def _offsets_behind(self, stops: dict[NamedPartition, str]) -> str | None:
        offsets = await self._group_offsets() or {}
        for place, offset in self.source.group_offsets.items():
            if place not in stops and offsets.get(place) != offset:
                return f"the group is at {offsets.get(place)} in {place}, and at {offset} at the source"
        return None

    async def _end_mirror(self) -> None:
        self.note("the operator ends the mirror")
        self.copied.may_end = True
        self._before_end = self.image()
        await self._mirror_operator.change({"state": "ended"})

    async def _not_ended(self) -> str | None:
        for node_id in sorted(self.machines):
            status = await self._mirror_operator.status(node_id)
            if status is None or status["topics"]:
                return f"node {node_id} says {status}"
        return self.copied.not_ended()

    async def _lose_power(self) -> None:
        _, boot = super()._make_fault(Fault(0.0, "power of all", "any", 0.0, 0.0))
        boot()
        await asyncio.sleep(LOOK_EVERY_S)
        await self.until_whole()

    async def _produce_locally(self) -> None:
        await asyncio.gather(*(self._produce_to(place) for place in self.copied.places()))

    async def _produce_to(self, place: NamedPartition) -> None:
        """Produce to a promoted partition with a producer id from the source, so the first batch resembles a duplicate."""
        first = self.copied.colliding(place)
        for number in range(LOCAL_BATCHES):
            batch = first._replace(sequence=number * first.count)
            self.copied.on_sent(place, batch)

            async def unacknowledged(batch: LocalBatch = batch) -> str | None:
                if (offset := await produce(self._producer, *place, batch)) is None:
                    return f"{place}"
                self.copied.on_acknowledged(place, batch, offset)
                return None

            await self._eventually(unacknowledged, "a partition takes no producer after the end")

    async def _eventually(self, condition: Callable[[], Awaitable[str | None]], complaint: str) -> None:
        deadline = self.loop.now + CAUGHT_UP_WITHIN_S
        while (missing := await condition()) is not None:
            if self.loop.now > deadline:
                raise Hang(f"{complaint} within {CAUGHT_UP_WITHIN_S} s: {missing}")
            await asyncio.sleep(LOOK_EVERY_S)


def _stops(status: dict[str, Any] | None) -> dict[NamedPartition, str]:
    partitions = [] if status is None else status["partitions"]
    return {
        (partition["topic"], partition["partition"]): partition["reason"]
        for partition in partitions
        if partition["state"] == "stopped"
    }
