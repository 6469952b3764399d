"""A random simulation of three replicas of one partition, with a simple controller and an unreliable network.

The replicas talk through the product's `LeaderStream` and `FollowerStream`, in the product's bytes. The messages of one
connection arrive in order, late or never, and those of an abandoned connection may arrive after those of the next one. Metadata
reaches each node late. Every step checks that nothing committed changed.
"""

import random
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from quorumlog.host.ports import WriteBatch
from quorumlog.metadata.configs.topic import TopicConfig
from quorumlog.metadata.image import NO_LEADER, PartitionState
from quorumlog.node.replication.messages import decode_follower_message, decode_leader_message, encode_follower_message
from quorumlog.partitions.flushing import Flush, sync_together
from quorumlog.partitions.partition import Partition, PartitionSettings, ReplicaRole
from quorumlog.partitions.replication.stream.follower_stream import FollowerStream
from quorumlog.partitions.replication.stream.leader_stream import LeaderStream
from quorumlog.partitions.replication.stream.messages import Round
from quorumlog.partitions.replication.stream.progress import Progress, State
from quorumlog.partitions.results import AppendResult
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.partitions.appending import inspect_and_append
from tests.partitions.replication.stream.bare import BareFollowerNode, BareLeaderNode, take_at_once, take_due
from tests.partitions.stage import Host, batch_of, joined, state_of, stored

NODES = (1, 2, 3)
EXPECTED = {
    ErrorCode.not_leader_or_follower,
    ErrorCode.fenced_leader_epoch,
    ErrorCode.unknown_leader_epoch,
    ErrorCode.not_enough_replicas,
    ErrorCode.offset_out_of_range,
}


@dataclass(slots=True, eq=False)
class Connection:
    """A connection from a follower to a process of its leader, with the messages that are in flight."""

    follower: int
    leader: int
    stream: LeaderStream | None = None  # the leader's end; None if it is closed
    to_leader: deque[bytes] = field(default_factory=deque)
    to_follower: deque[bytes] = field(default_factory=deque)
    prefetched: list[Progress] = field(default_factory=list)  # their cold reads end with the next sending


class Node:
    """The storage, open partition and replication streams of one simulated node."""

    def __init__(self, host: Host) -> None:
        self.host = host
        self.high_watermark_of: dict[int, int] = {}  # by epoch, as leader
        self.served: list[Connection] = []  # as leader
        self.end_process()

    def end_process(self) -> None:
        for connection in self.served:
            connection.stream = None
        self.served = []
        self.partition: Partition | None = None
        self.flush: Flush | None = None
        self.stream: FollowerStream | None = None  # as follower
        self.connection: Connection | None = None  # of that stream
        self.known: PartitionState | None = None


class _FollowerNode(BareFollowerNode):
    def __init__(self, trio: Trio) -> None:
        self._trio = trio

    def on_unusable(self, partition, error):
        self._trio.expect(error)

    def on_diverged(self, partition, divergence):
        assert not divergence.may_be_committed, divergence
        partition.follower.discard_from(divergence.offset)  # a node would copy the records first


class _LeaderNode(BareLeaderNode):
    def __init__(self, trio: Trio, connection: Connection) -> None:
        self._trio = trio
        self._connection = connection
        self._node = trio.nodes[connection.leader]

    def find(self, key):
        return self._node.partition

    def has_stream_of(self, partition):
        streams = (served.stream for served in self._node.served if served.follower == self._connection.follower)
        return any(partition in stream.progress for stream in streams)

    def prefetch(self, progress, miss):
        miss.prefetch()
        progress.prefetched.note(miss)
        self._connection.prefetched.append(progress)

    def on_refused(self, error):
        self._trio.expect(error)

    def on_unreadable(self, partition, error):
        self._trio.expect(error)


class Trio:
    """Three simulated replicas of one partition, with their controller, their network and their invariant checks."""

    TOPIC: Mapping[str, Any] = {}  # other settings of its topic
    EXPECTED = EXPECTED  # errors that normal operation can cause

    def __init__(self, seed: int, *, min_insync_replicas: int = 1, power: bool = True, fsync: bool = True) -> None:
        self.rng = random.Random(seed)
        self.now = 0.0
        config = TopicConfig(segment_bytes=700, index_interval_bytes=150, min_insync_replicas=min_insync_replicas, **self.TOPIC)
        settings = PartitionSettings(checkpoint_interval_bytes=1000, replica_lag_time_max_s=5.0, fsync=fsync)
        self.power = power
        self.nodes = {n: Node(Host(seed * 10 + n, node_id=n, config=config, settings=settings)) for n in NODES}
        self.state = state_of(leader=1, leader_epoch=1, partition_epoch=1, isr=NODES, replicas=NODES)
        self.committed: dict[int, tuple[int, int, bytes]] = {}
        self.to_controller: list[tuple[int, Partition, int, int, tuple[int, ...]]] = []
        self.counter = 0
        self.deleted = 0  # the highest low watermark that any leader has reported
        self.followers_read = 0  # times that a consumer got records from a follower
        self.rounds_received = 0  # those with batches
        self.rounds_sent_at_once = 0  # without the leader's sending task
        self.events: list[str] = []
        for n in NODES:
            self.start(n)

    def partition_of(self, n: int) -> Partition:
        """Return the partition of node `n`, which must be running."""
        partition = self.nodes[n].partition
        assert partition is not None, f"node {n} does not run"
        return partition

    # --- faults and the controller

    def start(self, n: int) -> None:
        node = self.nodes[n]
        if node.partition is None:
            node.partition = node.host.open()
            self.truncate_torn_tail(node.partition)
            assert node.partition.damage is None, node.partition.damage
            self.learn(n)

    @staticmethod
    def truncate_torn_tail(partition: Partition) -> None:
        """Truncate the partition's torn tail without involving the controller.

        This simulation has no bit rot, so a torn tail was never synced. A controller would decide the same.
        """
        partition.follower.on_elected()

    def crash(self, n: int) -> None:
        node = self.nodes[n]
        if node.partition is None:
            return
        power = self.power and self.rng.random() < 0.6
        node.host.crash(power=power)
        node.end_process()
        # A dead broker is fenced: it leaves the ISR unless it is the last, and leads nothing until it is back.
        isr = tuple(m for m in self.state.isr if m != n) or self.state.isr
        if self.rng.random() < 0.3:
            isr = self.state.isr  # it was back before anybody noticed; its new registration still ends its leadership
        self.elect(isr, self.state.leader if self.state.leader != n else NO_LEADER)

    def elect(self, isr: tuple[int, ...], leader: int) -> None:
        alive = [m for m in isr if self.nodes[m].partition is not None]
        if leader == NO_LEADER and alive:
            leader = self.rng.choice(alive)
        epoch = self.state.leader_epoch + (leader != self.state.leader)
        self.state = replace(
            self.state, isr=isr, leader=leader, leader_epoch=epoch, partition_epoch=self.state.partition_epoch + 1
        )

    def change_leader(self) -> None:
        alive = [m for m in self.state.isr if self.nodes[m].partition is not None]
        if alive:
            leader = self.rng.choice(alive)
            self.state = replace(
                self.state,
                leader=leader,
                leader_epoch=self.state.leader_epoch + 1,
                partition_epoch=self.state.partition_epoch + 1,
            )

    def learn(self, n: int) -> None:
        node = self.nodes[n]
        if node.partition is not None and node.known != self.state:
            node.known = self.state
            node.partition.apply_state(self.state, self.now)
            if node.partition.take_progress().role_before is not None:
                self.on_new_epoch(node)

    def on_new_epoch(self, node: Node) -> None:
        """End the partition on its streams. A follower stays on its connection if the leader is the same."""
        partition = node.partition
        for served in node.served:
            if partition in served.stream.progress:
                served.stream.on_epoch_ended(partition)
        if node.connection is not None and node.connection.leader == partition.leader_id:
            node.stream.remove(partition)
            node.stream.add(partition)
        else:
            node.stream = node.connection = None

    def propose(self, n: int) -> None:
        partition = self.nodes[n].partition
        if partition is not None and (isr := partition.leader.isr_wanted(self.now)) is not None:
            partition.replica.isr_proposed(isr, self.now)
            self.to_controller.append((n, partition, partition.leader_epoch, partition.partition_epoch, isr))

    def decide(self) -> None:
        if not self.to_controller:
            return
        n, proposer, epoch, partition_epoch, isr = self.to_controller.pop(self.rng.randrange(len(self.to_controller)))
        chance = self.rng.random()
        if chance < 0.15:
            return  # the proposal is lost
        is_current = (self.state.leader, self.state.leader_epoch, self.state.partition_epoch) == (n, epoch, partition_epoch)
        if is_current and all(self.nodes[m].partition is not None for m in isr if m not in self.state.isr):
            self.state = replace(self.state, isr=isr, partition_epoch=partition_epoch + 1)
            if chance < 0.6:
                self.learn(n)
        elif chance < 0.8 and self.nodes[n].partition is proposer and proposer.partition_epoch == partition_epoch:
            proposer.replica.isr_refused()

    # --- records

    def produce(self, n: int) -> None:
        partition = self.nodes[n].partition
        if partition is not None:
            self.counter += 1
            batch = batch_of([b"%d from %d" % (self.counter, n)] * self.rng.randint(1, 3) + [b"x" * self.rng.choice([0, 0, 200])])
            self.append(
                n, lambda: inspect_and_append(partition, batch, acks=self.rng.choice([1, -1]), now=self.now, wall_ms=1000)
            )

    def append(self, n: int, write: Callable[[], AppendResult | None]) -> None:
        """Run a write at node `n`, and pass the batch that it has appended to the streams. Expected errors are ignored."""
        appended = self.allow(write)
        if appended is not None and appended.size:
            for served in self.nodes[n].served:
                served.stream.on_appended([(self.partition_of(n), appended)])
                self.send_at_once(served)

    def begin_flush(self, n: int) -> None:
        node = self.nodes[n]
        if node.partition is not None and node.flush is None:
            node.flush = node.partition.flushes.begin()
            if node.flush is not None:
                sync_together([node.flush])

    def end_flush(self, n: int) -> None:
        node = self.nodes[n]
        if node.flush is None:
            return
        assert node.partition is not None
        batch = WriteBatch()
        node.flush.checkpoint(batch)
        node.host.store.write(batch)
        if self.rng.random() < 0.3:
            node.host.store.sync()
        node.partition.flushes.end(node.flush)
        node.flush = None
        self.acknowledge(n)

    def acknowledge(self, n: int) -> None:
        """Tell the stream of follower `n` that its partition is synced, and send what is due."""
        node = self.nodes[n]
        if node.stream is not None:
            node.stream.on_flushed([node.partition])
            self.report(n)

    def delete_records(self, n: int) -> None:
        partition = self.nodes[n].partition
        if partition is not None and partition.role is ReplicaRole.LEADER:
            offset = self.rng.randint(partition.log_start_offset, partition.high_watermark)
            self.allow(lambda: partition.appender.delete_records(offset))

    # --- the network

    def reconnect(self, n: int) -> None:
        """Replace the connection of follower `n` if it is dead. Replace a live one rarely, so that followers catch up."""
        if not self.is_connected(n) or self.rng.random() < 0.05:
            self.begin(n)

    def is_connected(self, n: int) -> bool:
        connection = self.nodes[n].connection
        return connection is not None and connection.stream is not None

    def begin(self, n: int) -> None:
        """Open a new connection from follower `n` to the node that it believes is the leader, and send its position."""
        node = self.nodes[n]
        if node.partition is None or node.partition.role is not ReplicaRole.FOLLOWER:
            return
        if node.stream is None:
            node.stream = FollowerStream(_FollowerNode(self), ping_s=1.0)
            node.stream.add(node.partition)
        node.connection = connection = Connection(n, node.partition.leader_id)
        if self.nodes[connection.leader].partition is not None:
            message_bytes = self.rng.choice([1, 200, 2000])
            connection.stream = LeaderStream(n, _LeaderNode(self, connection), message_bytes=message_bytes, has_readers=False)
            self.nodes[connection.leader].served.append(connection)
        node.stream.on_connected()
        self.report(n)

    def report(self, n: int) -> None:
        """Send the message that is due at follower `n`."""
        node = self.nodes[n]
        if node.stream is not None and (message := node.stream.on_alarm(self.now)) is not None:
            node.connection.to_leader.append(encode_follower_message(message))

    def deliver_to_leader(self) -> None:
        """Deliver the next message of a randomly chosen connection to its leader, or the end of an abandoned connection."""
        if not (waiting := self.waiting_connections()):
            return
        connection = self.rng.choice(waiting)
        if connection.to_leader and self.rng.random() > 0.03:
            connection.stream.on_message(decode_follower_message(connection.to_leader.popleft()), self.now)
            self.send_at_once(connection)
            return
        self.nodes[connection.leader].served.remove(connection)
        connection.stream.on_disconnected()
        connection.stream = None

    def waiting_connections(self) -> list[Connection]:
        served = (connection for node in self.nodes.values() for connection in node.served)
        return [
            connection
            for connection in served
            if connection.to_leader or self.nodes[connection.follower].connection is not connection
        ]

    def send(self, n: int) -> None:
        """Send what is due at leader `n` on a randomly chosen connection."""
        if self.nodes[n].served:
            self.send_on(self.rng.choice(self.nodes[n].served))

    def send_at_once(self, connection: Connection) -> None:
        """Send a round right after the event that has made it due, as `ReplicaSender` does unless the connection is busy."""
        if self.rng.random() < 0.7 and (data := take_at_once(connection.stream, self.now)) is not None:
            connection.to_follower.append(data)
            self.rounds_sent_at_once += 1

    def send_on(self, connection: Connection) -> None:
        while connection.prefetched:
            progress = connection.prefetched.pop()
            if progress.state is State.READING:
                connection.stream.on_prefetched(progress)
        connection.stream.on_watermarks([self.partition_of(connection.leader)], self.now)
        connection.to_follower += take_due(connection.stream, self.now)

    def receive(self, n: int) -> None:
        """Deliver the next message of its leader to follower `n`, and send what is due there."""
        node = self.nodes[n]
        if node.connection is not None and node.connection.to_follower:
            if self.rng.random() < 0.03:  # the connection broke
                node.stream.on_disconnected()
                node.stream = node.connection = None
                return
            message = decode_leader_message(node.connection.to_follower.popleft())
            if isinstance(message, Round) and message.records:
                self.rounds_received += 1
            inspection = node.stream.on_message(message, self.now, 1000)
            while inspection is not None:
                inspection = node.stream.on_inspected(inspection(), self.now, 1000)
            if not node.partition.flushes.is_due:
                self.acknowledge(n)
        self.report(n)

    def allow[T](self, action: Callable[[], T]) -> T | None:
        """Run the action, and ignore the expected errors, such as those that stale metadata causes."""
        try:
            return action()
        except ClusterError as error:
            self.expect(error)
            return None

    def expect(self, error: ClusterError) -> None:
        assert error.code in self.EXPECTED, error

    # --- what must hold

    def check(self) -> None:
        for n, node in self.nodes.items():
            if node.partition is not None:
                assert node.partition.damage is None, (n, node.partition.damage)
                self.check_node(n, node)
        self.check_isr()

    def check_node(self, n: int, node: Node) -> None:
        partition = node.partition
        assert partition is not None
        assert partition.high_watermark <= partition.log_end_offset
        assert partition.flushed_offset <= partition.log_end_offset
        if partition.role is ReplicaRole.LEADER:
            before = node.high_watermark_of.get(partition.leader_epoch, 0)
            assert partition.high_watermark >= before, (n, before, partition.high_watermark)
            node.high_watermark_of[partition.leader_epoch] = partition.high_watermark
            self.deleted = max(self.deleted, partition.leader.low_watermark)
            assert partition.high_watermark <= partition.flushed_offset
        for batch in stored(partition, end=partition.high_watermark):
            assert self.committed.setdefault(batch[0], batch) == batch, (n, batch, self.committed[batch[0]])

    def check_readers(self) -> None:
        """Check that each follower either serves only committed records or refuses the read (KIP-392)."""
        for node in self.nodes.values():
            if node.partition is not None and node.partition.role is ReplicaRole.FOLLOWER:
                self.check_reader_of(node.partition)

    def check_reader_of(self, partition: Partition) -> None:
        epoch, start = partition.leader_epoch, partition.log_start_offset
        try:
            read = partition.reader.read(start, max_bytes=1 << 20, current_leader_epoch=epoch, from_follower=True)
        except ClusterError as error:
            assert error.code is ErrorCode.not_leader_or_follower, error
            return
        data = joined(read.buffers)
        for position, header in iterate_headers(data):
            batch = header.base_offset, header.leader_epoch, data[position : position + header.size]
            assert self.committed[header.base_offset] == batch, (partition.node_id, batch)
        self.followers_read += bool(data)

    def check_isr(self) -> None:
        """Check that each running ISR member has every committed batch, and no batch whose deletion was confirmed."""
        end = max((base for base in self.committed), default=-1)
        for n in self.state.isr:
            partition = self.nodes[n].partition
            if partition is None or end < 0:
                continue
            assert partition.log_end_offset > end, (n, partition.log_end_offset, end, self.state)
            assert partition.log_start_offset >= self.deleted, (n, partition.log_start_offset, self.deleted, self.state)
            held = {batch[0]: batch for batch in stored(partition)}
            for base, batch in self.committed.items():
                assert base < partition.log_start_offset or held[base] == batch, (n, base)

    # --- the end

    def heal(self) -> None:
        """Start all nodes, and replicate until all three are connected and in the ISR, with committed logs of equal length."""
        for n in NODES:
            self.start(n)
        if self.state.leader == NO_LEADER:
            self.elect(self.state.isr, NO_LEADER)
        for _ in range(400):
            self.now += 1.0
            for n in NODES:
                self.learn(n)
                if not self.is_connected(n):
                    self.begin(n)
            while self.waiting_connections():
                self.deliver_to_leader()
            for n in NODES:
                for served in self.nodes[n].served:
                    for _ in range(3):
                        self.send_on(served)
                while (connection := self.nodes[n].connection) is not None and connection.to_follower:
                    self.receive(n)
                self.begin_flush(n)
                self.end_flush(n)
                self.acknowledge(n)
                self.propose(n)
            while self.to_controller:
                self.decide()
            self.check()
            if self.has_converged():
                return
        raise AssertionError(f"not whole again: {self.state} {[self.partition_of(n).follower.position() for n in NODES]}")

    def has_converged(self) -> bool:
        partitions = [self.partition_of(n) for n in NODES]
        ends = {p.log_end_offset for p in partitions} | {p.high_watermark for p in partitions}
        are_connected = all(self.is_connected(n) for n in NODES if n != self.state.leader)
        return self.state.isr == NODES and len(ends) == 1 and are_connected


ACTIONS = (
    ["produce"] * 6
    + ["begin_flush"] * 5
    + ["end_flush"] * 5
    + ["reconnect"] * 3
    + ["send"] * 8
    + ["receive"] * 8
    + ["learn"] * 4
    + ["propose"] * 2
)


def run(seed: int, *, steps: int = 400, kind: type[Trio] | None = None, **options: Any) -> Trio:
    """Run a seeded random simulation of three replicas, and raise AssertionError if an invariant is violated."""
    trio = (kind or Trio)(seed, **options)
    rng = trio.rng
    steps_per_fault = rng.choice([20, 60, 200])
    for _ in range(steps):
        trio.now += rng.choice([0.0, 0.1, 1.0])
        if rng.random() < 1 / steps_per_fault:
            fault = rng.choice(["crash", "crash", "start", "start", "change_leader", "delete"])
            match fault:
                case "crash":
                    trio.crash(rng.choice(NODES))
                case "start":
                    for n in NODES:
                        trio.start(n)
                    if trio.state.leader == NO_LEADER:
                        trio.elect(trio.state.isr, NO_LEADER)
                case "change_leader":
                    trio.change_leader()
                case "delete":
                    trio.delete_records(rng.choice(NODES))
        elif rng.random() < 0.15:
            trio.deliver_to_leader() if rng.random() < 0.8 else trio.decide()
        else:
            action = rng.choice(ACTIONS)
            getattr(trio, action)(rng.choice(NODES))
            trio.deliver_to_leader()
        trio.check()
        trio.check_readers()
    trio.heal()
    trio.check_readers()
    return trio
