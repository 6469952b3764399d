"""The voters of the quorum, and the disk of each voter that counts.

A voter that lost its disk has forgotten its votes and the entries that it acknowledged. Under its old id it could elect a
leader that lacks committed entries. Therefore the log contains the storage id of each voter that counts, and only a process on
that storage votes and acknowledges. As with any change of Raft's voters, the newest entry applies as soon as it is appended,
whether it is committed or not.

A disk is replaced in two entries, of which the second follows when the first is committed: one without the voter, and, when the
new disk has caught up, one with the voter and its new storage id. Any majority before a change and any majority after it share
a voter.

The same entry names the voters themselves, its *seats*. They also change one at a time (Ongaro's thesis, 4.1; KIP-853): a voter
is added or removed by one entry, which is appended when the change before is committed.

A third kind of change gives a voter another address (UpdateRaftVoter). For Raft an address is text without a meaning.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from types import MappingProxyType

from google.protobuf.message import DecodeError

from quorumlog.proto import raft_pb2 as pb

STORAGE_ID_CHARACTERS_MAX = 64
ADDRESS_CHARACTERS_MAX = 300


@dataclass(frozen=True, slots=True)
class Admitted:
    """The voters that count and their storage ids, by ascending voter. A seat that is missing among them counts as down."""

    voters: tuple[tuple[int, str], ...]
    voter_ids: tuple[int, ...] = ()
    """All voters, ascending. Empty: the ones that the disks were formatted for."""
    addresses: tuple[tuple[int, str], ...] = ()
    """Of the voters whose address was changed, by ascending voter."""

    @classmethod
    def of(
        cls, storages: Mapping[int, str], voter_ids: Iterable[int] = (), addresses: Mapping[int, str] = MappingProxyType({})
    ) -> "Admitted":
        return cls(tuple(sorted(storages.items())), tuple(sorted(voter_ids)), tuple(sorted(addresses.items())))

    def storage_of(self, voter: int) -> str:
        """Empty if the voter does not count."""
        return dict(self.voters).get(voter, "")

    def without(self, voter: int) -> "Admitted":
        """The voter keeps its seat, and its disk does not count."""
        return replace(self, voters=tuple(pair for pair in self.voters if pair[0] != voter))

    def including(self, voter: int, storage: str) -> "Admitted":
        return replace(self, voters=tuple(sorted({**dict(self.voters), voter: storage}.items())))

    def with_voter_ids(self, voter_ids: Iterable[int]) -> "Admitted":
        """With these seats. The disks and the addresses of other nodes do not count."""
        held = set(voter_ids)
        voters, addresses = (tuple(pair for pair in pairs if pair[0] in held) for pairs in (self.voters, self.addresses))
        return Admitted(voters, tuple(sorted(held)), addresses)

    def at(self, voter: int, address: str) -> "Admitted":
        """The voter has another address."""
        return replace(self, addresses=tuple(sorted({**dict(self.addresses), voter: address}.items())))


def encode_admitted(admitted: Admitted, *, time_ms: int = 0) -> bytes:
    """`time_ms` is the wall time at which the entry is appended."""
    return pb.Admitted(
        voters=[pb.Admitted.Voter(node_id=voter, storage=storage) for voter, storage in admitted.voters],
        voter_ids=admitted.voter_ids,
        addresses=[pb.Admitted.Address(node_id=voter, address=address) for voter, address in admitted.addresses],
        time_ms=time_ms,
    ).SerializeToString(deterministic=True)


def time_of(data: bytes) -> int:
    """The time with which the voters were encoded; 0 if there was none. `data` was parsed before."""
    return pb.Admitted.FromString(data).time_ms


def parse_admitted(data: bytes) -> Admitted:
    """Raises ValueError."""
    try:
        parsed = pb.Admitted.FromString(data)
    except DecodeError as error:
        raise ValueError(f"{len(data)} bytes that do not name the admitted voters") from error
    voters, voter_ids = [(voter.node_id, voter.storage) for voter in parsed.voters], tuple(parsed.voter_ids)
    if len(dict(voters)) != len(voters) or not all(0 < len(storage) <= STORAGE_ID_CHARACTERS_MAX for _, storage in voters):
        raise ValueError(f"these are no admitted voters: {voters[:10]}")
    if voter_ids and (voter_ids != tuple(sorted(set(voter_ids))) or not set(dict(voters)) <= set(voter_ids)):
        raise ValueError(f"the voters {voters[:10]} do not belong to the voter set {voter_ids[:10]}")
    addresses = tuple((one.node_id, one.address) for one in parsed.addresses)
    if not {node for node, _ in addresses} <= set(voter_ids) or any(len(one) > ADDRESS_CHARACTERS_MAX for _, one in addresses):
        raise ValueError(f"these are no addresses of the voters {voter_ids[:10]}: {addresses[:10]}")
    return Admitted(tuple(sorted(voters)), voter_ids, tuple(sorted(addresses)))
