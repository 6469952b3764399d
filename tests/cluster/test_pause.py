"""Tests that a leader that resumes after SIGSTOP and a failover neither acknowledges nor serves divergent records.

The clients are raw sockets that stay connected to the old leader, so no library redirects them. What they send during the pause
waits in the node's receive buffers until it resumes.
"""

import contextlib
import itertools
import socket
import threading
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

import pytest

from quorumlog.admin import Admin
from quorumlog.testing import LocalCluster
from quorumlog.wire.errors import ErrorCode
from tests.cluster.leaders import active_controller, leaders_of, wait_in_sync
from tests.cluster.raw import (
    ALL,
    LEADER,
    RawConnection,
    address_of,
    batch,
    create,
    describe,
    fetch_body,
    other_than,
    produce,
    produce_body,
    values_of,
)
from tests.cluster.segments import wait_equal
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]

TOPIC = "stand-still"
PARTITIONS = 3
ROUNDS = 2
# Leadership does not return by itself. A slow node would lead again before it has refused its backlog, and accept the rest.
SETTINGS = {"session_timeout_ms": 1_000, "heartbeat_interval_ms": 200, "leader_rebalance_interval_s": 0}
ACKNOWLEDGED_BEFORE = 20
SENT_ASLEEP = 200
"""The number of requests that each producer sends while the node is paused."""

PartitionOffset = tuple[int, int]
"""Partition and offset."""


@dataclass(slots=True)
class Observed:
    """The records that the old leader acknowledged before and after its pause, those it served, and its rejections."""

    acknowledged_before: dict[PartitionOffset, bytes] = field(default_factory=dict)
    acknowledged_after: dict[PartitionOffset, bytes] = field(default_factory=dict)
    refused_after: int = 0
    served: dict[PartitionOffset, bytes] = field(default_factory=dict)


class PinnedProducer:
    """A producer that keeps sending to one node regardless of leadership, and records the responses."""

    def __init__(self, address: str, partitions: list[int], acks: int, observed: Observed, name: str) -> None:
        self._node = RawConnection(address, timeout_s=30)
        self._partitions = itertools.cycle(partitions)
        self._acks = acks
        self._observed = observed
        self._name = name
        self._unanswered: list[tuple[int, bytes]] = []
        self._stop = threading.Event()
        self._threads = [threading.Thread(target=self._send_all, daemon=True), threading.Thread(target=self._listen, daemon=True)]
        self.asleep = threading.Event()
        self.awake = threading.Event()
        self.sent_asleep = 0
        for thread in self._threads:
            thread.start()

    def end(self) -> None:
        self._stop.set()
        self._threads[0].join(10)
        with contextlib.suppress(OSError):
            self._node.socket.shutdown(socket.SHUT_RDWR)
        self._threads[1].join(10)
        self._node.close()

    def _send_all(self) -> None:
        for number in itertools.count():
            if self._stop.is_set() or self.sent_asleep >= SENT_ASLEEP:
                return
            state = "asleep" if self.asleep.is_set() else "before"
            partition, value = next(self._partitions), f"{self._name} {state} {number}".encode()
            body = produce_body(TOPIC, batch(value), partition=partition, acks=self._acks)
            try:
                self._node.send("produce", 9, **body)
            except OSError:
                return
            self._unanswered.append((partition, value))  # only now may the listener expect an answer
            self.sent_asleep += state == "asleep"
            time.sleep(0.0005)

    def _listen(self) -> None:
        while True:
            if not self._unanswered:
                if self._stop.is_set():
                    return
                time.sleep(0.001)
                continue
            try:
                answer = self._node.receive().responses[0].partition_responses[0]
            except ConnectionError:  # a node whose metadata is late after a pause closes its connections instead of responding
                if self.awake.is_set():
                    self._observed.refused_after += len(self._unanswered)
                return
            except OSError:
                return
            self._note(*self._unanswered.pop(0), answer.error_code, answer.base_offset)

    def _note(self, partition: int, value: bytes, error_code: int, offset: int) -> None:
        observed = self._observed
        if error_code == ErrorCode.none:
            noted = observed.acknowledged_after if self.awake.is_set() else observed.acknowledged_before
            noted[partition, offset] = value
        elif self.awake.is_set():
            observed.refused_after += 1


class PinnedReader:
    """A consumer that keeps fetching from one node regardless of leadership, and records what it gets."""

    def __init__(self, address: str, partitions: list[int], observed: Observed) -> None:
        self._node = RawConnection(address, timeout_s=30)
        self._observed = observed
        self._stop = threading.Event()
        self._offsets = dict.fromkeys(partitions, 0)
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def end(self) -> None:
        self._stop.set()
        self._thread.join(10)
        self._node.close()

    def _run(self) -> None:
        for partition in itertools.cycle(self._offsets):
            if self._stop.is_set():
                return
            body = fetch_body(TOPIC, self._offsets[partition], partition=partition, max_wait_ms=5)
            try:
                answer = self._node.ask("fetch", 12, **body).responses[0].partitions[0]
            except OSError:
                return
            for offset, value in values_of(answer.records):
                if offset >= self._offsets[partition]:
                    self._observed.served[partition, offset] = value or b""
                    self._offsets[partition] = offset + 1


@contextlib.contextmanager
def pinned(address: str, partitions: list[int], observed: Observed, name: str) -> Iterator[list[PinnedProducer]]:
    """Run a reader, two acks=all producers and two acks=1 producers against one node, and yield the producers."""
    producers = [
        PinnedProducer(address, partitions, acks, observed, f"{name} acks={acks} {number}")
        for acks in (ALL, LEADER)
        for number in range(2)
    ]
    reader = PinnedReader(address, partitions, observed)
    try:
        yield producers
    finally:
        for producer in producers:
            producer.end()
        reader.end()


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("victim_is", ["controller", "leader"])
def test_a_resumed_leader_acknowledges_and_serves_no_divergent_records(victim_is: str) -> None:
    """Every record that a replaced leader acknowledges or serves after a pause is in the new leader's log.

    This holds for acks=all, and for acks=1 with early acks. The old leader truncates its other records.
    """
    with LocalCluster(nodes=3, settings=SETTINGS) as cluster:
        create(cluster, TOPIC, partitions=PARTITIONS, quorumlog_early_acks_enable="true")
        cut = 0
        for number in range(ROUNDS):
            elect_preferred_leaders(cluster)
            controller = active_controller(cluster)
            victim = controller if victim_is == "controller" else other_than(cluster, controller)
            observed = Observed()
            led = [partition for partition, leader in leaders_of(cluster.bootstrap_servers, TOPIC).items() if leader == victim]
            pause_and_resume_leader(cluster, victim, led, observed, f"round {number}")
            wait_in_sync(cluster.bootstrap_servers, TOPIC)
            logs = wait_equal(cluster, TOPIC, range(PARTITIONS))
            kept = {(partition, offset): value for partition in led for offset, value in values_of(logs[partition])}
            check_against_final_log(observed, kept)
            cut += cluster.log(victim).count("log cut to offset")
        assert cut > 0, "no round left the old leader anything of its own: the test proves nothing"


def pause_and_resume_leader(cluster: LocalCluster, victim: int, led: list[int], observed: Observed, name: str) -> None:
    """Pause a leader under load, write to its successors, resume it, and record its responses in `observed`."""
    with pinned(address_of(cluster, victim), led, observed, name) as producers:
        wait_until(lambda: len(observed.acknowledged_before) >= ACKNOWLEDGED_BEFORE)
        cluster.pause(victim)
        for producer in producers:
            producer.asleep.set()
        for partition in led:
            produce_elsewhere(cluster, victim, partition)
        wait_until(lambda: all(producer.sent_asleep >= SENT_ASLEEP for producer in producers))
        for producer in producers:
            producer.awake.set()
        cluster.resume(victim)
        wait_until(lambda: observed.refused_after > SENT_ASLEEP)
        time.sleep(1.0)  # for whatever else the old leader says
    wait_until(lambda: "this node ran" in cluster.log(victim))  # late: the cause of the elections is in its log
    assert observed.acknowledged_before
    assert observed.refused_after > SENT_ASLEEP


def check_against_final_log(observed: Observed, kept: Mapping[PartitionOffset, bytes | None]) -> None:
    """Assert that the final log has every record that was served, or was acknowledged with acks=all or after the pause.

    Records sent with acks=1 before the pause are exempt: their responses may have been in flight, and promise only one copy.
    """
    after = {place: value for place, value in observed.acknowledged_after.items() if b"acks=-1" in value or b"asleep" in value}
    alone = {place: value for place, value in after.items() if kept.get(place) != value}
    assert not alone, f"acknowledged after waking, and not there: {dict(list(alone.items())[:5])} and {len(alone)} in all"
    wrong = {place: value for place, value in observed.served.items() if kept.get(place) != value}
    assert not wrong, f"served, and not committed: {dict(list(wrong.items())[:5])} and {len(wrong)} in all"
    lost = {place: value for place, value in observed.acknowledged_before.items() if kept.get(place) != value}
    assert all(b"acks=1" in value for value in lost.values()), f"acks=all was acknowledged and is gone: {lost}"


def produce_elsewhere(cluster: LocalCluster, victim: int, partition: int) -> None:
    """Wait until a node other than `victim` leads the partition, and produce one record there."""
    witness = next(node for node in cluster.nodes if node.node_id != victim)

    def is_taken() -> bool:
        leader = leaders_of(witness.kafka, TOPIC)[partition]
        if leader in (victim, -1):
            return False
        with RawConnection(address_of(cluster, leader)) as node:
            return bool(produce(node, TOPIC, batch(b"by the new leader"), partition=partition).error_code == ErrorCode.none)

    wait_until(is_taken)


def elect_preferred_leaders(cluster: LocalCluster) -> None:
    """Elect the preferred replicas, and wait until all nodes know of it. Each node then leads a partition."""
    cluster.settled()
    with Admin(cluster.bootstrap_servers, timeout_s=60) as admin:

        def are_preferred_leaders_known() -> bool:
            admin.moves.elect()
            partitions = [partition for node in cluster.nodes for partition in describe(node.kafka, TOPIC).partitions]
            return all(partition.leader_id == partition.replica_nodes[0] for partition in partitions)

        wait_until(are_preferred_leaders_known)
