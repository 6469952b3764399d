"""The stored position of one group in one partition: its last whole record, and the changes that follow it."""

from dataclasses import dataclass, field

from quorumlog.proto import shares_pb2 as pb

from ...deliveries.progress import folded


@dataclass(slots=True)
class Position:
    """Owned by its group. The changes are applied only if the ranges are needed."""

    stored: pb.Position
    changes: list[pb.Change] = field(default_factory=list)
    _folded: tuple[int, pb.Progress] | None = field(default=None, compare=False)  # after so many changes

    def add(self, number: int, change: pb.Change) -> None:
        """After a compaction, a change may not fit. A later record of the position then replaces both."""
        if (number, change.previous_version) == (len(self.changes), self.version):
            self.changes.append(change)

    @property
    def version(self) -> int:
        return self.changes[-1].version if self.changes else self.stored.version

    @property
    def totals(self) -> pb.Progress:
        return self.changes[-1].totals if self.changes else self.stored.progress

    @property
    def start_offset(self) -> int | None:
        return self.totals.start_offset if self.stored.HasField("progress") else None

    @property
    def archiving(self) -> int:
        return self.changes[-1].archiving if self.changes else sum(self.stored.progress.archiving.lengths)

    def progress(self) -> pb.Progress | None:
        """None until the start offset is known."""
        if not self.stored.HasField("progress"):
            return None
        count, progress = self._folded or (0, self.stored.progress)
        self._folded = len(self.changes), folded(progress, self.changes[count:])
        return self._folded[1]

    def with_progress(self, progress: pb.Progress | None, version: int) -> pb.Position:
        stored = self.stored
        return pb.Position(lease=stored.lease, version=version, partition_count=stored.partition_count, progress=progress)
