"""The generations of a backup, and the identity of its source. A generation is the state of the cluster at the end of one run.

DIRECTORY/history.json              the pinned source, and the list of the generations
DIRECTORY/generations/000001.json   offsets, rules and settings, and where each partition ends; it never changes

A generation counts when the list names it. `backup.json` and `settings.json` then get the same state, for versions up to 0.4.
"""

from dataclasses import dataclass, field
from pathlib import Path
from uuid import UUID

import msgspec

from quorumlog.admin.errors import AdminError
from quorumlog.wire.identity import ClusterIdentity

from .blocks import BackupPath, DamagedFile
from .catalogue import Backup, Catalogue, Settings, TopicCopy, read_document, write_document, writing

HISTORY, GENERATIONS = "history.json", "generations"


@dataclass(frozen=True, slots=True)
class TopicState:
    """One topic in a generation. If a run does not read the topic, it has the state of the previous generation."""

    time_ms: int  # selects the copy of a compacted topic
    settings: dict[str, str]
    ends: dict[int, int]  # by partition
    late: dict[int, list[tuple[int, int]]] = field(default_factory=dict)  # offsets of transactions that were decided later
    is_deleted: bool = False
    erased: dict[int, int] = field(default_factory=dict)  # by partition: the offset before which a client has deleted the records
    starts: dict[int, int] = field(default_factory=dict)  # by partition: the start of its log; versions up to 0.6 store none
    expires_ms: int | None = None  # the least age at which the topic's retention deleted records
    waiting_in: int | None = None  # the generation whose run has stored the delayed records that wait, if any do


@dataclass(frozen=True, slots=True)
class Generation:
    """Everything that a restore needs beside the records."""

    backup: Backup
    settings: Settings
    topics: dict[str, TopicState]
    has_transactions: bool = False
    schemas_id: UUID | None = None  # of the source's topic `_schemas`, even if the backup lacks it


@dataclass(frozen=True, slots=True)
class Entry:
    """A generation in the list. `is_complete` is false if its run had problems.

    `is_consistent` is false if the run had to accept an uncertain cut while a Kafka Streams application was running. Such a
    generation is not listed as complete, but it replaces earlier ones, because the cause can be permanent. The same holds
    if it `has_losses`, to which a restore needs consent.
    """

    number: int
    time_ms: int
    is_complete: bool
    topics: int
    groups: int
    acls: int
    quotas: int
    is_consistent: bool = True
    has_losses: bool = False

    @property
    def lacks_nothing(self) -> bool:
        return self.is_complete and self.is_consistent and not self.has_losses


@dataclass(slots=True)
class Index:
    """The contents of `history.json`."""

    source: ClusterIdentity | None = None
    entries: list[Entry] = field(default_factory=list)  # the oldest first
    # The values of `Backup.finished_ms` before and after the newest generation. Another one is from a version up to 0.4.
    finished_ms: list[int | None] = field(default_factory=list)


class History:
    """Reads and writes the generations of a backup. Its methods raise AdminError."""

    def __init__(self, catalogue: Catalogue) -> None:
        self._catalogue = catalogue
        self._path = catalogue.root / HISTORY
        self._folder = catalogue.root / GENERATIONS
        self.index = _read(self._path, Index) if self._path.exists() or self._file_names() else Index()

    def newest(self, backup: Backup) -> int | None:
        """Return the number of the newest generation, or None if there is none, or an older version has made a later run."""
        return self.index.entries[-1].number if backup.finished_ms in self.index.finished_ms else None

    @property
    def next_number(self) -> int:
        """The number that the next generation will get."""
        return self.index.entries[-1].number + 1 if self.index.entries else 1

    def has(self, number: int | None) -> bool:
        return any(entry.number == number for entry in self.index.entries)

    def load(self, number: int) -> Generation:
        if not self.has(number):
            raise AdminError(
                f"{self._catalogue.root} has no generation {number}; "
                f"`quorumlog backup list {self._catalogue.root}` shows those it has"
            )
        return _read(self._folder / _file_name(number), Generation)

    def pin(self, source: ClusterIdentity) -> None:
        """Store the identity of the cluster that the backup follows."""
        self.index.source = source
        self._save()

    def add(
        self, generation: Generation, time_ms: int, *, is_complete: bool, is_consistent: bool = True, has_losses: bool = False
    ) -> None:
        """Store a generation, and make it the newest."""
        backup = generation.backup
        number = self.next_number
        write_document(self._folder / _file_name(number), msgspec.to_builtins(generation))
        topics = sum(not state.is_deleted for state in generation.topics.values())
        groups = len({*backup.groups, *(row[0] for row in generation.settings.share_starts)})
        entry = Entry(
            number, time_ms, is_complete, topics, groups, len(backup.acls), len(backup.quotas), is_consistent, has_losses
        )
        self.index.entries.append(entry)
        self.index.finished_ms = [self._catalogue.load().finished_ms, backup.finished_ms]
        self._save()

    def count_expired(self, oldest_ms: int) -> int:
        """Count the first generations, which a complete one had replaced by `oldest_ms`."""
        entries = enumerate(self.index.entries)
        return max((index for index, entry in entries if entry.is_complete and entry.time_ms <= oldest_ms), default=0)

    def expire(self, oldest_ms: int) -> None:
        """Delete the generations that `count_expired` counts."""
        entries = self.index.entries
        del entries[: self.count_expired(oldest_ms)]
        self._save()
        for name in self._file_names():
            number = name.removesuffix(".json")
            if number.isdecimal() and int(number) < entries[0].number:
                with writing(self._folder / name):
                    (self._folder / name).unlink()

    def _save(self) -> None:
        write_document(self._path, msgspec.to_builtins(self.index))

    def _file_names(self) -> list[str]:
        return [path.name for path in self._folder.glob("*.json")] if isinstance(self._folder, Path) else self._folder.names()


def present_state(topic: TopicCopy, now_ms: int) -> TopicState:
    """Return the state of a topic with all its copied records."""
    time_ms = max([now_ms, *(partition.since_ms for partition in topic.partitions.values())])
    return TopicState(time_ms, topic.settings, {number: partition.next for number, partition in topic.partitions.items()})


def _file_name(number: int) -> str:
    return f"{number:06}.json"


def _read[T](path: BackupPath, kind: type[T]) -> T:
    try:
        return msgspec.convert(read_document(path), kind, str_keys=True)
    except msgspec.ValidationError as error:
        raise DamagedFile(f"{path} has a format that this version of quorumlog cannot read: {error}") from None
