"""Compares the replicas of stopped nodes byte by byte, using the product's own log readers and changing no data.

Replicas may differ in their segment boundaries, and in how much retention has deleted. Compacted ones are compared by the
last value of each key, without the product's digests. The newest batches of a killed node may be only in its journal.
"""

import itertools
import shutil
import tempfile
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

from quorumlog.host.disk import RealDisk
from quorumlog.host.ports import KVStore
from quorumlog.host.store import RocksStore
from quorumlog.node.data_directory import STORE_DIRECTORY
from quorumlog.node.offline.log_files.journaled import ReadOnlyFiles
from quorumlog.partitions.keys import Keys, read_checkpoint, read_compaction, read_log_start
from quorumlog.partitions.log.directory import LOGS_DIRECTORY, parse_directory_name
from quorumlog.partitions.log.scan import DamagedBatch, walk
from quorumlog.partitions.log.segment import Segment, base_offset_of
from quorumlog.wire.batches import read_header
from quorumlog.wire.records.markers import read_marker
from quorumlog.wire.records.record import Record, iterate_records

DECOMPRESSED_BYTES_MAX = 64 << 20

PartitionKey = tuple[str, str]
"""A partition's name for messages, and the name of its directory, which contains the topic id."""


@dataclass(frozen=True, slots=True)
class Batch:
    base_offset: int
    next_offset: int
    data: bytes


@dataclass(frozen=True, slots=True)
class Replica:
    """A stopped node's replica of one partition: its last known high watermark, and the location of its segments."""

    node_id: int
    high_watermark: int
    files: ReadOnlyFiles
    directory: Path
    is_compacted: bool = False  # compacted here, or on the leader that it was copied from
    log_start: int = 0

    def batches(self) -> Iterator[Batch]:
        """Yield every batch of the replica's log in order, checking each CRC. Raises DamagedBatch."""
        offset, leader_epoch = None, -1
        for base_offset in sorted(self.base_offsets()):
            segment = Segment(self.files, str(self.directory), base_offset, created_ms=0, has_gaps=self.is_compacted)
            with closing(segment.file):
                segment.size = segment.file.size()
                if offset not in (None, base_offset) and not (self.is_compacted and offset < base_offset):
                    raise DamagedBatch(segment, 0, offset or 0, f"the segment before it ends at offset {offset}")
                offset = base_offset
                for entry in walk(segment, position=0, offset=base_offset, leader_epoch=leader_epoch):
                    offset, leader_epoch = entry.header.next_offset, entry.header.leader_epoch
                    yield Batch(entry.header.base_offset, offset, segment.read(entry.position, entry.header.size))

    def base_offsets(self) -> list[int]:
        names = (base_offset_of(path.name) for path in self.directory.iterdir())
        return [base_offset for base_offset in names if base_offset is not None]


def compare(data_dirs: Mapping[int, Path], *, in_sync: bool = False, replicas_of: Mapping[str, int] | None = None) -> list[str]:
    """Compare the replicas in the data directories of stopped nodes, and return a message for each problem.

    A partition's replicas must be equal below their smallest high watermark. With `in_sync`, all were in sync when the nodes
    stopped, and must be equal up to the largest. `replicas_of` gives the required replica count by topic. Raises StorageError if
    a node is running or its store cannot be opened.
    """
    with ExitStack() as stack:
        partitions = _partitions(data_dirs, stack)
        complaints = []
        for (name, _), replicas in sorted(partitions.items()):
            wanted = (replicas_of or {}).get(name.rpartition("-")[0], len(replicas))
            # A replica has a directory only if it ever had a record, and the others may have truncated theirs.
            is_empty = not any(replica.high_watermark for replica in replicas)
            if len(replicas) > wanted or (len(replicas) < wanted and not is_empty):
                here = [replica.node_id for replica in replicas]
                complaints.append(f"{name}: {wanted} replicas wanted, there is one on each of the nodes {here}")
            high_watermarks = [replica.high_watermark for replica in replicas]
            end = max(high_watermarks) if in_sync else min(high_watermarks)
            if not any(replica.is_compacted for replica in replicas):
                complaints += _differences(name, replicas, end)
            elif end == max(high_watermarks):  # otherwise one may have compacted with records that another one lacks
                complaints += _differences_of_keys(name, replicas, end)
        return complaints


def _partitions(data_dirs: Mapping[int, Path], stack: ExitStack) -> dict[PartitionKey, list[Replica]]:
    replicas_by_partition: defaultdict[PartitionKey, list[Replica]] = defaultdict(list)
    for node_id, data_dir in sorted(data_dirs.items()):
        disk = stack.enter_context(closing(RealDisk(data_dir)))
        store = _copy_of_store(data_dir, stack)
        files = ReadOnlyFiles()
        for directory in disk.list(LOGS_DIRECTORY):
            owner = parse_directory_name(directory)
            if owner is None:
                continue
            keys = Keys(owner[1], owner[0].partition)
            checkpoint = read_checkpoint(store, keys)
            compaction = read_compaction(store, keys)
            # After a kill, the checkpoint may be older than the last compaction, which has used only committed records.
            high_watermark = max(checkpoint.high_watermark if checkpoint else 0, compaction.cleaned_to)
            path = data_dir / LOGS_DIRECTORY / directory
            replica = Replica(node_id, high_watermark, files, path, compaction.has_gaps, read_log_start(store, keys))
            replicas_by_partition[str(owner[0]), directory].append(replica)
    return replicas_by_partition


def _copy_of_store(data_dir: Path, stack: ExitStack) -> KVStore:
    """Open a temporary copy of the node's RocksDB, because opening the original would modify it."""
    copy = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quorumlog-store-"))) / STORE_DIRECTORY
    shutil.copytree(data_dir / STORE_DIRECTORY, copy)
    return stack.enter_context(closing(RocksStore(str(copy))))


def _differences(name: str, replicas: list[Replica], end: int) -> list[str]:
    """Return the problems found by comparing a partition's replicas from their highest log start offset up to `end`."""
    complaints: list[str] = []
    logs = {replica.node_id: _ReplicaCursor(name, replica, end, complaints) for replica in replicas}
    start = max(log.base_offset for log in logs.values())
    for log in logs.values():
        log.skip_to(start)
    while True:
        heads = {node_id: log.head for node_id, log in logs.items() if not log.is_broken}
        if all(head is None for head in heads.values()):
            return complaints
        for node, other in itertools.pairwise(heads):
            if heads[node] != heads[other]:
                complaints.append(
                    f"{name}: node {node} has {_describe_batch(heads[node])}, node {other} has {_describe_batch(heads[other])}"
                )
                return complaints
        for node_id in heads:
            logs[node_id].advance()


def _differences_of_keys(name: str, replicas: list[Replica], end: int) -> list[str]:
    """Return the problems found by comparing the last committed values of a compacted partition's replicas below `end`."""
    start = max(max(replica.log_start, min(replica.base_offsets(), default=0)) for replica in replicas)
    tables = {}
    for replica in replicas:
        try:
            tables[replica.node_id] = _last_values(replica, start, end)
        except DamagedBatch as error:
            return [f"{name} on node {replica.node_id}: damaged at {error.reason}"]
    for (node, table), (other, other_table) in itertools.pairwise(tables.items()):
        for key in sorted(table.keys() | other_table.keys()):
            if table.get(key) != other_table.get(key):
                return [f"{name}: for the key {key!r}, node {node} has {table.get(key)}, node {other} has {other_table.get(key)}"]
    return []


def _last_values(replica: Replica, start: int, end: int) -> dict[bytes, tuple[int, bytes]]:
    """Return the offset and value of each key that a `read_committed` consumer would be left with. Raises DamagedBatch."""
    committed: list[Record] = []
    open_records: defaultdict[int, list[Record]] = defaultdict(list)  # by producer id
    for batch in itertools.takewhile(lambda batch: batch.next_offset <= end, replica.batches()):
        header = read_header(batch.data)
        if not header.record_count or header.is_own_control:
            continue
        if header.is_control:
            ended = open_records.pop(header.producer_id, [])
            committed += ended if read_marker(batch.data, header).is_commit else []
        else:
            records = iterate_records(batch.data, header, decompressed_bytes_max=DECOMPRESSED_BYTES_MAX)
            (open_records[header.producer_id] if header.is_transactional else committed).extend(records)
    stable_end = min((records[0].offset for records in open_records.values() if records[0].offset >= start), default=end)
    last = {
        record.key: record
        for record in sorted(committed, key=lambda record: record.offset)
        if start <= record.offset < stable_end
    }
    return {key: (record.offset, record.value) for key, record in last.items() if key is not None and record.value is not None}


class _ReplicaCursor:
    """A cursor over one replica's batches up to an end offset, which reports a damaged or short log in `complaints`."""

    def __init__(self, name: str, replica: Replica, end: int, complaints: list[str]) -> None:
        self._name = f"{name} on node {replica.node_id}"
        self._batches = replica.batches()
        self._end = end
        self._reached = min(replica.base_offsets(), default=0)  # retention may have left no batch
        self._complaints = complaints
        self.is_broken = False
        self.head: Batch | None = None
        self.advance()

    @property
    def base_offset(self) -> int:
        """The base offset of the cursor's current batch, or the end offset if no batch is left."""
        return self._end if self.head is None else self.head.base_offset

    def skip_to(self, offset: int) -> None:
        while self.head is not None and self.head.base_offset < offset:
            self.advance()

    def advance(self) -> None:
        """Move `head` to the next batch below the end offset, or set it to None after the last batch."""
        if self._reached >= self._end:
            self.head = None
            return
        try:
            self.head = next(self._batches, None)
        except DamagedBatch as error:
            self._give_up(f"damaged at {error.reason}")
            return
        if self.head is None:
            self._give_up(f"the log ends at offset {self._reached}, below {self._end}, which is committed")
        elif self.head.base_offset >= self._end:  # retention has come further than the others have read
            self.head = None
        else:
            self._reached = self.head.next_offset

    def _give_up(self, reason: str) -> None:
        self.head, self.is_broken = None, True
        self._complaints.append(f"{self._name}: {reason}")


def _describe_batch(batch: Batch | None) -> str:
    if batch is None:
        return "no more"
    header, body = batch.data[:16].hex(" ", 4), len(batch.data)
    return f"the batch {batch.base_offset} to {batch.next_offset - 1} of {body} bytes, which begins {header}"
