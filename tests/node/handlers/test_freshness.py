"""Tests that a leader needs a recently confirmed session to acknowledge early, or to report a truncated log.

The scenario is a leader that is paused (SIGSTOP), replaced, and then resumed. tests/cluster/test_pause.py runs it with real
processes.
"""

import asyncio
from types import SimpleNamespace
from typing import Any
from uuid import UUID

import pytest

from quorumlog.metadata.controller import ControllerConfig
from quorumlog.metadata.image import Broker, Endpoint, Image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.metadata.requests import BrokerHeartbeat, BrokerHeartbeatReply, RegisterBroker, RegisterBrokerReply, Request
from quorumlog.node.config import NodeConfig
from quorumlog.node.controller.active_controller import ActiveController
from quorumlog.node.controller.answers import CommittedReply
from quorumlog.node.controller.broker_session import BrokerSession, registration_of
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.node.handlers.fetch import handle_fetch
from quorumlog.node.handlers.offset_for_leader_epoch import handle_offset_for_leader_epoch
from quorumlog.node.handlers.shared import produce_answer
from quorumlog.node.handlers.shared.produce_answer import LEADER, ProducedBatch
from quorumlog.node.kafka.api import Call
from quorumlog.node.kafka.memory.responses import ResponseMemory
from quorumlog.node.measures.traffic import TrafficCounters
from quorumlog.node.replication.waits import OffsetWaits
from quorumlog.node.tasks import Tasks
from quorumlog.raft.ports import ReadDone
from quorumlog.security.client import Client
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.fetch import FetchPartition, FetchRequest, FetchTopic
from quorumlog.wire.ids import NO_TOPIC_ID, TopicPartition
from quorumlog.wire.levels import SUPPORTED
from quorumlog.wire.produce import ProducedPartition
from tests.fakes.clock import SimClock
from tests.node.asking import UNCHECKED
from tests.partitions.appending import inspect_and_append
from tests.partitions.stage import TP, Host, batch_of

PLACE = Endpoint("localhost", 9092)
CONFIG = NodeConfig(node_id=1, cluster_id="c", data_dir="d", voters="1@h:1")
TIMEOUT_S = 2.0


def image_with_broker(index: int = 5) -> Image:
    broker = Broker(1, 7, UUID(int=1), UUID(int=2), PLACE, PLACE, None, fenced=False, in_shutdown=False)
    return Image("c", index=index, level=SUPPORTED.least, brokers=PersistentMap({1: broker}))


async def turns(count: int = 20) -> None:
    """Yield to the event loop `count` times, so that ready tasks can run."""
    for _ in range(count):
        await asyncio.sleep(0)


class FakeQuorum:
    """A fake Raft quorum that holds each read barrier until the test completes it."""

    def __init__(self) -> None:
        self.barriers: list[ReadDone] = []

    def read_barrier(self, done: ReadDone, *, is_urgent: bool) -> None:
        self.barriers.append(done)


def active_controller(quorum: FakeQuorum) -> ActiveController:
    cluster = ClusterView("c")
    cluster.publish(image_with_broker(), None)
    config = ControllerConfig(session_timeout_s=TIMEOUT_S, leader_rebalance_interval_s=0, broker_defaults={})
    made = ActiveController(cluster, quorum, SimClock(), config, new_uuid=lambda: UUID(int=3))  # type: ignore[arg-type]
    made.activate(1)
    return made


HEARTBEAT = BrokerHeartbeat(node_id=1, broker_epoch=7, caught_up=True, want_shutdown=False)


def test_a_controller_confirms_no_session_before_the_quorum_confirms_the_controller() -> None:
    """The controller replies to a heartbeat only after a read barrier, since no commit proves that it still leads."""

    async def run() -> None:
        quorum = FakeQuorum()
        controller = active_controller(quorum)
        answer = asyncio.create_task(controller.submit(HEARTBEAT))
        await turns()
        assert not answer.done()
        quorum.barriers.pop()(True)
        assert (await answer).reply == BrokerHeartbeatReply(fenced=False, may_shut_down=False)
        controller.deactivate()

    asyncio.run(run())


def test_a_deposed_controller_refuses_heartbeats() -> None:
    """A controller whose read barrier fails refuses the heartbeat with NOT_CONTROLLER."""

    async def run() -> None:
        quorum = FakeQuorum()
        controller = active_controller(quorum)
        answer = asyncio.create_task(controller.submit(HEARTBEAT))
        await turns()
        quorum.barriers.pop()(False)
        with pytest.raises(ClusterError) as refused:
            await answer
        assert refused.value.code is ErrorCode.not_controller
        controller.deactivate()

    asyncio.run(run())


class FakeControllerClient:
    """A fake client of a local controller that accepts registrations, and gives a fixed reply to other requests."""

    def __init__(self, answer: CommittedReply) -> None:
        self.answer = answer

    def target(self) -> int:
        return 1

    def on_wrong_target(self, target: int, hint: int = -1) -> None:
        """Ignore the redirect, because there is only one controller."""

    async def submit_local(self, request: Request) -> CommittedReply:
        return CommittedReply(RegisterBrokerReply(7), 5) if isinstance(request, RegisterBroker) else self.answer


def test_a_session_is_confirmed_only_once_the_image_shows_what_the_controller_knew() -> None:
    """A session becomes fresh only when the broker's image reaches the index of the heartbeat reply.

    A broker that was fenced meanwhile may have lost its leaderships, and must know that before it acknowledges early.
    """

    async def run() -> None:
        cluster = ClusterView("c")
        cluster.publish(image_with_broker(index=5), None)
        registration = registration_of(CONFIG, incarnation_id=UUID(int=1), storage_id=UUID(int=2))
        client: Any = FakeControllerClient(CommittedReply(BrokerHeartbeatReply(fenced=False, may_shut_down=False), index=9))
        peers: Any = None
        tasks = Tasks(lambda error: None)
        session = BrokerSession(
            registration, cluster, peers, client, SimClock(), tasks,
            heartbeat_interval_s=0.001, session_timeout_s=TIMEOUT_S, on_in_service=lambda: None,
        )  # fmt: skip
        session.start()
        await turns()
        assert not session.is_fresh
        cluster.publish(image_with_broker(index=9), None)
        await turns()
        assert session.is_fresh
        await session.close()

    asyncio.run(run())


def test_acks_1_is_refused_if_the_session_expires_during_the_sync() -> None:
    """An early acknowledgment is refused if the session expired during its fsync, since a new leader may truncate the record."""

    async def run() -> None:
        waits, tp = OffsetWaits(), TopicPartition("orders", 0)
        session = SimpleNamespace(is_fresh=True)
        services: Any = SimpleNamespace(
            authorizer=UNCHECKED, session=session, config=SimpleNamespace(node_id=1), image=image_with_broker()
        )
        produced = ProducedPartition(0, base_offset=3)
        pending = produce_answer.PendingProduceResponse(services, Client("10.0.0.1", "PLAINTEXT"), acks=LEADER, timeout_ms=1_000)
        stored = waits.wait_for(tp, 4)
        pending.outcomes.append(ProducedBatch(tp, ("orders", NO_TOPIC_ID), False, None, produced, stored=stored, is_early=True))
        answer = asyncio.ensure_future(pending.respond())
        await turns()
        session.is_fresh = False
        waits.release(tp, 4)
        response = await answer
        assert response.topics[0].partitions[0].error_code == ErrorCode.not_leader_or_follower

    asyncio.run(run())


def services_of_leader(*, is_fresh: bool) -> Any:
    """Return stub services of a node that leads, in epoch 4, a partition with the offsets 0 to 2."""
    host = Host()
    partition = host.leader(leader_epoch=4)
    inspect_and_append(partition, batch_of([b"a", b"b", b"c"]), acks=-1, now=0.0, wall_ms=1000)
    host.flush(partition)
    return SimpleNamespace(
        authorizer=UNCHECKED,
        session=SimpleNamespace(is_fresh=is_fresh),
        replicas=SimpleNamespace(
            partitions={TP: partition},
            get=lambda _tp, _image: partition,
            effects=SimpleNamespace(perform=lambda _partition: None),
        ),
        fetch_sessions=SimpleNamespace(close=lambda _session_id: None),
        image=Image("c"),
        config=SimpleNamespace(node_id=1, fetch_bytes_max=1000),
        responses=ResponseMemory(1 << 20),
        writes=SimpleNamespace(traffic=TrafficCounters()),
        throttling=SimpleNamespace(fetch_bytes_max=lambda _call, most: most),
    )


def fetched(services: Any, offset: int, *, last_fetched_epoch: int) -> Any:
    wanted = FetchPartition(TP.partition, offset, 1000, current_leader_epoch=4, last_fetched_epoch=last_fetched_epoch)
    request = FetchRequest(
        replica_id=-1, replica_epoch=-1, max_wait_ms=0, min_bytes=1, max_bytes=1000, isolation_level=0,
        session_id=0, session_epoch=-1, topics=(FetchTopic(TP.topic, NO_TOPIC_ID, (wanted,)),), forgotten_topics=(),
        rack_id="", cluster_id=None,
    )  # fmt: skip
    response: Any = handle_fetch(services, Call(12, request, None, Client("10.0.0.1")))
    return response.topics[0].partitions[0]


def epoch_end(services: Any, epoch: int) -> tuple[int, int]:
    wanted = SimpleNamespace(partition=TP.partition, leader_epoch=epoch, current_leader_epoch=4)
    message = SimpleNamespace(topics=[SimpleNamespace(topic=TP.topic, partitions=[wanted])])
    answer: Any = handle_offset_for_leader_epoch(services, Call(4, message, None, Client("10.0.0.1")))
    found = answer["topics"][0]["partitions"][0]
    return found["error_code"], found["end_offset"]


def test_a_leader_that_was_cut_off_does_not_send_readers_back_to_the_beginning() -> None:
    """A leader with a stale session returns NOT_LEADER_OR_FOLLOWER for offsets or epochs beyond its log.

    The consumer may have read those records from a newer leader.
    """
    cut_off = services_of_leader(is_fresh=False)
    moved = ErrorCode.not_leader_or_follower
    assert fetched(cut_off, 5, last_fetched_epoch=-1).error_code == moved  # otherwise OFFSET_OUT_OF_RANGE
    assert fetched(cut_off, 3, last_fetched_epoch=5).error_code == moved  # otherwise a diverging epoch
    assert epoch_end(cut_off, 5) == (moved, -1)  # otherwise an undefined one
    assert fetched(cut_off, 1, last_fetched_epoch=4).records, "what is committed can be read"
    assert epoch_end(cut_off, 4) == (ErrorCode.none, 3)


def test_a_leader_with_a_fresh_session_reports_truncation() -> None:
    """A leader with a fresh session reports out-of-range offsets and diverging epochs to consumers.

    Consumers need this after an unclean election, or after the topic was recreated.
    """
    fresh = services_of_leader(is_fresh=True)
    assert fetched(fresh, 5, last_fetched_epoch=-1).error_code == ErrorCode.offset_out_of_range
    assert fetched(fresh, 3, last_fetched_epoch=5).diverging_epoch.end_offset == 3
    assert epoch_end(fresh, 5) == (ErrorCode.none, -1)
