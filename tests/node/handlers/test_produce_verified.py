"""Tests of transactional batches that wait for the coordinator's verification before they are appended."""

import asyncio
import inspect
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, cast
from uuid import UUID

import pytest

from quorumlog.host.ports import StorageError
from quorumlog.metadata.image import Image, PartitionState, Topic
from quorumlog.metadata.internal_topics import TRANSACTIONS_TOPIC
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.coordination.messages import encode_codes
from quorumlog.node.coordination.verifier import TransactionVerifier
from quorumlog.node.handlers.produce import handle_produce
from quorumlog.node.kafka.api import Call
from quorumlog.node.replication.waits import OffsetWaits
from quorumlog.node.tasks import Tasks
from quorumlog.partitions.checks.verification import VerificationGuard
from quorumlog.partitions.results import AppendResult
from quorumlog.security.client import Client
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.produce import ProducePartition, ProduceRequest, ProduceTopic
from quorumlog.wire.records.record import Record, build_batch
from tests.fakes.virtual_time import run, turns
from tests.node.asking import CONNECTED, UNCHECKED, leading, writes


class FakeVerifier:
    """A fake transaction verifier that confirms the transaction when the test calls `give`."""

    def __init__(self, on_fatal: Callable[[BaseException], None] | None = None) -> None:
        self.tasks = SimpleNamespace(on_fatal=on_fatal)
        self.verdict: asyncio.Future[ErrorCode] = asyncio.get_running_loop().create_future()

    def verify(self, *_: object, on_answer: Callable[[ErrorCode], None], **__: object) -> asyncio.Future[ErrorCode]:
        self._on_answer = on_answer
        return self.verdict

    def give(self) -> None:
        self._on_answer(ErrorCode.none)
        self.verdict.set_result(ErrorCode.none)


def test_a_disk_failure_after_verification_stops_the_node() -> None:
    """A storage error in the append after verification is fatal, even if the client has disconnected."""

    async def script() -> None:
        batch = build_batch([Record(value=b"x")], producer_id=7, producer_epoch=0, base_sequence=0, is_transactional=True)
        fatal: list[BaseException] = []
        fake_verifier = FakeVerifier(fatal.append)

        def fail(*_: object, **__: object) -> None:
            raise StorageError("no more disk")

        partition = leading(fail, transaction_to_verify=lambda header: VerificationGuard())
        services: Any = SimpleNamespace(
            authorizer=UNCHECKED,
            isolation=CONNECTED,
            verifier=fake_verifier,
            replicas=SimpleNamespace(get=lambda *_: partition),
            image=Image("c", topics={"t": None}),
            clock=SimpleNamespace(now=lambda: 0.0, wall_ms=lambda: 0),
            writes=writes(),
        )
        topic = ProduceTopic("t", UUID(int=0), (ProducePartition(0, memoryview(batch)),))
        answer = handle_produce(services, Call(9, ProduceRequest("writer", -1, 1000, (topic,)), "client", Client("10.0.0.1")))
        waiting = asyncio.ensure_future(answer)
        await turns()
        fake_verifier.give()
        waiting.cancel()
        await turns()
        assert [str(error) for error in fatal] == ["no more disk"]

    run(script())


def test_a_batch_whose_leader_goes_before_its_answer_is_not_acknowledged() -> None:
    """A verified batch gets NOT_LEADER_OR_FOLLOWER if leadership is lost between its append and the handler's wakeup."""

    async def script() -> None:
        batch = build_batch([Record(value=b"x")], producer_id=7, producer_epoch=0, base_sequence=0, is_transactional=True)
        waits, fake_verifier = OffsetWaits(), FakeVerifier()

        def append(*_: object, **__: object) -> Any:
            asyncio.get_running_loop().call_soon(
                waits.fail, TopicPartition("t", 0), ClusterError(ErrorCode.not_leader_or_follower, "led by another")
            )
            return AppendResult(5, 5, -1, log_start_offset=0, duplicate=False, buffers=[], size=80)

        partition = leading(
            append, transaction_to_verify=lambda header: VerificationGuard(), tp=TopicPartition("t", 0), high_watermark=0
        )
        services: Any = SimpleNamespace(
            authorizer=UNCHECKED,
            isolation=CONNECTED,
            verifier=fake_verifier,
            replicas=SimpleNamespace(get=lambda *_: partition, effects=SimpleNamespace(perform=lambda *_: None), committed=waits),
            image=Image("c", topics={"t": None}),
            clock=SimpleNamespace(now=lambda: 0.0, wall_ms=lambda: 0),
            writes=writes(),
        )
        topic = ProduceTopic("t", UUID(int=0), (ProducePartition(0, memoryview(batch)),))
        answer = handle_produce(services, Call(9, ProduceRequest("writer", -1, 1000, (topic,)), "client", Client("10.0.0.1")))
        waiting = asyncio.ensure_future(answer)
        fake_verifier.give()
        answered: Any = await waiting
        assert answered.topics[0].partitions[0].error_code == ErrorCode.not_leader_or_follower

    run(script())


@pytest.mark.parametrize(("version", "told"), [(11, ErrorCode.not_enough_replicas), (12, ErrorCode.concurrent_transactions)])
def test_a_batch_with_an_outdated_verification_gets_a_retriable_error(version: int, told: ErrorCode) -> None:
    """A batch whose verification is outdated, as after a leader change, gets an error that the client retries.

    Clients below Produce v12 treat CONCURRENT_TRANSACTIONS as fatal, so they get NOT_ENOUGH_REPLICAS.
    """

    async def script() -> None:
        batch = build_batch([Record(value=b"x")], producer_id=7, producer_epoch=0, base_sequence=0, is_transactional=True)
        fake_verifier = FakeVerifier()

        def append(*_: object, **__: object) -> Any:
            raise ClusterError(ErrorCode.concurrent_transactions, "came too late to count")

        partition = leading(append, transaction_to_verify=lambda header: VerificationGuard())
        services: Any = SimpleNamespace(
            authorizer=UNCHECKED,
            isolation=CONNECTED,
            verifier=fake_verifier,
            replicas=SimpleNamespace(get=lambda *_: partition),
            image=Image("c", topics={"t": None}),
            clock=SimpleNamespace(now=lambda: 0.0, wall_ms=lambda: 0),
            writes=writes(),
        )
        topic = ProduceTopic("t", UUID(int=0), (ProducePartition(0, memoryview(batch)),))
        call = Call(version, ProduceRequest("writer", -1, 1000, (topic,)), "client", Client("10.0.0.1"))
        answer: Any = handle_produce(services, call)
        fake_verifier.give()
        answered = await answer
        assert answered.topics[0].partitions[0].error_code == told

    run(script())


def test_no_batch_overtakes_those_that_wait_for_the_coordinator() -> None:
    """Batches are appended in order, even if one arrives together with the coordinator's verification.

    Otherwise a producer such as Flink gets batches refused on a busy machine.
    """

    async def script() -> None:
        appended: list[int] = []
        guard, answered = VerificationGuard(), asyncio.Event()

        async def answer(*_: object) -> bytes:
            await answered.wait()
            return encode_codes([ErrorCode.none])

        def append(batch, **_: object) -> AppendResult:
            appended.append(batch.header.base_sequence)
            return AppendResult(5, 5, -1, log_start_offset=0, duplicate=False, buffers=[], size=80)

        state = PartitionState(UUID(int=1), 0, (2,), (2,), (), 2, 0, 0)
        image = Image(
            "c",
            topics=PersistentMap(
                {name: Topic(name, UUID(int=1), PersistentMap({0: state})) for name in ("t", TRANSACTIONS_TOPIC)}
            ),
        )
        peers = SimpleNamespace(call=answer, serve_call=lambda *_: None)
        fatal: list[BaseException] = []
        partition = leading(
            append, transaction_to_verify=lambda header: None if appended else guard, tp=TopicPartition("t", 0), high_watermark=9
        )
        services: Any = SimpleNamespace(
            authorizer=UNCHECKED,
            isolation=CONNECTED,
            verifier=TransactionVerifier(
                1, cast(Any, None), cast(Any, SimpleNamespace(image=image)), cast(Any, peers), Tasks(fatal.append)
            ),
            replicas=SimpleNamespace(get=lambda *_: partition, effects=SimpleNamespace(perform=lambda *_: None)),
            image=image,
            clock=SimpleNamespace(now=lambda: 0.0, wall_ms=lambda: 0),
            writes=writes(),
        )
        answers: list[Any] = []
        for sequence in range(20):  # one in each turn of the loop; the answer comes in one of them
            batch = build_batch(
                [Record(value=b"x")], producer_id=7, producer_epoch=0, base_sequence=sequence, is_transactional=True
            )
            topic = ProduceTopic("t", UUID(int=0), (ProducePartition(0, memoryview(batch)),))
            answer_to = handle_produce(services, Call(9, ProduceRequest("x", -1, 1000, (topic,)), "client", Client("10.0.0.1")))
            if inspect.isawaitable(answer_to):
                answers.append(asyncio.ensure_future(answer_to))
            if sequence == 5:
                answered.set()
            await asyncio.sleep(0)
        await asyncio.gather(*answers)
        assert appended == list(range(20))
        assert fatal == []

    run(script())
