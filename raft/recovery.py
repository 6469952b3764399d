"""Recovery after a majority of the voters has lost its disks: an operator names the voters that count from now on.

The names go into the log of a voter that has its disk. Nothing checks that this voter has all committed entries. As long as a
majority of the disks is left, the quorum recovers by itself.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from quorumlog.host.ports import KVStore
from quorumlog.raft.admitted import Admitted
from quorumlog.raft.errors import StorageRefused
from quorumlog.raft.identity import StorageIdentity, read_identity
from quorumlog.raft.journal import Journal, admitted_entry


@dataclass(frozen=True, slots=True)
class StoredVoter:
    """The content of a stopped voter's disk."""

    identity: StorageIdentity
    voters: tuple[int, ...]
    """All of them, by the newest entry that names them."""
    last_index: int
    last_term: int
    committed: int
    admitted: Admitted | None


def stored_voter(store: KVStore) -> StoredVoter:
    """Raises StorageRefused if the disk is not a voter's."""
    identity = read_identity(store)
    journal = None if identity is None else Journal(store)
    if identity is None or journal is None or identity.node_id not in _voters(identity, journal):
        held = "not formatted" if identity is None else f"of node {identity.node_id}, which is no voter"
        raise StorageRefused(f"this is not the data directory of a voter: it is {held}")
    voters = _voters(identity, journal)
    return StoredVoter(identity, voters, journal.last.index, journal.last.term, journal.committed, journal.admitted)


def _voters(identity: StorageIdentity, journal: Journal) -> tuple[int, ...]:
    admitted = journal.admitted
    return admitted.voter_ids if admitted is not None and admitted.voter_ids else identity.voters


def admit_disks(store: KVStore, storages: Mapping[int, str], *, dry_run: bool = False) -> Admitted:
    """Let only this voter and the named ones count from now on, with these storage ids. Raises StorageRefused."""
    voter = stored_voter(store)
    identity, voters = voter.identity, voter.voters
    if unknown := sorted(set(storages) - set(voters)):
        raise StorageRefused(f"{unknown} are no voters; the voters are {sorted(voters)}")
    journal = Journal(store)
    if journal.is_blank:
        raise StorageRefused("this voter has an empty disk itself: run the command on one that has kept its data")
    held = journal.admitted or Admitted.of({})
    admitted = Admitted.of({**storages, identity.node_id: identity.storage_id}, held.voter_ids, dict(held.addresses))
    if dry_run:
        return admitted
    # A term of its own: no other leader can have written another entry of this term at this place.
    journal.set_vote(journal.term + 1, identity.node_id)
    journal.append(admitted_entry(admitted, index=journal.last.index + 1, term=journal.term))
    journal.forget_held_by_all()
    journal.barrier()
    return admitted
