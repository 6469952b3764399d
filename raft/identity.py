"""The identity of a node's storage, which the format step writes.

A voter that lost its disk must not vote under its old id: it could elect a leader without the entries it once acknowledged.
Therefore storage is formatted once, explicitly, and a quorum refuses storage without the record.

    b"raft/identity" -> JSON {"cluster_id", "node_id", "storage_id", "voters", "only_new_cluster", "generation"}

While segments depend on the journal of small batches (`partitions/journal/`), a sentence stands before the JSON. Versions without
that journal cannot read the record then: they refuse the storage, and print the sentence.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, replace

from quorumlog.host.ports import KVStore, WriteBatch
from quorumlog.raft.admitted import Admitted
from quorumlog.raft.errors import StorageRefused
from quorumlog.raft.journal import begin_journal

IDENTITY_KEY = b"raft/identity"
RESTORE_KEY = b"restore/id"  # `quorumlog recover` has begun here; it writes the identity last
_NEEDS_JOURNAL = b"the journal has records: start and stop the newer version of quorumlog once, then this one. "

# The generation says which version formatted a directory, and never changes: 1 is version 0.1, 2 is version 0.2. A version that
# refuses settings which the last one accepted begins a new generation (node/config/risks.py).
FIRST_GENERATION = 1
GENERATION = 3


@dataclass(frozen=True, slots=True)
class StorageIdentity:
    """Written once by `format_quorum`. `voters` are the ids that elect the first controller; the node itself need not be one.
    Later voters are in the log.

    With `only_new_cluster` an empty voter may begin a new cluster with the others, but does not join an old one.
    """

    cluster_id: str
    node_id: int
    storage_id: str
    voters: tuple[int, ...]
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
) -> StorageIdentity:
    """Make an empty store a node's storage, durably. Raises StorageRefused if it is formatted already.

    `storages` are the storage ids of all voters of a new cluster, where one program formats them all. Otherwise its voters
    learn them from each other, and the cluster begins when all of them have met.
    """
    held = read_identity(store)
    if held is not None:
        raise StorageRefused(f"the storage is formatted already: cluster {held.cluster_id!r}, node {held.node_id}")
    identity = StorageIdentity(cluster_id, node_id, storage_id, tuple(voters), only_new_cluster)
    batch = WriteBatch()
    batch.put(IDENTITY_KEY, _encode(identity))
    begin_journal(batch, None if storages is None else Admitted.of(storages))
    store.write(batch)
    store.sync()
    return identity


def read_identity(store: KVStore) -> StorageIdentity | None:
    """The record of the format step, or None if the store was never formatted. Raises StorageRefused if it is unreadable."""
    value = store.get(IDENTITY_KEY)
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
            fields.get("generation", 2 if "only_new_cluster" in fields else FIRST_GENERATION),  # neither of the two wrote it
        )
    except (ValueError, KeyError, TypeError) as error:
        raise StorageRefused(f"the storage's identity record is unreadable: {value[:100]!r}") from error


def adopt_voters(store: KVStore, voters: Sequence[int]) -> StorageIdentity:
    """Write the voters into an identity that was formatted without any, durably. Raises StorageRefused if it has some."""
    held = read_identity(store)
    if held is None or held.voters:
        raise StorageRefused(f"only storage formatted without voters can adopt some; this is {held}")
    return _rewrite(store, replace(held, voters=tuple(voters)))


def allow_old_cluster(store: KVStore) -> None:
    """Take `only_new_cluster` back, durably."""
    held = read_identity(store)
    if held is not None and held.only_new_cluster:
        _rewrite(store, replace(held, only_new_cluster=False))


def renew_storage_id(store: KVStore, storage_id: str) -> None:
    """Let the disk count as another one from now on, durably: its content is not what it was."""
    held = read_identity(store)
    assert held is not None, "only a formatted disk can have been set back"
    _rewrite(store, replace(held, storage_id=storage_id))


def needs_journal(store: KVStore) -> bool:
    return (store.get(IDENTITY_KEY) or b"").startswith(_NEEDS_JOURNAL)


def set_needs_journal(store: KVStore, *, is_needed: bool) -> None:
    """Durable on return."""
    value = store.get(IDENTITY_KEY)
    if value is not None and needs_journal(store) != is_needed:
        _put(store, _NEEDS_JOURNAL + value if is_needed else value.removeprefix(_NEEDS_JOURNAL))


def _rewrite(store: KVStore, identity: StorageIdentity) -> StorageIdentity:
    _put(store, (_NEEDS_JOURNAL if needs_journal(store) else b"") + _encode(identity))
    return identity


def _put(store: KVStore, value: bytes) -> None:
    batch = WriteBatch()
    batch.put(IDENTITY_KEY, value)
    store.write(batch)
    store.sync()


def require_identity(store: KVStore, *, node_id: int) -> StorageIdentity:
    """The store's identity if it is this node's. Raises StorageRefused saying what differs."""
    identity = read_identity(store)
    if identity is None:
        raise StorageRefused(f"the storage of node {node_id} is not formatted")
    if identity.node_id != node_id:
        raise StorageRefused(f"the storage belongs to node {identity.node_id}, not to node {node_id}")
    return identity


def require_voters(identity: StorageIdentity, configured: Sequence[int]) -> None:
    """Before a new cluster begins, its voters must agree on who they are. Raises StorageRefused."""
    if identity.node_id in identity.voters and set(identity.voters) != set(configured):
        raise StorageRefused(f"the storage was formatted for the voters {sorted(identity.voters)}, not for {sorted(configured)}")


def _encode(identity: StorageIdentity) -> bytes:
    return json.dumps(asdict(identity)).encode()
