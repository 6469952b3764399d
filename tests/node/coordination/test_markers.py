"""Tests of how a coordinator sends transaction markers, and how partition leaders write and acknowledge them."""

import asyncio
from types import SimpleNamespace
from typing import Any, cast
from uuid import UUID

import pytest

from quorumlog.coordinators.transactions.state import ProducerIdAndEpoch
from quorumlog.host.ports import PeerGone
from quorumlog.node.coordination.markers import CALLS_MAX, COMMIT_TIMEOUT_S, TARGETS_MAX, MarkerSender, MarkerWriter
from quorumlog.node.coordination.messages import MarkerOrder, MarkerTarget, decode_orders, encode_codes
from quorumlog.node.leading.leading import Leading
from quorumlog.node.replication.node_health.disk_space import DiskSpace
from quorumlog.node.replication.waits import OffsetWaits
from quorumlog.node.tasks import Tasks
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.markers import Marker
from tests.fakes.virtual_time import LoopClock, run, turns

TOPIC, GONE, ELSEWHERE = UUID(int=1), UUID(int=2), UUID(int=3)
OK = ErrorCode.none


def order_of(producer_id: int, *places: tuple[UUID, int]) -> MarkerOrder:
    targets = tuple(MarkerTarget(topic_id, partition, 4) for topic_id, partition in places)
    return MarkerOrder(ProducerIdAndEpoch(producer_id, 0), Marker(True, 9), is_strict=True, decision=11, targets=targets)


# --- the side of the coordinator


class MarkerSenderHarness:
    """A harness with a `MarkerSender` on node 1, and a fake node 2 that responds once `gate` is set."""

    def __init__(self) -> None:
        self.calls: list[list[MarkerOrder]] = []
        self.gate = asyncio.Event()
        self.answer: bytes | Exception | None = None  # None: every marker was written
        self.fatal: list[BaseException] = []
        peers = SimpleNamespace(call=self._call, serve_call=lambda *_: None)
        writer = SimpleNamespace(write=self._write, on_call=None)
        self.sender = MarkerSender(1, cast(MarkerWriter, writer), cast(Any, peers), Tasks(self.fatal.append))

    async def _call(self, node_id: int, _method: str, request: bytes, _timeout_s: float) -> bytes:
        assert node_id == 2
        orders = decode_orders(request)
        self.calls.append(orders)
        await self.gate.wait()
        if isinstance(self.answer, Exception):
            raise self.answer
        return encode_codes([0 for order in orders for _ in order.targets]) if self.answer is None else self.answer

    async def _write(self, orders: list[MarkerOrder]) -> list[ErrorCode]:
        return [ErrorCode.unknown_topic_or_partition for order in orders for _ in order.targets]

    def send(self, producer_id: int, count: int = 1, *, node_id: int = 2) -> asyncio.Task[list[ErrorCode]]:
        order = order_of(producer_id, *((TOPIC, index) for index in range(count)))
        return asyncio.create_task(self.sender.send(node_id, order))


def test_no_marker_waits_until_those_of_others_are_committed() -> None:
    """Markers of one event loop iteration share a call, and later markers start a new call without waiting."""

    async def script() -> None:
        desk = MarkerSenderHarness()
        sent = [desk.send(1, 2), desk.send(2)]
        await turns()
        sent += [desk.send(3)]
        await turns()
        assert [[order.producer.producer_id for order in orders] for orders in desk.calls] == [[1, 2], [3]]
        desk.gate.set()
        assert [len(await one) for one in sent] == [2, 1, 1]
        assert not desk.fatal

    run(script())


def test_queued_markers_are_sent_in_batches() -> None:
    """At the limit of concurrent calls, markers queue up, and are then sent in batches of bounded size."""

    async def script() -> None:
        desk = MarkerSenderHarness()
        sent = []
        for number in range(CALLS_MAX):
            sent += [desk.send(number)]
            await turns()
        sent += [desk.send(102), desk.send(103), desk.send(104, TARGETS_MAX)]
        await turns()
        assert len(desk.calls) == CALLS_MAX
        desk.gate.set()
        answers = [await one for one in sent]
        assert [len(codes) for codes in answers[CALLS_MAX:]] == [1, 1, TARGETS_MAX]
        assert [[order.producer.producer_id for order in orders] for orders in desk.calls[CALLS_MAX:]] == [[102, 103], [104]]
        assert not desk.fatal

    run(script())


BAD_ANSWERS = [PeerGone("away"), b"", b"\x00", encode_codes([0, 0, 0]), encode_codes([12_345] * 2)]


@pytest.mark.parametrize("answer", BAD_ANSWERS, ids=repr)
def test_a_failed_call_raises_peer_gone_in_all_its_senders(answer: bytes | Exception) -> None:
    """If the leader is unreachable or responds with garbage, all senders get PeerGone, and can send again."""

    async def script() -> None:
        desk = MarkerSenderHarness()
        desk.gate.set()
        desk.answer = answer
        for outcome in await asyncio.gather(desk.send(1), desk.send(2, 1), return_exceptions=True):
            assert isinstance(outcome, PeerGone)
        desk.answer = None
        assert await desk.send(3) == [OK]
        assert not desk.fatal

    run(script())


def test_a_cancelled_sender_does_not_affect_the_other_senders() -> None:
    async def script() -> None:
        desk = MarkerSenderHarness()
        doomed, other = desk.send(1), desk.send(2)
        await turns()
        doomed.cancel()
        await turns()
        desk.gate.set()
        assert await other == [OK]
        assert not desk.fatal

    run(script())


def test_our_own_partitions_need_no_call() -> None:
    async def script() -> None:
        desk = MarkerSenderHarness()
        assert await desk.send(1, node_id=1) == [ErrorCode.unknown_topic_or_partition]
        assert desk.calls == []

    run(script())


# --- the side of the leaders


class FakePartition:
    def __init__(self, tp: TopicPartition, refusal: ErrorCode | None) -> None:
        self.tp = tp
        self.high_watermark = self.log_end_offset = 5
        self.markers: list[tuple[int, int]] = []
        self._refusal = refusal
        self.appender = self

    def append_marker(self, _marker: Marker, *, producer_id: int, decision: int, **_: Any) -> Any:
        if self._refusal is not None:
            raise ClusterError(self._refusal, "no")
        if (producer_id, decision) in self.markers:
            return None
        self.markers.append((producer_id, decision))
        self.log_end_offset += 1
        return SimpleNamespace(base_offset=self.log_end_offset - 1, size=1)


class MarkerWriterHarness:
    """A harness with a `MarkerWriter` on a node that leads one fake data partition and one fake offsets partition."""

    def __init__(self, refusal: ErrorCode | None = None) -> None:
        self.partition = FakePartition(TopicPartition("t", 0), refusal)
        self.offsets = FakePartition(TopicPartition("__consumer_offsets", 0), None)
        self.committed = OffsetWaits()
        self.appended: list[TopicPartition] = []
        self.ended: list[tuple[int, bool]] = []
        replicas = SimpleNamespace(
            by_id={(TOPIC, 0): self.partition, (TOPIC, 1): self.offsets},
            committed=self.committed,
            effects=SimpleNamespace(
                perform=lambda partition, batches: self.appended.extend(partition.tp for _ in batches), subscribe=lambda _: None
            ),
            cold_reads=None,
        )
        cluster = SimpleNamespace(image=SimpleNamespace(topic_names={TOPIC: "t", ELSEWHERE: "elsewhere"}))
        groups = SimpleNamespace(end_transaction=self._end)
        self.writer = MarkerWriter(Leading(replicas, cluster, LoopClock(), Tasks(print), DiskSpace(), hand_over=print), groups)

    def _end(self, partition: Any, append: Any, producer_id: int, *, is_commit: bool) -> None:
        append(partition)
        self.ended.append((producer_id, is_commit))

    def commit(self) -> None:
        self.partition.high_watermark = self.partition.log_end_offset
        self.committed.release(self.partition.tp, self.partition.high_watermark)

    def write(self, *places: tuple[UUID, int]) -> asyncio.Task[list[ErrorCode]]:
        return asyncio.create_task(self.writer.write([order_of(7, *places)]))


def test_a_marker_is_answered_when_it_is_committed() -> None:
    async def script() -> None:
        leader = MarkerWriterHarness()
        answer = leader.write((TOPIC, 0))
        await turns()
        assert (leader.partition.markers, leader.appended) == ([(7, 11)], [leader.partition.tp])
        assert not answer.done()
        leader.commit()
        assert await answer == [OK]
        assert await leader.write((TOPIC, 0)) == [OK], "asked for again: it is there"
        assert leader.partition.markers == [(7, 11)]

    run(script())


def test_a_marker_that_is_not_committed_in_time_is_to_be_sent_again() -> None:
    async def script() -> None:
        leader = MarkerWriterHarness()
        started = asyncio.get_running_loop().time()
        assert await leader.write((TOPIC, 0)) == [ErrorCode.request_timed_out]
        assert asyncio.get_running_loop().time() - started == COMMIT_TIMEOUT_S
        leader.commit()  # nobody waits any more

    run(script())


def test_each_partition_has_its_own_answer() -> None:
    """A marker write returns a separate error code for each unknown, moved or refusing partition."""

    async def script() -> None:
        leader = MarkerWriterHarness()
        answer = leader.write((GONE, 0), (TOPIC, 0), (ELSEWHERE, 0))
        await turns()
        leader.committed.fail(leader.partition.tp, ClusterError(ErrorCode.not_leader_or_follower, "moved"))
        moved = ErrorCode.not_leader_or_follower
        assert await answer == [ErrorCode.unknown_topic_or_partition, moved, moved]
        refusing = MarkerWriterHarness(ErrorCode.transaction_coordinator_fenced)
        assert await refusing.write((TOPIC, 0)) == [ErrorCode.transaction_coordinator_fenced]
        assert refusing.appended == []

    run(script())


def test_a_marker_in_the_offsets_topic_notifies_the_group_coordinator() -> None:
    """A marker in `__consumer_offsets` notifies the group coordinator, which applies the transaction's offsets."""

    async def script() -> None:
        leader = MarkerWriterHarness()
        answer = leader.write((TOPIC, 1))
        await turns()
        assert (leader.ended, leader.offsets.markers) == ([(7, True)], [(7, 11)])
        answer.cancel()

    run(script())
