"""The simulator's share group workload, at the end of which each group must have finished every record."""

import asyncio
import random
from collections.abc import Callable, Sequence

from quorumlog.wire.errors import ErrorCode
from tests.sim.invariants.shares import ShareBook
from tests.sim.wire import SimWire

from .admin import SET, Admin
from .client import Client
from .connection import DESCRIBE_SHARE_GROUP_OFFSETS, INCREMENTAL_ALTER_CONFIGS
from .coordinator import Coordinator, Unanswered
from .plan import TopicPlan
from .processes import Processes, Slots
from .producer import ALL, Compression, Producer
from .share_member import ShareMember
from .share_operator import replay_rejected
from .share_plan import LETTERS, ShareGroupPlan, SharesPlan
from .workload import Hang, _all_of, _values

GROUP = 32
LOOK_EVERY_S = 0.5


class ShareWorkload:
    """A single-use workload that runs a producer and the members of all share groups according to a plan."""

    def __init__(
        self, plan: SharesPlan, wire: SimWire, node_ids: Sequence[int], rng: random.Random, note: Callable[[str], None]
    ) -> None:
        self.plan = plan
        self.books = [ShareBook(group.name, group.topics, group.settings) for group in plan.groups]
        self._wire, self._node_ids, self._rng, self._note = wire, list(node_ids), rng, note
        self._admin = Admin(self._client("share-admin"))
        self._producer = Producer(
            self._client("share-producer"),
            Slots(Processes()),
            lambda _operation: None,
            is_idempotent=True,
            acks=ALL,
            compression=Compression[plan.compression.upper()],
            delivery_timeout_s=10.0,
            promises=lambda _topic: False,
        )
        self._members: dict[tuple[int, int], ShareMember] = {}
        self._lives = 0
        self._is_set_up = asyncio.Event()

    def _client(self, name: str) -> Client:
        return Client(name, self._wire, self._node_ids, random.Random(self._rng.getrandbits(64)))

    async def run(self) -> None:
        begun_at = self._admin.client.now()
        places = dict.fromkeys((op.group, op.member) for op in self.plan.ops)
        until = begun_at + max((op.at for op in self.plan.sends), default=0.0)
        replays = [replay_rejected(self._client(f"{book.group}/operator"), book, until) for book in self.books]
        await _all_of([self._set_up(), self._send(begun_at), *replays, *(self._drive(begun_at, place) for place in places)])

    async def _until(self, at: float) -> None:
        await self._is_set_up.wait()
        await asyncio.sleep(max(0.0, at - self._admin.client.now()))

    async def _set_up(self) -> None:
        letters = TopicPlan(LETTERS, 2, self.plan.topic.replication_factor, {"errors.deadletterqueue.group.enable": "true"})
        for topic in (self.plan.topic, letters):
            while not (await self._admin.create_topic(topic)).is_done:
                pass
        for group in self.plan.groups:
            changes = [{"name": name, "config_operation": SET, "value": value} for name, value in group.settings.items()]
            body = {"resources": [{"resource_type": GROUP, "resource_name": group.name, "configs": changes}]}
            while not (
                await self._admin._retry_until_done(INCREMENTAL_ALTER_CONFIGS, body, lambda one: one.responses[0], ErrorCode.none)
            ).is_done:
                pass
        self._is_set_up.set()

    async def _send(self, begun_at: float) -> None:
        for op in self.plan.sends:
            await self._until(begun_at + op.at)
            self._producer.send(op.topic, op.partition, _values(op), keys=op.keys)
        await self._producer.flush()

    async def _drive(self, begun_at: float, place: tuple[int, int]) -> None:
        for op in [op for op in self.plan.ops if (op.group, op.member) == place]:
            await self._until(begun_at + op.at)
            if op.action == "join":
                self._join(place)
            elif (member := self._members.get(place)) is not None and op.action == "stall":
                member.stall(op.lasts_s)
            elif member is not None:
                self._note(f"{member.name}: {op.action}")
                await (self._members.pop(place).leave() if op.action == "leave" else self._members.pop(place).client.close())

    def _join(self, place: tuple[int, int]) -> None:
        group = self.plan.groups[place[0]]
        self._lives += 1
        member = ShareMember(group, self._client(f"{group.name}/{self._lives}"), self._node_ids, self.books[place[0]])
        self._members[place] = member
        self._note(f"{member.name} joins")
        member.start()

    async def finish(self, timeout_s: float) -> None:
        """Wait until every share group has finished all its records and close the clients, or raise Hang on a timeout."""
        deadline = self._admin.client.now() + timeout_s
        for number in range(len(self.plan.groups)):
            self._join((number, -1))
        for member in self._members.values():
            member.forgets = False
        for group in self.plan.groups:
            while (lags := await self._lags(group)) is None or any(lags.values()):
                if self._admin.client.now() > deadline:
                    raise Hang(f"share group {group.name} has not finished its records within {timeout_s} s: {lags}")
                await asyncio.sleep(LOOK_EVERY_S)
        await _all_of([member.leave() for member in self._members.values()])
        await self._producer.close()
        await self._admin.close()

    async def _lags(self, group: ShareGroupPlan) -> dict[tuple[str, int], int] | None:
        body = {"groups": [{"group_id": group.name, "topics": None}]}
        try:
            answer = await Coordinator(self._admin.client, group.name).ask(
                DESCRIBE_SHARE_GROUP_OFFSETS, body, extra_s=3.0, code_of=lambda one: int(one.groups[0].error_code)
            )
        except Unanswered:
            return None
        lags = {
            (topic.topic_name, one.partition_index): one.lag for topic in answer.body.groups[0].topics for one in topic.partitions
        }
        return lags if {topic for topic, _ in lags} == set(group.topics) else None
