"""`quorumlog doctor`: examines the data directory of a stopped node, and says what to do about each problem."""

import os
import sys
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from typing import Any

import click

from quorumlog.host.disk import RealDisk
from quorumlog.host.ports import KVStore, StorageError
from quorumlog.host.store_integrity import StoreDamaged
from quorumlog.host.store_salvage import read_all
from quorumlog.partitions.journal.blocks import JournalContents
from quorumlog.partitions.journal.file import JOURNAL
from quorumlog.partitions.journal.replay import read_journal
from quorumlog.partitions.keys import Keys, read_checkpoint, read_log_start, stored_partitions
from quorumlog.partitions.log.directory import LOGS_DIRECTORY, parse_directory_name
from quorumlog.partitions.log.examination import ProblemKind, examine
from quorumlog.raft.errors import Fatal, StorageRefused
from quorumlog.raft.identity import StorageIdentity, read_identity
from quorumlog.raft.journal import RaftJournal, has_raft_log
from quorumlog.wire.wording import counted

from ..data_directory import READY_DIRECTORY, STORE_DIRECTORY, has_lost_identity, open_storage, rebuild_advice
from ..repair.stray_names import STRAYS_DIRECTORY, log_directories
from ..replication.node_health.disk_space import DiskSpace
from .command_line import output_option, print_data, refuse
from .ownership import keeping_owner

ERROR, NOTE = "error", "note"
MIB = 1 << 20

REFETCH = (
    "Start the node, and run `quorumlog partitions verify TOPIC`. The node fetches the records from any replica that has them. "
    "If none has, restore the file from a copy before you start the node, or accept the loss with "
    "`quorumlog partitions give-up TOPIC` once it runs."
)
ADVICE = {
    ProblemKind.DAMAGED: (ERROR, REFETCH),
    ProblemKind.IN_DOUBT: (
        ERROR,
        "Start the node, and the other nodes with replicas of these records. They determine which replica has all records.",
    ),
    ProblemKind.UNFINISHED: (NOTE, "Nothing. The node completes or removes this when it starts."),
    ProblemKind.JOURNALED: (NOTE, "Keep the file `journal`. The node writes these records to the segments when it starts."),
    ProblemKind.STORE: (ERROR, "Run `quorumlog rebuild --data-dir {data_dir}`."),
}


@dataclass(frozen=True, slots=True)
class DoctorFinding:
    """An error or note that `quorumlog doctor` reports: where it is, what is wrong, and what to do."""

    severity: str
    place: str
    problem: str
    advice: str


class DirectoryCheck:
    """One run of `quorumlog doctor`: checks a data directory's identity, free space, journal and partitions."""

    def __init__(self, data_dir: str, disk: RealDisk, store: KVStore) -> None:
        self.data_dir = data_dir
        self._disk = disk
        self._store = store
        self.summary: dict[str, Any] = {"data_dir": data_dir}

    def run(self, *, quick: bool) -> Iterator[DoctorFinding]:
        """Run all checks, and yield each finding as soon as it is known. `summary` is complete at the end.

        With `quick`, the batches are not read. Raises StoreDamaged.
        """
        read_all(self._store)
        yield from self._identity()
        yield from self._space()
        if self._disk.has_failed_sync():
            yield DoctorFinding(
                NOTE,
                self.data_dir,
                "a sync failed in the last process",
                "Check the disk. The node saves the affected bytes when it starts.",
            )
        journaled = read_journal(self._disk, self._store)
        if journaled.damage is not None:
            severity, advice = self._advice(ProblemKind.IN_DOUBT)
            yield DoctorFinding(severity, JOURNAL, f"the end of each log is in doubt, because {journaled.damage}", advice)
        yield from self._partitions(journaled, quick=quick)
        yield from self._lost_directories()
        if strays := log_directories(self._disk.list(STRAYS_DIRECTORY)):
            problem = (
                f"{counted(len(strays), 'log is', 'logs are')} set aside: the partition has left this node, or had two histories"
            )
            yield DoctorFinding(
                NOTE, STRAYS_DIRECTORY, problem, "`quorumlog stray list DATA_DIR` shows them, and `stray delete` deletes them."
            )

    def _identity(self) -> Iterator[DoctorFinding]:
        store_path = f"{self.data_dir}/store"
        try:
            if has_lost_identity(self._disk, self._store):
                raise StorageRefused("the directory has logs, but its store has no identity")
            identity = read_identity(self._store)
            if identity is None:
                yield DoctorFinding(
                    ERROR,
                    store_path,
                    "the directory is not formatted",
                    "Run `quorumlog format --config FILE`, or use the right directory.",
                )
                return
            self.summary |= {"cluster_id": identity.cluster_id, "node_id": identity.node_id, "storage_id": identity.storage_id}
            self._add_voter(identity)
        except (StorageRefused, Fatal) as error:
            yield DoctorFinding(ERROR, store_path, str(error), rebuild_advice(self.data_dir))

    def _add_voter(self, identity: StorageIdentity) -> None:
        if identity.node_id in identity.voters or has_raft_log(self._store):
            journal = RaftJournal(self._store)
            last = journal.last
            self.summary["metadata_log"] = {"last_entry": last.index, "term": last.term, "committed": journal.committed}

    def _space(self) -> Iterator[DoctorFinding]:
        space = DiskSpace(self._disk.volume)
        self.summary |= {"disk_bytes": space.total, "free_bytes": space.free}
        if space.is_low:
            problem = f"{space.free // MIB} MiB are free, of {space.total // MIB} MiB"
            yield DoctorFinding(ERROR, self.data_dir, problem, "Free some space: with so little, the node refuses records.")

    def _partitions(self, journaled: JournalContents, *, quick: bool) -> Iterator[DoctorFinding]:
        counts = dict.fromkeys(("partitions", "segments", "batches", "bytes"), 0)
        self.summary |= counts
        for name in self._disk.list(LOGS_DIRECTORY):
            directory = f"{LOGS_DIRECTORY}/{name}"
            owner = parse_directory_name(name)
            if owner is None:
                yield DoctorFinding(NOTE, directory, "this is not the directory of a partition", "Move it to another place.")
                continue
            try:
                keys = Keys(owner[1], owner[0].partition)
                examined = examine(self._disk, self._store, directory, keys, read_batches=not quick, journal=journaled)
            except StorageError as error:
                yield DoctorFinding(ERROR, directory, str(error), self._advice(ProblemKind.DAMAGED)[1])
                continue
            partition_counts = {
                "partitions": 1,
                "segments": examined.segments,
                "batches": examined.batches,
                "bytes": examined.size,
            }
            self.summary |= {key: self.summary[key] + count for key, count in partition_counts.items()}
            for problem in examined.problems:
                severity, advice = self._advice(problem.kind)
                yield DoctorFinding(severity, directory, problem.text, advice)

    def _lost_directories(self) -> Iterator[DoctorFinding]:
        """Yield an error for each partition that has records according to the store, but no directory."""
        parsed = map(parse_directory_name, self._disk.list(LOGS_DIRECTORY))
        existing = {(owner[1], owner[0].partition) for owner in parsed if owner is not None}
        for topic_id, partition in sorted(stored_partitions(self._store)):
            keys = Keys(topic_id, partition)
            checkpoint = read_checkpoint(self._store, keys)
            is_empty = checkpoint is None or checkpoint.recovery_point <= read_log_start(self._store, keys)
            if (topic_id, partition) not in existing and not is_empty:
                problem = f"the directory of partition {partition} of the topic with id {topic_id} is gone"
                yield DoctorFinding(ERROR, LOGS_DIRECTORY, problem, self._advice(ProblemKind.DAMAGED)[1])

    def _advice(self, kind: ProblemKind) -> tuple[str, str]:
        severity, advice = ADVICE[kind]
        return severity, advice.format(data_dir=self.data_dir)


@click.command()
@click.argument("data_dir")
@click.option("--quick", is_flag=True, help="Do not read the records: compare only names and sizes of the files.")
@output_option
def doctor(data_dir: str, quick: bool, output: str) -> None:
    """Examine the data directory of a stopped node, and say what to do about each problem.

    \b
    quorumlog doctor /var/lib/quorumlog

    The command reads the node's identity, its RocksDB store and each batch of each partition, and compares the segment files with
    the store. It repairs nothing. The exit status is 1 if there is an error.
    """
    findings = []
    store_path = os.path.join(data_dir, STORE_DIRECTORY)
    if not os.path.isdir(store_path):  # to open it would create one
        if any(os.path.isdir(os.path.join(data_dir, name)) for name in (LOGS_DIRECTORY, READY_DIRECTORY)):
            refuse(f"the store {store_path} is missing\n  {rebuild_advice(data_dir)}")
        refuse(f"{data_dir} is not the data directory of a node: it has no {STORE_DIRECTORY}/. A host has one in each node-ID/")
    try:
        with keeping_owner(data_dir), open_storage(data_dir) as (disk, store):
            examination = DirectoryCheck(data_dir, disk, store)
            for finding in examination.run(quick=quick):
                findings.append(finding)
                if output == "text":
                    where = "" if finding.problem.startswith(finding.place) else f"{finding.place}: "
                    click.echo(f"{finding.severity}: {where}{finding.problem}\n  {finding.advice}")
    except StoreDamaged as error:
        refuse(f"{error}\n  {rebuild_advice(data_dir)}")
    except StorageError as error:
        refuse(str(error))
    if output != "text":
        print_data(output, {**examination.summary, "findings": [asdict(finding) for finding in findings]})
    else:
        click.echo(_summary_text(examination.summary, findings))
    sys.exit(1 if any(finding.severity == ERROR for finding in findings) else 0)


def _summary_text(summary: dict[str, Any], findings: list[DoctorFinding]) -> str:
    owner = f"node {summary['node_id']} of cluster {summary['cluster_id']!r}" if "node_id" in summary else summary["data_dir"]
    contents = f"{counted(summary['partitions'], 'partition')}, {counted(summary['segments'], 'segment')}"
    errors = sum(finding.severity == ERROR for finding in findings)
    return f"{owner}: {contents}, {summary['bytes'] // MIB} MiB: {errors or 'no'} error{'s' * (errors != 1)}"
