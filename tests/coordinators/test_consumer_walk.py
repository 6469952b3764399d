"""Randomized tests of a group whose classic and KIP-848 consumers join, leave, crash, stall and lose responses.

No partition may have two owners, the state must match the log, and after the faults every partition must be assigned.
"""

from dataclasses import dataclass, field
from itertools import pairwise
from random import Random
from typing import Any

import pytest

from quorumlog.coordinators.groups.consumer.group import ConsumerGroup
from quorumlog.metadata.configs.group import GroupConfig
from quorumlog.wire.errors import ErrorCode
from tests.sorting import slow_except

from .consumer_stage import ConsumerGroupHarness, assigned, synced, topic_id

Item = tuple[Any, int]
STEPS = 60
QUIET_ROUNDS = 12
LOST = (ErrorCode.unknown_member_id, ErrorCode.fenced_member_epoch, ErrorCode.fenced_instance_id, ErrorCode.group_id_not_found)


@dataclass
class Consumer:
    """A simulated KIP-848 consumer that keeps reading a revoked partition until it reports the release.

    After a lost response, it starts no new partition until the next response. The protocol lets the coordinator treat a partition
    that the member did not report as released.
    """

    name: str
    subscription: dict[str, Any]
    instance_id: str | None = None
    epoch: int = 0
    told: set[Item] = field(default_factory=set)
    has: set[Item] = field(default_factory=set)
    full: bool = True  # the next heartbeat tells everything of itself

    @property
    def holds(self) -> set[Item]:
        return self.has if self.full else self.told | self.has

    def beat(self, stage: ConsumerGroupHarness, *, hears: bool = True) -> None:
        fields: dict[str, Any] = {"instance_id": self.instance_id, "topic_partitions": _listed(self.has)}
        if self.full:
            fields |= {"rebalance_timeout_ms": 30_000, **self.subscription}
        answer = stage.beat(self.name, self.epoch, **fields)
        self.full = not hears
        if not hears:
            return
        if answer["error_code"] in LOST:
            self.epoch, self.full = 0, True
            self.told, self.has = set(), set()
        elif answer["error_code"] == ErrorCode.none:
            self.epoch = answer["member_epoch"]
            if answer["assignment"] is not None:
                self.told = {(topic, index) for topic, indexes in assigned(answer).items() for index in indexes}

    def settle(self) -> None:
        """Stop reading the revoked partitions, and start reading the newly assigned ones."""
        self.has = self.has & self.told if self.full else set(self.told)

    def leave(self, stage: ConsumerGroupHarness, epoch: int) -> None:
        stage.beat(self.name, epoch, instance_id=self.instance_id)


@dataclass
class ClassicConsumer(Consumer):
    """A simulated consumer of the classic protocol, which rejoins and syncs whenever its heartbeat is rejected.

    An eager one revokes all partitions before it joins. A cooperative one revokes only those that it has lost.
    """

    eager: bool = False
    joins: bool = True  # its next step is JoinGroup

    def beat(self, stage: ConsumerGroupHarness, *, hears: bool = True) -> None:
        if not self.joins:
            answer = stage.classic_beat(self.name, self.epoch)
            self._on_response(answer, hears)
            if not self.joins:
                return
        if self.eager:
            self.told, self.has = set(), set()
        self._join(stage, hears)

    def _join(self, stage: ConsumerGroupHarness, hears: bool) -> None:
        owned = {_name(item["topic_id"]): item["partitions"] for item in _listed(self.has)}
        answer = stage.classic_join(self.name, *self.subscription["subscribed_topic_names"], owned=owned)
        self.full = not hears
        if hears and answer is not None and answer["error_code"] == ErrorCode.none:
            self.epoch, self.joins = answer["generation_id"], False
            self._sync(stage, hears)

    def _sync(self, stage: ConsumerGroupHarness, hears: bool) -> None:
        answer = stage.classic_sync(self.name, self.epoch)
        if answer is None:  # the group is a classic one, and waits for its leader
            return
        self._on_response(answer, hears)
        if hears and answer["error_code"] == ErrorCode.none:
            self.told = {(topic_id(name), index) for name, indexes in synced(answer).items() for index in indexes}

    def _on_response(self, answer: dict[str, Any], hears: bool) -> None:
        self.full = not hears
        if hears and answer["error_code"] != ErrorCode.none:
            self.joins = True
            if answer["error_code"] != ErrorCode.rebalance_in_progress:
                self.told, self.has = set(), set()

    def leave(self, stage: ConsumerGroupHarness, epoch: int) -> None:
        stage.classic_leave({"member_id": self.name})


def _name(topic: Any) -> str:
    return str(topic.bytes.rstrip(b"\0").decode())


def _listed(items: set[Item]) -> list[dict[str, Any]]:
    topics = sorted({topic for topic, _ in items})
    return [{"topic_id": topic, "partitions": sorted(index for held, index in items if held == topic)} for topic in topics]


class Walk:
    """A seeded random sequence of consumer actions, topic changes and failovers in one consumer group."""

    def __init__(self, seed: int) -> None:
        self.chance = Random(seed)
        self.topics = {"a1": 4, "a2": 3, "b1": 2}
        self.stage = ConsumerGroupHarness(self.topics, GroupConfig(group_consumer_migration_policy="upgrade"))
        self.alive: list[Consumer] = []
        self.crashed: list[Consumer] = []
        self.made = 0
        self.mixed = seed % 3 > 0  # do the subscriptions differ?
        self.has_classic = seed % 2 > 0
        self.revoking: dict[str, set[Item]] = {}

    def step(self) -> None:
        chance = self.chance.random
        roll = chance()
        if not self.alive or (roll < 0.12 and len(self.alive) < 6):
            self.alive.append(self._new())
        elif roll < 0.17:
            self._pick().leave(self.stage, -1)
            self._drop_left()
        elif roll < 0.21:
            self.crashed.append(self._take())
        elif roll < 0.24:
            self._restart_static()
        elif roll < 0.27 and self.crashed:
            self.alive.append(self.crashed.pop())  # it was only asleep
        elif roll < 0.31:
            self._change_topics()
        elif roll < 0.34:
            self.stage.fail_over()
        elif roll < 0.40:
            self.stage.wait(self.chance.uniform(1, 20))
        elif roll < 0.45 and self.mixed:
            consumer = self._pick()
            if isinstance(consumer, ClassicConsumer):
                return
            consumer.subscription, consumer.full = self._subscription(), True  # as after a lost answer
        elif roll < 0.60:
            self._pick().settle()
        else:
            self._pick().beat(self.stage, hears=chance() < 0.9)

    def run_without_faults(self) -> None:
        self.stage.wait(60)
        if all(isinstance(member, ClassicConsumer) for member in self.alive):
            self.alive.append(Consumer("last", self._subscription()))
        for _ in range(QUIET_ROUNDS):
            for consumer in self.alive:
                consumer.beat(self.stage)
                consumer.settle()
            self.stage.wait(1)

    # --- what happens

    def _new(self) -> Consumer:
        self.made += 1
        if self.has_classic and self.group().members and self.chance.random() < 0.5:
            names = {"subscribed_topic_names": ["a1", "a2", "b1"]}
            return ClassicConsumer(f"c{self.made:02}", names, eager=self.chance.random() < 0.3)
        return Consumer(f"m{self.made:02}", self._subscription(), f"i{self.made}" if self.chance.random() < 0.3 else None)

    def _subscription(self) -> dict[str, Any]:
        if not self.mixed:
            return {"subscribed_topic_names": ["a1", "a2", "b1"]}
        regex = {"subscribed_topic_names": [], "subscribed_topic_regex": self.chance.choice(["a.*", ".*1"])}
        names = {"subscribed_topic_names": self.chance.sample(["a1", "a2", "b1", "none"], 2), "subscribed_topic_regex": ""}
        return self.chance.choice([regex, names])

    def _pick(self) -> Consumer:
        return self.chance.choice(self.alive)

    def _take(self) -> Consumer:
        return self.alive.pop(self.chance.randrange(len(self.alive)))

    def _drop_left(self) -> None:
        members = self.group().members
        self.alive = [consumer for consumer in self.alive if consumer.epoch == 0 or consumer.name in members]

    def _restart_static(self) -> None:
        static = [consumer for consumer in self.alive if consumer.instance_id is not None and consumer.epoch > 0]
        if static:
            old = self.chance.choice(static)
            old.leave(self.stage, -2)
            self.alive.remove(old)
            self.made += 1
            self.alive.append(Consumer(f"m{self.made:02}", old.subscription, old.instance_id))

    def _change_topics(self) -> None:
        name = self.chance.choice(["a1", "a2", "a3", "b1"])
        if name not in self.topics:
            self.topics[name] = self.chance.randint(1, 4)
        elif self.chance.random() < 0.3:
            del self.topics[name]
        else:
            self.topics[name] += 1
        self.stage.change_topics(self.topics)

    # --- what must hold

    def group(self) -> ConsumerGroup:
        group = self.stage.shard._context.groups.get("g")
        return group if isinstance(group, ConsumerGroup) else ConsumerGroup("g")

    def check(self) -> None:
        self.stage.check_log()
        group = self.group()
        self._check_owners(group)
        self._check_revocations(group)

    def _check_owners(self, group: ConsumerGroup) -> None:
        """Assert that no partition is read by two current members. Consumers that were fenced are exempt."""
        members = [consumer for consumer in (*self.alive, *self.crashed) if consumer.name in group.members]
        held = sorted((item, consumer.name) for consumer in members for item in consumer.holds)
        for (item, first), (other, second) in pairwise(held):
            assert item != other, (item, first, second)
        for consumer in members:
            for topic, partition in consumer.holds:
                assert group.owner(topic, partition) in (consumer.name, None), (consumer.name, topic, partition)

    def _check_revocations(self, group: ConsumerGroup) -> None:
        """Assert that no member starts revoking a partition that is in its target assignment."""
        for name, member in group.members.items():
            revoking = {(topic, index) for topic, epochs in member.position.revoking.items() for index in epochs}
            target = {(topic, index) for topic, indexes in group.targets.get(name, {}).items() for index in indexes}
            assert not (revoking - self.revoking.get(name, set())) & target, name
            self.revoking[name] = revoking

    def check_converged(self) -> None:
        group = self.group()
        assert group.state_name == "Stable"
        assert {consumer.epoch for consumer in self.alive} == {group.epoch}
        read = {name for name in group.subscribed_topics() or () if name in self.topics}
        every = [item for consumer in self.alive for item in consumer.has]
        assert sorted(every) == sorted((topic_id(name), index) for name in read for index in range(self.topics[name]))


@pytest.mark.sampled(every=7)
@pytest.mark.parametrize("seed", slow_except(range(3), range(24)))
def test_random_consumers_never_share_a_partition_and_end_up_reading_all(seed: int) -> None:
    walk = Walk(seed)
    for _ in range(STEPS):
        walk.step()
        walk.check()
    walk.run_without_faults()
    walk.check()
    walk.check_converged()
