"""Collects what a data directory with a damaged store still says about its node, its quorum and its topics. It only reads."""

from contextlib import suppress
from dataclasses import dataclass
from uuid import UUID

from quorumlog.host.ports import Disk
from quorumlog.host.store_integrity import StoreDamaged
from quorumlog.host.store_salvage import SalvagedStore
from quorumlog.metadata.image import Image
from quorumlog.metadata.machine import MetadataMachine, UnsupportedLevel
from quorumlog.metadata.records import CorruptRecord
from quorumlog.partitions.keys import Keys
from quorumlog.partitions.log.directory import LOGS_DIRECTORY, parse_directory_name
from quorumlog.raft.errors import Fatal, StorageRefused
from quorumlog.raft.identity import IDENTITY_KEY, StorageIdentity, parse_identity, read_identity
from quorumlog.raft.journal import ADMITTED, COMMAND, FIRST_ENTRY, RaftJournal, read_entry
from quorumlog.raft.snapshots import RaftSnapshot, SnapshotStore
from quorumlog.raft.voter_configuration import VoterConfiguration, parse_admitted

from ...data_directory import has_lost_identity

QUORUM_KEYS = b"raft/", b"raft0"


@dataclass(frozen=True, slots=True)
class FoundTopic:
    """A topic that has log directories on this node."""

    name: str
    topic_id: UUID
    partition_count: int  # at least: an empty log has no directory


@dataclass(frozen=True, slots=True)
class OlderMetadata:
    """The metadata after the snapshot and the entries that follow it without a gap. Later entries may be lost."""

    image: Image
    voters: tuple[int, ...]  # empty if no entry names them


def find_damage(disk: Disk, salvaged: SalvagedStore) -> str | None:
    """Return the reason why the store must be replaced, or None if a node can use it."""
    if salvaged.damage is not None or salvaged.exact is None:
        return salvaged.damage
    try:
        if read_identity(salvaged.exact) is not None:
            RaftJournal(salvaged.exact)
        elif has_lost_identity(disk, salvaged.exact):
            return "the directory has logs, but its store has no identity"
    except (StorageRefused, Fatal) as error:
        return str(error)
    return None


def salvage_identity(salvaged: SalvagedStore) -> StorageIdentity | None:
    with suppress(StorageRefused):
        return parse_identity(salvaged.get(IDENTITY_KEY))
    return None


def proven_quorum_state(salvaged: SalvagedStore) -> list[tuple[bytes, bytes]] | None:
    """Return all keys of the quorum (identity, term, vote and log), or None unless each is certainly the newest."""
    store = salvaged.exact
    with suppress(StoreDamaged, StorageRefused, Fatal):
        if store is not None and read_identity(store) is not None:
            RaftJournal(store)
            return list(store.scan(*QUORUM_KEYS))
    return None


def salvage_metadata(disk: Disk, salvaged: SalvagedStore, cluster_id: str) -> OlderMetadata:
    """Replay the snapshot, and the metadata log up to its first entry that cannot be read.

    Raises StorageRefused if the snapshot is of another cluster, or if this version does not support the metadata.
    """
    machine = MetadataMachine(cluster_id, on_image=lambda _image, _records: None)
    index = FIRST_ENTRY.index
    admitted: VoterConfiguration | None = None
    if (snapshot := _valid_snapshot(disk)) is not None:
        try:
            machine.restore(snapshot.index, snapshot.body)
        except CorruptRecord as error:
            raise StorageRefused(f"raft/snapshot cannot be used: {error}") from error
        index = snapshot.index
        admitted = snapshot.admitted
    try:
        while (entry := read_entry(salvaged.get, index + 1)) is not None:
            if entry.command[0] == COMMAND:
                machine.apply(entry.index, entry.term, entry.command[1:])
            elif entry.command[0] == ADMITTED:
                admitted = parse_admitted(entry.command[1:])
            index = entry.index
    except UnsupportedLevel as error:
        raise StorageRefused(str(error)) from error
    except Fatal, CorruptRecord:
        pass  # the entry is invalid, or is an outdated one that does not fit those before it
    voters = () if admitted is None else admitted.voter_ids or tuple(voter for voter, _ in admitted.voters)
    return OlderMetadata(machine.image, voters)


def _valid_snapshot(disk: Disk) -> RaftSnapshot | None:
    with suppress(Fatal):
        return SnapshotStore(disk).load()
    return None


def find_topics(disk: Disk, salvaged: SalvagedStore) -> list[FoundTopic]:
    """Return the topics that the names of the log directories show. Checkpoints in the store add their empty partitions."""
    counts: dict[tuple[str, UUID], int] = {}
    for tp, topic_id in filter(None, map(parse_directory_name, disk.list(LOGS_DIRECTORY))):
        count = max(counts.get((tp.topic, topic_id), 0), tp.partition + 1)
        while salvaged.get(Keys(topic_id, count).checkpoint) is not None:
            count += 1
        counts[tp.topic, topic_id] = count
    return [FoundTopic(name, topic_id, count) for (name, topic_id), count in counts.items()]
