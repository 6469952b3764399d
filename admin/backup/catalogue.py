"""The catalogue of a backup: the JSON documents that describe its cluster, topics and partitions.

DIRECTORY/backup.json                       the cluster, groups, rules; the names of the topics
DIRECTORY/settings.json                     settings of brokers and groups, metadata of offsets, share groups; not in version 0.2
DIRECTORY/history.json, generations/        the source, and the state after each run (history.py)
DIRECTORY/topics/TOPIC/topic.json           settings, and the files of each partition with their sizes and offsets
DIRECTORY/topics/TOPIC/0-000001.records     records of partition 0 (blocks.py)
DIRECTORY/waiting/                          the delayed records that waited, for each generation (waiting.py)

Each document contains its own checksum, and is replaced in one step. What a document does not mention does not count: bytes and
files that an interrupted run has left are removed by the next one. Only the owner can read the files.
"""

import contextlib
import json
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from crc32c import crc32c

from quorumlog.admin.errors import AdminError
from quorumlog.admin.left_behind import Omission
from quorumlog.host.files import (
    directory_lock,
    ignores_case,
    is_name_preserved,
    is_open_to_others,
    replace_file,
    sync_directory,
    sync_path,
)

from .blocks import BackupPath, DamagedFile
from .objects import ObjectPath, leased

__all__ = ["Backup", "Catalogue", "locked"]

FORMAT = 1
FORMAT_WITH_EARLIER = 2  # has earlier copies (generations.py), which older versions would ignore and delete
FORMAT_WITH_WAITING = 3  # has delayed records (waiting.py), which older versions would not restore
CLUSTER = ""  # in place of a topic's name
BACKUP, SETTINGS, TOPIC, TOPICS = "backup.json", "settings.json", "topic.json", "topics"
NO_SETTINGS = (
    f"the backup has no {SETTINGS} (version 0.2 writes none): it lacks the settings of brokers and groups, "
    "and the metadata of offsets"
)
FILE_MODE, FOLDER_MODE = 0o600, 0o700

Values = dict[str, str | None]  # settings by name; None if the cluster hides the value


@dataclass(frozen=True, slots=True)
class DataFile:
    """One file with records of a partition, as the catalogue lists it. Only its first `size` bytes count."""

    name: str
    size: int
    records: int
    first: int  # offset of the first record
    last: int  # offset of the last record
    newest_ms: int  # the latest timestamp of its records


@dataclass(slots=True)
class PartitionCopy:
    """The backed-up records of one partition: its files in offset order, and where the next run continues."""

    next: int = 0  # offset at which the next run continues
    epoch: int | None = None  # of the leader that wrote the offset before `next`; unknown if that is no record
    files: list[DataFile] = field(default_factory=list)
    # Older versions ignore further fields of a partition, and remove them when they add a run.
    last_epoch: int | None = None  # of the leader that wrote the last record of the last file
    since_ms: int = 0  # when it was read from its start; 0 if that is unknown
    earlier: list[PartitionCopy] = field(default_factory=list)  # the copies that it has replaced, the oldest first
    unread: list[tuple[int, int]] = field(default_factory=list)  # the last ranges that the cluster deleted before a run read them

    @property
    def records(self) -> int:
        return sum(file.records for file in self.files)


@dataclass(slots=True)
class CutPartition(PartitionCopy):
    """The records of a partition's files that belong to one generation. It is never stored."""

    kept: list[tuple[int, int]] = field(default_factory=list)  # sorted ranges of indexes among all records of the files

    @property
    def records(self) -> int:
        return sum(end - start for start, end in self.kept)


@dataclass(slots=True)
class TopicCopy:
    """The backup of one topic: its settings, and the copy of each partition.

    `settings` are those that differ from the cluster's defaults.
    """

    name: str
    id: str
    replicas: int = 1
    settings: dict[str, str] = field(default_factory=dict)
    read_ms: int = 0  # when the last run that read it to its end began
    largest: int = 0  # bytes of the largest record
    file_count: int = 0  # ever written: names of files are not used twice
    partitions: dict[int, PartitionCopy] = field(default_factory=dict)

    @property
    def records(self) -> int:
        return sum(partition.records for partition in self.partitions.values())

    @property
    def size(self) -> int:
        return sum(file.size for partition in self.partitions.values() for file in partition.files)

    @property
    def earlier_size(self) -> int:
        """The bytes that the earlier copies of a compacted topic take."""
        return sum(file.size for partition in self.partitions.values() for copy in partition.earlier for file in copy.files)


@dataclass(slots=True)
class Backup:
    """The cluster-wide part of a backup (`backup.json`): topic names, group offsets, ACLs, quotas and users."""

    cluster_id: str
    topics: list[str] = field(default_factory=list)
    finished_ms: int | None = None  # end of the last complete run; None while the first one is not complete
    groups: dict[str, dict[str, dict[int, int]]] = field(default_factory=dict)  # group -> topic -> partition -> offset
    acls: list[dict[str, str]] = field(default_factory=list)
    quotas: list[dict[str, Any]] = field(default_factory=list)
    users: dict[str, list[str]] = field(default_factory=dict)  # mechanisms; Kafka's protocol does not return passwords
    format: int = FORMAT


@dataclass(slots=True)
class Settings:
    """The contents of `settings.json`: dynamic settings, offset metadata, share groups, tenants and subscriptions.

    They are a separate document because version 0.2 cannot read the other documents if these have more fields.
    """

    resources: dict[str, dict[str, Values]] = field(default_factory=dict)  # kind -> name -> values; broker "" is all brokers
    inherited: dict[str, dict[str, str]] = field(default_factory=dict)  # topic -> the defaults that decide its retention
    offsets: list[tuple[str, str, int, int, str]] = field(default_factory=list)  # group, topic, partition, offset, metadata
    # Group, topic, partition, start offset. Version 0.2 would restore them as consumer groups if they were among the others.
    share_starts: list[tuple[str, str, int, int]] = field(default_factory=list)
    tenants: dict[str, Values] = field(default_factory=dict)  # their settings, by name
    subscriptions: dict[str, dict[str, str]] = field(default_factory=dict)  # likewise
    left_out: dict[str, list[Omission]] = field(default_factory=dict)  # by topic, or CLUSTER; older versions do not record it


class DiskError(AdminError):
    """The directory cannot be written."""


class Catalogue:
    """Reads and writes the JSON documents that describe a backup, in a directory or under a prefix of an object store."""

    def __init__(self, root: BackupPath) -> None:
        self.root = root

    def folder(self, topic: str) -> BackupPath:
        return self.root / TOPICS / topic

    def refuse_shared_folder(self, topic: str, other: str) -> None:
        """Check that the topic can have a folder of its own in the backup.

        Raises AdminError if the system would change the folder's name, or confuse it with that of the other topic.
        """
        if isinstance(folder := self.folder(topic), Path) and not is_name_preserved(folder):
            raise AdminError("this system has no folder with such a name; use an object store, or another system")
        if other != topic and isinstance(self.root, Path) and self.root.is_dir():
            with writing(self.root):
                if ignores_case(self.root):
                    raise AdminError(f"this file system cannot tell the name from that of topic {other}; use another directory")

    def load(self) -> Backup:
        """Read the main document, `backup.json`. Raises AdminError if there is no backup, and DamagedFile."""
        path = self.root / BACKUP
        if not path.exists():
            raise AdminError(f"{self.root} contains no backup: there is no {path}")
        content = read_document(path)
        if content["format"] not in (FORMAT, FORMAT_WITH_EARLIER, FORMAT_WITH_WAITING):
            raise AdminError(f"{path} has a newer format than this version of quorumlog can read: {content['format']}")
        groups = content.pop("groups")
        backup = Backup(**content)
        backup.groups = {
            group: {topic: _by_number(offsets) for topic, offsets in topics.items()} for group, topics in groups.items()
        }
        return backup

    def save(self, backup: Backup) -> None:
        write_document(self.root / BACKUP, asdict(backup))

    def load_settings(self) -> Settings | None:
        """Read `settings.json`, or return None for a backup of version 0.2, which has none. Raises DamagedFile."""
        path = self.root / SETTINGS
        if not path.exists():
            return None
        content = read_document(path)
        return Settings(
            content["resources"],
            content["inherited"],
            content["offsets"],
            content.get("share_starts", []),
            content.get("tenants", {}),
            content.get("subscriptions", {}),
            {name: [Omission(**omission) for omission in omissions] for name, omissions in content.get("left_out", {}).items()},
        )

    def save_settings(self, settings: Settings) -> None:
        write_document(self.root / SETTINGS, asdict(settings))

    def protect(self) -> None:
        """Restrict to their owner the folders and files that version 0.2 has left readable by others. Raises DiskError."""
        if isinstance(self.root, ObjectPath):
            return
        for path in [*self.root.glob(TOPICS), *self.root.glob(f"{TOPICS}/**/*")]:
            with writing(path):
                if is_open_to_others(path):
                    path.chmod(FOLDER_MODE if path.is_dir() else FILE_MODE)

    def load_topic(self, name: str) -> TopicCopy:
        """Read the document that describes the backup of one topic. Raises DamagedFile."""
        content = read_document(self.folder(name) / TOPIC)
        partitions = content.pop("partitions")
        topic = TopicCopy(**content)
        # An older version does not record when it has copied a topic again, but then it has removed files.
        since_ms = topic.read_ms if topic.file_count > sum(len(partition["files"]) for partition in partitions.values()) else 0
        for number, partition in _by_number(partitions).items():
            topic.partitions[number] = _partition({"since_ms": since_ms, **partition})
        return topic

    def intact_topics(self, names: Sequence[str]) -> Iterator[TopicCopy]:
        """Yield those of these topics whose documents are neither missing nor damaged."""
        for name in names:
            with contextlib.suppress(DamagedFile):
                yield self.load_topic(name)

    def shortfall(self, topic: TopicCopy, number: int, end: int) -> str | None:
        """Return a message if a topic's document is older than a generation that needs a partition up to the offset `end`."""
        if number in topic.partitions and topic.partitions[number].next >= end:
            return None
        return f"{self.folder(topic.name) / TOPIC} is out of date: a generation needs partition {number} up to offset {end}"

    def save_topic(self, topic: TopicCopy) -> None:
        write_document(self.folder(topic.name) / TOPIC, asdict(topic))

    def remove_leftovers(self, topic: TopicCopy) -> None:
        """Delete the topic's data files that its document does not list, and truncate the others to their listed sizes."""
        copies = [copy for partition in topic.partitions.values() for copy in (*partition.earlier, partition)]
        sizes = {file.name: file.size for copy in copies for file in copy.files}
        folder = self.folder(topic.name)
        if isinstance(folder, ObjectPath):
            for name in folder.names():
                if name.endswith(".records") and name not in sizes:
                    (folder / name).unlink()
            return
        for path in folder.glob("*.records"):
            if path.name not in sizes:
                path.unlink()
            elif path.stat().st_size > sizes[path.name]:
                os.truncate(path, sizes[path.name])


def _partition(content: Mapping[str, Any]) -> PartitionCopy:
    """Build a `PartitionCopy`, with its earlier copies, from the JSON of a topic's document."""
    files = [DataFile(**file) for file in content["files"]]
    last_epoch = content.get("last_epoch", content["epoch"])
    earlier = [*map(_partition, content.get("earlier", ()))]
    unread = [(start, end) for start, end in content.get("unread", ())]
    return PartitionCopy(content["next"], content["epoch"], files, last_epoch, content["since_ms"], earlier, unread)


def _by_number(by_text: Mapping[str, Any]) -> dict[int, Any]:
    """Convert the keys of a JSON object to partition numbers."""
    return {int(number): value for number, value in by_text.items()}


def _checksum(content: Any) -> str:
    return f"{crc32c(json.dumps(content, sort_keys=True).encode()):08x}"


def read_document(path: BackupPath) -> dict[str, Any]:
    """Read a JSON document of a backup, verify its checksum, and return its content. Raises DamagedFile."""
    try:
        document = json.loads(path.read_bytes())
        content: dict[str, Any] = document["content"]
        is_valid = document["crc32c"] == _checksum(content)
    except FileNotFoundError:
        raise DamagedFile(f"{path} is missing") from None
    except ValueError, KeyError, TypeError:
        is_valid = False
    if not is_valid:
        raise DamagedFile(f"{path} is damaged: its checksum is wrong")
    return content


def write_document(path: BackupPath, content: Mapping[str, Any]) -> None:
    """Write a JSON document with its checksum atomically, so that a crash leaves the old document or the new one."""
    plain = json.loads(json.dumps(content))  # as it is read: the keys of mappings are texts
    text = json.dumps({"crc32c": _checksum(plain), "content": plain}, indent=1)
    if isinstance(path, ObjectPath):
        path.write_bytes(text.encode())
        return
    new = path.with_suffix(".new")
    with writing(new):
        make_folder(path.parent)
        new.unlink(missing_ok=True)  # of an interrupted run: it would keep its mode
        with open(new, "w", encoding="utf-8", opener=private) as file:
            file.write(text)
        sync(new)
        replace_file(new, path)
        sync(path.parent)


def private(path: str, flags: int) -> int:
    """Open a file so that only the owner can read it if it is new. Pass it as `open(..., opener=private)`."""
    return os.open(path, flags, FILE_MODE)


def make_folder(path: BackupPath) -> None:
    """Create a folder and its missing parents, accessible only to the owner. Does nothing for an object store."""
    if isinstance(path, Path) and not path.is_dir():
        if path.parent != path:  # otherwise it is a drive that does not exist
            make_folder(path.parent)
        path.mkdir(FOLDER_MODE, exist_ok=True)


def sync(path: Path) -> None:
    """Sync a file's content, or a directory's entries, to disk."""
    (sync_directory if path.is_dir() else sync_path)(path)


@contextlib.contextmanager
def writing(path: BackupPath) -> Iterator[None]:
    """Convert an OSError in the `with` block into a DiskError that names the path and the remedy."""
    try:
        yield
    except OSError as error:
        raise DiskError(
            f"cannot write {path}: {error.strerror or error}. What was written before is kept: the same command continues there"
        ) from error


@contextlib.contextmanager
def locked(root: BackupPath) -> Iterator[None]:
    """Lock the directory or bucket of a backup against other commands. A directory must exist. Raises AdminError."""
    if isinstance(root, ObjectPath):
        with leased(root):
            yield
        return
    if not root.exists():
        raise AdminError(f"there is no directory {root}")
    with directory_lock(root) as is_ours:
        if not is_ours:
            raise AdminError(f"another command uses {root}")
        yield


def chosen(names: Sequence[str], patterns: Sequence[str]) -> list[str]:
    """Return the sorted names that match a pattern such as `orders-*`, or all names if there are no patterns.

    Raises AdminError for a pattern that selects none.
    """
    import fnmatch

    if not patterns:
        return sorted(names)
    for pattern in patterns:
        if not any(fnmatch.fnmatchcase(name, pattern) for name in names):
            raise AdminError(f"no topic matches {pattern!r}")
    return sorted(name for name in names if any(fnmatch.fnmatchcase(name, pattern) for pattern in patterns))
