"""A random simulation of three replicas with crashes, truncations and elections, and bit rot on one replica."""

from quorumlog.metadata.image import NO_LEADER
from quorumlog.partitions.log.scan import DamagedBatch
from quorumlog.wire.batches import HEADER, HEADER_SIZE, BatchHeader, read_header
from tests.partitions.log.rot import ATTEMPTS, RottingTrio
from tests.partitions.stage import stored
from tests.partitions.trio import NODES

PLACES_MAX = 3
OFFSET_BYTES, EPOCH_BYTES = range(8), range(12, 16)  # outside the CRC


class Unrecoverable(Exception):
    """Raised when the corrupted replica is the last ISR member, so that no intact copy is guaranteed."""


class RottingHistory(RottingTrio):
    """A three-replica simulation that corrupts random bytes on one replica.

    Run it with `trio.run`, and then call `finish`. With odd seeds, the log may have offset gaps.
    """

    def __init__(self, seed: int, **_options: object) -> None:
        super().__init__(seed)
        self.rotten = -1  # the only node that gets corrupted
        self.place_count = 0
        self.may_have_gaps = seed % 2 == 1
        for node in self.nodes.values():
            if self.may_have_gaps and node.partition is not None:
                node.partition.log.allow_gaps()

    # --- faults

    def produce(self, n: int) -> None:
        if self.rng.random() < 0.1:
            self.rot(self.rng.choice(NODES))
        super().produce(n)

    def rot(self, n: int) -> None:
        """Flip a random bit in a batch on node `n`, usually in the header, unless the fault limits forbid it."""
        disk = self.nodes[n].host.disk
        places = [(path, start) for path in disk.files("logs") if path.endswith(".log") for start in starts(disk.read_file(path))]
        is_last = not set(self.state.isr) - {n}
        if self.rotten not in (-1, n) or self.place_count == PLACES_MAX or is_last or not places:
            return
        path, start = self.rng.choice(places)
        # Undetectable: an epoch that no checkpoint covers yet, and the last batch's offset if gaps are allowed.
        missed = {*EPOCH_BYTES, *(OFFSET_BYTES if self.may_have_gaps else ())}
        byte = self.rng.choice([byte for byte in range(HEADER_SIZE + 8) if byte not in missed])
        self.flip(n, path, start + byte, 1 << self.rng.randrange(8))
        self.rotten = n
        self.place_count += 1

    def crash(self, n: int) -> None:
        if self.nodes[n].partition is not None:
            self.stop(n, is_clean=self.nodes[n].flush is None and self.rng.random() < 0.2)
            if self.state.leader == n:
                self.elect(self.state.isr, NO_LEADER)

    # --- what must hold

    def check(self) -> None:
        for n, node in self.nodes.items():
            if node.partition is not None and n != self.rotten:
                assert node.partition.damage is None, (n, node.partition.damage)
                self.check_node(n, node)
        super().check()
        if self.state.isr == (self.rotten,):
            raise Unrecoverable

    def check_readers(self) -> None:
        """Skip the reader checks of the base class, because `finish` reads from every replica."""

    def finish(self) -> None:
        """Elect each node in turn, and check that after any repairs it has every committed, undeleted batch."""
        for n in NODES:
            for _ in range(ATTEMPTS):
                self.heal()
                self.elect(self.state.isr, n)
                for m in NODES:
                    self.learn(m)
                if self.holds_all(n):
                    break
            else:
                raise AssertionError(f"node {n} does not heal")

    def holds_all(self, n: int) -> bool:
        partition = self.nodes[n].partition
        assert partition is not None
        try:
            held = {batch[0]: batch for batch in stored(partition)}
        except DamagedBatch as bad:
            assert n == self.rotten, bad
            partition.status.note_damage(bad)
            return False
        for base, batch in self.committed.items():
            assert read_header(batch[2]).next_offset <= partition.log_start_offset or held.get(base) == batch, (n, base)
        return True


def starts(segment: bytes) -> list[int]:
    """Return the byte positions of the batches in a segment, up to the first with a corrupt length or magic byte."""
    positions, at = [], 0
    while at + HEADER_SIZE <= len(segment) and segment[at + 16] == 2 and segment[at + 8 : at + 10] == b"\0\0":
        positions.append(at)
        at += BatchHeader._make(HEADER.unpack_from(segment, at)).size
    return positions
