"""Verifies a backup by reading every byte of it."""

from dataclasses import dataclass, field

from quorumlog.admin.observer import SILENT, Observer

from .blocks import DamagedFile
from .catalogue import Catalogue
from .files import problems

__all__ = ["Findings", "check"]


@dataclass(slots=True)
class Findings:
    """The result of verifying a backup: totals and problems. A backup is valid if there are no problems."""

    topics: int = 0
    records: int = 0
    size: int = 0  # bytes
    has_settings: bool = True
    problems: list[str] = field(default_factory=list)  # each names a file


def check(catalogue: Catalogue, observer: Observer = SILENT) -> Findings:
    """Verify all documents and data files of a backup. Raises AdminError if there is no backup, or `backup.json` is damaged."""
    backup, found = catalogue.load(), Findings()
    if backup.finished_ms is None:
        found.problems.append(f"{catalogue.root} is not complete: no run of `quorumlog backup create` has succeeded")
    try:
        found.has_settings = catalogue.load_settings() is not None
    except DamagedFile as error:
        found.problems.append(str(error))
    for name in backup.topics:
        try:
            topic = catalogue.load_topic(name)
        except DamagedFile as error:
            found.problems.append(str(error))
            continue
        found.topics, found.records, found.size = found.topics + 1, found.records + topic.records, found.size + topic.size
        found.size += topic.earlier_size
        with observer.progress(name, topic.records) as advance:
            for number, partition in sorted(topic.partitions.items()):
                for one in (*partition.earlier, partition):
                    found.problems += problems(catalogue.folder(name), one, number)
                advance(partition.records)
    return found
