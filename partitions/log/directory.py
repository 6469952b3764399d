"""The location of a partition's log: the directory `logs/<topic>-<partition>-<topic id>`, and its keys in the store."""

from contextlib import closing
from uuid import UUID

from quorumlog.host.pausable import Pausable
from quorumlog.host.ports import Disk, KVStore, StorageError, WriteBatch
from quorumlog.wire.batches import NO_TIMESTAMP
from quorumlog.wire.ids import Offset, TopicPartition
from quorumlog.wire.values import Value

from ..budgets import OpenFileLimit
from ..keys import Keys, SegmentRecord, put_segment
from .segment import Segment, base_offset_of, file_name

LOGS_DIRECTORY = "logs"
DELETING_DIRECTORY = "deleting"  # the files of one log, while they are deleted
_COPIED_AT_ONCE_BYTES = 1 << 20
_TOPIC_NAME_MAX = 180  # a file name has at most 255 bytes, and the topic id already distinguishes topics


class Location(Value, frozen=True):
    """The directory and store keys of one log, with the file operations that `Log` and recovery both use."""

    tp: TopicPartition
    disk: Disk
    directory: str
    store: KVStore
    keys: Keys
    files: OpenFileLimit | None = None  # the node's; a tool has none

    def directories(self, *, is_new: bool) -> list[str]:
        """Return the directories to sync so that the log's file names are durable. A new log also needs `logs/`."""
        return [self.directory, LOGS_DIRECTORY] if is_new else [self.directory]

    def segment(self, base_offset: Offset, *, created_ms: int, has_gaps: bool) -> Segment:
        """Describe a segment of this log, without any I/O."""
        return Segment(self.disk, self.directory, base_offset, created_ms=created_ms, has_gaps=has_gaps, file_limit=self.files)

    def create_segment(self, base_offset: Offset, wall_ms: int, *, has_gaps: bool) -> Segment:
        """Create an empty segment file, and add it to the store's list of segments. Neither is durable yet."""
        segment = self.segment(base_offset, created_ms=wall_ms, has_gaps=has_gaps)
        size = segment.file.size()
        assert size == 0, f"{segment.path} should be new and has {size} bytes"
        batch = WriteBatch()
        put_segment(batch, self.keys, base_offset, segment.record())
        self.store.write(batch)
        return segment

    def delete_above(self, base_offset: Offset) -> None:
        """Durably delete the segment files whose base offset is above `base_offset`, the last one first.

        It lists the directory, because a damaged log does not keep track of the segments after the damage.
        """
        for name in reversed(self.disk.list(self.directory)):
            base = base_offset_of(name)
            if base is not None and base > base_offset:
                self.disk.delete(f"{self.directory}/{name}")
        self.disk.sync_directory(self.directory)

    def delete_at_once(self) -> Pausable[None]:
        """Delete the log's directory atomically: after a crash, either all of its files remain or none.

        A subset of the files could be mistaken for a log whose other records were deleted.
        """
        if self.disk.exists(self.directory):
            yield from delete_directory(self.disk, DELETING_DIRECTORY)
            self.disk.rename(self.directory, DELETING_DIRECTORY)
            yield from delete_directory(self.disk, DELETING_DIRECTORY)

    def replace_file(self, base_offset: Offset, end_offset: Offset, new_path: str, *, created_ms: int) -> None:
        """Durably move a synced file over the segment that has these offsets.

        First the store forgets the segment's size and index, because the batches may have other positions in the new file.
        Recovery therefore reads the whole segment, unless the caller stores them again.
        """
        batch = WriteBatch()
        put_segment(batch, self.keys, base_offset, SegmentRecord(0, base_offset, NO_TIMESTAMP, created_ms))
        batch.delete_range(self.keys.index(base_offset), self.keys.index(end_offset))
        self.store.write(batch)
        self.store.sync()
        self.disk.make_directory(self.directory)
        self.disk.rename(new_path, f"{self.directory}/{file_name(base_offset)}")

    def restore_file(self, segment: Segment) -> None:
        """Durably copy a segment's open file to its path. Another file there becomes `<name>.replaced`. Raises StorageError."""
        copy_path = f"{segment.path}.restored"
        self.disk.make_directory(self.directory)
        self.disk.delete(copy_path)
        try:
            with closing(self.disk.open(copy_path)) as copy:
                for position in range(0, segment.size, _COPIED_AT_ONCE_BYTES):
                    copy.append([segment.read(position, _COPIED_AT_ONCE_BYTES)])
                copy.sync()
        except StorageError:
            self.disk.delete(copy_path)
            raise
        if self.disk.exists(segment.path):
            self.disk.rename(segment.path, f"{segment.path}.replaced")
        self.disk.rename(copy_path, segment.path)

    def truncate_files(self, segment: Segment, position: int, offset: Offset) -> None:
        """Truncate `segment` at `position`, where `offset` begins, and delete all later segments. Durable on return."""
        self.delete_above(segment.base_offset)
        segment.truncate(position, offset)


def delete_directory(disk: Disk, directory: str) -> Pausable[None]:
    """Delete a directory, if it exists, file by file."""
    for name in disk.list(directory):
        disk.delete(f"{directory}/{name}")
        yield
    disk.delete(directory)


def directory_name(tp: TopicPartition, topic_id: UUID) -> str:
    return f"{LOGS_DIRECTORY}/{tp.topic[:_TOPIC_NAME_MAX]}-{tp.partition}-{topic_id.hex}"


def parse_directory_name(name: str) -> tuple[TopicPartition, UUID] | None:
    """Return the partition and topic id in the name of a directory under `logs/`, or None for any other name.

    A long topic name is returned shortened, as the directory has it.
    """
    topic, _, rest = name.rpartition("-")
    topic, _, partition = topic.rpartition("-")
    if not topic or not partition.isdecimal() or len(rest) != 32:
        return None
    try:
        return TopicPartition(topic, int(partition)), UUID(hex=rest)
    except ValueError:
        return None
