"""The identity of a node's storage, which the format step writes.

A voter that lost its disk must not vote under its old id: it could elect a leader without the entries it once acknowledged.
Therefore storage is formatted once, explicitly, and a quorum refuses storage without the record.

    b"raft/identity" -> JSON {"cluster_id", "node_id", "storage_id", "voters", "only_new_cluster", "generation"}

While segments depend on the journal of small batches (`partitions/journal/`), a sentence precedes the JSON. Versions without
that journal cannot read the record then: they refuse the storage, and print the sentence.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace

from quorumlog.host.ports import KVStore, WriteBatch
from quorumlog.raft.errors import StorageRefused
from quorumlog.raft.journal import begin_journal
from quorumlog.raft.voter_configuration import VoterConfiguration

IDENTITY_KEY = b"raft/identity"
RESTORE_KEY = b"restore/id"  # `quorumlog recover` has begun here; it writes the identity last
_NEEDS_JOURNAL = b"the journal has records: start and stop the newer version of quorumlog once, then this one. "

# The generation says which version formatted a directory, and never changes: 1 is version 0.1, 2 is 0.2, and 3 is any later one.
FIRST_GENERATION = 1
GENERATION = 3


@dataclass(frozen=True, slots=True)
class StorageIdentity:
    """The record that ties a data directory to a cluster and a node, and gives it a storage id. `format_quorum` writes it."""

    cluster_id: str
    node_id: int
    # Identifies this disk. It changes only if the disk turns out to be an older copy (`renew_storage_id`).
    storage_id: str
    # The ids that elect the first controller; the node itself need not be one. Later voter sets are in the log.
    voters: tuple[int, ...]
    # If true, a voter with an empty log may begin a new cluster with the others, but does not join an existing one.
    only_new_cluster: bool = False
    generation: int = GENERATION


def format_quorum(
    store: KVStore,
    *,
    cluster_id: str,
    node_id: int,
    storage_id: str,
    voters: Sequence[int],
    storages: Mapping[int, str] | None = None,
    only_new_cluster: bool = False,
    generation: int = GENERATION,
) -> StorageIdentity:
    """Format an empty store for a node: durably write its identity and an empty Raft journal.

    Raises StorageRefused if the store is formatted already.

    `storages` are the storage ids of all voters of a new cluster, where one program formats them all. Otherwise its voters
    learn them from each other, and the cluster begins when all of them have met.
    """
    existing = read_identity(store)
    if existing is not None:
        raise StorageRefused(f"the storage is formatted already: cluster {existing.cluster_id!r}, node {existing.node_id}")
    identity = StorageIdentity(cluster_id, node_id, storage_id, tuple(voters), only_new_cluster, generation)
    batch = WriteBatch()
    batch.put(IDENTITY_KEY, _encode(identity))
    begin_journal(batch, None if storages is None else VoterConfiguration.of(storages))
    store.write(batch)
    store.sync()
    return identity


def read_identity(store: KVStore) -> StorageIdentity | None:
    """Return the identity of a store, or None if it was never formatted. Raises StorageRefused if the record is unreadable."""
    return parse_identity(store.get(IDENTITY_KEY))


def parse_identity(value: bytes | None) -> StorageIdentity | None:
    """Parse the stored identity record, if there is one. Raises StorageRefused if it is unreadable."""
    if value is None:
        return None
    try:
        fields = json.loads(value.removeprefix(_NEEDS_JOURNAL))
        return StorageIdentity(
            fields["cluster_id"],
            fields["node_id"],
            fields["storage_id"],
            tuple(fields["voters"]),
            fields.get("only_new_cluster", False),
            fields.get("generation", 2 if "only_new_cluster" in fields else FIRST_GENERATION),  # 1 and 2 omit this field
        )
    except (ValueError, KeyError, TypeError) as error:
        raise StorageRefused(f"the storage's identity record is unreadable: {value[:100]!r}") from error


def adopt_voters(store: KVStore, voters: Sequence[int]) -> StorageIdentity:
    """Write the voters into an identity that was formatted without any, durably. Raises StorageRefused if it has some."""
    identity = read_identity(store)
    if identity is None or identity.voters:
        raise StorageRefused(f"only storage formatted without voters can adopt some; this is {identity}")
    return _rewrite(store, replace(identity, voters=tuple(voters)))


def allow_old_cluster(store: KVStore) -> None:
    """Durably clear the identity's `only_new_cluster` flag, so that the node may join an existing cluster."""
    identity = read_identity(store)
    if identity is not None and identity.only_new_cluster:
        _rewrite(store, replace(identity, only_new_cluster=False))


def renew_storage_id(store: KVStore, storage_id: str) -> None:
    """Durably replace the storage id of a disk that was rolled back, so that the cluster treats it as another disk."""
    identity = read_identity(store)
    assert identity is not None, "only a formatted disk can have been set back"
    _rewrite(store, replace(identity, storage_id=storage_id))


def needs_journal(store: KVStore) -> bool:
    """Return whether the storage is flagged as depending on the journal of small batches (`partitions/journal/`)."""
    return has_journal_flag(store.get(IDENTITY_KEY))


def has_journal_flag(identity: bytes | None) -> bool:
    """Return whether the stored value of IDENTITY_KEY has the flag of `needs_journal`."""
    return identity is not None and identity.startswith(_NEEDS_JOURNAL)


def set_needs_journal(store: KVStore, *, is_needed: bool) -> None:
    """Durably set or clear the flag that makes versions without the journal of small batches refuse this storage."""
    value = store.get(IDENTITY_KEY)
    if value is not None and needs_journal(store) != is_needed:
        _put(store, _NEEDS_JOURNAL + value if is_needed else value.removeprefix(_NEEDS_JOURNAL))


def _rewrite(store: KVStore, identity: StorageIdentity) -> StorageIdentity:
    """Durably replace the identity record, keep its `needs_journal` flag, and return `identity`."""
    _put(store, (_NEEDS_JOURNAL if needs_journal(store) else b"") + _encode(identity))
    return identity


def _put(store: KVStore, value: bytes) -> None:
    batch = WriteBatch()
    batch.put(IDENTITY_KEY, value)
    store.write(batch)
    store.sync()


def require_identity(store: KVStore, *, node_id: int) -> StorageIdentity:
    """Return the store's identity. Raise StorageRefused if the store is not formatted, or belongs to another node."""
    identity = read_identity(store)
    if identity is None:
        raise StorageRefused(f"the storage of node {node_id} is not formatted")
    if identity.node_id != node_id:
        raise StorageRefused(f"the storage belongs to node {identity.node_id}, not to node {node_id}")
    return identity


def require_voters(identity: StorageIdentity, configured: Sequence[int]) -> None:
    """Raise StorageRefused if this node is an initial voter, and the configured voters differ from the formatted ones.

    Before a new cluster begins, its voters must agree on who they are.
    """
    if identity.node_id in identity.voters and set(identity.voters) != set(configured):
        raise StorageRefused(
            f"the storage was formatted for the voters {sorted(identity.voters)}, not for {sorted(configured)}. Name the former "
            "voters again. If the node's data is not needed, give it an empty directory or a new volume instead"
        )


def _encode(identity: StorageIdentity) -> bytes:
    return json.dumps(asdict(identity)).encode()
