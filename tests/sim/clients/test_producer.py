"""Tests of how the simulated producer handles errors, timeouts and leader changes."""

import asyncio
from collections.abc import Sequence
from typing import Any

import pytest

from quorumlog.checker.history import Operation, Outcome, Send
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.records.record import Compression, iterate_records
from tests.sim.invariants.sight import Violation

from .broker import NOBODY, ClientsHarness, FakePartition, run
from .processes import Slots
from .producer import IN_FLIGHT_MAX, LEADER, Producer

DELIVERY_TIMEOUT_S = 5.0


def make(scene: ClientsHarness, **settings: Any) -> Producer:
    settings = {"delivery_timeout_s": DELIVERY_TIMEOUT_S} | settings
    return Producer(scene.client(), Slots(scene.processes), scene.history.append, **settings)


def stored(partition: FakePartition) -> list[str]:
    return [
        (record.value or b"").decode()
        for header, data in partition.batches
        for record in iterate_records(data, header, decompressed_bytes_max=1 << 20)
    ]


def values(numbers: Sequence[int]) -> list[str]:
    return [f"v{number}" for number in numbers]


def outcomes(history: list[Operation]) -> dict[str, Outcome]:
    return {step.value: operation.outcome for operation in history for step in operation.steps if isinstance(step, Send)}


@pytest.mark.parametrize("compression", [Compression.NONE, Compression.ZSTD])
def test_sends_are_stored_in_order_and_written_down_with_their_offsets(compression: Compression) -> None:
    """The producer pipelines at most five batches, stores them in order, and records each with its offsets."""

    async def main(scene: ClientsHarness) -> None:
        (partition,) = scene.cluster.create("t").partitions
        producer = make(scene, compression=compression)
        for number in range(20):
            producer.send("t", 0, (f"v{number}", f"w{number}"), payload_bytes=10)
        assert producer.pending() == "client waits for 'v0' to t-0, sent at 0.000 s"
        await producer.flush()
        assert producer.pending() is None
        await producer.close()
        assert stored(partition) == [f"{letter}{number}" for number in range(20) for letter in "vw"]
        sends = {operation.steps for operation in scene.history}
        assert sends == {(Send("t-0", f"v{n}", 2 * n), Send("t-0", f"w{n}", 2 * n + 1)) for n in range(20)}
        assert {operation.outcome for operation in scene.history} == {Outcome.OK}
        assert 1 < scene.cluster.produced_at_once_max <= IN_FLIGHT_MAX
        assert len({operation.process for operation in scene.history}) == 20

    run(main)


def test_a_process_id_is_not_reused_after_an_unknown_outcome() -> None:
    """Sequential sends reuse one history process id, until a send ends with an unknown outcome."""

    async def main(scene: ClientsHarness) -> None:
        scene.cluster.create("t")
        producer = make(scene, is_idempotent=False)
        for number in range(4):
            if number == 2:
                scene.cluster.produce_errors = [(ErrorCode.request_timed_out, True)]
            producer.send("t", 0, (f"v{number}",))
            await producer.flush()
        await producer.close()
        assert [operation.process for operation in scene.history] == [0, 0, 0, 1]

    run(main)


def test_what_was_stored_without_an_answer_is_not_stored_twice() -> None:
    """A batch that was stored despite a timeout is not duplicated by its retry, which gets the original offset."""

    async def main(scene: ClientsHarness) -> None:
        (partition,) = scene.cluster.create("t").partitions
        scene.cluster.produce_errors = [(ErrorCode.request_timed_out, True)] * 3
        producer = make(scene)
        for number in range(3):
            producer.send("t", 0, (f"v{number}",))
        await producer.flush()
        await producer.close()
        assert stored(partition) == values(range(3))
        assert [operation.steps for operation in scene.history] == [(Send("t-0", f"v{n}", n),) for n in range(3)]

    run(main)


def test_order_is_kept_when_the_first_of_several_is_refused() -> None:
    """If the first pipelined batch is refused, the producer resends all batches in order with a new epoch.

    The fake broker reports the later batches as out of order, as Kafka does.
    """

    async def main(scene: ClientsHarness) -> None:
        (partition,) = scene.cluster.create("t").partitions
        producer = make(scene)
        producer.send("t", 0, ("v0",))
        await producer.flush()
        scene.cluster.produce_errors = [(ErrorCode.not_enough_replicas, False)]
        for number in range(1, 8):
            producer.send("t", 0, (f"v{number}",))
        await producer.flush()
        await producer.close()
        assert stored(partition) == values(range(8))
        assert scene.cluster.producer_ids == 1
        assert [header.producer_epoch for header, _ in partition.batches] == [0] + [1] * 7

    run(main)


@pytest.mark.parametrize("seed", range(4))
def test_a_dead_leader_is_replaced_without_loss_or_repeat(seed: int) -> None:
    """When the leader dies, the producer resends its in-flight batches to the new leader, in order and only once."""

    async def main(scene: ClientsHarness) -> None:
        (partition,) = scene.cluster.create("t").partitions
        producer = make(scene)
        for number in range(40):
            producer.send("t", 0, (f"v{number}",))
            await asyncio.sleep(0.002)
            if number == 20:
                scene.cluster.kill(1, successor=2)
        await producer.flush()
        await producer.close()
        assert stored(partition) == values(range(40))
        assert set(outcomes(scene.history).values()) == {Outcome.OK}

    run(main, seed=seed)


def test_a_leader_that_moved_is_followed_by_its_hint() -> None:
    """The producer follows the leader hint in an error response without refreshing its metadata."""

    async def main(scene: ClientsHarness) -> None:
        (partition,) = scene.cluster.create("t").partitions
        producer = make(scene)
        producer.send("t", 0, ("v0",))
        await producer.flush()
        refreshed = producer.client.refreshed
        scene.cluster.move(partition, 2)
        producer.send("t", 0, ("v1",))
        await producer.flush()
        assert producer.client.refreshed == refreshed
        await producer.close()
        assert stored(partition) == values(range(2))

    run(main)


def test_what_was_never_sent_has_certainly_failed() -> None:
    """A batch for a leaderless partition fails definitely at the delivery timeout, and the producer keeps its id."""

    async def main(scene: ClientsHarness) -> None:
        first, second = scene.cluster.create("t", partitions=2).partitions
        second.leader = NOBODY
        producer = make(scene)
        producer.send("t", 0, ("v0",))
        producer.send("t", 1, ("lost",))
        await producer.flush()
        assert DELIVERY_TIMEOUT_S <= scene.history[-1].completed < DELIVERY_TIMEOUT_S + 1  # type: ignore[operator]
        producer.send("t", 0, ("v1",))
        await producer.flush()
        await producer.close()
        assert outcomes(scene.history) == {"v0": Outcome.OK, "lost": Outcome.FAIL, "v1": Outcome.OK}
        assert (stored(first), scene.cluster.producer_ids) == (["v0", "v1"], 1)

    run(main)


def test_what_may_be_stored_has_an_unknown_outcome_and_a_new_producer_id_follows() -> None:
    """Sent batches that get no response end as unknown, and only unsent batches continue under a new producer id."""

    async def main(scene: ClientsHarness) -> None:
        (partition,) = scene.cluster.create("t").partitions
        producer = make(scene)
        producer.send("t", 0, ("v0",))
        await producer.flush()
        scene.wire.cut(1)
        for number in range(1, 10):
            producer.send("t", 0, (f"v{number}",))
        await asyncio.sleep(DELIVERY_TIMEOUT_S - 1)
        producer.send("t", 0, ("later",))
        await asyncio.sleep(3)
        scene.wire.heal()
        await producer.flush()
        await producer.close()
        found = outcomes(scene.history)
        assert {found[f"v{number}"] for number in range(1, 6)} == {Outcome.UNKNOWN}
        assert {found[f"v{number}"] for number in range(6, 10)} == {Outcome.FAIL}
        assert found["later"] is Outcome.OK
        assert scene.cluster.producer_ids == 2
        here = stored(partition)
        assert len(set(here)) == len(here)
        assert not set(here) & set(values(range(6, 10)))
        assert not scene.errors

    run(main)


def test_a_record_that_is_too_large_fails_alone() -> None:
    """An oversized batch fails, and the following batches are stored under a new producer id."""

    async def main(scene: ClientsHarness) -> None:
        (partition,) = scene.cluster.create("t").partitions
        given_up: list[tuple[str, int, int, range]] = []
        producer = make(scene, on_given_up=lambda *what: given_up.append(what))
        producer.send("t", 0, ("v0",))
        await producer.flush()
        first_id = partition.batches[0][0].producer_id
        scene.cluster.produce_errors = [(ErrorCode.message_too_large, False)]
        for value in ("large", "v1", "v2"):
            producer.send("t", 0, (value,))
        await producer.flush()
        await producer.close()
        assert stored(partition) == values(range(3))
        assert outcomes(scene.history)["large"] is Outcome.FAIL
        assert given_up == [("t", 0, first_id, range(sequence, sequence + 1)) for sequence in (1, 2, 3)]

    run(main)


def test_without_idempotence_there_is_one_attempt() -> None:
    """A non-idempotent send is not retried: it fails if refused before the append, and is unknown on other errors."""

    async def main(scene: ClientsHarness) -> None:
        (partition,) = scene.cluster.create("t").partitions
        producer = make(scene, is_idempotent=False)
        scene.cluster.produce_errors = [(ErrorCode.not_enough_replicas, False), (ErrorCode.not_leader_or_follower, True)]
        for value in ("failed", "unknown", "ok"):
            producer.send("t", 0, (value,))
        await producer.flush()
        await producer.close()
        assert outcomes(scene.history) == {"failed": Outcome.FAIL, "unknown": Outcome.UNKNOWN, "ok": Outcome.OK}
        assert stored(partition) == ["unknown", "ok"]
        assert scene.cluster.producer_ids == 0

    run(main)


def test_a_send_without_a_durability_guarantee_is_recorded_as_unknown() -> None:
    """A send to a topic that may lose records is recorded as unknown and without an offset.

    Another record could later take that offset.
    """

    async def main(scene: ClientsHarness) -> None:
        scene.cluster.create("t")
        leader = make(scene, is_idempotent=False, acks=LEADER, promises=lambda topic: False)
        fleeting = make(scene, promises=lambda topic: False)
        leader.send("t", 0, ("v0",))
        fleeting.send("t", 0, ("v1",))
        for producer in (leader, fleeting):
            await producer.flush()
            await producer.close()
        assert outcomes(scene.history) == {"v0": Outcome.UNKNOWN, "v1": Outcome.UNKNOWN}
        assert {step.offset for operation in scene.history for step in operation.steps if isinstance(step, Send)} == {None}

    run(main)


def test_a_lost_acknowledged_batch_is_a_sequence_violation() -> None:
    """The producer reports a violation if the cluster loses an acknowledged batch and then refuses the next sequence."""

    async def main(scene: ClientsHarness) -> None:
        (partition,) = scene.cluster.create("t").partitions
        producer = make(scene)
        for number in range(3):
            producer.send("t", 0, (f"v{number}",))
        await producer.flush()
        first, second = partition.batches[:2]
        partition.lose_all()
        for header, data in (first, second):
            partition.batches.append((header, data))
            partition.producers.update(header, 0)
        producer.send("t", 0, ("v3",))
        await asyncio.sleep(1)
        assert {error.name for error in scene.errors if isinstance(error, Violation)} == {"client: sequence"}
        await producer.close()

    run(main)


def test_a_fatal_error_for_a_valid_batch_is_a_violation() -> None:
    """The producer reports a violation if a valid batch is refused with CORRUPT_MESSAGE."""

    async def main(scene: ClientsHarness) -> None:
        scene.cluster.create("t")
        producer = make(scene)
        scene.cluster.produce_errors = [(ErrorCode.corrupt_message, False)]
        producer.send("t", 0, ("v0",))
        await asyncio.sleep(1)
        assert {error.name for error in scene.errors if isinstance(error, Violation)} == {"client: produce"}
        await producer.close()

    run(main)
