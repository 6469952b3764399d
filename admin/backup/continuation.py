"""Finds where the next run continues in each partition, and detects a log that was truncated since the last run (KIP-320)."""

from collections.abc import Mapping

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, PartialFailure
from quorumlog.admin.records.history import Diverged, StoredPosition, resume
from quorumlog.admin.records.positions import Span

from .catalogue import TopicCopy

LOST = "the cluster has lost records. Use another directory, and keep this one"


def next_offsets(admin: Admin, topic: TopicCopy, logs: Mapping[int, Span]) -> dict[int, int]:
    """Return the offset at which the backup continues in each partition that it already has.

    Raises AdminError if a log does not continue the copied records.
    """
    offsets = {}
    positions = {}
    for number in sorted(topic.partitions.keys() & logs.keys()):
        copied = topic.partitions[number]
        log = logs[number]
        if copied.next > log.end:
            raise AdminError(f"partition {number} ends at offset {log.end}, but the backup already has {copied.next}: {LOST}")
        offsets[number] = copied.next
        if copied.last_epoch is not None and copied.files and copied.files[-1].last >= log.start:
            positions[number] = StoredPosition(copied.next, epoch=copied.last_epoch, epoch_offset=copied.files[-1].last + 1)
    try:
        return offsets | {
            number: position.offset for number, position in (resume(admin, topic.name, positions) if positions else {}).items()
        }
    except PartialFailure as failure:
        for number, error in failure.errors.items():
            if isinstance(error, Diverged):
                record = f"the record that the backup has at offset {positions[number].records_end - 1}"
                raise AdminError(f"partition {number} no longer has {record}: {LOST}") from None
        raise
