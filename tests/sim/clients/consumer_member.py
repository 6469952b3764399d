"""A simulated consumer group member that uses the protocol of KIP-848, in which the coordinator assigns partitions.

The member joins with a heartbeat in epoch 0, and receives an assignment. It stops reading revoked partitions, commits their
offsets and reports the revocation. Then it reads the new partitions. The coordinator regards a partition as owned until a
heartbeat reports otherwise.
"""

from typing import Any
from uuid import UUID

from quorumlog.wire.codec import Struct
from quorumlog.wire.errors import ErrorCode
from tests.sim.invariants.groups import Key

from .connection import CONSUMER_GROUP_HEARTBEAT
from .coordinator import Answer, Unanswered
from .member import Member, _by_topic

JOINS, LEAVES, LEAVES_FOR_A_WHILE = 0, -1, -2


class ConsumerMember(Member):
    """A simulated group member that uses ConsumerGroupHeartbeat (KIP-848).

    A workload owns it.
    """

    api = CONSUMER_GROUP_HEARTBEAT
    _epoch = JOINS
    _target: frozenset[Key] | None = None  # the assigned partitions; None before the first assignment
    _named: tuple[Key, ...] | None = None  # the owned partitions in the last heartbeat
    _is_to_say_all = True  # after an answer that was lost, or an error
    _later: Struct | None = None  # an assignment that names topics it does not know yet

    @property
    def generation(self) -> int:
        return self._epoch

    @property
    def is_settled(self) -> bool:
        has_all = self._target is not None and self._target == set(self.owned) == set(self.reader.keys())
        return self._epoch > 0 and has_all and not self._has_unreported_change and self._later is None

    @property
    def _has_unreported_change(self) -> bool:
        return self._named != tuple(sorted(self.owned))

    async def _turn(self) -> None:
        if not self.member_id:
            self.member_id = str(UUID(int=self.client.rng.getrandbits(128), version=4))
        await self._follow()
        if self._has_unreported_change or self.client.now() >= self._heartbeat_at:
            await self._heartbeat()
        else:
            await self._read_and_commit()

    # --- heartbeats

    async def _heartbeat(self) -> None:
        self.doing = f"shows in epoch {self._epoch} that it lives"
        has = tuple(sorted(self.owned))
        is_joining, says_all = self._epoch == JOINS, self._is_to_say_all or self._epoch == JOINS
        if says_all or self._named != has:
            self._record_released_partitions()
        self._is_to_say_all = True  # unless this is answered
        answer = await self.coordinator.ask(self.api, self._body(has, says_all=says_all))
        if answer.code == ErrorCode.unreleased_instance_id:
            raise Unanswered("the instance's last process is not forgotten yet", may_be_done=False)
        self._check(answer, "the heartbeat")
        self._named, self._is_to_say_all = has, False
        self._hear(answer, is_joining=is_joining)

    def _body(self, has: tuple[Key, ...], *, says_all: bool) -> dict[str, Any]:
        body: dict[str, Any] = {
            "group_id": self.plan.name,
            "member_id": self.member_id,
            "member_epoch": self._epoch,
            "instance_id": self.instance_id,
            "rack_id": None,
            "rebalance_timeout_ms": -1,
            "subscribed_topic_names": None,
            "subscribed_topic_regex": None,
            "server_assignor": None,
            "topic_partitions": None,
        }
        if says_all:
            body["rebalance_timeout_ms"] = int(self.plan.rebalance_timeout_s * 1000)
            body["subscribed_topic_names"] = list(self.plan.topics)
            body["server_assignor"] = self.plan.assignor
        if says_all or self._named != has:
            topics = self.client.topics
            body["topic_partitions"] = [
                {"topic_id": topics[topic].topic_id, "partitions": numbers} for topic, numbers in _by_topic(has).items()
            ]
        return body

    def _record_released_partitions(self) -> None:
        """Record in the group's checker that the member has released all partitions that it neither owns nor is assigned."""
        has = {*self.owned, *(self._target or ())}
        self.book.on_given_up(self.name, [key for key in self.book.tenures if key not in has])

    def _hear(self, answer: Answer, *, is_joining: bool) -> None:
        now, epoch = self.client.now(), int(answer.body.member_epoch)
        self._heartbeat_at = now + answer.body.heartbeat_interval_ms / 1000
        self._epoch = epoch
        if (assignment := self._assignment_in(answer.body)) is not None:
            self._later = assignment
            self._understand()
            self._record_released_partitions()
        if is_joining:
            self.book.on_joined(self.name, epoch, node_id=answer.node_id, asked_at=answer.asked_at, now=now)
        else:
            self.book.on_epoch(self.name, epoch, node_id=answer.node_id, now=now)
            self.book.on_ownership_confirmed(self.name, node_id=answer.node_id, asked_at=answer.asked_at)
        if assignment is not None and self._later is None:
            self.book.on_partitions_granted(
                self.name, self._target or (), node_id=answer.node_id, asked_at=answer.asked_at, now=now
            )

    def _assignment_in(self, response: Struct) -> Struct | None:
        return response.assignment

    def _understand(self) -> None:
        """Resolve the topic ids of the pending assignment to names, or refresh the metadata if an id is unknown."""
        names = {view.topic_id: topic for topic, view in self.client.topics.items()}
        assert self._later is not None
        if all(topic.topic_id in names for topic in self._later.topic_partitions):
            self._target = frozenset(
                (names[topic.topic_id], number) for topic in self._later.topic_partitions for number in topic.partitions
            )
            self._later = None
        else:
            self.client.refresh()

    # --- following

    async def _follow(self) -> None:
        """Reconcile the owned partitions with the assignment: revoke first, and add new ones after that is reported."""
        if self._later is not None:
            self._understand()
        if self._target is None:
            return
        lost = [key for key in self.owned if key not in self._target]
        if lost:
            await self._give_up(lost)
            return  # the next heartbeat says so
        if not self._has_unreported_change:
            self.owned.update(dict.fromkeys(sorted(self._target)))

    async def _fetch_offsets(self, topics: dict[str, list[int]]) -> Answer:
        return await self.coordinator.fetch_offsets(topics, member_id=self.member_id, member_epoch=self._epoch)

    def _forget_membership(self) -> None:
        """Reset the epoch and the assignment so that the member rejoins, keeping its self-generated member id."""
        self._epoch, self._target, self._named, self._later = JOINS, None, None, None
        self._is_to_say_all = True

    async def _say_goodbye(self) -> None:
        if self._epoch == JOINS:
            return
        epoch = LEAVES if self.instance_id is None else LEAVES_FOR_A_WHILE
        body = {"group_id": self.plan.name, "member_id": self.member_id, "instance_id": self.instance_id, "member_epoch": epoch}
        answer = await self.coordinator.ask(self.api, body)
        self._check(answer, "the last heartbeat")
