"""Tests of how partition leaders verify transactions with their coordinator (KIP-890)."""

import asyncio
from types import SimpleNamespace
from typing import Any, cast
from uuid import UUID

import pytest

from quorumlog.coordinators.transactions.state import ProducerIdAndEpoch
from quorumlog.host.ports import PeerGone
from quorumlog.metadata.image import Image, PartitionState, Topic
from quorumlog.metadata.internal_topics import TRANSACTIONS_TOPIC
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.node.coordination.messages import (
    MarkerOrder,
    MarkerTarget,
    VerificationRequest,
    decode_codes,
    decode_orders,
    decode_question,
    encode_codes,
    encode_orders,
    encode_question,
)
from quorumlog.node.coordination.verifier import TransactionVerifier, refusal
from quorumlog.node.tasks import Tasks
from quorumlog.partitions.checks.verification import VerificationGuard
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.markers import Marker
from tests.fakes.virtual_time import run, turns

TP, OTHER = TopicPartition("t", 0), TopicPartition("t", 1)
PRODUCER = ProducerIdAndEpoch(7, 3)
OK, BUSY = ErrorCode.none, ErrorCode.concurrent_transactions


class VerifierHarness:
    """A harness with a `TransactionVerifier` on node 1, and a fake coordinator that returns `answers` in order."""

    def __init__(self, *answers: Any) -> None:
        self.asked: list[VerificationRequest] = []
        self.answers = list(answers)
        self.gate = asyncio.Event()
        self.gate.set()
        state = PartitionState(UUID(int=1), 0, (2,), (2,), (), 2, 0, 0)
        image = Image(
            "c", topics=PersistentMap({TRANSACTIONS_TOPIC: Topic(TRANSACTIONS_TOPIC, UUID(int=1), PersistentMap({0: state}))})
        )
        peers = SimpleNamespace(call=self._call, serve_call=lambda *_: None)
        cluster = SimpleNamespace(image=image)
        self.fatal: list[BaseException] = []
        tasks = Tasks(self.fatal.append)
        self.verifier = TransactionVerifier(1, cast(Any, None), cast(Any, cluster), cast(Any, peers), tasks)

    async def _call(self, node_id: int, method: str, request: bytes, timeout_s: float) -> bytes:
        assert node_id == 2
        self.asked.append(decode_question(request))
        await self.gate.wait()
        answer = self.answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return encode_codes(answer)

    def ask(self, tp: TopicPartition, guard: VerificationGuard, *, is_adding: bool = False) -> asyncio.Future[ErrorCode]:
        return self.verifier.verify(tp, guard, "x", PRODUCER, is_adding=is_adding)


def test_verifications_with_the_same_guard_share_a_request() -> None:
    """Verifications of one loop iteration share a request, and a later one joins it only if it has the same guard."""

    async def story() -> None:
        stage, guard, later = (
            VerifierHarness([OK, ErrorCode.transaction_abortable], [OK]),
            VerificationGuard(),
            VerificationGuard(),
        )
        stage.gate.clear()
        order: list[str] = []
        verdicts = [stage.ask(TP, guard), stage.ask(OTHER, guard)]
        await turns()
        verdicts += [stage.ask(TP, guard), stage.ask(TP, later)]
        await turns()
        for name, verdict in zip("abcd", verdicts, strict=True):
            verdict.add_done_callback(lambda _, name=name: order.append(name))  # type: ignore[misc]
        stage.gate.set()
        assert [await verdict for verdict in verdicts] == [OK, ErrorCode.transaction_abortable, OK, OK]
        await turns()
        assert [question.partitions for question in stage.asked] == [(TP, OTHER), (TP,)]
        assert order.index("a") < order.index("c")

    run(story())


def test_adding_a_partition_waits_for_the_previous_transaction_to_end() -> None:
    """Adding a partition retries CONCURRENT_TRANSACTIONS a limited number of times. A plain verification does not."""
    busy, done = ClusterError(BUSY, "it is ending"), {"error_code": OK}

    async def told(outcomes: list[Any], *, is_adding: bool) -> tuple[list[ErrorCode], int]:
        """Serve one verification request, and return its error codes and the number of unused `outcomes`."""

        async def add_partitions(*_: object, **__: object) -> Any:
            return outcomes.pop(0)

        served: list[Any] = []
        peers = SimpleNamespace(serve_call=lambda _, handler: served.append(handler))
        coordinator = SimpleNamespace(add_partitions=add_partitions)
        TransactionVerifier(1, cast(Any, coordinator), cast(Any, None), cast(Any, peers), cast(Any, None))
        return decode_codes(await served[0](2, encode_question(VerificationRequest("x", PRODUCER, is_adding, (TP,)))), 1), len(
            outcomes
        )

    async def story() -> None:
        assert await told([busy, busy, done], is_adding=True) == ([OK], 0)
        assert await told([busy, done], is_adding=False) == ([BUSY], 1)
        codes, left = await told([busy] * 100, is_adding=True)
        assert codes == [BUSY]
        assert left > 0

    run(story())


def test_a_coordinator_that_cannot_be_asked_is_tried_again_later() -> None:
    async def story() -> None:
        stage = VerifierHarness(PeerGone("gone"), [OK])
        guard = VerificationGuard()
        assert await stage.ask(TP, guard) is ErrorCode.network_exception
        assert await stage.ask(TP, guard) is OK
        assert stage.fatal == []

    run(story())


@pytest.mark.parametrize(
    ("code", "version", "told"),
    [
        (ErrorCode.none, 10, None),
        (ErrorCode.transaction_abortable, 10, ErrorCode.invalid_txn_state),
        (ErrorCode.transaction_abortable, 11, ErrorCode.transaction_abortable),
        (ErrorCode.producer_fenced, 12, ErrorCode.invalid_producer_epoch),
        (BUSY, 11, ErrorCode.not_enough_replicas),
        (BUSY, 12, BUSY),
        (ErrorCode.not_coordinator, 12, ErrorCode.not_enough_replicas),
        (ErrorCode.invalid_producer_id_mapping, 12, ErrorCode.invalid_producer_id_mapping),
    ],
)
def test_verification_errors_depend_on_the_produce_version(code: ErrorCode, version: int, told: ErrorCode | None) -> None:
    """A failed verification maps to an error code that the client's Produce version supports, as in Kafka."""
    error = refusal(code, TP, knows_abortable=version >= 11, knows_concurrent=version >= 12)
    assert (None if error is None else error.code) is told


def test_messages_read_as_written_and_garbage_is_refused() -> None:
    question = VerificationRequest("x", PRODUCER, True, (TP, OTHER))
    assert decode_question(encode_question(question)) == question
    orders = [
        MarkerOrder(
            PRODUCER, Marker(is_commit, 4), not is_commit, 99, (MarkerTarget(UUID(int=5), 2, 6), MarkerTarget(UUID(int=5), 3, 7))
        )
        for is_commit in (True, False)
    ]
    assert decode_orders(encode_orders(orders)) == orders
    assert decode_codes(encode_codes([OK, BUSY]), 2) == [OK, BUSY]
    for garbage in (encode_question(question)[:-1], encode_question(question) + b"x"):
        with pytest.raises(PeerGone):
            decode_question(garbage)
    with pytest.raises(PeerGone):
        decode_orders(encode_orders(orders)[:-1])
    with pytest.raises(PeerGone):
        decode_codes(encode_codes([OK]), 2)
