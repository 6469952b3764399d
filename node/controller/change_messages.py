"""Encodes and decodes a change of the quorum's voters, and its outcome, as messages between two nodes."""

from quorumlog.host.ports import PeerGone
from quorumlog.proto import peers_pb2 as pb
from quorumlog.raft.ports import AddVoter, ChangeOutcome, RemoveVoter, UpdateVoter, VoterChange
from quorumlog.wire.errors import ErrorCode

from ..peers.parsing import parsed

CODES = {
    ChangeOutcome.BUSY: ErrorCode.request_timed_out,  # as Kafka: the client may repeat it
    ChangeOutcome.IS_VOTER: ErrorCode.duplicate_voter,
    ChangeOutcome.NO_VOTER: ErrorCode.voter_not_found,
    ChangeOutcome.REFUSED: ErrorCode.invalid_request,
    ChangeOutcome.TIMED_OUT: ErrorCode.request_timed_out,
    ChangeOutcome.UNKNOWN: ErrorCode.request_timed_out,
}


class NotLeader(Exception):
    """Raised if the node that received a request does not lead the quorum. Another node may."""


def encode_change(change: VoterChange, timeout_s: float, seen_index: int) -> bytes:
    message = pb.VoterChange(
        node_id=change.node_id, timeout_ms=round(timeout_s * 1000), storage_id=change.storage, seen_index=seen_index
    )
    if isinstance(change, UpdateVoter):
        message.kind = message.UPDATE
        message.address = change.address
    else:
        message.kind = message.ADD if isinstance(change, AddVoter) else message.REMOVE
    return message.SerializeToString()


def read_change(data: bytes) -> tuple[VoterChange, float]:
    """Decode a request to change the voters into the change and its timeout in seconds. Raises PeerGone for invalid bytes."""
    message = parsed(pb.VoterChange, data)
    if message.kind == message.UPDATE:
        return UpdateVoter(message.node_id, message.storage_id, message.address), message.timeout_ms / 1000
    if message.kind not in (message.ADD, message.REMOVE):
        raise PeerGone(f"cannot decode {len(data)} bytes as a change of the voters")
    return (AddVoter if message.kind == message.ADD else RemoveVoter)(
        message.node_id, message.storage_id
    ), message.timeout_ms / 1000


def seen_index_of(data: bytes) -> int:
    """Return the metadata index to which a request to change the voters refers."""
    return parsed(pb.VoterChange, data).seen_index


def encode_outcome(outcome: ChangeOutcome, reason: str) -> bytes:
    return pb.VoterChangeOutcome(outcome=outcome.name, reason=reason).SerializeToString()


def read_outcome(data: bytes) -> tuple[ChangeOutcome, str]:
    """Decode the outcome of a change of the voters, and its reason. Raises NotLeader, and PeerGone for invalid bytes."""
    message = parsed(pb.VoterChangeOutcome, data)
    if message.outcome == message.NOT_LEADER:
        raise NotLeader
    if message.outcome not in message.Outcome.values():
        raise PeerGone(f"a change of the voters has the outcome {message.outcome}, which this version does not know")
    return ChangeOutcome[message.Outcome.Name(message.outcome)], message.reason
