"""A simulation of three replicas of one partition whose files suffer bit rot.

A replica with an invalid batch acts like a node that cannot refetch that batch. It reports damage, and the controller removes it
from the ISR if another replica is complete. The replica then truncates at the damage and copies the rest from its leader.
"""

from collections.abc import Iterable
from functools import partial

from quorumlog.metadata.image import NO_LEADER
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.results import Damage
from quorumlog.wire.batches import read_header
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.fakes.store import SimStore
from tests.partitions.appending import inspect_and_append
from tests.partitions.searching import at_once
from tests.partitions.stage import batch_of, joined, repair, stored
from tests.partitions.trio import NODES, Trio

ATTEMPTS = 4  # of a reader, each after another healing


def damage_of(partition: Partition) -> Damage | None:
    """Declare the replica damaged where its reads have failed, and return its damage."""
    for failed_read in partition.status.take_corruption().values():
        partition.status.note_damage(failed_read)
    return partition.damage


class RottingTrio(Trio):
    """Three replicas of a fully committed log whose files a test corrupts; `batches` holds the correct content."""

    EXPECTED = Trio.EXPECTED | {ErrorCode.kafka_storage_error, ErrorCode.ineligible_replica}

    def __init__(self, seed: int = 1) -> None:
        super().__init__(seed, power=False)
        self.batches: list[tuple[int, int, bytes]] = []

    def fill(self) -> None:
        """Write and commit a log with several segments, leader epochs and batch sizes, and an idempotent producer."""
        sequence = 0
        for number in range(24):
            if number % 9 == 8:
                self.heal()
                self.change_leader()
                self.heal()
            partition = self.nodes[self.state.leader].partition
            assert partition is not None
            values = [b"%d of %d" % (i, number) for i in range(1 + number % 4)]
            producer = {"producer_id": 5, "base_sequence": sequence} if number % 2 else {}
            sequence += len(values) if number % 2 else 0
            batch = batch_of(values, timestamp=1000 + 10 * number, **producer)
            self.append(self.state.leader, partial(inspect_and_append, partition, batch, acks=1, now=self.now, wall_ms=1000))
            if number % 5 == 4:
                self.heal()
        self.heal()
        leader = self.nodes[self.state.leader].partition
        assert leader is not None
        self.batches = stored(leader)
        assert len(self.batches) == 24

    # --- what rots, and when

    def place(self, n: int, number: int) -> tuple[str, int]:
        """Return the segment path and the byte position of batch `number` on node `n`."""
        partition = self.nodes[n].partition
        assert partition is not None
        segment = partition.log.segment_at(self.batches[number][0])
        before = [data for base, _, data in self.batches[:number] if base >= segment.base_offset]
        return segment.path, sum(map(len, before))

    def flip(self, n: int, path: str, at: int, mask: int) -> None:
        self.nodes[n].host.disk._files[path].live[at] ^= mask

    def stop(self, n: int, *, is_clean: bool) -> None:
        """Stop node `n`, cleanly or by a kill, and remove it from the ISR unless it is the last member."""
        node = self.nodes[n]
        assert node.partition is not None
        if is_clean:
            node.partition.close()
        node.host.crash(power=False)
        node.end_process()
        self.exclude(n)

    def lose_store(self, n: int) -> None:
        """Replace the store of node `n` with an empty one, which loses its indexes and checkpoints."""
        self.nodes[n].host.store = SimStore(self.rng)

    def start(self, n: int) -> None:
        node = self.nodes[n]
        if node.partition is None:
            node.partition = node.host.open()
            self.learn(n)

    def exclude(self, n: int) -> bool:
        """Remove node `n` from the ISR as the controller does, or return False if the ISR has no other member."""
        rest = tuple(m for m in self.state.isr if m != n)
        if n in self.state.isr and rest:
            self.elect(rest, self.state.leader if self.state.leader != n else NO_LEADER)
        return bool(rest)

    # --- healing

    def check(self) -> None:
        """Remove each damaged replica from the ISR, and repair it once it is a follower outside the ISR.

        `heal` calls this method between its steps.
        """
        for n, node in self.nodes.items():
            if node.partition is None or damage_of(node.partition) is None:
                continue
            self.exclude(n)
            self.learn(n)
            if node.partition.role is ReplicaRole.FOLLOWER and n not in self.state.isr:
                while node.partition.damage is not None:
                    repair(node.partition)
                self.begin(n)

    def heal(self) -> None:
        super().heal()
        assert all(node.partition is not None and node.partition.damage is None for node in self.nodes.values())

    # --- readers

    def audit(self, nodes: Iterable[int], number: int) -> None:
        """Elect each of the nodes in turn, and check that it serves the entire log after any repairs.

        Batch `number` and its neighbours get additional reads.
        """
        for n in nodes:
            for _ in range(ATTEMPTS):
                self.heal()
                self.elect(self.state.isr, n)
                for m in NODES:
                    self.learn(m)
                if self.reads_all(n, number):
                    break
            else:
                raise AssertionError(f"node {n} does not heal: {self.partition_of(n).damage}")
        self.heal()

    def reads_all(self, n: int, number: int) -> bool:
        """Read and check the entire log on node `n`, and return False if the node reports damage instead."""
        partition = self.nodes[n].partition
        assert partition is not None
        try:
            for at, (base, _, data) in enumerate(self.batches):
                self.check_read(partition, base, data)
                if abs(at - number) < 2:
                    header = read_header(data)
                    self.check_read(partition, header.last_offset, data)
                    hit = at_once(partition.reader.search_time(header.base_timestamp))
                    assert hit is not None, (n, base)
                    assert hit[0] == base, (n, base, hit)
        except ClusterError as error:
            assert error.code is ErrorCode.kafka_storage_error, error
            assert damage_of(partition) is not None, error
            return False
        return True

    def check_read(self, partition: Partition, offset: int, data: bytes) -> None:
        read = joined(partition.reader.read(offset, max_bytes=1, up_to_end=True).buffers)
        assert read == data, f"node {partition.node_id} at offset {offset}: {read!r}, written was {data!r}"
