"""Faults that corrupt a stopped node's files: log segments, the store (RocksDB), or the quorum's snapshot.

A damaged segment is detected when it is read, and is repaired from the other replicas. A damaged store or snapshot makes the node
refuse to start, and docs/operations/ says to restore the data from the old disk. So the files are copied before they are damaged,
and restored if the node refuses to start.

A node that starts anyway keeps its damage, because the old files lack what it has promised the quorum since. If that node stops
later, it stays down permanently.
"""

import contextlib
import os
import random
import shutil
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar, Self

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, TopicPartition

from quorumlog.partitions.journal.blocks import BLOCK_BYTES
from quorumlog.wire.batches import BatchError, iterate_headers
from tests.chaos.faults.fault import Fault, FaultImpact
from tests.chaos.stage import ClusterMisbehaved, FaultContext, PartitionLeader
from tests.chaos.targets import Ability
from tests.cluster.segments import segment_files

LEADER_EPOCH_BYTES = range(12, 16)  # of a batch: its CRC does not cover them, so a change there cannot be detected
BLOCK_NUMBER = slice(68, 76)
CHECKED_BYTES = 504  # at the beginning of a block of the journal, before the first stamp
PARTS = ("store", "raft")  # what lies in a data directory besides the logs; the second comes with the first snapshot
LEAD_TIMEOUT_S = 30.0
MENDED_TIMEOUT_S = 30.0
READ_TIMEOUT_S = 60.0


@dataclass
class Damage(Fault):
    """The base class of faults that stop or kill a node, and then flip a bit in one of its files or truncate the file."""

    needs: ClassVar[frozenset[Ability]] = frozenset({Ability.FILES})
    node_number: int
    clean: bool
    cut: bool
    place: float
    _node = 0  # the affected node, set by `begin`

    @classmethod
    def draw(cls, rng: random.Random) -> Self:
        return cls(
            hold_s=rng.uniform(0.0, 1.0),
            node_number=rng.randrange(1 << 16),
            clean=rng.random() < 0.5,
            cut=rng.random() < 0.4,
            place=rng.random(),
        )

    def _stop_victim(self, stage: FaultContext) -> int:
        node = stage.living[self.node_number % len(stage.living)]
        if self.clean:
            stage.target.stop_node(node)
        else:
            stage.target.kill(node)
        return node

    def _directory(self, stage: FaultContext) -> Path:
        return stage.target.data_dirs()[self._node]


@dataclass
class DamagedSegment(Damage):
    """A fault that corrupts a segment on a partition's preferred leader, which must detect the damage when it reads."""

    name: ClassVar[str] = "damage-segment"

    def begin(self, stage: FaultContext) -> FaultImpact:
        places = [place for place in stage.places() if not place.topic.startswith("_")]
        self._node = self._stop_victim(stage)
        preferred = [place for place in places if place.replicas[0] == self._node]
        self._place: PartitionLeader | None = pick(preferred, self.place)
        if self._place is None:
            return FaultImpact((self._node,), "no partition prefers it: nothing damaged")
        path = self._segment(stage, self._place)
        if path is None:
            return FaultImpact((self._node,), f"{self._place.key} is empty: nothing damaged")
        position, size = position_in(path, self.place), path.stat().st_size
        corrupt_file(path, position, cut=self.cut)
        damage = "cut" if self.cut else "a bit flipped"
        return FaultImpact((self._node,), f"{self._place.key}/{path.name} {damage} at {position} of {size}")

    def end(self, stage: FaultContext) -> None:
        stage.target.start_node(self._node)
        place = self._place
        if place is None:
            return
        stage.wait_in_sync(MENDED_TIMEOUT_S)
        if not self._has_led(stage, place):
            raise ClusterMisbehaved(f"node {self._node} does not come to lead {place.key}")
        read_through(stage.target.bootstrap, place)
        stage.wait_in_sync(MENDED_TIMEOUT_S)

    def _segment(self, stage: FaultContext, place: PartitionLeader) -> Path | None:
        files = segment_files(self._directory(stage), place.topic, place.partition)
        return pick([path for path in files if path.stat().st_size], self.place * 31 % 1)

    def _has_led(self, stage: FaultContext, place: PartitionLeader) -> bool:
        """Wait until the damaged node leads the partition or logs the damage, and return False on a timeout.

        The node may detect the damage and resign before its leadership is observed.
        """
        try:
            stage.wait_for("lead", lambda: self._leads(stage, place) or self._has_logged_damage(stage, place), LEAD_TIMEOUT_S)
        except ClusterMisbehaved:
            return False
        return True

    def _leads(self, stage: FaultContext, place: PartitionLeader) -> bool:
        return any(now.key == place.key and now.leader == self._node for now in stage.places())

    def _has_logged_damage(self, stage: FaultContext, place: PartitionLeader) -> bool:
        return f"{place.key} is damaged" in stage.target.log_tails()[self._node]


@dataclass
class DamagedFile(Damage):
    """The base class of faults that corrupt a file that the node needs at startup.

    If the node refuses to start, the old files are restored. If it starts, it keeps the damaged file.

    If it starts and then crashes on the damage, only the flipped bit is repaired. The node may have voted or acknowledged
    meanwhile, and restoring the old files would erase that (docs/operations/lost-quorum.md forbids it).
    """

    def begin(self, stage: FaultContext) -> FaultImpact:
        self._node = self._stop_victim(stage)
        path = pick(self._files(stage), self.place)
        if path is None:
            return FaultImpact((self._node,), "it has no such file yet: nothing damaged")
        self._keep(stage)
        position = min(int(path.stat().st_size * (self.place * 31 % 1)), path.stat().st_size - 1)
        corrupt_file(path, position, cut=self.cut)
        damage = "cut" if self.cut else "a bit flipped"
        logged = stage.target.log_tails()[self._node]
        refused = not stage.starts(self._node)
        # A refusal logs one sentence, and a crash a traceback, whose first line may be outside the tail.
        died = refused and '  File "' in fresh_lines(logged, stage.target.log_tails()[self._node])
        if died and self.cut:
            raise ClusterMisbehaved(f"node {self._node} has begun to work on {path} that was {damage} at {position}")
        if died and path.exists() and path.stat().st_size > position:
            corrupt_file(path, position, cut=False)
            os.sync()
        elif refused and not died:
            self._restore_files(stage)
        shutil.rmtree(self._kept(stage))
        if self._must_refuse and not refused:
            raise ClusterMisbehaved(f"node {self._node} has started on {path} that was {damage} at {position}")
        outcome = "it died of it, and the bit was flipped back" if died else "start refused" if refused else "started"
        return FaultImpact((self._node,), f"{path.name} {damage} at {position}: {outcome}")

    def end(self, stage: FaultContext) -> None:
        if not stage.target.is_running(self._node):
            stage.target.start_node(self._node, wait=False)

    _must_refuse: ClassVar[bool] = False

    def _files(self, stage: FaultContext) -> Sequence[Path]:
        raise NotImplementedError

    def _keep(self, stage: FaultContext) -> None:
        for part in PARTS:
            if (self._directory(stage) / part).exists():
                shutil.copytree(self._directory(stage) / part, self._kept(stage) / part)

    def _restore_files(self, stage: FaultContext) -> None:
        for part in self._kept(stage).iterdir():
            shutil.rmtree(self._directory(stage) / part.name)
            shutil.copytree(part, self._directory(stage) / part.name)
        os.sync()  # a later power cut must take nothing that the node had made durable

    def _kept(self, stage: FaultContext) -> Path:
        return self._directory(stage) / "lost+found" / "kept"


@dataclass
class DamagedStore(DamagedFile):
    """A fault that corrupts a file of the node's RocksDB: a table, a write-ahead log, MANIFEST or CURRENT."""

    name: ClassVar[str] = "damage-store"

    def _files(self, stage: FaultContext) -> Sequence[Path]:
        store = self._directory(stage) / "store"
        kinds = ("*.sst", "*.log", "MANIFEST-*", "CURRENT")
        return sorted(path for kind in kinds for path in store.glob(kind) if path.stat().st_size)


@dataclass
class DamagedSnapshot(DamagedFile):
    """A fault that corrupts a node's metadata snapshot, after which the node must refuse to start."""

    name: ClassVar[str] = "damage-raft"
    _must_refuse: ClassVar[bool] = True

    def _files(self, stage: FaultContext) -> Sequence[Path]:
        return [path for path in (self._directory(stage) / "raft").glob("snapshot") if path.stat().st_size]


def pick[T](things: Sequence[T], share: float) -> T | None:
    """Return the element at the fraction `share` (0 to 1) of the sequence, or None if the sequence is empty."""
    return things[int(share * len(things))] if things else None


def position_in(segment: Path, share: float) -> int:
    """Return the position of a byte in the segment whose corruption must be detected, or 0 if no batch is complete."""
    batch = pick(batch_byte_ranges(segment), share)
    if batch is None:
        return 0
    within = int(share * 7919 % 1 * len(batch))
    return batch.start + (LEADER_EPOCH_BYTES.stop if within in LEADER_EPOCH_BYTES else within)


def batch_byte_ranges(segment: Path) -> list[range]:
    """Return the byte range of each complete batch in the segment, stopping at a torn tail."""
    places: list[range] = []
    log = segment.read_bytes()
    with contextlib.suppress(BatchError):
        for position, header in iterate_headers(log):
            if position + header.size <= len(log):
                places.append(range(position, position + header.size))
    return places


def _next_offset(message: Message) -> int:
    """Return the next offset to read after a record or an end-of-partition event, or 0 after any other error.

    The event is needed because a partition can end with transaction markers, which are not delivered.
    """
    offset = int(message.offset() or 0)
    error = message.error()
    if error is None:
        return offset + 1
    return offset if error.code() == KafkaError._PARTITION_EOF else 0


def read_through(bootstrap: str, place: PartitionLeader) -> None:
    """Read a partition from its start to its current end, across leader changes, and raise an error on a timeout."""
    settings: dict[str, Any] = {"bootstrap.servers": bootstrap, "log_level": 0, "group.id": "chaos", "enable.auto.commit": False}
    consumer = Consumer({**settings, "isolation.level": "read_uncommitted", "enable.partition.eof": True})
    deadline = time.monotonic() + READ_TIMEOUT_S
    position, end = 0, -1
    try:
        consumer.assign([TopicPartition(place.topic, place.partition, OFFSET_BEGINNING)])
        while not 0 <= end <= position:
            if time.monotonic() > deadline:
                raise ClusterMisbehaved(
                    f"{place.key} cannot be read to its end within {READ_TIMEOUT_S:g} s: at {position} of {end}"
                )
            if end < 0:
                end = _end_of(consumer, place)
            position = max([position, *map(_next_offset, consumer.consume(1000, 0.2))])
    finally:
        consumer.close()


def _end_of(consumer: Consumer, place: PartitionLeader) -> int:
    """Return the partition's high watermark, or -1 if the request for it fails."""
    try:
        answer = consumer.get_watermark_offsets(TopicPartition(place.topic, place.partition), timeout=3.0)
    except KafkaException:
        return -1
    return -1 if answer is None else int(answer[1])


def fresh_lines(before: str, after: str) -> str:
    """Return the text that was added to a log between the tails `before` and `after`."""
    last = before.splitlines()[-1:]
    return after.rsplit(last[0], 1)[-1] if last else after


def damage_journal(path: Path, share: float) -> bool:
    """Flip one bit in the journal's newest block. Return False, and change nothing, if the journal has no entry yet."""
    ring = path.read_bytes()
    newest = max(int.from_bytes(ring[at : at + BLOCK_BYTES][BLOCK_NUMBER]) for at in range(0, len(ring), BLOCK_BYTES))
    lap, position = divmod(newest * BLOCK_BYTES, len(ring))
    if lap:
        corrupt_file(path, position + int(share * CHECKED_BYTES), cut=False)
    return lap > 0


def corrupt_file(path: Path, position: int, *, cut: bool) -> None:
    """Flip one bit of the file at `position`, or truncate the file there if `cut` is true."""
    with path.open("r+b") as file:
        if cut:
            file.truncate(position)
            return
        file.seek(position)
        byte = file.read(1)[0]
        file.seek(position)
        file.write(bytes([byte ^ 1 << position % 8]))
