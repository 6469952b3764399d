"""Estimates the memory of what a shard keeps beside offsets: members, subscriptions, assignments, topologies and positions.

All of it is replayed from records, so the estimate follows the last record of each key. The constants are measured with
`tracemalloc`, and a test compares them with it.
"""

from .codec import Record
from .records import GroupMetadata, OffsetCommit

GROUP_BYTES = 900  # a group without members and offsets
RECORD_BYTES = 400
DECODED_FACTOR = 3  # bytes of memory for each byte of a record
EMPTY_GROUP_RECORD_BYTES_MAX = 256  # GROUP_BYTES covers such a record of a classic group without members


class RecordMemory:
    """The estimated bytes of a shard's live records, except offsets. The shard owns it, and shows it each record."""

    def __init__(self) -> None:
        self.bytes = 0
        self._sizes: dict[bytes, int] = {}  # by key

    def note(self, record: Record, key: bytes, value: bytes | None) -> None:
        """Count a logged or loaded record in place of the previous one with its key."""
        if isinstance(record, OffsetCommit):
            return
        self.bytes -= self._sizes.pop(key, 0)
        if value is None:
            return
        record_bytes = len(key) + len(value)
        is_empty_group = isinstance(record, GroupMetadata) and record.state is not None and not record.state.members
        if not is_empty_group or record_bytes > EMPTY_GROUP_RECORD_BYTES_MAX:
            size = self._sizes[key] = RECORD_BYTES + DECODED_FACTOR * record_bytes
            self.bytes += size
