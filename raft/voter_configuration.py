"""The voter set as the log records it: which nodes are voters, and which disk of each voter is admitted.

A voter that lost its disk has forgotten its votes and the entries that it acknowledged. Under its old id it could elect a leader
that lacks committed entries. The log therefore records one storage id for each voter: that disk is *admitted*. A voter *counts*
in elections and commits only while it runs on its admitted disk. Otherwise it is treated as down.

Example: node 1 leads, its log ends at index 40, and voter 3 returns with the empty disk d instead of c.

    entry   voter_ids   admitted disks        majority   the leader appends the entry when
    2       1 2 3       1:a 2:b 3:c           2 of 3     the cluster begins
    41      1 2 3       1:a 2:b               2 of 3     d answers, and c has been silent for an election timeout
    42      1 2 3       1:a 2:b 3:d           2 of 3     entry 41 is committed, and d has copied the log up to it
    43      1 2 3 4     1:a 2:b 3:d 4:e       3 of 4     an operator adds learner 4, and that has caught up
    44        2 3 4         2:b 3:d 4:e       2 of 3     an operator removes voter 1

The newest of these entries applies as soon as it is appended, whether it is committed or not. Each one changes a single voter,
and is appended only when the previous one is committed. Any majority before a change and any majority after it therefore share a
voter (Ongaro's thesis, 4.1; KIP-853). This is why a replaced disk takes two entries. engine/membership.py appends entries such as
2, 41 and 42; engine/changes.py handles requests such as 43 and 44.

A third kind of change gives a voter another address (UpdateRaftVoter). Raft stores an address without interpreting it.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from types import MappingProxyType

from google.protobuf.message import DecodeError

from quorumlog.proto import raft_pb2 as pb

STORAGE_ID_CHARACTERS_MAX = 64
ADDRESS_CHARACTERS_MAX = 300


@dataclass(frozen=True, slots=True)
class VoterConfiguration:
    """One configuration of the quorum: the ids of all voters, the admitted disk of each, and their changed addresses."""

    voters: tuple[tuple[int, str], ...]
    """(node id, storage id) of each voter that has an admitted disk, by ascending id. Any other voter is treated as down."""
    voter_ids: tuple[int, ...] = ()
    """All voters, ascending; majorities are taken of these. Empty: the ones that the disks were formatted for."""
    addresses: tuple[tuple[int, str], ...] = ()
    """(node id, address) of each voter whose address was changed, by ascending id. All of them are in `voter_ids`."""

    @classmethod
    def of(
        cls, storages: Mapping[int, str], voter_ids: Iterable[int] = (), addresses: Mapping[int, str] = MappingProxyType({})
    ) -> VoterConfiguration:
        """Build a configuration from the storage ids and the addresses by node id."""
        return cls(tuple(sorted(storages.items())), tuple(sorted(voter_ids)), tuple(sorted(addresses.items())))

    def storage_of(self, voter: int) -> str:
        """Return the storage id that is admitted for the voter, or an empty string if there is none."""
        return dict(self.voters).get(voter, "")

    def without_disk(self, voter: int) -> VoterConfiguration:
        """Return a copy in which the voter has no admitted disk. The voter stays in `voter_ids`."""
        return replace(self, voters=tuple(pair for pair in self.voters if pair[0] != voter))

    def with_disk(self, voter: int, storage: str) -> VoterConfiguration:
        """Return a copy in which `storage` is the admitted disk of the voter."""
        return replace(self, voters=tuple(sorted({**dict(self.voters), voter: storage}.items())))

    def with_voter_ids(self, voter_ids: Iterable[int]) -> VoterConfiguration:
        """Return a copy with exactly these voter ids. It drops the disks and addresses of all other nodes."""
        kept_ids = set(voter_ids)
        voters, addresses = (tuple(pair for pair in pairs if pair[0] in kept_ids) for pairs in (self.voters, self.addresses))
        return VoterConfiguration(voters, tuple(sorted(kept_ids)), addresses)

    def with_address(self, voter: int, address: str) -> VoterConfiguration:
        """Return a copy in which the voter has the given address."""
        return replace(self, addresses=tuple(sorted({**dict(self.addresses), voter: address}.items())))


def encode_admitted(admitted: VoterConfiguration, *, time_ms: int = 0) -> bytes:
    """Serialize a voter configuration as Protobuf. `time_ms` is the wall time at which its entry is appended."""
    return pb.Admitted(
        voters=[pb.Admitted.Voter(node_id=voter, storage=storage) for voter, storage in admitted.voters],
        voter_ids=admitted.voter_ids,
        addresses=[pb.Admitted.Address(node_id=voter, address=address) for voter, address in admitted.addresses],
        time_ms=time_ms,
    ).SerializeToString(deterministic=True)


def time_of(data: bytes) -> int:
    """Return the wall time in ms of an encoded voter configuration, or 0 if it has none. `data` must be valid."""
    return pb.Admitted.FromString(data).time_ms


def parse_admitted(data: bytes) -> VoterConfiguration:
    """Parse and validate an encoded voter configuration. Raises ValueError."""
    try:
        parsed = pb.Admitted.FromString(data)
    except DecodeError as error:
        raise ValueError(f"cannot decode {len(data)} bytes as the admitted voters") from error
    voters = [(voter.node_id, voter.storage) for voter in parsed.voters]
    voter_ids = tuple(parsed.voter_ids)
    if len(dict(voters)) != len(voters) or not all(0 < len(storage) <= STORAGE_ID_CHARACTERS_MAX for _, storage in voters):
        raise ValueError(f"the admitted voters have a repeated node id or an invalid storage id: {voters[:10]}")
    if voter_ids and (voter_ids != tuple(sorted(set(voter_ids))) or not set(dict(voters)) <= set(voter_ids)):
        raise ValueError(f"the voters {voters[:10]} do not belong to the voter set {voter_ids[:10]}")
    addresses = tuple((entry.node_id, entry.address) for entry in parsed.addresses)
    if not {node for node, _ in addresses} <= set(voter_ids) or any(
        len(address) > ADDRESS_CHARACTERS_MAX for _, address in addresses
    ):
        raise ValueError(f"the addresses of the voters {voter_ids[:10]} are invalid: {addresses[:10]}")
    return VoterConfiguration(tuple(sorted(voters)), voter_ids, tuple(sorted(addresses)))
