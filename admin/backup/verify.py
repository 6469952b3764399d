"""Verifies a backup by reading every byte of it."""

from collections.abc import Iterator
from dataclasses import dataclass, field

from quorumlog.admin.observer import SILENT, Observer

from .blocks import DamagedFile
from .catalogue import Backup, Catalogue, Settings, TopicCopy
from .completeness import losses_of
from .files import problems
from .history import History
from .waiting import Waiting

__all__ = ["Findings", "check"]


@dataclass(slots=True)
class Findings:
    """The result of verifying a backup: totals, problems and losses.

    A backup is valid if there are no problems. It is also complete if there are no losses.
    """

    topics: int = 0
    records: int = 0
    size: int = 0  # bytes
    has_settings: bool = True
    problems: list[str] = field(default_factory=list)  # each names a file
    generations: int = 0
    losses: list[str] = field(default_factory=list)  # what the intact files lack


def check(catalogue: Catalogue, observer: Observer = SILENT) -> Findings:
    """Verify all documents and data files of a backup. Raises AdminError if there is no backup, or `backup.json` is damaged."""
    backup = catalogue.load()
    findings = Findings()
    if backup.finished_ms is None:
        findings.problems.append(f"{catalogue.root} is not complete: no run of `quorumlog backup create DIRECTORY` has succeeded")
    try:
        findings.has_settings = catalogue.load_settings() is not None
    except DamagedFile as error:
        findings.problems.append(str(error))
    needed_ends = _check_generations(catalogue, findings)
    topics = []
    for name in backup.topics:
        try:
            topic = catalogue.load_topic(name)
        except DamagedFile as error:
            findings.problems.append(str(error))
            continue
        topics.append(topic)
        for number, end in needed_ends.get(name, {}).items():
            if reason := catalogue.shortfall(topic, number, end):
                findings.problems.append(reason)
        findings.topics = findings.topics + 1
        findings.records = findings.records + topic.records
        findings.size = findings.size + topic.size
        findings.size += topic.earlier_size
        with observer.progress(name, topic.records) as advance:
            for number, partition in sorted(topic.partitions.items()):
                for copy in (*partition.earlier, partition):
                    findings.problems += problems(catalogue.folder(name), copy, number)
                advance(partition.records)
    if not findings.problems:
        findings.problems += _problems_of_waiting(catalogue)
    if not findings.problems:
        findings.losses = _losses(catalogue, backup, topics)
    return findings


def _problems_of_waiting(catalogue: Catalogue) -> Iterator[str]:
    """Read the delayed records of all generations, and yield a message for each missing or damaged file."""
    history = History(catalogue)
    states = (item for entry in history.index.entries for item in history.load(entry.number).topics.items())
    for generation, name in sorted({(state.waiting_in, name) for name, state in states if state.waiting_in}):
        try:
            waiting = Waiting.load(catalogue, generation, name)
        except DamagedFile as error:
            yield str(error)
            continue
        for number, partition in waiting.topic.partitions.items():
            yield from problems(waiting.catalogue.folder(name), partition, number)


def _losses(catalogue: Catalogue, backup: Backup, topics: list[TopicCopy]) -> list[str]:
    """Return what the newest generation lacks. A topic that the cluster had deleted by then does not count."""
    history = History(catalogue)
    number = history.newest(backup)
    if number is None:
        return losses_of(catalogue.load_settings() or Settings(), topics)
    generation = history.load(number)
    deleted = {name for name, state in generation.topics.items() if state.is_deleted}
    losses = losses_of(generation.settings, (topic for topic in topics if topic.name not in deleted))
    if not history.index.entries[-1].is_complete:
        losses.append(f"the run of generation {number} has failed to copy something; repeat it to see what")
    return losses


def _check_generations(catalogue: Catalogue, findings: Findings) -> dict[str, dict[int, int]]:
    """Read each generation, and return the offset up to which they need each partition, by topic."""
    ends: dict[str, dict[int, int]] = {}
    try:
        history = History(catalogue)
    except DamagedFile as error:
        findings.problems.append(str(error))
        return ends
    findings.generations = len(history.index.entries)
    for entry in history.index.entries:
        try:
            ends |= {name: state.ends for name, state in history.load(entry.number).topics.items()}
        except DamagedFile as error:
            findings.problems.append(str(error))
    return ends
