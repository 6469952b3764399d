"""`quorumlog backup create`: add what is new in a cluster to a back-up."""

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

import click
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from quorumlog.admin.settings.servers import Servers
from quorumlog.cli import clients
from quorumlog.cli.configs.described import topic_settings
from quorumlog.cli.groups.lookup import list_all
from quorumlog.cli.groups.offsets import commits_of_each
from quorumlog.cli.records.backup import targets
from quorumlog.cli.records.backup.catalogue import Backup, Catalogue, DiskError, PartitionCopy, Settings, TopicCopy, chosen
from quorumlog.cli.records.backup.files import TopicWriter
from quorumlog.cli.records.backup.progress import notify, progress
from quorumlog.cli.records.backup.reading import Span, TopicReading, spans
from quorumlog.cli.records.backup.retention import CLUSTER_NAMES
from quorumlog.cli.records.backup.rules import add_rules
from quorumlog.cli.records.backup.settings import read_settings

INTERNAL = ("__consumer_offsets", "__transaction_state", "__share_group_state")
SAVE_S = 15.0  # at most this much is read again after an interruption
PASS_S = 10.0  # while a pass takes longer, compaction can remove what it has not read yet


@dataclass(frozen=True, slots=True)
class Work:
    """What one run adds for one topic."""

    topic: TopicCopy
    wanted: dict[int, Span]
    is_compacted: bool
    replaces: bool  # the records that the back-up already has
    began_ms: int

    @property
    def offsets(self) -> int:
        return sum(span.end - span.start for span in self.wanted.values())


class Creation:
    """One run. `problems` names the topics that could not be read; the others are complete."""

    def __init__(self, servers: Servers, catalogue: Catalogue, patterns: Sequence[str]) -> None:
        self._servers, self._catalogue = servers, catalogue
        self._client: AdminClient = clients.admin_client(servers)
        cluster = clients.metadata(self._client)
        self.backup = self._existing() or Backup(cluster.cluster_id)
        if self.backup.cluster_id != cluster.cluster_id:
            raise click.ClickException(
                f"{catalogue.root} is a back-up of cluster {self.backup.cluster_id}, not of {cluster.cluster_id}: "
                "each cluster needs a directory of its own"
            )
        self._numbers = {name: sorted(topic.partitions) for name, topic in cluster.topics.items() if name not in INTERNAL}
        self._replicas = {
            name: max(len(one.replicas) for one in cluster.topics[name].partitions.values()) for name in self._numbers
        }
        self._brokers = set(cluster.brokers)
        holders = {node for topic in cluster.topics.values() for one in topic.partitions.values() for node in one.replicas}
        self._down = sorted(holders - self._brokers)
        self._settings = catalogue.load_settings() or Settings()
        self.names = chosen(list(self._numbers), patterns)
        self.problems: list[str] = []

    def _existing(self) -> Backup | None:
        return self._catalogue.load() if (self._catalogue.root / "backup.json").exists() else None

    def planned(self) -> list[Work]:
        """What is new in each topic. A topic that cannot be continued is a problem."""
        found = []
        for name in self.names:
            try:
                found.append(self._work(name))
            except (click.ClickException, KafkaException) as error:
                self._on_problem(name, error)
        return found

    def run(self) -> list[dict[str, Any]]:
        """A row for each topic: how much was added, and how much there is."""
        # Before the ends: what a group has committed is then also in the back-up.
        commits = commits_of_each(self._servers, sorted(one.group_id for one in list_all(self._client)))
        self._catalogue.protect()
        rows = []
        planned = self.planned()
        # A topic is in the list before its first record is in the directory.
        self.backup.topics = sorted({*self.backup.topics, *(work.topic.name for work in planned)})
        for work in planned:
            if not work.replaces:
                self._catalogue.save_topic(work.topic)
        self._add_settings(list(commits))
        self._catalogue.save_settings(self._settings)
        self._catalogue.save(self.backup)
        for work in planned:
            before = work.topic.records
            try:
                self._read_all(work)
            except DiskError:
                raise
            except (click.ClickException, KafkaException) as error:
                self._on_problem(work.topic.name, error)
            else:
                rows.append(_row(work.topic, new_records=work.topic.records - before))
        add_rules(self.backup, self._servers, notify)
        self._add_offsets(commits)
        self._catalogue.save_settings(self._settings)
        if not self.problems:
            self.backup.finished_ms = round(1000 * time.time())
        self._catalogue.save(self.backup)
        return rows

    def _on_problem(self, name: str, error: click.ClickException | KafkaException) -> None:
        reason = error.message if isinstance(error, click.ClickException) else error.args[0].str()
        self.problems.append(f"{name}: {reason}")

    def _work(self, name: str) -> Work:
        now_ms, topic_id = round(1000 * time.time()), targets.topic_id(self._client, name)
        described = topic_settings(self._client, name)
        settings = targets.own(described)
        old = self._catalogue.load_topic(name) if name in self.backup.topics else None
        if old is not None and old.id != topic_id:
            raise click.ClickException(
                "the topic was deleted and created again since the last run; use another directory for the new one"
            )
        self._settings.inherited[name] = {
            key: described[key].value for key in CLUSTER_NAMES if key in described and key not in settings
        }
        is_compacted = "compact" in described["cleanup.policy"].value
        # Compaction removes a tombstone delete.retention.ms after the values before it. A run that comes later would never see
        # that the key was deleted. Half of the time is left for this run to read the topic.
        time_ms = int(described["delete.retention.ms"].value) // 2
        replaces = old is not None and old.records > 0 and is_compacted and old.read_ms + time_ms < now_ms
        topic = old if old is not None and not replaces else TopicCopy(name, topic_id, read_ms=now_ms)
        topic.file_count = old.file_count if old is not None else 0
        topic.settings, topic.replicas = settings, self._replicas[name]
        return Work(topic, self._wanted(topic), is_compacted, replaces, now_ms)

    def _wanted(self, topic: TopicCopy) -> dict[int, Span]:
        found = spans(self._client, topic.name, self._numbers[topic.name], notify)
        for number, now in found.items():
            copied = topic.partitions.setdefault(number, PartitionCopy())
            if copied.next > now.end:
                raise click.ClickException(
                    f"partition {number} ends at offset {now.end}, but the back-up already has {copied.next}: "
                    "the cluster has lost records. Use another directory, and keep this one"
                )
            if copied.files and copied.next < now.start:
                notify(f"{topic.name}:{number}: the cluster deleted offsets {copied.next} to {now.start - 1} since the last run")
            is_next = copied.next >= now.start and copied.files
            found[number] = Span(max(copied.next, now.start), now.end, copied.epoch if is_next else None)
        return found

    def _read_all(self, work: Work) -> None:
        """If a key is updated behind the end of a long pass, compaction may remove the older record before the pass reads it. So
        a compacted topic is read on until a pass is short.
        """
        while True:
            began_s = time.monotonic()
            self._read(work)
            if not work.is_compacted or time.monotonic() - began_s < PASS_S:
                return
            work = replace(work, wanted=self._wanted(work.topic), replaces=False)

    def _read(self, work: Work) -> None:
        reading = TopicReading(self._servers, work.topic.name, work.wanted, notify)
        self._catalogue.remove_leftovers(self._catalogue.load_topic(work.topic.name))
        writer = TopicWriter(self._catalogue, work.topic)
        saved_s = time.monotonic()
        with progress(work.topic.name, work.offsets) as advance:
            for block in reading.blocks():
                writer.append(block)
                work.topic.partitions[block.partition].epoch = reading.epochs[block.partition]
                advance(len(block))
                # While records are replaced, the old ones count until the new ones are complete.
                if not work.replaces and time.monotonic() - saved_s > SAVE_S:
                    writer.save()
                    saved_s = time.monotonic()
        for number, span in work.wanted.items():
            copied = work.topic.partitions[number]
            if span.end > copied.next:
                # Markers follow the last record. They may be of a later epoch, which a client does not see.
                copied.next, copied.epoch = span.end, None
        work.topic.read_ms = work.began_ms
        writer.save()
        self._catalogue.remove_leftovers(work.topic)

    def _add_settings(self, groups: Sequence[str]) -> None:
        earlier = self._settings.resources.get("broker", {})
        self._settings.resources = read_settings(self._servers, self._brokers, groups, notify)
        for node in map(str, self._down):
            notify(f"broker {node} is down: the back-up has its settings only if an earlier run has read them")
            if node in earlier:
                self._settings.resources["broker"][node] = earlier[node]

    def _add_offsets(self, commits: Mapping[str, Mapping[tuple[str, int], tuple[int, str]]]) -> None:
        self.backup.groups, self._settings.offsets = {}, []
        for group, found in commits.items():
            for (topic, number), (offset, metadata) in sorted(found.items()):
                self.backup.groups.setdefault(group, {}).setdefault(topic, {})[number] = offset
                if metadata:
                    self._settings.offsets.append((group, topic, number, offset, metadata))


def _row(topic: TopicCopy, new_records: int) -> dict[str, Any]:
    return {
        "topic": topic.name,
        "partitions": len(topic.partitions),
        "new_records": new_records,
        "records": topic.records,
        "bytes": topic.size,
    }
