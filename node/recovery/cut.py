"""Decides where the restored partitions end, so that no transaction is restored in part. No I/O.

docs/architecture/restore.md#the-cut has the rules and their reasons.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from sys import maxsize
from typing import NamedTuple

from quorumlog.partitions.remote.commits import CommitNote, TopicIdPartition
from quorumlog.partitions.remote.upload_watermarks import UploadWatermarks
from quorumlog.wire.ids import Offset


class Part(NamedTuple):
    """A committed transaction in one partition."""

    first: Offset  # of its records, or of its marker if it has none
    end: Offset  # of its records; 0 if it has none, or they are deleted
    marker: Offset


@dataclass(slots=True, eq=False)
class Commit:
    producer_id: int
    note: CommitNote
    parts: dict[TopicIdPartition, Part] = field(default_factory=dict)  # where the bucket has its marker


class Reach:
    """Knows from the upload watermarks in which partitions the bucket may lack a transaction."""

    def __init__(self, watermarks: UploadWatermarks, uploaded: Collection[TopicIdPartition], image_index: int) -> None:
        """`uploaded` are the partitions whose records the bucket gets, according to the metadata with this index."""
        self._watermarks, self._uploaded, self._image_index = watermarks, frozenset(uploaded), image_index
        self._ordered = lru_cache(maxsize=1024)(self._order)

    def in_doubt(self, note: CommitNote) -> list[TopicIdPartition]:
        ordered = self._ordered(note.places, note.shard, note.image_index > self._image_index)
        is_covered = not ordered or ordered[0][0] >= note.decision
        return [] if is_covered else [place for watermark, place in ordered if watermark < note.decision]

    def confirmed_ms(self) -> dict[TopicIdPartition, int]:
        """Up to when each partition is known to be uploaded, or 0."""
        return {place: self._watermarks.times_ms.get(place, 0) for place in sorted(self._uploaded)}

    def is_behind(self, place: TopicIdPartition) -> bool:
        """Whether its upload watermark lacks decisions that are known."""
        return self._watermarks.reached.get(place) != self._watermarks.decided

    def _order(
        self, places: frozenset[TopicIdPartition], shard: int, is_after_image: bool
    ) -> list[tuple[Offset, TopicIdPartition]]:
        """Another partition was either created after the metadata was saved, or given up before."""
        known = [(self._watermarks.of(place, shard), place) for place in (places or self._uploaded) & self._uploaded]
        if not places:  # a partition without an upload watermark is new, and had no part in what all others have uploaded
            least = min((watermark for watermark, place in known if place in self._watermarks.reached), default=0)
            known = [(max(watermark, least), place) for watermark, place in known]
        return sorted(known + [(0, place) for place in places - self._uploaded if is_after_image])


@dataclass(slots=True)
class Cut:
    ends: dict[TopicIdPartition, Offset] = field(default_factory=dict)  # of the partitions that end earlier than in the bucket
    behind: set[TopicIdPartition] = field(default_factory=set)  # the cause: partitions that lack a marker
    removed: list[Commit] = field(default_factory=list)
    partial: list[Commit] = field(default_factory=list)  # incomplete, and not removed from all partitions
    committed: set[tuple[TopicIdPartition, int]] = field(
        default_factory=set
    )  # with the producer id: open at the end, and not aborted


def find_cut(commits: Collection[Commit], reach: Reach, fixed_to: Mapping[TopicIdPartition, Offset]) -> Cut:
    """The greatest ends. A partition cannot return to a state before its offset in `fixed_to`."""
    lacks = {one: [place for place in reach.in_doubt(one.note) if place not in one.parts] for one in commits}
    cut = Cut(behind={place for places in lacks.values() for place in places})
    whole, waiting, seen = _by_end(commits), [one for one in commits if lacks[one]], set[Commit]()
    while waiting:
        if (commit := waiting.pop()) in seen:
            continue
        seen.add(commit)
        if _is_fixed(commit, lacks[commit], fixed_to):
            cut.partial.append(commit)
            continue
        cut.removed.append(commit)
        for place, part in commit.parts.items():
            if part.end and part.marker < cut.ends.get(place, maxsize):
                cut.ends[place] = part.marker
                while whole[place] and whole[place][-1].parts[place].end > part.marker:
                    waiting.append(whole[place].pop())
    for commit in set(commits) - set(cut.removed):
        places = (place for place, part in commit.parts.items() if part.first < cut.ends.get(place, maxsize) <= part.marker)
        cut.committed.update((place, commit.producer_id) for place in places)
    return cut


def may_have_remains(commit: Commit, forgotten_ms: Mapping[TopicIdPartition, int]) -> bool:
    """Whether a partition may keep effects of the transaction without its records (`Survey.forgotten_ms`)."""
    unseen = (one for one in commit.note.places or forgotten_ms if one not in commit.parts or not commit.parts[one].end)
    return any(commit.note.decided_ms <= forgotten_ms.get(place, -1) for place in unseen)


def _by_end(commits: Iterable[Commit]) -> dict[TopicIdPartition, list[Commit]]:
    found = defaultdict[TopicIdPartition, list[Commit]](list)
    parts = ((part.end, place, commit) for commit in commits for place, part in commit.parts.items())
    for _, place, commit in sorted(parts, key=lambda one: one[0]):
        found[place].append(commit)
    return found


def _is_fixed(commit: Commit, lacking: Collection[TopicIdPartition], fixed_to: Mapping[TopicIdPartition, Offset]) -> bool:
    """Whether a partition has dropped what the transaction replaced. Compaction may have removed its marker too."""
    vanished = commit.note.places.difference(commit.parts, lacking)
    return any(map(fixed_to.get, vanished)) or any(part.first < fixed_to.get(place, 0) for place, part in commit.parts.items())
