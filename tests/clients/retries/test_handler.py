"""Tests of the public API of `retries.Handler`: plain and coroutine functions, argument checks, and stopping."""

import asyncio
import datetime
from collections.abc import Mapping
from typing import Any

import pytest

from quorumlog.clients import retries
from quorumlog.clients.retries import handler
from quorumlog.clients.retries.handler import Delay, seconds
from quorumlog.clients.retries.worker import RetryWorker
from tests.clients.retries.world import GROUP, SOURCE, Member, RetrySimulation


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> RetrySimulation:
    """A simulated single-partition cluster, to which every `retries.Handler` in the test connects."""
    world = RetrySimulation(partitions=1)

    class Connected(Member):
        def start(self, worker: RetryWorker) -> None:
            worker.on_assigned([(SOURCE, 0)])

        def close(self) -> None:
            pass

    monkeypatch.setattr(handler, "KafkaCluster", lambda *_arguments, **_options: Connected(world))
    return world


def test_a_handler_runs_until_it_is_stopped(world: RetrySimulation) -> None:
    """A stopped handler commits the offset after its last handled record, with no crash marker in the metadata."""
    billing = retries.Handler(GROUP)

    @billing.on(SOURCE)
    def charge(record: retries.Record) -> None:
        if record.offset == 1:
            billing.stop()

    for _ in range(3):
        world.produce(b"a")
    billing.run({})
    [position] = [position for spot, position in world.positions.items() if spot.level == 0]
    assert position == (2, "")


def test_coroutine_functions_run_in_the_event_loop_of_the_service(world: RetrySimulation) -> None:
    """`serve` runs a coroutine function in the caller's event loop, and finishes the current record if cancelled."""
    billing, handled = retries.Handler(GROUP), list[int]()
    world.produce(b"a")
    world.produce(b"a")

    async def service() -> None:
        is_busy = asyncio.Event()

        @billing.on(SOURCE)
        async def charge(record: retries.Record) -> None:
            is_busy.set()
            await asyncio.sleep(0.01)
            handled.append(record.offset)

        task = asyncio.create_task(billing.serve({}))
        await is_busy.wait()
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    asyncio.run(service())
    assert handled == [0]


def test_a_misconfigured_handler_is_refused_before_any_record(world: RetrySimulation) -> None:
    """A handler fails before reading if it has no function, an invalid group name, or a coroutine function under `run`."""
    billing = retries.Handler(GROUP)
    with pytest.raises(retries.RetriesError, match="no function"):
        billing.run({})

    @billing.on(SOURCE)
    async def charge(record: retries.Record) -> None:
        raise AssertionError

    with pytest.raises(retries.RetriesError, match="await"):
        billing.run({})
    with pytest.raises(retries.RetriesError, match="is not a valid topic name"):
        retries.Handler("billing service").on("orders")(print)


@pytest.mark.parametrize(
    "arguments", [{"group": ""}, {"delays": ["soon"]}, {"delays": [1] * 21}, {"crashes_max": -1}, {"waiting_max": 0}]
)
def test_wrong_arguments_are_refused(arguments: Mapping[str, Any]) -> None:
    with pytest.raises(ValueError, match=r"."):
        retries.Handler(**{"group": GROUP, **arguments})


@pytest.mark.parametrize(("delay", "expected"), [("500ms", 0.5), ("1.5m", 90), (3, 3), (datetime.timedelta(hours=1), 3600)])
def test_delays_are_texts_numbers_or_timedeltas(delay: Delay, expected: float) -> None:
    assert seconds(delay) == expected


@pytest.mark.parametrize("delay", ["10", "ten seconds", "-1s", -1, float("nan"), float("inf")])
def test_other_delays_are_refused(delay: Delay) -> None:
    with pytest.raises(ValueError, match="delay"):
        seconds(delay)


def test_a_record_that_cannot_be_read_or_sent_is_the_fault_of_its_handler() -> None:
    record = retries.Record(SOURCE, 0, 0, None, b"{", (), 0)
    with pytest.raises(retries.GiveUp, match="not JSON"):
        record.json()
    with pytest.raises(TypeError, match="not dict"):
        record.send("invoices", {"total": 1})  # type: ignore[arg-type]


def test_a_stop_before_the_start_is_not_lost(world: RetrySimulation) -> None:
    """A `stop` before `run`, as from an early SIGTERM, ends that run immediately, and the next `run` works normally."""
    billing, handled = retries.Handler(GROUP), list[int]()
    world.produce(b"a")

    @billing.on(SOURCE)
    def charge(record: retries.Record) -> None:
        handled.append(record.offset)
        billing.stop()

    billing.stop()
    billing.run({})
    assert handled == []
    billing.run({})
    assert handled == [0]


def test_a_second_function_does_not_replace_the_first() -> None:
    billing = retries.Handler(GROUP)
    billing.on(SOURCE)(print)
    with pytest.raises(retries.RetriesError, match="has a function already"):
        billing.on(SOURCE)(print)


def test_headers_can_be_a_mapping() -> None:
    """`Record.send` accepts headers as a mapping, like confluent-kafka, and does not unpack the name "id" as a pair."""
    record = retries.Record(SOURCE, 0, 0, None, None, (), 0)
    record.send("invoices", "", headers={"id": "7"})
    assert record.outputs[0].headers == (("id", b"7"),)
