"""A fuzz test of the group coordinator: random requests are served or rejected, and its state matches its log.

Any exception other than ClusterError would reload all groups of the partition, each time a client sends that request.
"""

from collections.abc import Callable
from random import Random
from typing import Any

import pytest

from quorumlog.coordinators.groups.classic.group import ClassicGroup, ClassicState
from quorumlog.coordinators.groups.consumer.group import NOT_LOGGED, ConsumerGroup
from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import GroupRequest, LogRecord, ShardResult, TransactionalWriter
from quorumlog.metadata.configs.group import GroupConfig
from quorumlog.wire.codec import decode_request, encode_request
from quorumlog.wire.errors import ClusterError

from .consumer_stage import image_of, subscription_bytes, topic_id

STEPS = 150
CHECK_EVERY = 10
OFFSET_COMMIT, OFFSET_FETCH, JOIN, HEARTBEAT, LEAVE, SYNC, TXN_COMMIT, OFFSET_DELETE, CONSUMER_HEARTBEAT = (
    8,
    9,
    11,
    12,
    13,
    14,
    28,
    47,
    68,
)
POLICIES = ("bidirectional", "bidirectional", "upgrade", "downgrade", "disabled")


class GroupShardFuzzer:
    """A seeded fuzzer that sends random valid and invalid requests to a group coordinator shard.

    Each entry of `log` pairs a producer id with a record, or with whether that producer's transaction committed.
    """

    def __init__(self, seed: int) -> None:
        self.rng = Random(seed)
        self.config = GroupConfig(
            group_consumer_migration_policy=self.rng.choice(POLICIES),
            group_initial_rebalance_delay_ms=0,
            group_max_size=self.rng.choice((3, 100)),
            group_consumer_max_size=self.rng.choice((3, 100)),
        )
        self.topics = {"a": 2, "b": 1}
        self.image = image_of(self.topics)
        self.now, self.waiters, self.uuids = 0.0, 0, 0
        self.told: list[tuple[str, str, int, str | None]] = [("g", "", -1, None), ("g", "stranger", 1, None), ("h", "", 0, "i1")]
        self.asked: dict[int, tuple[str, str | None]] = {}
        self.log: list[tuple[int | None, LogRecord | bool]] = []
        self.shard = self._new_shard()

    def _new_shard(self) -> GroupShard:
        return GroupShard(self.image, config_of=lambda _: self.config, new_uuid=self._new_uuid)

    def _new_uuid(self) -> Any:
        self.uuids += 1
        return topic_id(f"{self.uuids}")

    @property
    def wall_ms(self) -> int:
        return int(self.now * 1000)

    # --- actions

    def step(self) -> None:
        requests = (self._join, self._join, self._sync, self._sync, self._heartbeat, self._heartbeat, self._leave)
        others = (
            self._beat,
            self._beat,
            self._beat,
            self._commit,
            self._fetch,
            self._delete,
            self._commit_in_transaction,
            self._end,
        )
        self.rng.choice((*requests, *others, self._pass, self._pass, self._change, self._fail_over, self._describe_all))()

    def _pick(self, *values: Any) -> Any:
        return self.rng.choice(values)

    def _member_fields(self, epoch: str = "", instance: str = "group_instance_id", **fields: Any) -> dict[str, Any]:
        """Return request fields that identify a recent member, sometimes with a wrong epoch or instance id."""
        group_id, member_id, number, instance_id = self.rng.choice(self.told[-1:] * 6 + self.told[-4:] * 2 + self.told[:3])
        if self.rng.random() < 0.1:
            number = self._pick(-2, -1, 0, number - 1, number + 1)
        if self.rng.random() < 0.05:
            instance_id = self._pick(None, "i1", "i2")
        numbered = {epoch: number} if epoch else {}
        return {"group_id": group_id, "member_id": member_id, instance: instance_id, **numbered, **fields}

    def _metadata(self) -> bytes:
        names = self.rng.sample(["a", "b", "none"], self.rng.randint(0, 2))
        return self._pick(b"", b"\0", subscription_bytes(names, {}), subscription_bytes(names, {"a": [0, 7]}))  # type: ignore[no-any-return]

    def _join(self) -> None:
        names = self._pick(["range"], ["range", "sticky"], ["sticky", "range"], ["sticky", "range"], ["other"], [])
        body = self._member_fields(
            session_timeout_ms=self._pick(*[6_000, 30_000] * 5, 1),
            rebalance_timeout_ms=self._pick(-1, 0, 5_000),
            protocol_type=self._pick(*["consumer"] * 9, "connect", ""),
            protocols=[{"name": name, "metadata": self._metadata()} for name in names],
        )
        if self.rng.random() < 0.3:
            body |= {"member_id": "", "group_instance_id": self._pick(None, "i1", "i2")}
        self._ask(JOIN, self._pick(5, 9), body, self._timed(self.shard.join))

    def _sync(self) -> None:
        body = self._member_fields(
            "generation_id",
            protocol_type=self._pick(*["consumer"] * 9, "connect"),
            protocol_name=self._pick("range", "sticky"),
            assignments=[{"member_id": identity[1], "assignment": self._assignment()} for identity in self.told[-3:]],
        )
        self._ask(SYNC, self._pick(3, 3, 3, 5), body, self._timed(self.shard.sync))

    def _assignment(self) -> bytes:
        none, data = b"\xff\xff\xff\xff", b"\0\0\0\1x"
        held = b"\0\0" + b"\0\0\0\1" + b"\0\1a" + b"\0\0\0\1" + self._pick(0, 1, 9).to_bytes(4, "big")
        return self._pick(b"", b"\0", held + none, held + none, held + data)  # type: ignore[no-any-return]

    def _heartbeat(self) -> None:
        self._ask(HEARTBEAT, 4, self._member_fields("generation_id"), self.shard.heartbeat)

    def _leave(self) -> None:
        leaving = [self._member_fields() for _ in range(self._pick(0, 1, 2))]
        members = [{name: member[name] for name in ("member_id", "group_instance_id")} for member in leaving]
        self._ask(LEAVE, 5, {"group_id": "g", "members": members}, self._timed(self.shard.leave))

    def _beat(self) -> None:
        names, regex = self._pick(None, [], ["a"], ["a", "b"], ["none"]), self._pick(None, None, None, "", "a.*", "(")
        owned = self._pick(None, [], [], [{"topic_id": topic_id("a"), "partitions": self._pick([0], [0, 1], [9])}])
        fields = {
            "rebalance_timeout_ms": self._pick(-1, 5_000, 5_000),
            "subscribed_topic_names": names,
            "subscribed_topic_regex": regex,
            "server_assignor": self._pick(None, None, None, "uniform", "range", "other"),
            "topic_partitions": owned,
        }
        body = self._member_fields("member_epoch", "instance_id", **fields)
        if self.rng.random() < 0.3:
            joins = {
                "member_epoch": 0,
                "rebalance_timeout_ms": 5_000,
                "subscribed_topic_names": ["a", "b"],
                "topic_partitions": [],
            }
            body |= joins | {"member_id": self._pick("m1", "m2", "m3"), "instance_id": self._pick(None, "i1", "i2")}
        self._ask(CONSUMER_HEARTBEAT, 1, body, self.shard.consumer_heartbeat)

    def _offsets(self) -> list[dict[str, Any]]:
        place = {"partition_index": self._pick(0, 1, 9), "committed_offset": self.rng.randint(0, 9), "committed_leader_epoch": -1}
        return [{"name": self._pick("a", "b", "none"), "partitions": [place | {"committed_metadata": self._pick("", "x", None)}]}]

    def _commit(self) -> None:
        body = self._member_fields("generation_id_or_member_epoch", topics=self._offsets())
        self._ask(OFFSET_COMMIT, 9, body, self._timed(self.shard.commit))

    def _fetch(self) -> None:
        member = self._member_fields("member_epoch")
        del member["group_instance_id"]
        topics = self._pick(None, [{"name": "a", "partition_indexes": [0, 9]}])
        body = {"groups": [member | {"topics": topics}], "require_stable": False}
        stable = self._pick(True, False)

        def fetch(request: GroupRequest, now: float) -> ShardResult:
            (one,) = request.message.groups
            whole = GroupRequest(request.waiter, request.version, one, request.client_id, request.client_host)
            return self.shard.fetch_offsets(whole, now, requires_stable=stable)

        self._ask(OFFSET_FETCH, 9, body, fetch)

    def _delete(self) -> None:
        group_id = self._member_fields()["group_id"]
        if self.rng.random() < 0.5:
            self._ask(
                OFFSET_DELETE,
                0,
                {"group_id": group_id, "topics": []},
                lambda one, _: self.shard.delete_group(group_id, one.waiter),
            )
        else:
            topics = [{"name": self._pick("a", "none"), "partitions": [{"partition_index": 0}]}]
            self._ask(OFFSET_DELETE, 0, {"group_id": group_id, "topics": topics}, self.shard.delete_offsets)

    def _commit_in_transaction(self) -> None:
        """Send a random TxnOffsetCommit request for one of two producers."""
        producer = self._pick(1, 2)
        of_producer = {"transactional_id": "t", "producer_id": producer, "producer_epoch": 0}
        body = self._member_fields("generation_id_or_member_epoch", topics=self._offsets(), **of_producer)
        writer = TransactionalWriter(producer, 0, None)
        self._ask(TXN_COMMIT, 3, body, lambda one, _: self.shard.commit_in_transaction(one, writer, self.wall_ms))

    def _end(self) -> None:
        producer, is_commit = self._pick(1, 2), self._pick(True, False)
        self.shard.replay_end(producer, is_commit=is_commit)
        self.log.append((producer, is_commit))

    def _pass(self) -> None:
        end = self.now + self._pick(0.5, 0.5, 3.0, 3.0, 10.0, 40.0)
        while (deadline := self.shard.next_deadline()) <= end:
            self.now = max(self.now, deadline)
            self._take(self.shard.tick(self.now, self.wall_ms))
        self.now = end

    def _change(self) -> None:
        name = self._pick("a", "b", "c")
        deleted = [name] if name in self.topics and self.rng.random() < 0.3 else []
        if deleted:
            del self.topics[name]
        else:
            self.topics[name] = self.topics.get(name, 0) + 1
        self.image = image_of(self.topics, self.image.index + 1)
        self._take(self.shard.on_image(self.image, self.now, deleted=deleted))

    def _fail_over(self) -> None:
        self.shard = self._replayed()
        self._take(self.shard.on_loaded(self.image, self.now, self.wall_ms))

    def _describe_all(self) -> None:
        for group in self.shard.groups():
            self.shard.describe(group["group_id"])
            self.shard.describe_consumer(group["group_id"])

    # --- asking

    def _timed(self, ask: Callable[[GroupRequest, float, int], ShardResult]) -> Callable[[GroupRequest, float], ShardResult]:
        return lambda request, now: ask(request, now, self.wall_ms)

    def _ask(self, api_key: int, version: int, body: dict[str, Any], ask: Callable[[GroupRequest, float], ShardResult]) -> None:
        self.waiters += 1
        message = decode_request(api_key, version, encode_request(api_key, version, body))
        self.asked[self.waiters] = (
            body.get("group_id", ""),
            body.get("group_instance_id", body.get("instance_id")),
        )
        try:
            self._take(ask(GroupRequest(self.waiters, version, message, "client", "/10.0.0.1"), self.now))
        except ClusterError:
            assert self.shard.is_settled, (api_key, body)

    def _take(self, result: ShardResult) -> None:
        writer = None if result.writer is None else result.writer.producer_id
        self.log += [(writer, record) for record in result.records]
        for reply in result.replies:
            group_id, instance_id = self.asked.pop(reply.waiter)
            epoch: Any = reply.body.get("generation_id", reply.body.get("member_epoch", -1))
            if reply.body.get("member_id"):
                self.told.append((group_id, str(reply.body["member_id"]), int(epoch), instance_id))

    # --- what must hold

    def _replayed(self) -> GroupShard:
        shard = self._new_shard()
        for producer, what in self.log:
            if isinstance(what, bool):
                assert producer is not None
                shard.replay_end(producer, is_commit=what)
            elif producer is None:
                shard.replay(what.key, what.value)
            else:
                shard.replay_for(producer, what.key, what.value)
        return shard

    def check(self) -> None:
        live, replayed = logged(self.shard), logged(self._replayed())
        busy = {group_id for group_id, group in self.shard._context.groups.items() if is_rebalancing(group)}
        for name in sorted(live.keys() | replayed.keys()):
            assert name[1] in busy or live.get(name) == replayed.get(name), name


def is_rebalancing(group: object) -> bool:
    """Return whether this is a classic group in a rebalance, a state that is never written to the log."""
    return isinstance(group, ClassicGroup) and group.state not in (ClassicState.EMPTY, ClassicState.STABLE)


def logged(shard: GroupShard) -> dict[tuple[str, str], object]:
    """Return the offsets and group state of the shard that a replay of its log must reproduce."""
    state: dict[tuple[str, str], object] = {}
    table = shard._offsets.table
    for group_id in table.group_ids:
        state["offsets", group_id] = {(one.topic.name, one.partition): one.committed for one in table.of_group(group_id)}
    for group_id, group in shard._context.groups.items():
        if isinstance(group, ConsumerGroup):
            state["group", group_id] = {name: value for name, value in vars(group).items() if name not in NOT_LOGGED}
        elif isinstance(group, ClassicGroup):
            members = {key: (member.instance_id, bytes(member.assignment)) for key, member in group.members.items()}
            state["group", group_id] = (group.state, group.generation, group.protocol_type, group.protocol, group.leader, members)
    return state


def run(seed: int, steps: int = STEPS) -> None:
    storm = GroupShardFuzzer(seed)
    for number in range(steps):
        storm.step()
        if number % CHECK_EVERY == 0:
            storm.check()
    storm.check()


@pytest.mark.parametrize("seed", range(8))
def test_a_shard_survives_any_request(seed: int) -> None:
    run(seed)
