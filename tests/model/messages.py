"""The messages between the model's shells. Those of a replication stream are the product's own bytes."""

from dataclasses import dataclass
from typing import NamedTuple

from quorumlog.metadata.image import PartitionState
from quorumlog.metadata.requests import Request
from quorumlog.node.replication.messages import decode_follower_message, decode_leader_message
from quorumlog.partitions.replication.stream.messages import Refused, Round, Section
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.ids import BrokerEpoch, LeaderEpoch, NodeId

from .memory_log import RecordId

CONTROLLER = 0  # its address; it runs beside the nodes
NODES = (1, 2, 3)


class Connection(NamedTuple):
    """Identifies a connection by the state of the follower that has opened it."""

    broker_epoch: BrokerEpoch
    lost_stream_count: int
    leader_epoch: LeaderEpoch


# --- from a follower to its leader


@dataclass(frozen=True, slots=True)
class ToLeader:
    connection: Connection
    data: bytes
    is_first: bool  # it opens the connection

    def __str__(self) -> str:
        message = decode_follower_message(self.data)
        parts = [f"the acknowledgment of round {message.synced_round}"] if message.synced_round else []
        if (requests := message.requests) is not None:
            parts += (f"the end of handle {handle}" for handle in requests.ends)
            for begin in requests.begins:
                parts.append(f"the position {begin.position.fetch_offset} in epoch {begin.position.leader_epoch}")
            for synced in requests.acknowledgments:
                parts.append(f"the acknowledgment of offsets {synced.log_start_offset} to {synced.flushed_offset}")
        return " and ".join(parts)


@dataclass(frozen=True, slots=True)
class ReadRange:
    """A damaged follower's question which records the leader has."""

    connection: Connection

    def __str__(self) -> str:
        return "the request to read its log"


@dataclass(frozen=True, slots=True)
class StreamEnd:
    connection: Connection | None = None  # None if the follower's process has ended

    def __str__(self) -> str:
        return "the end of the stream"


# --- from a leader to a follower


@dataclass(frozen=True, slots=True)
class ToFollower:
    connection: Connection
    data: bytes | None  # None if the leader does not know the connection

    def __str__(self) -> str:
        if self.data is None:
            return "the reset of its connection"
        message = decode_leader_message(self.data)
        if isinstance(message, Round):
            return f"round {message.number} with {len(message.records)} records and watermarks {list(message.high_watermarks)}"
        return " and ".join(map(_described, message.entries))


def _described(entry: Section | Refused) -> str:
    if isinstance(entry, Refused):
        return f"the refusal {ErrorCode(entry.reason).name if isinstance(entry.reason, int) else type(entry.reason).__name__}"
    record = "a record and " if entry.size else ""
    return f"{record}the watermarks {entry.log_start_offset} and {entry.high_watermark} in epoch {entry.leader_epoch}"


@dataclass(frozen=True, slots=True)
class Range:
    """The response to `ReadRange`. It has no records if the leader's log is damaged, or not open."""

    connection: Connection
    records: frozenset[RecordId] | None

    def __str__(self) -> str:
        return "the list of its records"


# --- to and from the controller


@dataclass(frozen=True, slots=True)
class Silence:
    """The controller's finding that these processes, each a node with its broker epoch, have ended or do not respond."""

    processes: tuple[tuple[NodeId, BrokerEpoch], ...]

    def __str__(self) -> str:
        return f"the notice that nodes {[node for node, _ in self.processes]} are silent"


@dataclass(frozen=True, slots=True)
class Update:
    """New metadata. The node whose request has caused it gets the outcome of that request with it."""

    state: PartitionState
    live: frozenset[NodeId]
    request: Request | None = None
    error_code: ErrorCode = ErrorCode.none

    def __str__(self) -> str:
        response = "" if self.request is None else f", with the response to {type(self.request).__name__}"
        return f"the metadata of partition epoch {self.state.partition_epoch}{response}"


Message = ToLeader | ReadRange | StreamEnd | ToFollower | Range | Silence | Update | Request
