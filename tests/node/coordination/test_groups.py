"""Tests of `GroupCoordinator` with real partitions on a simulated disk, virtual time, and a scripted follower."""

import asyncio
import random
from collections.abc import Callable, Coroutine
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import patch
from uuid import UUID

import pytest

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import Body, GroupRequest, LogRecord, Reply, ShardResult, Waiter
from quorumlog.metadata.image import Broker, Endpoint, Image, PartitionState, Topic
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.config import NodeConfig
from quorumlog.node.controller.client import ControllerClient
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.node.coordination.coordinator import partition_of
from quorumlog.node.coordination.groups import READ_PAUSE_S, READ_WAIT_MAX_S, GroupCoordinator
from quorumlog.node.coordination.led_shard import LedShard, ShardState
from quorumlog.node.coordination.replies import Answer
from quorumlog.node.coordination.shard_log import batches_of, replay_batches
from quorumlog.node.leading.leading import Leading
from quorumlog.node.replication.cold_reads import ColdReads
from quorumlog.node.replication.node_health.disk_space import DiskSpace
from quorumlog.node.replication.replicas import Replicas
from quorumlog.node.tasks import Tasks
from quorumlog.partitions.appending import Appender
from quorumlog.partitions.partition import Partition, PartitionSettings
from quorumlog.partitions.results import FollowerPosition
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from tests.coordinators.consumer_stage import subscription_bytes
from tests.fakes.disk import SimDisk
from tests.fakes.store import SimStore
from tests.fakes.virtual_time import LoopClock, SlowWorker, run, turns
from tests.partitions.appending import inspect_and_append

OFFSETS_ID, TOPIC_ID, INCARNATION = UUID(int=1), UUID(int=2), UUID(int=11)
PLACE = Endpoint("localhost", 9092)
GROUP, OTHER = "g", "h"  # in partitions 1 and 0 of 2
NODES = (1, 2)


class InlineWorker:
    """A flush worker that runs jobs immediately, so that commits depend only on the scripted follower."""

    async def run[T](self, work: Callable[[], T]) -> T:
        return work()

    def close(self) -> None:
        pass


class GroupCoordinatorHarness:
    """A harness with a `GroupCoordinator` on node 1, whose follower acknowledges records only on `follow`."""

    def __init__(self) -> None:
        rng, clock = random.Random(1), LoopClock()
        config = NodeConfig(node_id=1, cluster_id="c", data_dir="d", voters="1@localhost:1", group_initial_rebalance_delay_ms=0)
        self.fatal: list[BaseException] = []
        self.tasks = Tasks(self.fatal.append)
        self.cluster = ClusterView("c")
        self.replicas = Replicas(
            node_id=1,
            disk=SimDisk(rng),
            store=SimStore(rng),
            clock=clock,
            flush_worker=cast(Any, InlineWorker()),
            settings=PartitionSettings(),
            broker_defaults={"min.insync.replicas": "2"},
            incarnation_id=INCARNATION,
            tasks=self.tasks,
        )
        self.cluster.subscribe(self.replicas.on_image)
        self.is_fresh = True
        self.coordinator = GroupCoordinator(
            config,
            Leading(self.replicas, self.cluster, clock, self.tasks, DiskSpace(), hand_over=print),
            cast(ControllerClient, None),
            new_uuid=lambda: UUID(int=rng.getrandbits(128)),
            is_fresh=lambda: self.is_fresh,
        )
        self.clock = clock
        self.epoch = 0

    def show(
        self,
        *,
        leader: int = 1,
        isr: tuple[int, ...] = NODES,
        same_epoch: bool = False,
        topics: tuple[str, ...] = ("t",),
        topic_id: UUID = TOPIC_ID,
    ) -> None:
        """Publish a new image with this leader and ISR for both partitions of the offsets topic."""
        self.epoch += not same_epoch
        old = self.cluster.image
        broker = Broker(1, 7, INCARNATION, UUID(int=20), PLACE, PLACE, None, fenced=False, in_shutdown=False)
        states = {
            index: PartitionState(OFFSETS_ID, index, NODES, isr, (), leader, self.epoch, partition_epoch=old.index + 1)
            for index in (0, 1)
        }
        read = PartitionState(topic_id, 0, (2,), (2,), (), 2, 1, partition_epoch=1)
        made = {OFFSETS_TOPIC: Topic(OFFSETS_TOPIC, OFFSETS_ID, PersistentMap(states))}
        made |= {name: Topic(name, topic_id, PersistentMap({0: read})) for name in topics}
        names = {topic.topic_id: name for name, topic in made.items()}
        image = Image(
            "c",
            index=old.index + 1,
            brokers=PersistentMap({1: broker}),
            topics=PersistentMap(made),
            topic_names=PersistentMap(names),
        )
        self.cluster.publish(image, None)

    def partition(self, group: str = GROUP) -> Partition:
        index = partition_of(group, self.cluster.image, OFFSETS_TOPIC)
        assert index is not None
        return self.replicas.partitions[TopicPartition(OFFSETS_TOPIC, index)]

    async def follow(self, group: str = GROUP) -> None:
        """Make the follower acknowledge all records of the group's offsets partition."""
        partition = self.partition(group)
        await turns()
        end, epoch = partition.log_end_offset, partition.leader_epoch
        assert partition.leader.on_position(2, FollowerPosition(epoch, end, end, -1), self.clock.now()) is None
        partition.leader.on_acknowledged(2, epoch, end, self.clock.now())
        self.replicas.effects.perform(partition)
        await turns()

    def commit(self, offset: int, group: str = GROUP) -> Answer:
        partition = SimpleNamespace(partition_index=0, committed_offset=offset, committed_leader_epoch=-1, committed_metadata="")
        message = SimpleNamespace(
            group_id=group,
            generation_id_or_member_epoch=-1,
            member_id="",
            group_instance_id=None,
            retention_time_ms=-1,
            topics=[SimpleNamespace(name="t", partitions=[partition])],
        )
        return self.coordinator.submit(
            group, lambda shard, waiter: shard.commit(_request(waiter, 8, message), self.clock.now(), self.clock.wall_ms())
        )

    def fetch(self, group: str = GROUP) -> Answer:
        message = SimpleNamespace(group_id=group, member_id=None, member_epoch=-1, topics=None)
        return self.coordinator.read_offsets(
            group, lambda shard, waiter: shard.fetch_offsets(_request(waiter, 8, message), self.clock.now())
        )

    def join(self, member_id: str = "", group: str = GROUP) -> Answer:
        protocol = SimpleNamespace(name="range", metadata=subscription_bytes(["t"], {}))
        message = SimpleNamespace(
            group_id=group,
            session_timeout_ms=10_000,
            rebalance_timeout_ms=10_000,
            member_id=member_id,
            group_instance_id=None,
            protocol_type="consumer",
            protocols=[protocol],
            reason=None,
        )
        return self.coordinator.submit(
            group, lambda shard, waiter: shard.join(_request(waiter, 3, message), self.clock.now(), self.clock.wall_ms())
        )

    def beat(self, epoch: int, member_id: str = "m", group: str = GROUP) -> Answer:
        """Submit a ConsumerGroupHeartbeat (KIP-848), and return the future of its response."""
        message = SimpleNamespace(
            group_id=group,
            member_id=member_id,
            member_epoch=epoch,
            instance_id=None,
            rack_id=None,
            rebalance_timeout_ms=-1 if epoch else 30_000,
            subscribed_topic_names=None if epoch else ["t"],
            subscribed_topic_regex=None,
            server_assignor=None,
            topic_partitions=None if epoch else [],
        )
        return self.coordinator.submit(
            group, lambda shard, waiter: shard.consumer_heartbeat(_request(waiter, 1, message), self.clock.now())
        )

    async def close(self) -> None:
        assert self.fatal == []
        self.coordinator.close()
        await self.replicas.close()
        await self.tasks.close()


def _request(waiter: Waiter, version: int, message: Any) -> GroupRequest:
    return GroupRequest(waiter, version, message, "client", "/10.0.0.1")


def run_scenario(scene: Callable[[GroupCoordinatorHarness], Coroutine[Any, Any, None]]) -> None:
    """Run an async scenario against a new group coordinator that has loaded its shards."""

    async def play() -> None:
        harness = GroupCoordinatorHarness()
        harness.show()
        await turns()
        await scene(harness)
        await harness.close()

    run(play())


async def outcome_of(answer: Answer) -> str | Body:
    """Return the response's body, the name of its error code, or "waits" if the response is still pending."""
    await turns()
    if not answer.done():
        return "waits"
    outcome = answer.result()
    return outcome.code.name if isinstance(outcome, ClusterError) else outcome


async def fetched(stage: GroupCoordinatorHarness, group: str = GROUP) -> int | str:
    """Return the group's committed offset (-1 if there is none), the name of the error code, or "waits"."""
    body = await outcome_of(stage.fetch(group))
    if isinstance(body, str):
        return body
    return int(body["topics"][0]["partitions"][0]["committed_offset"]) if body["topics"] else -1


COMMITTED = {"topics": [{"name": "t", "partitions": [{"partition_index": 0, "error_code": ErrorCode.none}]}]}


# --- a reply waits for what it saw


def test_a_commit_is_answered_once_the_follower_has_it() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        answer = stage.commit(5)
        assert await outcome_of(answer) == "waits"
        await stage.follow()
        assert await outcome_of(answer) == COMMITTED
        assert await fetched(stage) == 5

    run_scenario(scene)


def test_an_offset_fetch_waits_until_the_offset_is_replicated() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        assert await fetched(stage) == -1
        stage.commit(5)
        answer = stage.fetch()
        assert await outcome_of(answer) == "waits"
        await stage.follow()
        assert cast(Body, await outcome_of(answer))["topics"][0]["partitions"][0]["committed_offset"] == 5

    run_scenario(scene)


def test_a_refusal_waits_until_the_state_it_depends_on_is_committed() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        stage.commit(5)
        stage.coordinator.submit(GROUP, lambda shard, waiter: shard.delete_group(GROUP, waiter))
        refusal = stage.coordinator.submit(GROUP, lambda shard, waiter: shard.delete_group(GROUP, waiter))
        assert await outcome_of(refusal) == "waits"
        await stage.follow()
        assert await outcome_of(refusal) == "group_id_not_found"

    run_scenario(scene)


def test_a_commit_that_times_out_may_still_take_effect() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        answer = stage.commit(5)
        await asyncio.sleep(4.9)
        assert await outcome_of(answer) == "waits"
        await asyncio.sleep(0.2)
        assert await outcome_of(answer) == "coordinator_not_available"
        await stage.follow()
        assert await fetched(stage) == 5

    run_scenario(scene)


# --- shards come and go


def test_a_group_is_refused_while_its_shard_is_loaded_and_has_all_after_it() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        stage.commit(5)
        await stage.follow()
        stage.show(leader=2)
        assert await fetched(stage) == "not_coordinator"
        stage.show(leader=1)
        answer = stage.commit(6)
        assert await outcome_of(answer) == "coordinator_load_in_progress"
        assert await fetched(stage) == 5

    run_scenario(scene)


def test_a_new_coordinator_reads_what_is_above_the_high_watermark() -> None:
    """A new coordinator also loads records above its high watermark, which the old leader may have acknowledged."""

    async def scene(stage: GroupCoordinatorHarness) -> None:
        stage.commit(5)
        await stage.follow()
        stage.commit(6)
        stage.show(leader=2)
        stage.show(leader=1)
        await turns()  # the shard is loaded
        answer = stage.fetch()
        assert await outcome_of(answer) == "waits"
        await stage.follow()
        assert cast(Body, await outcome_of(answer))["topics"][0]["partitions"][0]["committed_offset"] == 6

    run_scenario(scene)


def test_pending_requests_get_not_coordinator_when_leadership_is_lost() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        first = stage.join()
        await stage.follow()
        member_id = cast(Body, await outcome_of(first))["member_id"]
        parked = stage.join()  # until the first one joins anew
        commit = stage.commit(5, OTHER)
        assert (await outcome_of(parked), await outcome_of(commit)) == ("waits", "waits")
        stage.show(leader=2)
        assert (await outcome_of(parked), await outcome_of(commit)) == ("not_coordinator", "not_coordinator")
        assert await outcome_of(stage.join(member_id)) == "not_coordinator"

    run_scenario(scene)


def test_pending_requests_get_not_coordinator_when_the_node_stops() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        commit = stage.commit(5)
        stage.coordinator.close()
        assert await outcome_of(commit) == "not_coordinator"
        assert await fetched(stage) == "not_coordinator"

    run_scenario(scene)


def test_pending_requests_survive_a_new_epoch_of_the_same_leader() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        answer = stage.commit(5)
        stage.show(leader=1)
        assert await outcome_of(answer) == "waits"
        await stage.follow()
        assert await outcome_of(answer) == COMMITTED

    run_scenario(scene)


def test_a_decision_that_cannot_be_logged_is_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    """If an append fails, the coordinator reloads the shard from its log, which discards the unlogged change."""

    async def scene(stage: GroupCoordinatorHarness) -> None:
        stage.commit(5)
        await stage.follow()
        waiting = stage.commit(6)
        with monkeypatch.context() as patched:
            patched.setattr(Appender, "append", _refuse_append)
            assert await outcome_of(stage.commit(7)) == "not_coordinator"
        assert await outcome_of(waiting) == "not_coordinator"
        assert await outcome_of(stage.commit(8)) == "coordinator_load_in_progress"
        assert await fetched(stage) == "waits"  # for the load
        await asyncio.sleep(1)
        answer = stage.fetch()
        assert await outcome_of(answer) == "waits"  # the sixth is in the log: it may yet be committed
        await stage.follow()
        assert await fetched(stage) == 6

    run_scenario(scene)


def _refuse_append(*_: Any, **__: Any) -> None:
    raise ClusterError(ErrorCode.kafka_storage_error, "damaged")


def test_a_shard_that_failed_by_a_bug_is_loaded_anew() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        stage.commit(5)
        await stage.follow()

        def half_done(shard: GroupShard, waiter: Waiter) -> ShardResult:
            shard._offsets.delete_group(GROUP)
            raise RuntimeError("a bug")

        with pytest.raises(RuntimeError, match="a bug"):
            stage.coordinator.submit(GROUP, half_done)
        await asyncio.sleep(1)
        assert await fetched(stage) == 5

    run_scenario(scene)


def test_a_log_that_cannot_be_replayed_is_refused_and_the_others_are_served(caplog: pytest.LogCaptureFixture) -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        (batch,) = batches_of([LogRecord(b"\0\1\xff", b"")], wall_ms=0, bytes_max=1 << 20)
        inspect_and_append(stage.partition(), batch, acks=-1, now=0.0, wall_ms=0)
        stage.show(leader=2)
        stage.show(leader=1)
        await turns()
        assert await fetched(stage) == "not_coordinator"
        assert await fetched(stage, OTHER) == -1
        assert "cannot be replayed" in caplog.text

    run_scenario(scene)


def test_a_load_that_fails_after_the_leadership_has_moved_breaks_no_shard() -> None:
    async def fail_later(*_: Any) -> None:
        await asyncio.sleep(1)
        raise RuntimeError("a bug")

    async def scene(stage: GroupCoordinatorHarness) -> None:
        stage.show(leader=2)
        with patch.object(LedShard, "_replay_to", fail_later):
            stage.show(leader=1)
            await turns()
            shards = stage.coordinator.led_shards()
            stage.show(leader=2)
            await asyncio.sleep(2)
        assert [led.state for led in shards] == [ShardState.GONE, ShardState.GONE]

    run_scenario(scene)


def test_the_shard_that_is_asked_for_is_loaded_first() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        for group in (OTHER, GROUP):  # in partitions 0 and 1
            for offset in range(3):
                stage.commit(offset, group)
            await stage.follow(group)
        stage.show(leader=2)
        order: list[int] = []
        stage.show(leader=1)
        stage.fetch(GROUP)
        for _ in range(20):
            await asyncio.sleep(0)
            serving = [led.partition.tp.partition for led in stage.coordinator.led_shards() if led.state.value == "serving"]
            order += [index for index in serving if index not in order]
        assert order == [1, 0]

    run_scenario(scene)


# --- what a shard needs


def test_nothing_is_decided_while_too_few_replicas_are_in_sync() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        stage.commit(5)
        await stage.follow()
        stage.show(isr=(1,), same_epoch=True)
        assert await outcome_of(stage.commit(6)) == "coordinator_not_available"
        assert await fetched(stage) == 5
        stage.show(same_epoch=True)
        stage.commit(7)
        await stage.follow()
        assert await fetched(stage) == 7

    run_scenario(scene)


def test_a_coordinator_with_a_stale_session_returns_no_offsets() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        stage.is_fresh = False
        answer = stage.fetch()
        assert await outcome_of(answer) == "waits"
        await asyncio.sleep(READ_WAIT_MAX_S + READ_PAUSE_S)
        assert await outcome_of(answer) == "not_coordinator"

    run_scenario(scene)


def test_an_offset_fetch_waits_for_a_fresh_session() -> None:
    """OffsetFetch waits for a fresh broker session instead of failing at once.

    librdkafka does not retry after an error, and then never consumes (its issue 5586).
    """

    async def scene(stage: GroupCoordinatorHarness) -> None:
        stage.is_fresh = False
        waiting = stage.fetch()
        assert await outcome_of(waiting) == "waits"
        stage.is_fresh = True
        await asyncio.sleep(READ_PAUSE_S)
        assert await outcome_of(waiting) == {"group_id": GROUP, "topics": []}
        stage.is_fresh = False
        moved = stage.fetch()
        stage.show(leader=2)
        await asyncio.sleep(READ_PAUSE_S)
        assert await outcome_of(moved) == "not_coordinator"

    run_scenario(scene)


def test_an_oversized_record_reloads_the_shard_and_is_not_retried(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        def too_large(shard: GroupShard, waiter: Waiter) -> ShardResult:
            return ShardResult((LogRecord(b"\0\2\0\1x", bytes(2 << 20)),))

        assert await outcome_of(stage.coordinator.submit(GROUP, too_large)) == "unknown_server_error"
        await asyncio.sleep(1)
        assert await fetched(stage) == -1

    run_scenario(scene)


def test_the_number_of_pending_replies_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorumlog.node.coordination.replies.WAITING_MAX", 2)

    async def scene(stage: GroupCoordinatorHarness) -> None:
        answers = [stage.commit(offset) for offset in range(3)]
        assert [await outcome_of(answer) for answer in answers] == ["waits", "waits", "coordinator_not_available"]
        await stage.follow()
        assert [await outcome_of(answer) for answer in answers[:2]] == [COMMITTED, COMMITTED]
        assert await fetched(stage) == 1

    run_scenario(scene)


# --- time and the cluster


@pytest.mark.parametrize("comes_back", ["with a heartbeat", "by time alone"])
def test_sessions_do_not_expire_while_the_isr_is_too_small(comes_back: str) -> None:
    """A member's session does not expire while the coordinator refuses heartbeats because the ISR is too small.

    Apache Kafka accepts those heartbeats.
    """

    async def scene(stage: GroupCoordinatorHarness) -> None:
        joined = stage.beat(0)
        await stage.follow()
        epoch = cast(Body, await outcome_of(joined))["member_epoch"]
        stage.show(isr=(1,), same_epoch=True)
        for _ in range(20):
            await asyncio.sleep(5)
            assert await outcome_of(stage.beat(epoch)) == "coordinator_not_available"
        if comes_back == "by time alone":
            stage.show(same_epoch=True)
            await asyncio.sleep(5)
        else:
            stage.show(same_epoch=True)
        assert cast(Body, await outcome_of(stage.beat(epoch)))["member_epoch"] == epoch
        await asyncio.sleep(60)
        await stage.follow()
        assert await outcome_of(stage.beat(epoch)) == "unknown_member_id"

    run_scenario(scene)


def test_a_heartbeat_that_cannot_be_logged_does_not_unload_the_shard() -> None:
    """While the ISR is too small, a heartbeat that needs a write is refused, and the shard still serves offsets.

    The heartbeat comes from a classic member of a KIP-848 group that another member has left.
    """

    async def scene(stage: GroupCoordinatorHarness) -> None:
        stage.beat(0)
        stage.beat(0, "n")
        joined = stage.join("c")  # as a classic member
        stage.beat(-1, "n")
        await stage.follow()
        member = cast(Body, await outcome_of(joined))
        stage.show(isr=(1,), same_epoch=True)
        message = SimpleNamespace(
            group_id=GROUP, member_id=member["member_id"], generation_id=member["generation_id"], group_instance_id=None
        )
        answer = stage.coordinator.heartbeat(
            GROUP, lambda shard, waiter: shard.heartbeat(_request(waiter, 3, message), stage.clock.now())
        )
        assert await outcome_of(answer) == "coordinator_not_available"
        assert await fetched(stage) == -1

    run_scenario(scene)


def test_a_silent_member_is_removed_by_the_timer() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        first = stage.join()
        await stage.follow()
        assert cast(Body, await outcome_of(first))["generation_id"] == 1
        end = stage.partition().log_end_offset
        await asyncio.sleep(30)
        assert stage.partition().log_end_offset > end
        await stage.follow()
        (answer,) = [await outcome_of(one) for one in stage.coordinator.submit_to_all(_groups)[1:]]
        assert [(group["group_id"], group["group_state"]) for group in cast(Body, answer)["groups"]] == [(GROUP, "Empty")]

    run_scenario(scene)


def _groups(shard: GroupShard, waiter: Waiter) -> ShardResult:
    return ShardResult((), (Reply(waiter, {"groups": shard.groups()}),))


def test_offsets_of_a_deleted_topic_go_also_when_nothing_could_be_logged_at_that_time() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        stage.commit(5)
        await stage.follow()
        stage.show(isr=(1,), same_epoch=True)
        stage.show(isr=(1,), same_epoch=True, topics=())
        assert await fetched(stage) == -1
        stage.show(same_epoch=True, topics=())
        await asyncio.sleep(1)
        await stage.follow()
        assert await fetched(stage) == -1

    run_scenario(scene)


def test_a_commit_right_after_a_time_without_appends_belongs_to_the_new_topic() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        stage.commit(5)
        await stage.follow()
        with patch.object(LedShard, "_can_log", return_value=False):
            stage.show(same_epoch=True, topic_id=UUID(int=3))
        assert await fetched(stage) == -1
        stage.commit(1)
        await asyncio.sleep(1)
        await stage.follow()
        assert await fetched(stage) == 1

    run_scenario(scene)


def test_offsets_of_a_topic_that_is_deleted_and_created_again_during_the_load_go() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        stage.commit(5)
        await stage.follow()
        stage.show(leader=2)
        stage.show(leader=1)
        stage.show(same_epoch=True, topic_id=UUID(int=3))
        await stage.follow()
        assert await fetched(stage) == -1

    run_scenario(scene)


def test_offsets_of_a_topic_that_is_created_again_go_also_if_the_first_append_fails() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        stage.commit(5)
        await stage.follow()
        with patch.object(Appender, "append", _refuse_append):
            stage.show(same_epoch=True, topic_id=UUID(int=3))
        await asyncio.sleep(1)
        await stage.follow()
        assert await fetched(stage) == -1

    run_scenario(scene)


def test_a_new_coordinator_leaves_earlier_deletions_to_its_predecessor() -> None:
    """Below level 7, a new coordinator keeps a topic's offsets if the image that elects it also shows the topic recreated.

    The log may already have offsets of the new topic.
    """

    async def scene(stage: GroupCoordinatorHarness) -> None:
        stage.commit(5)
        await stage.follow()
        stage.show(leader=2)
        stage.show(leader=1, topic_id=UUID(int=3))
        await stage.follow()
        assert await fetched(stage) == 5

    run_scenario(scene)


# --- where a group belongs


@pytest.mark.parametrize(
    ("group_id", "index"),
    [("", 0), ("Aa", 2112 % 50), ("BB", 2112 % 50), ("polygenelubricants", 0), ("\U0001f600", 49), ("test", 48)],
)
def test_a_group_belongs_where_kafka_puts_it(group_id: str, index: int) -> None:
    """A group id maps to the same offsets partition as in Kafka.

    Java's hash of "polygenelubricants" is the least number of 32 bits, which has no positive; of "test" it is 3556498.
    """
    states = {number: PartitionState(OFFSETS_ID, number, (1,), (1,), (), 1, 0, 0) for number in range(50)}
    image = Image("c", topics=PersistentMap({OFFSETS_TOPIC: Topic(OFFSETS_TOPIC, OFFSETS_ID, PersistentMap(states))}))
    assert partition_of(group_id, image, OFFSETS_TOPIC) == index


def test_a_group_has_no_partition_without_the_offsets_topic() -> None:
    assert partition_of("g", Image("c"), OFFSETS_TOPIC) is None


# --- batches


def replayed(buffers: list[bytes]) -> list[LogRecord]:
    """Return the records that a loading shard would replay from these batches."""
    seen: list[LogRecord] = []
    shard = SimpleNamespace(replay=lambda key, value: seen.append(LogRecord(key, value)))
    replay_batches(buffers, cast(Any, shard))
    return seen


def test_records_come_back_from_as_many_batches_as_they_need() -> None:
    records = [LogRecord(b"k%d" % number, b"v" * number if number % 3 else None) for number in range(50)]
    batches = list(batches_of(records, wall_ms=7, bytes_max=400))
    assert len(batches) > 5
    assert max(map(len, batches)) <= 400
    assert replayed(batches) == records
    assert replayed([b"".join(batches)]) == records


def test_no_records_produce_no_batches() -> None:
    assert list(batches_of([], wall_ms=7, bytes_max=400)) == []


def test_a_shard_is_loaded_from_a_cold_disk_by_another_thread() -> None:
    async def scene(stage: GroupCoordinatorHarness) -> None:
        stage.commit(5)
        await stage.follow()
        stage.show(leader=2)
        disk = stage.partition().log.disk
        disk.drop_caches()
        stage.replicas.cold_reads = ColdReads([SlowWorker(1.0)])
        stage.show(leader=1)
        assert await fetched(stage) == "waits"
        await asyncio.sleep(1.1)
        await stage.follow()
        assert (await fetched(stage), disk.cold_read_count) == (5, 0)

    run_scenario(scene)
