"""Runs in which a topic is deleted and created again and again during faults, while groups commit and fetch offsets in it.

Requests name topics by id, so each committed number belongs to one topic. The runs of odd seeds begin at the level of the last
release, whose offsets have no id, and are upgraded.
"""

import asyncio
import random
from collections import Counter
from contextlib import suppress
from itertools import count
from uuid import UUID

from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.levels import OFFSET_TOPIC_IDS
from tests.fakes.loop import Process
from tests.sim.clients.admin import Admin
from tests.sim.clients.client import Client
from tests.sim.clients.connection import OFFSET_COMMIT, OFFSET_FETCH
from tests.sim.clients.coordinator import Coordinator, Unanswered
from tests.sim.clients.member import _worst_code
from tests.sim.clients.plan import TopicPlan
from tests.sim.clients.workload import Workload
from tests.sim.faults import LAST_VERSION
from tests.sim.invariants.sight import Violation
from tests.sim.plan import Plan
from tests.sim.run import draw_groups_plan
from tests.sim.world import SimulatedCluster

from .levels import with_upgrade

KEPT, RECREATED = "kept", "recreated"
GROUPS = 4
WITH_IDS = 10  # the version of OffsetCommit and OffsetFetch
LIFE_S = (0.1, 0.8)  # of the topic that is created again
PAUSE_S = 0.05
AFTER_FAULTS_S = 2.0  # the level may rise only just before they end


class RecreatingWorld(SimulatedCluster):
    """A simulation that checks that an offset is never fetched in another topic, and never lost in one that stays."""

    def __init__(self, plan: Plan) -> None:
        super().__init__(plan)
        self.counts: Counter[str] = Counter()
        self._numbers = count(1)
        self._topic_of: dict[int, UUID] = {}  # by offset: the topic in which it was committed
        self._tasks: list[asyncio.Task[None]] = []
        self._ends_at = 0.0  # of the commits and deletions

    def _make_workload(self) -> Workload:
        self._tasks = [self.loop.create_task(self._recreate())]
        self._tasks += [self.loop.create_task(self._commit_and_fetch(f"bookmarks-{number}")) for number in range(GROUPS)]
        self._ends_at = self.loop.now + self.plan.heal_at_s + AFTER_FAULTS_S
        return super()._make_workload()

    async def _finish(self, workload: Workload, running: asyncio.Task[None], clients: Process) -> None:
        await super()._finish(workload, self._all(running, *self._tasks), clients)

    def _new_client(self, name: str) -> Client:
        return Client(name, self.wire, sorted(self.machines), random.Random(f"{self.plan.seed} {name}"))

    def _id_of(self, name: str) -> UUID | None:
        topic = self.watch.model.newest.topics.get(name)
        return None if topic is None else topic.topic_id

    async def _recreate(self) -> None:
        """Create both topics. Once offsets have topic ids, replace one of them at random times."""
        admin = Admin(self._new_client("recreating"))
        await admin.create_topic(TopicPlan(KEPT, 1, 1, {}))
        while self.loop.now < self._ends_at:
            if self.watch.model.newest.level >= OFFSET_TOPIC_IDS:
                await admin.delete_topic(RECREATED)
                self.counts["creations"] += (await admin.create_topic(TopicPlan(RECREATED, 1, 1, {}))).is_done
            await asyncio.sleep(admin.client.rng.uniform(*LIFE_S))
        await admin.close()

    async def _commit_and_fetch(self, group: str) -> None:
        """Commit once in the topic that stays. In the other one, fetch and then commit again and again."""
        coordinator = Coordinator(self._new_client(group), group)
        kept = None
        while self.loop.now < self._ends_at:
            with suppress(Unanswered):
                if kept is None and (kept_id := self._id_of(KEPT)) is not None:
                    kept = await self._commit(coordinator, kept_id)
                if (topic_id := self._id_of(RECREATED)) is not None and await self._fetch(coordinator, topic_id) is not None:
                    await self._commit(coordinator, topic_id)
            await asyncio.sleep(PAUSE_S)
        if kept is not None:
            await self._check_kept(coordinator, kept)
        await coordinator.client.close()

    async def _check_kept(self, coordinator: Coordinator, committed: int) -> None:
        """Raise Violation if the group has lost its acknowledged offset in the topic that stays."""
        fetched = None
        while fetched is None:
            await asyncio.sleep(PAUSE_S)
            with suppress(Unanswered):
                fetched = await self._fetch(coordinator, self._topic_of[committed])
        if fetched < 0:  # an earlier attempt without a response may have arrived later
            raise Violation("offsets-stay", f"group {coordinator.group} has lost its offset {committed} in {KEPT}")
        self.counts["kept"] += 1

    async def _commit(self, coordinator: Coordinator, topic_id: UUID) -> int | None:
        """Commit a new number, and return it if it is acknowledged. Raises Unanswered."""
        offset = next(self._numbers)
        self._topic_of[offset] = topic_id
        topics = [{"topic_id": topic_id, "partitions": [{"partition_index": 0, "committed_offset": offset}]}]
        body = {"group_id": coordinator.group, "topics": topics}
        answer = await coordinator.ask(OFFSET_COMMIT, body, version=WITH_IDS, code_of=_worst_code)
        self.counts["commits"] += answer.code == ErrorCode.none
        return offset if answer.code == ErrorCode.none else None

    async def _fetch(self, coordinator: Coordinator, topic_id: UUID) -> int | None:
        """Return the group's offset in a topic, -1 without one, or None after an error. Raises Unanswered and Violation."""
        body = {"groups": [{"group_id": coordinator.group, "topics": [{"topic_id": topic_id, "partition_indexes": [0]}]}]}
        answer = await coordinator.ask(OFFSET_FETCH, body, version=WITH_IDS, code_of=lambda body: int(body.groups[0].error_code))
        if answer.code or (result := answer.body.groups[0].topics[0].partitions[0]).error_code:
            return None
        offset = int(result.committed_offset)
        if offset >= 0 and self._topic_of[offset] != topic_id:
            raise Violation(
                "offsets-belong-to-their-topic",
                f"node {answer.node_id} gives group {coordinator.group} the offset {offset} in the topic {topic_id}, "
                f"but it was committed in {self._topic_of[offset]}",
            )
        return offset


def world_of(seed: int) -> RecreatingWorld:
    plan = draw_groups_plan(seed)
    if seed % 2 == 0:
        return RecreatingWorld(plan)
    world = RecreatingWorld(with_upgrade(plan))
    for machine in world.machines.values():
        machine.levels = LAST_VERSION
    return world
