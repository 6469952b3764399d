"""The protocol-independent part of a simulated group member: reading its partitions, committing and retrying.

    live:  join -> heartbeat when it is due, apply a new assignment, poll, commit when it is due -> ... -> leave

The steps run in sequence, as in a single-threaded consumer, so a slow response delays all later steps.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from itertools import groupby

from quorumlog.checker.history import Operation
from quorumlog.wire.codec import Struct
from quorumlog.wire.errors import ErrorCode
from tests.sim.invariants.groups import EVERYBODY, GroupBook, Key
from tests.sim.invariants.sight import Violation

from .assigned_reader import AssignedReader
from .client import Client
from .connection import OFFSET_COMMIT
from .coordinator import Answer, Coordinator, Unanswered
from .group_plan import COOPERATIVE, EAGER, MIXED, GroupPlan
from .processes import Processes

POLL_S = 0.1
FINAL_COMMITS_MAX = 3  # attempts, before partitions are given up
LEAVE_ATTEMPTS_MAX = 3
OUT = (  # the coordinator does not know this member, or not any more
    ErrorCode.unknown_member_id,
    ErrorCode.illegal_generation,
    ErrorCode.fenced_member_epoch,
    ErrorCode.fenced_instance_id,
)
NOT_NOW = (ErrorCode.rebalance_in_progress, ErrorCode.stale_member_epoch)  # a refusal that a heartbeat will explain


class MemberFenced(Exception):
    """Raised when the coordinator has fenced or forgotten a member, which then loses its partitions and rejoins."""


class Member(ABC):
    """One incarnation of a simulated consumer group member, with its own client.

    The workload that owns it runs `live`, and then calls `close`.
    """

    def __init__(
        self,
        name: str,
        plan: GroupPlan,
        instance_id: str | None,
        client: Client,
        book: GroupBook,
        processes: Processes,
        record: Callable[[Operation], None],
        *,
        speaks: str,
    ) -> None:
        self.name = name  # of this life: no other has it
        self.plan = plan
        self.speaks = speaks
        self.instance_id = instance_id
        self.client = client
        self.book = book
        self.coordinator = Coordinator(client, plan.name)
        self.reader = AssignedReader(client, processes, record, self.book.on_processed, max_wait_s=POLL_S)
        self.member_id = ""
        self.owned: dict[Key, None] = {}
        self.doing = "begins"
        self._committed: dict[Key, int] = {}
        self._commits = 0
        self._heartbeat_at = 0.0
        self._commit_at = 0.0
        self._is_leaving = False
        self._stalls_s = 0.0
        client.want(plan.topics)

    # --- for the workload

    async def live(self) -> None:
        """Run the member until `leave` is called; cancelling this task simulates a crash."""
        while not self._is_leaving:
            try:
                await self._turn()
            except Unanswered as error:
                self.doing = f"asks again after {error}"
                await asyncio.sleep(self.client.backoff_s())
            except MemberFenced as error:
                self.doing = f"was thrown out: {error}"
                self._lose_everything()
                await asyncio.sleep(self.client.backoff_s())
        await self._leave()

    def leave(self) -> None:
        """Make the member leave the group after its current step."""
        self._is_leaving = True

    def stall(self, seconds: float) -> None:
        """Make the member pause for `seconds` between its next poll and commit."""
        self._stalls_s = seconds

    async def close(self) -> None:
        """Close the member's reader and record its partitions as released, without notifying the coordinator."""
        self.book.on_given_up(self.name)
        await self.reader.close()

    @property
    @abstractmethod
    def is_settled(self) -> bool:
        """Whether the member believes that it is in the group, and is reading all partitions that it owns."""

    def describe(self) -> str:
        keys = ", ".join(f"{topic}-{partition}" for topic, partition in self.owned)
        return f"{self.name} owns {keys or 'nothing'} and {self.doing}"

    # --- what the protocols do

    @abstractmethod
    async def _turn(self) -> None:
        """Perform the member's next step: join, send a heartbeat, or read and commit.

        Raise Unanswered on a retriable failure, and MemberFenced if the member has lost its membership.
        """

    @abstractmethod
    async def _say_goodbye(self) -> None:
        """Send one request to leave the group, and raise Unanswered if it fails retriably."""

    @abstractmethod
    def _forget_membership(self) -> None:
        """Reset the protocol state after the coordinator has removed the member, so that the member rejoins."""

    @property
    @abstractmethod
    def generation(self) -> int:
        """The member's generation in the classic protocol, or its member epoch in the newer protocols."""

    # --- common turns

    async def _read_and_commit(self) -> None:
        """Start reading newly owned partitions, poll once, and commit the offsets if a commit is due."""
        await self._adopt()
        self.doing = "polls"
        await self.reader.poll()
        if self._stalls_s:
            stalls_s, self._stalls_s, self.doing = self._stalls_s, 0.0, "does nothing"
            await asyncio.sleep(stalls_s)
        if self.client.now() >= self._commit_at:
            self._commit_at = self.client.now() + self.plan.commit_every_s
            await self._commit(list(self.owned))

    async def _adopt(self) -> None:
        """Start reading newly owned partitions from the group's committed offsets."""
        reads = set(self.reader.keys())
        new = [key for key in self.owned if key not in reads]
        if not new:
            return
        self.doing = f"asks for the offsets of {len(new)} partitions"
        answer = await self._fetch_offsets(_by_topic(new))
        if answer.code in NOT_NOW:
            self._heartbeat_at = 0.0
            return
        self._check(answer, "OffsetFetch")
        self.reader.take(offsets_of(self.book, answer, self.client.now()))

    async def _fetch_offsets(self, topics: dict[str, list[int]]) -> Answer:
        return await self.coordinator.fetch_offsets(topics)

    async def _commit(self, keys: Iterable[Key]) -> bool:
        """Commit the changed positions of the given partitions, and return False if a rebalance prevents it."""
        places = {key: place for key in keys if (place := self.reader.position(key)) is not None}
        new = {key: place for key, place in places.items() if self._committed.get(key) != place[0]}
        if not new:
            return True
        self.doing = f"commits {len(new)} offsets"
        return await self._commit_these(new)

    async def _commit_these(self, places: dict[Key, tuple[int, int]]) -> bool:
        self._commits += 1
        token, generation, asked_at = f"{self.name}.{self._commits}", self.generation, self.client.now()
        for key, (offset, _) in places.items():
            self.book.on_commit(key, token, offset, is_of_member=True, now=asked_at)
        membership = {
            "generation_id_or_member_epoch": generation,
            "member_id": self.member_id,
            "group_instance_id": self.instance_id,
        }
        try:
            answer = await self.coordinator.ask(
                OFFSET_COMMIT, commit_body(self.plan.name, token, places) | membership, code_of=_worst_code
            )
        except Unanswered as error:
            if not error.may_be_done:
                self._refused(places, token)
            raise
        if answer.code != ErrorCode.none:
            self._refused(places, token)
            if answer.code in NOT_NOW:
                self._heartbeat_at = 0.0
                return False
            self._check(answer, "OffsetCommit")
        for key, (offset, _) in places.items():
            self._committed[key] = offset
            classic_generation = generation if self.plan.protocol in (EAGER, COOPERATIVE) else -1
            self.book.on_committed(key, token, generation=classic_generation, asked_at=answer.asked_at, now=self.client.now())
        self.book.on_ownership_confirmed(self.name, node_id=EVERYBODY, asked_at=answer.asked_at)
        return True

    def _refused(self, places: Iterable[Key], token: str) -> None:
        for key in places:
            self.book.register(key).refuse(token)

    async def _give_up(self, keys: Iterable[Key]) -> None:
        """Try a few times to commit the positions of the given partitions, and then stop reading them."""
        keys = list(keys)
        for _ in range(FINAL_COMMITS_MAX):
            try:
                if await self._commit(keys):
                    break
            except Unanswered:
                await asyncio.sleep(self.client.backoff_s())
        self._drop(keys)

    def _drop(self, keys: Iterable[Key]) -> None:
        keys = list(keys)
        self.reader.drop(keys)
        for key in keys:
            self.owned.pop(key, None)
            self._committed.pop(key, None)

    def _lose_everything(self) -> None:
        self.book.on_given_up(self.name)
        self._drop(list(self.owned))
        self._forget_membership()

    async def _leave(self) -> None:
        self.doing = "leaves"
        try:
            await self._give_up(list(self.owned))
            self.book.on_given_up(self.name)
            for _ in range(LEAVE_ATTEMPTS_MAX):
                try:
                    return await self._say_goodbye()
                except Unanswered:
                    await asyncio.sleep(self.client.backoff_s())
        except MemberFenced:
            self._lose_everything()

    def _check(self, answer: Answer, what: str) -> None:
        """Raise MemberFenced if the response ends the membership, and Violation for any other error."""
        # The last member of KIP-848 that a group of both kinds knows may be another one: it is a classic group from then on.
        is_gone = self.plan.protocol == MIXED and answer.code == ErrorCode.group_id_not_found
        if answer.code in OUT or is_gone:
            raise MemberFenced(f"{what} is answered with error {answer.code}")
        if answer.code != ErrorCode.none:
            raise Violation("client: group", f"{self.name}: {what} is answered with error {answer.code}")


def _metadata_of(committed: Struct) -> str:
    return committed.metadata or ""


def offsets_of(
    book: GroupBook, answer: Answer, now: float, *, token_of: Callable[[Struct], str] = _metadata_of
) -> dict[Key, tuple[int | None, int]]:
    """Record an OffsetFetch response in `book`, and return each partition's committed offset and leader epoch."""
    offsets: dict[Key, tuple[int | None, int]] = {}
    for topic in answer.body.groups[0].topics:
        for partition in topic.partitions:
            key = (topic.name, partition.partition_index)
            if partition.error_code != ErrorCode.none:
                raise Violation("client: group", f"OffsetFetch of {key} is answered with error {partition.error_code}")
            book.on_fetched(key, token_of(partition), partition.committed_offset, asked_at=answer.asked_at, now=now)
            has_commit = partition.committed_offset >= 0
            offsets[key] = (partition.committed_offset, partition.committed_leader_epoch) if has_commit else (None, -1)
    return offsets


def commit_body(group: str, metadata: str, places: dict[Key, tuple[int, int]]) -> dict[str, object]:
    topics = [
        {
            "name": topic,
            "partitions": [
                {
                    "partition_index": partition,
                    "committed_offset": places[topic, partition][0],
                    "committed_leader_epoch": places[topic, partition][1],
                    "committed_metadata": metadata,
                }
                for partition in partitions
            ],
        }
        for topic, partitions in _by_topic(places).items()
    ]
    return {"group_id": group, "topics": topics}


def _by_topic(keys: Iterable[Key]) -> dict[str, list[int]]:
    return {topic: [key[1] for key in topic_keys] for topic, topic_keys in groupby(sorted(keys), key=lambda key: key[0])}


def _worst_code(answer: Struct) -> int:
    """Return the highest error code among the partitions of an OffsetCommit response."""
    return max((int(partition.error_code) for topic in answer.topics for partition in topic.partitions), default=0)
