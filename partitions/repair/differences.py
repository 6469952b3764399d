"""Decides which parts of a partition's replicas are compared, which replicas differ, and when they are compared again. No I/O.

A *comparison* has iterations. In each, the leader collects the `Bounds` of the in-sync replicas, chooses a part that all of them
have, and collects their digests of it (`digests.py`). A difference counts only if the next iteration repeats it.

    by batches   The iterations go from the newest offsets to the oldest, so that retention can only shorten the last part.
    by keys      Each iteration covers all offsets, and one slice of the keys.

The result is a `ComparisonRecord`, which each replica stores, so that it survives a restart and a change of the leader.
"""

from collections.abc import Collection, Hashable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import msgspec

from quorumlog.wire.ids import NodeId, Offset, PartitionEpoch
from quorumlog.wire.reports import Difference, ReplicaGroup

from ..log.segment import Segment
from .digests import Digest, Part

PART_BYTES = 64 << 20  # a part of a comparison by batches has whole segments, and at least this size
SPLIT_MAX = 16  # a slice with too many keys is divided into at most so many at once
RETRIES_PER_INTERVAL = 14  # of a comparison that has left out an in-sync replica: daily by default
NOT_OPEN = -1
ABANDONED_MS = 3_600_000  # four times the default of the longest timeout of a transaction


class Bounds(NamedTuple):
    """The offsets of one replica from which an iteration chooses its part."""

    start: Offset  # the first offset on its disk
    high_watermark: Offset
    open_from: Offset  # the first offset of the oldest transaction that has no marker below the high watermark, or NOT_OPEN
    is_compacted: bool  # compaction may remove records from it, or has done so
    is_abandoned: bool = False  # the producer of the open transaction has been idle for ABANDONED_MS

    @property
    def stable_end(self) -> Offset:
        return self.high_watermark if self.open_from == NOT_OPEN else min(self.high_watermark, self.open_from)


@dataclass(frozen=True, slots=True)
class Progress:
    """The part of an unfinished comparison in which the replicas have agreed. The fields are those of `Comparison`."""

    request: int
    uncompared: Mapping[NodeId, str]
    below: Offset | None
    slices: tuple[tuple[int, int], ...]


@dataclass(frozen=True, slots=True)
class ComparisonRecord:
    """The stored result of a partition's last comparison."""

    compared_ms: int  # when it ended; before the first one, when the log began
    request: int = 0  # the value of `quorumlog.scrub.request` when it began
    partition_epoch: PartitionEpoch = -1  # when it began
    uncompared: Mapping[NodeId, str] = field(default_factory=dict)  # the replicas that it has left out, with the reasons
    difference: Difference | None = None
    progress: Progress | None = None  # of the next comparison

    @property
    def is_settled(self) -> bool:
        """Whether all replicas were compared, and agreed."""
        return self.difference is None and not self.uncompared

    def has_left_out(self, nodes: Collection[NodeId]) -> bool:
        """Return whether the comparison has left out one of these replicas."""
        return any(node in nodes for node in self.uncompared)

    def encode(self) -> bytes:
        return msgspec.json.encode(self)

    @staticmethod
    def decode(data: bytes) -> ComparisonRecord | None:
        """Parse a record, or return None if this version cannot read it."""
        try:
            return msgspec.json.decode(data, type=ComparisonRecord)
        except msgspec.DecodeError:
            return None

    def progress_for(self, request: int) -> Progress | None:
        """Return the progress that a comparison may continue. A new request of an operator begins again."""
        return self.progress if self.progress is not None and self.progress.request == request else None

    def is_due(self, *, request: int, partition_epoch: PartitionEpoch, isr: Collection[NodeId]) -> bool:
        """Return whether an operator's request, or a change of the replicas, calls for another comparison."""
        if request > 0 and request != self.request:
            return True
        can_learn_more = self.difference is not None or self.has_left_out(isr)
        return can_learn_more and partition_epoch != self.partition_epoch

    def is_old(self, wall_ms: int, *, interval_ms: int, isr: Collection[NodeId]) -> bool:
        """Return whether the time calls for another comparison. With an interval of 0, it never does."""
        age_max_ms = interval_ms / RETRIES_PER_INTERVAL if self.has_left_out(isr) else interval_ms
        return interval_ms > 0 and abs(wall_ms - self.compared_ms) >= age_max_ms  # another leader's clock may be ahead

    def is_late(self, wall_ms: int, *, interval_ms: int) -> bool:
        """Return whether the next comparison has been due for a whole interval. A record without a time is never late."""
        return interval_ms > 0 and 0 < self.compared_ms <= wall_ms - 2 * interval_ms

    def after(self, earlier: ComparisonRecord, replicas: Collection[NodeId]) -> ComparisonRecord:
        """Return this record, with the earlier difference if it has left out a replica that may still differ."""
        if self.difference is not None or earlier.difference is None:
            return self
        groups = [
            replace(group, nodes=nodes)
            for group in earlier.difference.groups
            if (nodes := tuple(node for node in group.nodes if node in replicas))
        ]
        is_refuted = len(groups) < 2 or not any(node in self.uncompared for group in groups for node in group.nodes)
        return self if is_refuted else replace(self, difference=replace(earlier.difference, groups=tuple(groups)))


class Comparison:
    """The progress of one comparison on the partition's leader."""

    def __init__(self, leader: NodeId, replicas: Sequence[NodeId], progress: Progress | None = None) -> None:
        self._leader = leader
        self.nodes = sorted(replicas)  # those that have taken part in all iterations
        self.uncompared: dict[NodeId, str] = {}
        self._is_by_keys = False
        self._below: Offset | None = None  # by batches: the offsets from here on are compared
        self._slices = [(1, 0)]  # by keys: those that are left, as their number of slices and their index
        self._suspected: list[tuple[NodeId, ...]] | None = None  # the groups of the last iteration, until the next confirms them
        self._differing: list[tuple[Part, Mapping[NodeId, Digest]]] = []
        self._open_transaction: Difference | None = None
        self._is_over = False
        if progress is not None and leader not in progress.uncompared:
            self._below = progress.below
            self._slices = list(progress.slices)
            for node, reason in progress.uncompared.items():
                self.leave_out(node, reason)

    @property
    def is_finished(self) -> bool:
        return self._is_over or len(self.nodes) < 2

    @property
    def is_confirming(self) -> bool:
        return self._suspected is not None

    def progress(self, request: int) -> Progress | None:
        """Return what another leader needs to continue. After a difference it is None, so that the difference is found again."""
        return None if self._differing else Progress(request, dict(self.uncompared), self._below, tuple(self._slices))

    def leave_out(self, node: NodeId, reason: str) -> None:
        """Continue without a replica. Without the leader, the comparison ends."""
        if node in self.nodes:
            self.nodes.remove(node)
            self.uncompared[node] = reason
        if node == self._leader:
            self.uncompared |= dict.fromkeys(self.nodes, "its leader is not compared")
            self._is_over = True

    def next_part(self, bounds: Mapping[NodeId, Bounds], leader_now: Bounds, segments: Sequence[Segment]) -> Part | None:
        """Begin an iteration, and return the part of which each replica must compute a digest, or None if it needs none.

        The leader's entry in `bounds` must be older than the others, and `leader_now` newer. No replica has then compacted beyond
        the end of the part. `segments` are the leader's.
        """
        samples = [*bounds.values(), leader_now]
        start = max(sample.start for sample in samples)
        if missed := _missed_markers(samples):
            self._on_missed_markers({node: bounds[node].open_from for node in self.nodes}, missed, leader_now)
            return None
        if not self._is_by_keys and any(sample.is_compacted for sample in samples):
            self._is_by_keys = True
            self._differing.clear()  # compaction may have begun since the first iteration
        if self._is_by_keys:
            part = Part(start, leader_now.stable_end, *self._slices[-1])
        else:
            end = leader_now.stable_end if self._below is None else self._below
            part = Part(max(start, _part_start(segments, end)), end)
        if part.start >= part.end:
            if leader_now.stable_end < start < max(sample.stable_end for sample in samples):
                self.leave_out(self._leader, "it has a transaction open that began before the other logs")
            self._is_over = True
            return None
        return part

    def on_digests(self, part: Part, digests: Mapping[NodeId, Digest]) -> None:
        """End an iteration with the digests of all `nodes`."""
        groups = _groups({node: digests[node] for node in self.nodes})
        if not self._is_confirmed(groups):
            return
        if len(groups) > 1:
            self._differing.append((part, digests))
        if part.is_by_keys:
            self._slices.pop()
            self._is_over = not self._slices
        else:
            self._below = part.start

    def on_too_many_keys(self, part: Part, offset: Offset) -> None:
        """Divide the slice of this iteration, whose keys have filled a replica's memory at `offset`."""
        factor = min(SPLIT_MAX, 1 + (part.end - part.start) // max(1, offset - part.start))
        self._slices[-1:] = [(part.slices * factor, part.slice + part.slices * index) for index in range(factor)]

    def difference(self) -> Difference | None:
        """Return how the replicas differ in the iterations so far, or None if they agree."""
        if self._open_transaction is not None or not self._differing:
            return self._open_transaction
        # A replica that was left out later still counts, unless it has missed an iteration that showed a difference.
        nodes = sorted(self._differing[-1][1])
        digests = {node: tuple(of_iteration[node] for _, of_iteration in self._differing) for node in nodes}
        return Difference(
            kind="keys" if self._is_by_keys else "records",
            start_offset=min(part.start for part, _ in self._differing),
            end_offset=max(part.end for part, _ in self._differing),
            groups=tuple(ReplicaGroup(group, sum(digest.records for digest in digests[group[0]])) for group in _groups(digests)),
        )

    def _on_missed_markers(self, open_from: Mapping[NodeId, Offset], missed: Collection[Offset], leader: Bounds) -> None:
        stuck_at = {node: offset if offset in missed else None for node, offset in open_from.items()}
        groups = _groups(stuck_at)
        if len(groups) > 1 and self._is_confirmed(groups):
            described = tuple(ReplicaGroup(group, open_from=stuck_at[group[0]]) for group in groups)
            self._open_transaction = Difference("transaction", min(missed), leader.high_watermark, described)
            self._is_over = True

    def _is_confirmed(self, groups: list[tuple[NodeId, ...]]) -> bool:
        """Return whether an iteration counts: all replicas agree, or the previous iteration had the same groups."""
        is_confirmed = len(groups) == 1 or groups == self._suspected
        self._suspected = None if is_confirmed else groups
        return is_confirmed


def _missed_markers(samples: Sequence[Bounds]) -> set[Offset]:
    """Return the first offsets of the transactions that are open on one replica, and have ended on one that is not ahead of it.

    A replica whose log begins after a transaction may never have known it. Such a transaction counts only when it is abandoned.
    """
    return {
        sample.open_from
        for sample in samples
        for other in samples
        if NOT_OPEN < sample.open_from < other.stable_end
        and other.high_watermark <= sample.high_watermark
        and (other.start <= sample.open_from or sample.is_abandoned)
    }


def _part_start(segments: Sequence[Segment], end: Offset) -> Offset:
    """Return the base offset of the last segment from which there are PART_BYTES up to `end`, or 0."""
    size = 0
    for segment in reversed(segments):
        size += segment.size if segment.base_offset < end else 0
        if size >= PART_BYTES:
            return segment.base_offset
    return 0


def _groups(values: Mapping[NodeId, Hashable]) -> list[tuple[NodeId, ...]]:
    """Return the groups of nodes that have equal values, in the order of their first nodes."""
    nodes_by_value: dict[Hashable, list[NodeId]] = {}
    for node in sorted(values):
        nodes_by_value.setdefault(values[node], []).append(node)
    return [tuple(nodes) for nodes in nodes_by_value.values()]
