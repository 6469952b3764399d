"""Computes the *cut*: the offsets at which the restored partitions end, so that no transaction is restored in part. No I/O.

Partitions upload independently, so the bucket can have a transaction in one partition and lack it in another. Example: T1 wrote
to the partitions A and C, T2 and T3 wrote to A and B, and C has uploaded nothing. "r1" is a record of T1, "c1" its commit marker,
and "|" the cut. Each marker has a *note* that names the partitions of its transaction (`CommitNote`). An *upload watermark* says
which transactions a partition has uploaded, even if their markers have expired since (`UploadWatermarks`).

    offset   0    1    2    3    4    5
    A        r1   r2 | c1   c2   r3   c3
    B        r2   c2   r3 | c3
    C        (empty)

1. The note in c1 names C, which has neither the marker nor an upload watermark that covers it. So T1 is incomplete, and A ends
   before c1, at offset 2.
2. That removes T3's record from A. So T3 is incomplete too, and B ends before c3, at offset 3.
3. T2 keeps all its records, and has lost only its marker in A. It gets a new commit marker there.

The result has `ends` {A: 2, B: 3}, `behind` {C}, `removed` [T1, T3] and `committed` {(A, producer of T2)}. The records r1 in A
and r3 in B now belong to open transactions, which completion.py aborts.

docs/architecture/restore.md#the-cut has the rules and their reasons.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from sys import maxsize
from typing import NamedTuple

from quorumlog.partitions.remote.commits import CommitNote
from quorumlog.partitions.remote.upload_watermarks import UploadWatermarks
from quorumlog.wire.ids import Offset, TopicIdPartition


class TransactionRange(NamedTuple):
    """The offsets that a committed transaction occupies in one partition: its records and its commit marker."""

    first: Offset  # its first record, or its marker if it has no records
    end: Offset  # the offset after its last record; 0 if it has no records, or they are deleted
    marker: Offset


@dataclass(slots=True, eq=False)
class CommittedTransaction:
    """A committed transaction, as assembled from the commit markers that the bucket has in its partitions."""

    producer_id: int
    note: CommitNote  # from any of its markers; names all its uploaded partitions
    parts: dict[TopicIdPartition, TransactionRange] = field(
        default_factory=dict
    )  # only the partitions whose marker is in the bucket


class UploadCoverage:
    """A view of the upload watermarks that says in which partitions the bucket may lack a given transaction."""

    def __init__(self, watermarks: UploadWatermarks, uploaded: Collection[TopicIdPartition], image_index: int) -> None:
        """Take the watermarks, and the partitions that are `uploaded` according to the metadata at `image_index`."""
        self._watermarks = watermarks
        self._uploaded = frozenset(uploaded)
        self._image_index = image_index
        self._ordered = lru_cache(maxsize=1024)(self._order)

    def in_doubt(self, note: CommitNote) -> list[TopicIdPartition]:
        """Return the partitions of a transaction whose upload watermark does not cover its commit, so the bucket may lack it."""
        ordered = self._ordered(note.partitions, note.shard, note.image_index > self._image_index)
        is_covered = not ordered or ordered[0][0] >= note.decision
        return [] if is_covered else [partition for watermark, partition in ordered if watermark < note.decision]

    def confirmed_ms(self) -> dict[TopicIdPartition, int]:
        """Return, for each uploaded partition, the time up to which its commits are known to be uploaded (0 if unknown)."""
        return {partition: self._watermarks.times_ms.get(partition, 0) for partition in sorted(self._uploaded)}

    def is_behind(self, partition_id: TopicIdPartition) -> bool:
        """Return whether the partition's upload watermark lags behind the latest transaction decisions that the bucket knows."""
        return self._watermarks.reached.get(partition_id) != self._watermarks.decided

    def _order(
        self, partitions: frozenset[TopicIdPartition], shard: int, is_after_image: bool
    ) -> list[tuple[Offset, TopicIdPartition]]:
        """Return (upload watermark for `shard`, partition) for each partition of a transaction, lowest watermark first.

        An empty set of partitions means that the note had no room for them, so all uploaded partitions are taken.

        A partition may not be uploaded according to the metadata. If the transaction is newer than the metadata, the partition
        may be new too, and gets the watermark 0. Otherwise its uploads had ended, and it is ignored.
        """
        watermarks = [
            (self._watermarks.watermark_of(partition, shard), partition)
            for partition in (partitions or self._uploaded) & self._uploaded
        ]
        if not partitions:  # a partition without a watermark is new, so it had no part in transactions that all others cover
            lowest = min((watermark for watermark, partition in watermarks if partition in self._watermarks.reached), default=0)
            watermarks = [(max(watermark, lowest), partition) for watermark, partition in watermarks]
        return sorted(watermarks + [(0, partition) for partition in partitions - self._uploaded if is_after_image])


@dataclass(slots=True)
class ConsistentCut:
    """The result of the search for consistent partition ends: where partitions are truncated, and which transactions are lost."""

    # The new end offset of each partition that ends earlier than in the bucket. It is the offset of a removed commit marker.
    ends: dict[TopicIdPartition, Offset] = field(default_factory=dict)
    # The cause of the cut: the partitions that lack a marker which their upload watermark does not cover.
    behind: set[TopicIdPartition] = field(default_factory=set)
    # The incomplete transactions whose records are truncated or aborted.
    removed: list[CommittedTransaction] = field(default_factory=list)
    # The incomplete transactions that cannot be removed from all partitions, and so are restored in part.
    partial: list[CommittedTransaction] = field(default_factory=list)
    # (partition, producer id) of each kept transaction whose marker is truncated. It needs a new commit marker there.
    committed: set[tuple[TopicIdPartition, int]] = field(default_factory=set)


def find_cut(
    commits: Collection[CommittedTransaction], coverage: UploadCoverage, fixed_to: Mapping[TopicIdPartition, Offset]
) -> ConsistentCut:
    """Return the greatest partition ends at which no transaction is restored in part. The module's docstring has an example.

    `fixed_to` has the lowest offset at which each partition may end. An incomplete transaction with records below it cannot be
    removed, and is listed in `ConsistentCut.partial`.
    """
    lacking = {
        commit: [partition for partition in coverage.in_doubt(commit.note) if partition not in commit.parts] for commit in commits
    }
    cut = ConsistentCut(behind={partition for partitions in lacking.values() for partition in partitions})
    complete = _by_end(commits)
    incomplete = [commit for commit in commits if lacking[commit]]
    seen = set[CommittedTransaction]()
    while incomplete:
        commit = incomplete.pop()
        if commit in seen:
            continue
        seen.add(commit)
        if _is_fixed(commit, lacking[commit], fixed_to):
            cut.partial.append(commit)
            continue
        cut.removed.append(commit)
        for partition, part in commit.parts.items():
            if part.end and part.marker < cut.ends.get(partition, maxsize):
                cut.ends[partition] = part.marker
                # Each transaction that has records beyond the new end becomes incomplete too.
                while complete[partition] and complete[partition][-1].parts[partition].end > part.marker:
                    incomplete.append(complete[partition].pop())
    for commit in set(commits) - set(cut.removed):
        partitions = (
            partition for partition, part in commit.parts.items() if part.first < cut.ends.get(partition, maxsize) <= part.marker
        )
        cut.committed.update((partition, commit.producer_id) for partition in partitions)
    return cut


def may_have_remains(commit: CommittedTransaction, markers_expired_until_ms: Mapping[TopicIdPartition, int]) -> bool:
    """Return whether a removed transaction may still have effects in a partition that no longer has its records.

    Such effects are delayed records and deleted keys. `markers_expired_until_ms` is `Survey.markers_expired_until_ms`.
    """
    without_records = (
        partition
        for partition in commit.note.partitions or markers_expired_until_ms
        if partition not in commit.parts or not commit.parts[partition].end
    )
    return any(commit.note.decided_ms <= markers_expired_until_ms.get(partition, -1) for partition in without_records)


def _by_end(commits: Iterable[CommittedTransaction]) -> dict[TopicIdPartition, list[CommittedTransaction]]:
    """Return the transactions of each partition, sorted by the end offset of their records in it."""
    by_partition = defaultdict[TopicIdPartition, list[CommittedTransaction]](list)
    parts = ((part.end, partition, commit) for commit in commits for partition, part in commit.parts.items())
    for _, partition, commit in sorted(parts, key=lambda item: item[0]):
        by_partition[partition].append(commit)
    return by_partition


def _is_fixed(
    commit: CommittedTransaction, lacking: Collection[TopicIdPartition], fixed_to: Mapping[TopicIdPartition, Offset]
) -> bool:
    """Return whether a transaction cannot be removed, because a partition has already dropped data that it replaced.

    That is so if it begins below a partition's `fixed_to`. It is assumed if a partition with a `fixed_to` above 0 has uploaded
    the marker but no longer has it. `lacking` are the partitions that may never have uploaded the marker.
    """
    vanished = commit.note.partitions.difference(commit.parts, lacking)
    return any(map(fixed_to.get, vanished)) or any(
        part.first < fixed_to.get(partition, 0) for partition, part in commit.parts.items()
    )
