"""Saves the delayed records that wait at the cut of a backup, and sends them again in a restore.

Each generation has its own, in the format of a topic's records. They have the header `deliver-at`, and are numbered in the order
of their delivery, because a restore delivers the overdue ones in the order in which it sends them:

DIRECTORY/waiting/000007/topics/TOPIC/
"""

import shutil
from collections.abc import Container, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice
from operator import attrgetter
from pathlib import Path
from tempfile import SpooledTemporaryFile
from typing import IO, NamedTuple

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, Unsupported, if_offered
from quorumlog.admin.fetching import committed_batches
from quorumlog.admin.records import targets
from quorumlog.admin.records.block import Block
from quorumlog.admin.records.gapless import BLOCK_BYTES, BLOCK_RECORDS
from quorumlog.admin.wording import counted
from quorumlog.metadata.features.delays import DELAY_ENABLE
from quorumlog.wire.batches import BatchError
from quorumlog.wire.codes import ErrorCode
from quorumlog.wire.fetch import MIRROR_CLIENT_ID_PREFIX
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.delay_entries import Item, as_sent
from quorumlog.wire.records.record import Record
from quorumlog.wire.reports import EntryRange

from . import files
from .catalogue import TOPICS, Catalogue, PartitionCopy, TopicCopy, writing
from .cut import Ambiguous
from .cutting import Cut
from .waiting_replay import WaitingReplay

FOLDER = "waiting"
FREED = "the cluster has freed their part of the log"
CLIENT_ID = f"{MIRROR_CLIENT_ID_PREFIX}backup"  # such a client gets the entries of delayed records


class Waiting(NamedTuple):
    """The delayed records of one topic that waited at the cut of a generation."""

    catalogue: Catalogue
    topic: TopicCopy

    @classmethod
    def load(cls, backup: Catalogue, generation: int, name: str) -> Waiting:
        """Read the document that lists their files. Raises DamagedFile."""
        catalogue = _catalogue(backup, generation)
        return cls(catalogue, catalogue.load_topic(name))

    def blocks(self, number: int, start: int) -> Iterator[Block]:
        """Yield the records of a partition from the index `start` on. Raises DamagedFile."""
        partition = self.topic.partitions.get(number, PartitionCopy())
        return files.records(self.catalogue.folder(self.topic.name), number, partition, start, partition.records)


class _Spooled(NamedTuple):
    """A waiting record whose body is in a temporary file."""

    due_ms: int
    time_ms: int
    position: int
    size: int


def _catalogue(backup: Catalogue, generation: int) -> Catalogue:
    return Catalogue(backup.root / FOLDER / f"{generation:06}")


def save_waiting(admin: Admin, backup: Catalogue, generation: int, topic: TopicCopy, cut: Cut) -> int:
    """Store the delayed records of a topic that wait at the cut, and return their number.

    Raises Ambiguous if they cannot be determined for this cut, and AdminError.
    """
    ranges = _entry_ranges(admin, topic.name)
    ends = {number: cut.ends[TopicPartition(topic.name, number)] for number in ranges if number in topic.partitions}
    if any(ranges[number].valid_from > end for number, end in ends.items()):
        raise Ambiguous(FREED)
    wanted = {number: range(ranges[number].start, end) for number, end in ends.items() if ranges[number].start < end}
    if not wanted:
        return 0
    copy = TopicCopy(topic.name, topic.id, partitions={number: PartitionCopy() for number in wanted})
    writer = None
    with Admin(admin.servers, client_id=CLIENT_ID) as reader:
        for number, offsets in wanted.items():
            for block in _waiting_blocks(reader, TopicPartition(topic.name, number), offsets, cut):
                writer = writer or files.TopicWriter(_catalogue(backup, generation), copy)
                writer.append(block)
    ranges = _entry_ranges(admin, topic.name)
    if any(ranges[number].removed_to > offsets.start for number, offsets in wanted.items()):
        raise Ambiguous(FREED)
    if writer is not None:
        writer.save()
    return copy.records


def _entry_ranges(admin: Admin, name: str) -> Mapping[int, EntryRange]:
    """Return where each partition has its entries; nothing if the cluster does not report that, and no record waits."""
    try:
        return dict(enumerate(admin.delays.entry_ranges(name)))
    except Unsupported:
        if waiting := sum(count.waiting for count in if_offered(partial(admin.delays.counts, name)) or ()):
            raise Ambiguous(f"a leader of version 0.6 cannot return the {counted(waiting, 'record')}") from None
        return {}


def _waiting_blocks(reader: Admin, partition: TopicPartition, offsets: range, cut: Cut) -> Iterator[Block]:
    """Replay these offsets of a partition, and yield the records that wait at their end."""
    with SpooledTemporaryFile(BLOCK_BYTES) as bodies:
        replay = WaitingReplay(cut.late.get(partition, ()), partial(_spool, bodies))
        try:
            for header, batch, is_aborted in committed_batches(reader, partition, offsets):
                replay.apply(header, batch, is_aborted=is_aborted)
        except BatchError as error:
            raise AdminError(f"the delayed records of {partition} cannot be read: {error}") from error
        except AdminError as error:
            if error.code is not ErrorCode.offset_out_of_range:
                raise
            raise Ambiguous(FREED) from error
        records = []
        size = 0
        for index, spooled in enumerate(sorted(replay.waiting(), key=attrgetter("due_ms"))):
            bodies.seek(spooled.position)
            records.append(as_sent(Item(index, spooled.due_ms, b"", bodies.read(spooled.size)), spooled.time_ms))
            size += spooled.size
            if len(records) == BLOCK_RECORDS or size >= BLOCK_BYTES:
                yield _block_of(partition.partition, records)
                records = []
                size = 0
        if records:
            yield _block_of(partition.partition, records)


def _spool(bodies: IO[bytes], item: Item, time_ms: int) -> _Spooled:
    return _Spooled(item.due_ms, time_ms, bodies.tell(), bodies.write(item.body))


def stored_generations(backup: Catalogue) -> set[int]:
    """Return the generations for which delayed records are stored."""
    folder = backup.root / FOLDER
    names = [path.name for path in folder.glob("*")] if isinstance(folder, Path) else folder.names()
    return {int(number) for name in names if (number := name.partition("/")[0]).isdecimal()}


def delete_waiting(backup: Catalogue, generation: int, kept: Container[str] = ()) -> None:
    """Delete the delayed records that are stored for a generation, except those of the topics in `kept`."""
    topics = _catalogue(backup, generation).root / TOPICS
    if not isinstance(topics, Path):
        for name in topics.names():
            if name.partition("/")[0] not in kept:
                (topics / name).unlink()
        return
    with writing(topics):
        for folder in list(topics.glob("*")):
            if folder.name not in kept:
                shutil.rmtree(folder)
        if topics.is_dir() and not any(topics.iterdir()):
            shutil.rmtree(topics.parent)


def send_waiting(admin: Admin, waiting: Waiting, name: str, counts: Mapping[int, int]) -> None:
    """Delay the records again in the restored topic `name`, except those that an interrupted run has sent. Raises AdminError.

    `counts` has the number of ordinary records in each partition.
    """
    targets.set_everywhere(admin, name, DELAY_ENABLE, "true")
    ends = targets.ends(admin, name, len(counts))
    with Admin(admin.servers, client_id=CLIENT_ID) as reader, targets.writing(admin, name) as writer:
        for number in waiting.topic.partitions:
            partition = TopicPartition(name, number)
            sent = _parked_hashes(reader, partition, range(counts[number], ends[number]))
            saved = (hash(pair) for block in waiting.blocks(number, 0) for pair in zip(block.keys, block.values, strict=True))
            if sent != list(islice(saved, len(sent))):
                raise AdminError(
                    f"{partition} has other delayed records than the backup: another client writes to it. "
                    "Stop that client, delete the topic, and restore it again"
                )
            for block in waiting.blocks(number, len(sent)):
                writer.write(block)


def _parked_hashes(reader: Admin, partition: TopicPartition, offsets: range) -> list[int]:
    """Hash the key and the value of each delayed record that was produced at these offsets, also of delivered ones."""
    hashes = []

    def add(item: Item, time_ms: int) -> None:
        record = as_sent(item, time_ms)
        hashes.append(hash((record.key, record.value)))

    replay = WaitingReplay((), add)
    for header, batch, is_aborted in committed_batches(reader, partition, offsets):
        replay.apply(header, batch, is_aborted=is_aborted)
    return hashes


def _block_of(partition: int, records: Sequence[Record]) -> Block:
    """Return the block of decoded records."""
    return Block(
        partition,
        [record.offset for record in records],
        [record.timestamp for record in records],
        [record.key for record in records],
        [record.value for record in records],
        [record.headers for record in records],
    )
