"""The hints at the new leader that Produce and Fetch responses carry with NOT_LEADER_OR_FOLLOWER (KIP-951)."""

import struct
from collections.abc import Sequence
from dataclasses import dataclass

from quorumlog.wire.cursor import INT32
from quorumlog.wire.encoding import NO_TAGS, count, nullable_text, text

from .ids import LeaderEpoch, NodeId

LEADER = struct.Struct(">ii")


@dataclass(frozen=True, slots=True)
class CurrentLeader:
    """A partition's leader, as far as this node knows."""

    leader_id: NodeId = -1
    leader_epoch: LeaderEpoch = -1

    def encoded(self) -> bytes:
        return LEADER.pack(self.leader_id, self.leader_epoch) + NO_TAGS


@dataclass(frozen=True, slots=True)
class NodeEndpoint:
    """The address of a node that a `CurrentLeader` names."""

    node_id: NodeId
    host: str
    port: int
    rack: str | None = None

    def encoded(self) -> bytes:
        host = text(self.host, flexible=True)
        rack = nullable_text(self.rack, flexible=True)
        return b"".join((INT32.pack(self.node_id), host, INT32.pack(self.port), rack, NO_TAGS))


def encoded_endpoints(endpoints: Sequence[NodeEndpoint]) -> bytes:
    return count(len(endpoints), flexible=True) + b"".join(endpoint.encoded() for endpoint in endpoints)
