"""The progress of a restore in copying one partition to the new prefix."""

from copy import deepcopy
from dataclasses import asdict, dataclass, field
from sys import maxsize
from typing import Any, Self

from quorumlog.host.objects import ObjectStore
from quorumlog.partitions.remote.backup import PIECE_MAGIC
from quorumlog.partitions.remote.manifest import Manifest, decode_head
from quorumlog.partitions.remote.sealed import verify_and_strip_seal
from quorumlog.partitions.remote.segment_object import unpack
from quorumlog.wire.ids import Offset

from .pieces import pinned_key
from .plan import PIECES
from .survey import SourcePartition
from .trace import Trace


@dataclass(slots=True)
class CopyProgress:
    """The state of the copy of one partition: how many objects are done, what they contained, and which ones are lost.

    Objects are numbered from 0, in the order of their offsets.
    """

    trace: Trace  # the scan's state after the objects that are done
    done: int = 0  # the count of objects that were scanned, including lost ones
    # Saved copies of `trace` from before the objects with these numbers. Object 0 always has one, once it is scanned.
    earlier: dict[int, Trace] = field(default_factory=dict)
    # The earliest decision time of a transaction in this partition that the upload watermarks do not cover; maxsize if none.
    doubted_ms: int = maxsize
    # For each object that cannot be read, by number: the line for the report, and the batches that fill its gap.
    lost: dict[int, tuple[str, bytes]] = field(default_factory=dict)
    # The offsets of the abort markers, by producer id, that the last valid object lists beyond its own end.
    aborts: dict[int, Offset] = field(default_factory=dict)

    @classmethod
    def of(cls, stored: dict[str, Any]) -> Self:
        """Rebuild the progress from the plain dictionary in which it was stored."""
        earlier = {number: Trace(**trace) for number, trace in stored["earlier"].items()}
        traces: dict[str, Any] = {"trace": Trace(**stored["trace"]), "earlier": earlier}
        return cls(**stored | traces)

    def before_object(self) -> None:
        """Save a copy of the trace before the next object is scanned, and thin out the older copies.

        The distances between the copies double with their age, so that the cut rereads only a few times what it needs. Before
        object 13, for example, the copies are those of 0, 8, 10, 12 and 13.
        """
        self.earlier = {
            number: trace for number, trace in self.earlier.items() if number == 0 or self.done - number < 2 * (number & -number)
        }
        self.earlier[self.done] = deepcopy(self.trace)


@dataclass(slots=True)
class CopiedPartition:
    """One partition as copied to the new prefix: its source, the progress of the copy, and what the new cluster gets of it."""

    source: SourcePartition
    progress: CopyProgress
    # Set by the cut: the producers whose open transactions get a commit marker instead of an abort marker.
    committed: set[int] = field(default_factory=set)
    manifest: Manifest | None = None  # set by the completion: the final manifest, if the partition is tiered
    start_offset: Offset = 0  # set by the completion: the start of the local log on the new disks
    pieces: list[str] = field(default_factory=list)  # set by the completion: the keys of the objects with that local log
    event_ids: list[str] = field(default_factory=list)  # the keys of the objects with the event ids of compacted records

    @property
    def folder(self) -> str:
        """The partition's folder below the restore's own keys: TOPIC-ID/PARTITION."""
        return f"{self.source.state.topic_id.hex}/{self.source.state.partition}"

    def piece_key(self, name: str) -> str:
        """Return the key under the new prefix for a piece of this partition's local log."""
        return f"{PIECES}{self.folder}/{name}"

    def key(self, number: int) -> str:
        """Return the key under the new prefix of the partition's object with this number."""
        key = self.source.object(number).key
        return key if self.source.manifest is not None else pinned_key(key)

    def stored(self) -> dict[str, Any]:
        """Return the progress and the manifest of a tiered partition as a plain dictionary, which `load` can read."""
        assert self.source.manifest is not None
        return {"progress": asdict(self.progress), "manifest": self.source.manifest.encode()}

    def load(self, stored: dict[str, Any]) -> Manifest:
        """Replace the progress and the source's manifest by those in a dictionary from `stored`, and return the manifest."""
        self.progress = CopyProgress.of(stored["progress"])
        self.source.manifest = decode_head(stored["manifest"])
        return self.source.manifest

    async def batches(self, new: ObjectStore, number: int) -> memoryview:
        """Read the batches of the copied object with this number. For a lost object, return the batches that fill its gap.

        Raises ObjectStoreError or CorruptObject.
        """
        if number in self.progress.lost:
            return memoryview(self.progress.lost[number][1])
        data = await new.get(self.key(number))
        manifest = self.source.manifest
        if manifest is None:
            return verify_and_strip_seal(data, PIECE_MAGIC)
        unpack(data, manifest.segments[number])
        return memoryview(data)[: manifest.segments[number].size]
