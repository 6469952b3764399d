"""Decides what a node is after its damaged store has been replaced, and describes the consequences. It only reads.

    the quorum's keys                   the node becomes
    are all proven to be the newest     SameDisk: it keeps its storage id, its vote and its metadata log
    are not, and there are others       NewDisk: it votes and is in sync only after it has copied from them
    are not, and it is the only node    LoneNode: it begins a metadata log with what is left

A log whose end is lost cannot prove that no voter was added there. Only the operator can say that the node is the only one.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from uuid import uuid4

from quorumlog.host.disk import RealDisk
from quorumlog.host.store_salvage import SalvagedStore
from quorumlog.metadata.image import Image
from quorumlog.partitions.log.directory import LOGS_DIRECTORY
from quorumlog.raft.errors import StorageRefused
from quorumlog.raft.identity import StorageIdentity
from quorumlog.wire.wording import join_limited

from .lone_metadata import with_found_topics
from .remains import FoundTopic, find_topics, proven_quorum_state, salvage_identity, salvage_metadata
from .shard_counts import fitting_count, read_placements

_LOST_WITH_ANY_STORE = (
    "log start offsets that cannot be read are lost, so deleted records may return: repeat "
    "`quorumlog topics delete-records TOPIC --before OFFSET`",
    "the event ids of deduplication are lost",
)


@dataclass(frozen=True, slots=True)
class StatedFacts:
    """What the operator says about the node, for the case that its store does not."""

    cluster_id: str | None = None
    node_id: int | None = None
    voters: tuple[int, ...] = ()
    is_single_node: bool = False
    internal_counts: Mapping[str, int] = field(default_factory=dict)  # the partitions of each topic of coordinators


@dataclass(frozen=True, slots=True)
class SameDisk:
    """The plan for a node that has lost nothing of its part in the quorum."""

    quorum_state: list[tuple[bytes, bytes]]
    notes: list[str]


@dataclass(frozen=True, slots=True)
class NewDisk:
    """The plan for a node that returns to its cluster as after the replacement of its disk, but with its segments."""

    identity: StorageIdentity
    notes: list[str]


@dataclass(frozen=True, slots=True)
class LoneNode:
    """The plan for the only node of a cluster, whose metadata has no other copy."""

    identity: StorageIdentity
    image: Image
    notes: list[str]


ReplacementPlan = SameDisk | NewDisk | LoneNode


def plan_replacement(disk: RealDisk, salvaged: SalvagedStore, stated: StatedFacts) -> ReplacementPlan:
    """Decide how to replace a damaged store. Raises StorageRefused, with the remedy, if no plan is known to be safe."""
    if (quorum_state := proven_quorum_state(salvaged)) is not None:
        kept = "the node keeps its storage id and its metadata, which are intact"
        return SameDisk(quorum_state, [kept, *_LOST_WITH_ANY_STORE])
    identity = _new_identity(salvage_identity(salvaged), stated)
    older = salvage_metadata(disk, salvaged, identity.cluster_id)
    known_voters = older.voters or identity.voters
    node_id = identity.node_id
    if stated.is_single_node:
        if others := sorted({*known_voters, *stated.voters, *older.image.brokers} - {node_id}):
            raise StorageRefused(
                f"--single-node is refused, because the cluster also has the nodes {join_limited(others)}. If there are other "
                "voters, run `quorumlog rebuild --data-dir DIR` without it. Otherwise copy the records into a new cluster, with "
                "`quorumlog stray salvage DATA_DIR/logs/TOPIC-* --to TOPIC` for each topic"
            )
        count_of = partial(_partition_count, Path(disk.root), stated)
        image, notes = with_found_topics(older.image, find_topics(disk, salvaged), node_id, count_of)
        notes = [*_lost_metadata_notes(older.image), *notes, *_LOST_WITH_ANY_STORE]
        return LoneNode(replace(identity, voters=(node_id,)), image, notes)
    voters = stated.voters or known_voters
    if not set(voters) - {node_id}:
        raise StorageRefused(
            "the metadata log may be incomplete, and no other voter is known. If this is the only node of its cluster, run "
            "`quorumlog rebuild --data-dir DIR` "
            "again with --single-node. If there are other voters, name all voters, as in --voters 1,2,3"
        )
    notes = [
        f"the node gets the new storage id {identity.storage_id}, and copies the metadata from the voters {join_limited(voters)}",
        "a majority of the voters must be up without it; if that is impossible, see docs/operations/lost-quorum.md",
        "its replicas leave their ISRs until they have caught up. A partition without another complete replica has no leader "
        "until you run `quorumlog topics elect TOPIC:PARTITION --unclean`",
    ]
    return NewDisk(replace(identity, voters=voters), [*notes, *_LOST_WITH_ANY_STORE])


def _new_identity(old: StorageIdentity | None, stated: StatedFacts) -> StorageIdentity:
    """Return the node's identity with a new storage id. Raises StorageRefused if it is unknown, or is not the stated one."""
    storage_id = str(uuid4())
    if old is None:
        if stated.cluster_id is None or stated.node_id is None:
            raise StorageRefused(
                "the node's identity is lost. Run `quorumlog rebuild --data-dir DIR` "
                "again with --config FILE, or with --cluster-id and "
                "--node-id. Add --single-node if this is the only node of its cluster, or else all voters, as in --voters 1,2,3"
            )
        return StorageIdentity(stated.cluster_id, stated.node_id, storage_id, voters=())
    if stated.cluster_id not in (None, old.cluster_id) or stated.node_id not in (None, old.node_id):
        raise StorageRefused(f"the directory belongs to node {old.node_id} of cluster {old.cluster_id!r}: correct the options")
    return replace(old, storage_id=storage_id)


def _partition_count(data_dir: Path, stated: StatedFacts, found: FoundTopic) -> int:
    """Return the number of partitions for a topic whose metadata is lost."""
    if found.name not in stated.internal_counts:
        return found.partition_count
    directories = (data_dir / LOGS_DIRECTORY).glob(f"*-{found.topic_id.hex}")
    placements = {placement for directory in directories for placement in read_placements(directory)}
    return fitting_count(placements, configured=stated.internal_counts[found.name], least=found.partition_count)


def _lost_metadata_notes(older: Image) -> list[str]:
    extent = f"changes of the metadata after entry {older.index} may be" if older.index else "all metadata is"
    return [
        f"{extent} lost: check topics, settings, users, ACLs and quotas, and restart the clients",
        "topics and last partitions that never had a record may be missing: create them again before producers start",
        "records that are only in an object store may be unknown to the node: "
        "`quorumlog recover --config FILE --from URL` restores those",
    ]
