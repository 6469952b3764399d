"""The progress of a restore in copying one partition to the new prefix."""

from copy import deepcopy
from dataclasses import asdict, dataclass, field
from sys import maxsize
from typing import Any, Self

from quorumlog.host.objects import ObjectStore
from quorumlog.partitions.remote.backup import PIECE_MAGIC
from quorumlog.partitions.remote.manifest import Manifest, decode_head
from quorumlog.partitions.remote.sealed import opened
from quorumlog.partitions.remote.segment_object import unpack
from quorumlog.wire.ids import Offset

from .pieces import pinned_key
from .plan import PIECES
from .survey import Source
from .trace import Trace


@dataclass(slots=True)
class Progress:
    """`lost` has the numbers of the objects that cannot be read, each with its message and the batches that fill its gap."""

    trace: Trace
    done: int = 0
    earlier: dict[int, Trace] = field(default_factory=dict)  # before the objects with these numbers
    doubted_ms: int = maxsize  # the earliest decision of a transaction that the upload watermarks do not cover
    lost: dict[int, tuple[str, bytes]] = field(default_factory=dict)
    aborts: dict[int, Offset] = field(
        default_factory=dict
    )  # the later abort markers that the last sound object knows, by producer

    @classmethod
    def of(cls, stored: dict[str, Any]) -> Self:
        earlier = {number: Trace(**trace) for number, trace in stored["earlier"].items()}
        return cls(**stored | {"trace": Trace(**stored["trace"]), "earlier": earlier})

    def before_object(self) -> None:
        """Keep traces at distances that double, so that the cut reads only a few times what it needs."""
        self.earlier = {at: trace for at, trace in self.earlier.items() if at == 0 or self.done - at < 2 * (at & -at)}
        self.earlier[self.done] = deepcopy(self.trace)


@dataclass(slots=True)
class Copied:
    """In the end it has a manifest if it is tiered, and `pieces` for the disks."""

    source: Source
    progress: Progress
    committed: set[int] = field(default_factory=set)  # the producers whose open transactions are not aborted
    manifest: Manifest | None = None
    start_offset: Offset = 0
    pieces: list[str] = field(default_factory=list)
    event_ids: list[str] = field(default_factory=list)

    @property
    def folder(self) -> str:
        return f"{self.source.state.topic_id.hex}/{self.source.state.partition}"

    def piece_key(self, name: str) -> str:
        return f"{PIECES}{self.folder}/{name}"

    def key(self, number: int) -> str:
        """Of an object under the new prefix."""
        key = self.source.object(number).key
        return key if self.source.manifest is not None else pinned_key(key)

    def stored(self) -> dict[str, Any]:
        """How far the transfer of a tiered partition is."""
        assert self.source.manifest is not None
        return {"progress": asdict(self.progress), "manifest": self.source.manifest.encode()}

    def load(self, stored: dict[str, Any]) -> Manifest:
        self.progress, self.source.manifest = Progress.of(stored["progress"]), decode_head(stored["manifest"])
        return self.source.manifest

    async def batches(self, new: ObjectStore, number: int) -> memoryview:
        """Of a copied object, or of its gap. Raises ObjectStoreError or CorruptObject."""
        if number in self.progress.lost:
            return memoryview(self.progress.lost[number][1])
        data, manifest = await new.get(self.key(number)), self.source.manifest
        if manifest is None:
            return opened(data, PIECE_MAGIC)
        unpack(data, manifest.segments[number])
        return memoryview(data)[: manifest.segments[number].size]
