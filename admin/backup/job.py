"""The plan and the progress of a restore.

A document in the directory says which topics this command has created, and how far it is with them:

COPYING     records are written; the ends of the partitions say how many. With `is_delaying`, only delayed ones are missing
RECORDS     all records are there, and the final settings; the groups' offsets may be missing
DONE
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError
from quorumlog.admin.observer import Observer
from quorumlog.admin.records.targets import NewTarget

from . import files
from .blocks import BackupPath
from .catalogue import Backup, Catalogue, Settings, TopicCopy, chosen, write_document
from .settings import Change
from .subscriptions import Subscriptions
from .waiting import Waiting

COPYING, RECORDS, DONE = "copying", "records", "done"
UNKNOWN_ID = ""  # the command was interrupted before it knew the topic's id


@dataclass(frozen=True, slots=True)
class Choice:
    """The options of a restore: which topics, under which names, up to which time, and which other state."""

    patterns: Sequence[str] = ()
    renamed: Mapping[str, str] = field(default_factory=dict)
    prefix: str = ""
    until: tuple[str, int] | None = None
    """The time up to which records are restored: as the user wrote it, and in Unix milliseconds."""
    settings: Mapping[str, str] = field(default_factory=dict)
    groups: bool = True
    rules: bool = False  # also restore ACLs, quotas, tenants and the settings of brokers
    allow_deletion: bool = False  # accept that retention or compaction deletes restored records
    generation: int | None = None  # by default the newest, with the records of an interrupted run
    with_deleted: bool | None = None
    """Whether to restore the topics and records that clients had deleted. None leaves out topics, and refuses for records."""
    allows_loss: bool = False  # accept what `Restoration.losses` names

    def names(self, topics: Sequence[str]) -> dict[str, str]:
        """Map the name of each selected topic in the backup to its name after the restore. Raises AdminError."""
        if missing := sorted(set(self.renamed) - set(topics)):
            raise AdminError(f"--rename {missing[0]}=...: the backup has no such topic")
        new_names = {name: self.renamed.get(name, self.prefix + name) for name in chosen(topics, self.patterns)}
        if len(set(new_names.values())) < len(new_names):
            raise AdminError("two topics would get the same name")
        return new_names


@dataclass(slots=True)
class Target:
    """The plan for restoring one topic: its copy in the backup, the topic to create, and the number of records to write."""

    source: TopicCopy
    topic: NewTarget
    counts: dict[int, int]  # records of each partition
    until_ms: int | None
    state: dict[str, Any] | None  # of an interrupted run
    exists: bool
    heads: dict[int, int] | None = None  # records of each partition that are written before deduplication is turned on
    growth: str = ""  # the setting, with the old offsets
    waiting: Waiting | None = None  # the delayed records to send again

    @property
    def records(self) -> int:
        return sum(self.counts.values())

    def row(self) -> dict[str, Any]:
        """Return the topic's row in the report of a restore. The size is that in the backup, of all records."""
        counts = {"partitions": len(self.counts), "records": self.records, "bytes": self.source.size}
        delayed_count = self.waiting.topic.records if self.waiting else 0
        return {"topic": self.source.name, "as": self.topic.name, **counts, "delayed_records": delayed_count}


@dataclass(frozen=True, slots=True, kw_only=True)
class Job:
    """The plan and the progress that all steps of one restore share. Steps add non-fatal failures to `problems`."""

    admin: Admin
    catalogue: Catalogue
    observer: Observer
    backup: Backup
    settings: Settings
    choice: Choice
    targets: Sequence[Target]
    changes: Sequence[Change]
    subscriptions: Subscriptions
    document: BackupPath
    states: dict[str, dict[str, Any]]  # the content of the document, by topic
    problems: list[str]
    exceeded_limits: list[str] = field(default_factory=list)  # of tenants
    generation: int | None = None
    with_later_records: bool = False  # also those after the generation's cut

    def save(self) -> None:
        """Write the progress of each topic to the restore's document, so that an interrupted run can continue."""
        write_document(self.document, self.states)

    def unfinished(self) -> list[Target]:
        """Return the topics whose records are restored, but whose group offsets may still be missing."""
        return [target for target in self.targets if self.states[target.topic.name]["stage"] == RECORDS]

    def translated(self, target: Target, number: int, offset: int) -> int:
        """Translate an offset of the original partition into the offset at which a reader continues in the restored one."""
        folder = self.catalogue.folder(target.source.name)
        return min(target.counts[number], files.count_below(folder, target.source.partitions[number], offset))
