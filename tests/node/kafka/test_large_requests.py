"""Tests that requests with very many items are admitted in order, and do not block other clients."""

import asyncio
import struct
import sys
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from quorumlog.node.kafka import dispatch
from quorumlog.node.kafka.api import Api, Call
from quorumlog.node.kafka.dispatch import Dispatcher, EncodedResponse
from quorumlog.node.kafka.large_requests import SWITCH_INTERVAL_S, LargeRequests, ShortTurns, weight_of
from quorumlog.node.kafka.request_parts import PART_ITEMS, parts
from quorumlog.node.kafka.throttling import Throttling
from quorumlog.security.client import Client
from quorumlog.wire.codec import decode_response, encode_request
from quorumlog.wire.cursor import DecodeError
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.headers import RequestHeader, encode_request_header, read_response_header
from tests.fakes.virtual_time import InlineWorker, LoopClock, count_served, run, turns
from tests.node.asking import UNCHECKED

DELETE_RECORDS = 21
SERVICES: Any = SimpleNamespace(
    authorizer=UNCHECKED, throttling=Throttling(LoopClock()), large_requests=LargeRequests(InlineWorker(), LoopClock().now)
)


class ReservationHolder:
    """A task that reserves bytes of `LargeRequests`, and holds the reservation until `go` is called."""

    def __init__(self, large: LargeRequests, size: int) -> None:
        self.is_in = False
        self._done = asyncio.Event()
        self.task = asyncio.get_running_loop().create_task(self._visit(large, size))

    async def _visit(self, large: LargeRequests, size: int) -> None:
        async with large.reserve(size):
            self.is_in = True
            await self._done.wait()
        self.is_in = False

    async def go(self) -> None:
        self._done.set()
        await turns()


def test_wide_requests_wait_for_room_in_the_order_of_arrival() -> None:
    """Large requests are admitted in arrival order within a byte limit. A request above the limit runs alone."""

    async def main() -> None:
        large = LargeRequests(InlineWorker(), LoopClock().now, bytes_at_once_max=100)
        visitors = [ReservationHolder(large, size) for size in (60, 40, 500, 10)]
        await turns()
        assert [one.is_in for one in visitors] == [True, True, False, False]
        await visitors[0].go()
        assert [one.is_in for one in visitors] == [False, True, False, False]
        await visitors[1].go()
        assert [one.is_in for one in visitors] == [False, False, True, False]
        await visitors[2].go()
        assert [one.is_in for one in visitors] == [False, False, False, True]
        await visitors[3].go()

    run(main())


@pytest.mark.parametrize("turns_before", [0, 1, 2])
def test_a_cancelled_request_releases_its_reservation(turns_before: int) -> None:
    """A cancelled request releases its reservation, even if it is cancelled just as it is admitted."""

    async def main() -> None:
        large = LargeRequests(InlineWorker(), LoopClock().now, bytes_at_once_max=100)
        first, gone, last = (ReservationHolder(large, 100) for _ in range(3))
        await turns()
        first._done.set()
        for _ in range(turns_before):
            await asyncio.sleep(0)
        gone.task.cancel()
        await turns()
        assert last.is_in
        await last.go()
        after = ReservationHolder(large, 100)
        await turns()
        assert after.is_in
        await after.go()

    run(main())


def frame_of(topics: dict[str, int]) -> memoryview:
    body = {
        "topics": [
            {"name": name, "partitions": [{"partition_index": number} for number in range(count)]}
            for name, count in topics.items()
        ]
    }
    header = encode_request_header(RequestHeader(DELETE_RECORDS, 2, 7, "me"))
    return memoryview(header + encode_request(DELETE_RECORDS, 2, body))


def test_a_wide_request_is_handled_in_parts_between_which_others_are_served(monkeypatch: pytest.MonkeyPatch) -> None:
    """A request with thousands of partitions is handled in parts that let others run, and gets a single response."""
    sizes = []
    monkeypatch.setattr("quorumlog.node.kafka.large_requests.PARTS_MAX", 1)

    def handle(_services: Any, call: Call) -> Any:
        sizes.append(sum(len(topic.partitions) for topic in call.message.topics))
        answers = [
            {"name": one.name, "partitions": [{"partition_index": item.partition_index} for item in one.partitions]}
            for one in call.message.topics
        ]
        return {"topics": answers}

    async def main() -> None:
        api = Api(DELETE_RECORDS, range(3), handle, (), parts=parts("topics.partitions", "topics.partitions"))
        dispatcher = Dispatcher(SERVICES, {DELETE_RECORDS: api})
        answer = dispatcher.dispatch(frame_of({"a": 700, "b": 4_000, "c": 1}), client := Client("10.0.0.1"))
        assert client.is_pipelining_paused
        meanwhile = asyncio.get_running_loop().create_task(count_served())
        response = await answer
        meanwhile.cancel()
        assert isinstance(response, EncodedResponse)
        body = b"".join(response.parts)
        _, position = read_response_header(body, DELETE_RECORDS, 2)
        topics = decode_response(DELETE_RECORDS, 2, body, position).topics
        assert [(topic.name, len(topic.partitions)) for topic in topics] == [("a", 700), ("b", 4_000), ("c", 1)]
        assert sum(sizes) == 4_701
        assert max(sizes) < 2 * PART_ITEMS
        assert await meanwhile >= len(sizes) - 1

    run(main())


def test_a_request_with_too_many_items_gets_an_error_for_each(monkeypatch: pytest.MonkeyPatch) -> None:
    """A request with more than `ITEMS_MAX` items gets a normal response with INVALID_REQUEST for each item."""
    monkeypatch.setattr(dispatch, "ITEMS_MAX", 3_000)

    async def main() -> None:
        dispatcher = Dispatcher(SERVICES, {DELETE_RECORDS: Api(DELETE_RECORDS, range(3), lambda *_: None, ())})
        answer = dispatcher.dispatch(frame_of({"a": 4_000}), client := Client("10.0.0.1"))
        assert client.is_pipelining_paused
        body = b"".join((await answer).parts)
        _, position = read_response_header(body, DELETE_RECORDS, 2)
        (topic,) = decode_response(DELETE_RECORDS, 2, body, position).topics
        assert {one.error_code for one in topic.partitions} == {ErrorCode.invalid_request}
        assert len(topic.partitions) == 4_000

    run(main())


def test_a_claim_of_items_that_are_not_there_is_refused_at_once() -> None:
    """An array length that exceeds the frame's remaining bytes raises DecodeError before any allocation or wait."""
    dispatcher = Dispatcher(SERVICES, {DELETE_RECORDS: Api(DELETE_RECORDS, range(3), lambda *_: None, ())})
    header = encode_request_header(RequestHeader(DELETE_RECORDS, 0, 7, "me"))
    with pytest.raises(DecodeError, match="topics claims 2147483647 items, but only 100 bytes are left"):
        dispatcher.dispatch(memoryview(header + struct.pack(">i", 2**31 - 1) + bytes(100)), Client("10.0.0.1"))


def test_the_weight_of_a_response_is_estimated_from_its_first_items() -> None:
    """`weight_of` estimates a response from the first item of each array, and counts a plain item as one."""
    partition = {"partition_index": 1, "replicas": (1, 2, 3)}
    topics = [{"name": "a", "partitions": [partition] * 10}] * 100
    assert weight_of({"error_code": 0, "topics": topics, "brokers": []}) == 1 + 100 * (1 + 10 * (1 + 3))
    assert weight_of(None) == 1


def test_a_large_answer_is_encoded_beside_the_event_loop() -> None:
    """A large response is encoded by a worker, even if its request was small."""
    worker = CountingWorker()

    def handle(_services: Any, call: Call) -> Any:
        return {"topics": [{"name": f"t{number}"} for number in range(call.message.timeout_ms)]}

    async def main() -> None:
        services: Any = SimpleNamespace(
            authorizer=UNCHECKED, throttling=SERVICES.throttling, large_requests=LargeRequests(worker, LoopClock().now)
        )
        dispatcher = Dispatcher(services, {DELETE_RECORDS: Api(DELETE_RECORDS, range(3), handle, ())})
        for count, pieces in ((10, 0), (6_000, 1)):
            header = encode_request_header(RequestHeader(DELETE_RECORDS, 2, 7, "me"))
            body = encode_request(DELETE_RECORDS, 2, {"topics": [], "timeout_ms": count})
            answer = dispatcher.dispatch(memoryview(header + body), Client("10.0.0.1"))
            response = answer if isinstance(answer, EncodedResponse) else await answer
            encoded = b"".join(response.parts)
            _, position = read_response_header(encoded, DELETE_RECORDS, 2)
            assert len(decode_response(DELETE_RECORDS, 2, encoded, position).topics) == count
            assert worker.pieces == pieces

    run(main())


class CountingWorker(InlineWorker):
    pieces = 0

    async def run[T](self, work: Callable[[], T]) -> T:
        self.pieces += 1
        return await super().run(work)


def test_the_last_thread_restores_the_interval_of_switches() -> None:
    """With overlapping uses of `ShortTurns`, only the last exit restores Python's thread switch interval."""
    ordinary_s, turns = sys.getswitchinterval(), ShortTurns()
    with turns:
        with turns:
            pass
        assert sys.getswitchinterval() == pytest.approx(SWITCH_INTERVAL_S)
    assert sys.getswitchinterval() == ordinary_s
