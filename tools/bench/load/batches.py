"""Idempotent producers on plain sockets, so that each system gets the same batches. A library adapts them to its speed."""

import random
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial

from quorumlog.wire.errors import ErrorCode
from tests.cluster.raw import ALL, RawConnection, batch
from tests.support.waiting import wait_until
from tools.bench.crew import BehindError, WorkersGate
from tools.bench.load.phase import LATE_MAX_S, Phase


@dataclass(frozen=True, slots=True, kw_only=True)
class Batches:
    partitions: int
    producers: int
    per_request: int  # batches, each for another partition
    records: int  # of a batch
    value_bytes: int


def produce_batches(gate: WorkersGate, bootstrap: str, topic: str, load: Batches) -> None:
    """For each phase, respond with the seconds from due to acknowledged of each batch. The connections take turns."""
    with ExitStack() as stack:
        node = stack.enter_context(RawConnection(bootstrap.split(",", maxsplit=1)[0]))
        leaders, producer_ids = _partitions_by_leader(node, topic), [_new_producer_id(node) for _ in range(load.producers)]
        senders = [
            _Sender(stack.enter_context(RawConnection(address, timeout_s=LATE_MAX_S)), topic, partitions, producer_id, load)
            for producer_id in producer_ids
            for address, partitions in leaders.items()
        ]
        pool = stack.enter_context(ThreadPoolExecutor(len(senders)))

        def send(phase: Phase, turn: int) -> list[float]:
            return senders[turn].follow(phase, range(0, phase.count, load.per_request)[turn :: len(senders)])

        list(pool.map(_Sender.begin, senders))
        gate.serve(lambda phase: [wait for waits in pool.map(partial(send, phase), range(len(senders))) for wait in waits])


class _Sender:
    """The connection of one producer to one leader, with one request in flight."""

    def __init__(self, node: RawConnection, topic: str, partitions: list[int], producer_id: int, load: Batches) -> None:
        self._node, self._topic, self._partitions, self._load = node, topic, partitions, load
        self._rng = random.Random(f"{producer_id} {partitions}")
        values = [self._rng.randbytes(load.value_bytes) for _ in range(load.records)]
        self._batch = partial(batch, *values, producer_id=producer_id, producer_epoch=0)
        self._sequences = Counter[int]()

    def begin(self) -> None:
        """Write to each partition once, so that the brokers know the producer."""
        self._send(self._partitions)

    def follow(self, phase: Phase, indexes: range) -> list[float]:
        waits: list[float] = []
        for index in indexes:
            if phase.is_warm_up and time.monotonic() > phase.end:
                break
            if time.monotonic() > phase.end + LATE_MAX_S / 2:
                raise BehindError(f"batches are still unsent {LATE_MAX_S / 2:g} s after the last one was due")
            due = phase.wait_for(index)
            self._send(self._rng.sample(self._partitions, self._load.per_request))
            waits += [time.monotonic() - due] * self._load.per_request
        return waits

    def _send(self, partitions: list[int]) -> None:
        data = [{"index": index, "records": self._batch(base_sequence=self._sequences[index])} for index in partitions]
        topics = [{"name": self._topic, "partition_data": data}]
        try:
            response = self._node.ask("produce", 9, acks=ALL, timeout_ms=30_000, topic_data=topics)
        except TimeoutError:
            raise BehindError(f"a request has no response after {LATE_MAX_S:g} s") from None
        for one in response.responses[0].partition_responses:
            if one.error_code != ErrorCode.none:
                kind = BehindError if one.error_code == ErrorCode.request_timed_out else RuntimeError
                raise kind(f"partition {one.index} of {self._topic} has refused a batch: {ErrorCode(one.error_code).name}")
            self._sequences[one.index] += self._load.records


def _partitions_by_leader(node: RawConnection, topic: str) -> dict[str, list[int]]:
    metadata = node.ask("metadata", 12, topics=[{"name": topic}], allow_auto_topic_creation=False)
    partitions = metadata.topics[0].partitions
    return {
        f"{broker.host}:{broker.port}": [one.partition_index for one in partitions if one.leader_id == broker.node_id]
        for broker in metadata.brokers
    }


def _new_producer_id(node: RawConnection) -> int:
    ask = partial(node.ask, "init_producer_id", 1, transactional_id=None, transaction_timeout_ms=60_000)
    return int(
        wait_until(lambda: response if (response := ask()).error_code == ErrorCode.none else None, pause_s=0.02).producer_id
    )
