"""One member of a classic group: the data from its JoinGroup, its assignment, and its waiting requests."""

from collections.abc import Collection
from dataclasses import dataclass

from ...results import Waiter
from ..records import MemberMetadata

Protocols = tuple[tuple[str, bytes], ...]
"""Names and metadata of the protocols (assignors) that a member supports, in its order of preference."""


@dataclass(slots=True, eq=False)
class ClassicMember:
    """One member of a classic group, with its protocols, its assignment and its waiting requests.

    It is owned by its ClassicGroup. Set `join_waiter` only through the group, which counts the waiting members.
    """

    member_id: str
    instance_id: str | None  # set for a static member (KIP-345)
    client_id: str
    client_host: str
    rebalance_timeout_ms: int
    session_timeout_ms: int
    protocols: Protocols
    assignment: bytes = b""
    join_waiter: Waiter | None = None  # its JoinGroup, while that waits for the other members
    sync_waiter: Waiter | None = None  # its SyncGroup, while that waits for the leader's assignments
    is_new: bool = False  # its first JoinGroup still waits; it cannot send heartbeats yet, and has a fixed timeout instead

    @classmethod
    def of_saved(cls, saved: MemberMetadata, protocol: str) -> ClassicMember:
        """Rebuild a member from its logged form, which has only the protocol that the group had chosen."""
        return cls(
            saved.member_id,
            saved.instance_id,
            saved.client_id,
            saved.client_host,
            saved.rebalance_timeout_ms,
            saved.session_timeout_ms,
            ((protocol, saved.subscription),),
            saved.assignment,
        )

    @property
    def is_static(self) -> bool:
        return self.instance_id is not None

    @property
    def may_miss_heartbeats(self) -> bool:
        """Whether the member may miss heartbeats, because its JoinGroup or SyncGroup waits for the coordinator."""
        return not self.is_new and (self.join_waiter is not None or self.sync_waiter is not None)

    def metadata(self, protocol: str | None) -> bytes:
        """Return the member's metadata (its subscription) for a protocol, or empty bytes if it does not support it."""
        return next((metadata for name, metadata in self.protocols if name == protocol), b"")

    def vote(self, candidates: Collection[str]) -> str:
        """Return the protocol that the member prefers among `candidates`, which all members support."""
        return next(name for name, _ in self.protocols if name in candidates)

    def is_saved_as(self, saved: MemberMetadata, protocol: str | None) -> bool:
        """Return whether a logged member matches this one, apart from the assignment.

        Support for the protocol is checked separately, because missing metadata would compare equal to empty metadata.
        """
        return any(name == protocol for name, _ in self.protocols) and self.saved(protocol, saved.assignment) == saved

    def saved(self, protocol: str | None, assignment: bytes) -> MemberMetadata:
        """Return the member in its logged form, with its metadata for `protocol` and the given assignment."""
        return MemberMetadata(
            member_id=self.member_id,
            instance_id=self.instance_id,
            client_id=self.client_id,
            client_host=self.client_host,
            rebalance_timeout_ms=self.rebalance_timeout_ms,
            session_timeout_ms=self.session_timeout_ms,
            subscription=self.metadata(protocol),
            assignment=assignment,
        )
