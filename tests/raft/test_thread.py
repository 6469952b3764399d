"""Tests of `QuorumThread` in real time: group commits, callbacks across threads, and fatal errors."""

import queue
import random
import threading
import time
from collections.abc import Callable, Iterator

import pytest

from quorumlog.raft.config import QuorumConfig
from quorumlog.raft.errors import BadFrame, Fatal
from quorumlog.raft.identity import format_quorum
from quorumlog.raft.ports import ProposeOutcome
from quorumlog.raft.quorum import Quorum
from quorumlog.raft.thread import QuorumThread
from tests.fakes.disk import SimDisk
from tests.fakes.store import SimStore
from tests.raft.cluster import EventListener, ListMachine
from tests.support.waiting import wait_until

WAIT_S = 30.0


class RealClock:
    def now(self) -> float:
        return time.monotonic()

    def wall_ms(self) -> int:
        return int(time.time() * 1000)


class Process:
    """One voter on its own Raft thread, whose callbacks `pump` runs on the test's thread."""

    def __init__(self, voter: int, voters: tuple[int, ...], network: dict[int, Process], **arguments: int) -> None:
        self.store, self.machine, self.listener = SimStore(random.Random(voter)), ListMachine(), EventListener()
        self.delivered: queue.Queue[Callable[[], None]] = queue.Queue()
        self.fatal: queue.Queue[BaseException] = queue.Queue()
        self.bad_frames: list[tuple[int, BadFrame]] = []
        format_quorum(self.store, cluster_id="c", node_id=voter, storage_id="s", voters=voters)
        # Voter 1 stands when it is connected. No timer may start another election, also after a pause of the machine.
        timeout_s = 0.05 if len(voters) == 1 else WAIT_S
        quorum = Quorum(
            QuorumConfig(
                node_id=voter,
                voters=voters,
                heartbeat_s=0.01,
                election_timeout_min_s=timeout_s,
                election_timeout_max_s=2 * timeout_s,
                early_election_step_s=timeout_s,
            ),
            store=self.store,
            disk=SimDisk(random.Random(voter)),
            machine=self.machine,
            listener=self.listener,
            send=lambda peer, frame: network[peer].thread.on_message(voter, frame),
            clock=RealClock(),
            rng=random.Random(voter),
        )
        self.thread = QuorumThread(
            quorum,
            deliver=self.delivered.put,
            on_fatal=self.fatal.put,
            on_bad_frame=lambda peer, error: self.bad_frames.append((peer, error)),
            **arguments,
        )

    def pump(self) -> None:
        self.delivered.get(timeout=WAIT_S)()


@pytest.fixture
def alone() -> Iterator[Process]:
    process = Process(1, (1,), {}, inbox_calls_max=50)
    yield process
    assert process.thread.stop(WAIT_S)


def test_three_threads_elect_and_commit() -> None:
    """Three voters on three threads commit a proposal, and its callback runs outside the Raft thread."""
    network: dict[int, Process] = {}
    for voter in (1, 2, 3):
        network[voter] = Process(voter, (1, 2, 3), network)
    for voter, process in network.items():
        for peer in network:
            if peer != voter:
                assert process.thread.on_peer_connected(peer)
    for process in network.values():
        process.thread.start()
    try:
        leader = network[1]
        wait_until(lambda: leader.thread.status().active, leader.thread.status, timeout_s=WAIT_S, pause_s=0.002)
        answers: list[tuple[ProposeOutcome, int, str]] = []
        leader.thread.propose(b"a", lambda outcome, index: answers.append((outcome, index, threading.current_thread().name)))
        while not answers:
            leader.pump()
        assert answers[0][0] is ProposeOutcome.COMMITTED and answers[0][2] != "raft"
        for process in network.values():
            wait_until(
                lambda process=process: process.machine.items == ["a"], process.thread.status, timeout_s=WAIT_S, pause_s=0.002
            )
    finally:
        stopped = [process.thread.stop(WAIT_S) for process in network.values()]
        assert all(stopped)


def wait_for(event: threading.Event) -> None:
    event.wait(WAIT_S)


def test_proposals_of_one_round_share_a_sync(alone: Process) -> None:
    """Twenty proposals that arrive together are committed with at most two syncs."""
    answers: list[ProposeOutcome] = []
    hold = threading.Event()
    alone.thread.start()
    wait_until(lambda: alone.thread.status().active, alone.thread.status, timeout_s=WAIT_S, pause_s=0.002)
    alone.thread.post(wait_for, hold)
    for i in range(20):
        alone.thread.propose(f"p{i}".encode(), lambda outcome, index: answers.append(outcome))
    syncs = alone.store.sync_count
    hold.set()
    while len(answers) < 20:
        alone.pump()
    assert answers == [ProposeOutcome.COMMITTED] * 20
    assert alone.store.sync_count - syncs <= 2


def test_a_full_inbox_refuses(alone: Process) -> None:
    """When the Raft thread's inbox is full, proposals and reads are refused at once."""
    answers: list[ProposeOutcome] = []
    for _ in range(50):
        assert alone.thread.post(lambda: None)
    assert not alone.thread.post(lambda: None)
    alone.thread.propose(b"x", lambda outcome, index: answers.append(outcome))
    alone.thread.read_barrier(lambda fresh: answers.append(ProposeOutcome.BUSY if not fresh else ProposeOutcome.COMMITTED))
    alone.pump()
    alone.pump()
    assert answers == [ProposeOutcome.BUSY, ProposeOutcome.BUSY]
    alone.thread.start()


def test_stopping_completes_queued_proposals() -> None:
    """Stopping the Raft thread completes a queued proposal, and later calls are refused."""
    network: dict[int, Process] = {}
    network[1] = Process(1, (1,), network)
    process, answers = network[1], []
    process.thread.start()
    wait_until(lambda: process.thread.status().active, process.thread.status, timeout_s=WAIT_S, pause_s=0.002)
    process.thread.propose(b"x", lambda outcome, index: answers.append(outcome))
    assert process.thread.stop(WAIT_S)
    process.pump()
    assert answers == [ProposeOutcome.COMMITTED]
    assert not process.thread.post(lambda: None)


def test_failing_storage_is_fatal_and_ends_the_thread() -> None:
    """A failed sync is passed to `on_fatal` and ends the Raft thread, without completing the pending proposal."""
    process = Process(1, (1,), {})
    process.thread.start()
    wait_until(lambda: process.thread.status().active, process.thread.status, timeout_s=WAIT_S, pause_s=0.002)
    answers: list[ProposeOutcome] = []
    process.store.fail_next("sync")
    process.thread.propose(b"x", lambda outcome, index: answers.append(outcome))
    assert isinstance(process.fatal.get(timeout=WAIT_S), Fatal)
    assert process.thread.stop(WAIT_S)
    assert answers == [] and process.delivered.empty()


def test_a_bad_frame_is_reported_and_survived() -> None:
    """A malformed frame is passed to `on_bad_frame`, and does not stop the Raft thread."""
    process = Process(1, (1, 2, 3), {})
    process.thread.start()
    assert process.thread.on_message(2, b"\xff\xff rubbish")
    process.pump()
    assert [peer for peer, _ in process.bad_frames] == [2]
    assert process.thread.stop(WAIT_S) and process.fatal.empty()
