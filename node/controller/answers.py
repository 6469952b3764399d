"""The active controller's answers as messages, for single calls and for the sessions of brokers."""

from quorumlog.host.ports import PeerGone
from quorumlog.metadata.codec import decode_reply, encode_reply
from quorumlog.metadata.receipts import Origin
from quorumlog.metadata.recent_changes import StaleRequest
from quorumlog.metadata.records import CorruptRecord
from quorumlog.metadata.requests import Reply
from quorumlog.proto import peers_pb2 as pb
from quorumlog.proto.controller_pb2 import ControllerReply, ControllerRequest
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NodeId
from quorumlog.wire.values import Value

from ..peers.parsing import parsed

METHOD = "RequestController"  # a single call to the controller
SESSION = "KeepSession"  # the stream on which a broker registers and then sends heartbeats


class CommittedReply(Value, frozen=True):
    """A committed reply, and the metadata index up to which its effects are visible."""

    reply: Reply
    index: int


class NotController(Exception):
    """Raised if the node that received a request is not the active controller. `hint` is the node that may be, or -1."""

    def __init__(self, hint: int) -> None:
        super().__init__(f"not the active controller, which may be node {hint}")
        self.hint = hint


def with_request_id(request: bytes, request_id: int) -> bytes:
    """Add an id to an encoded request. Protobuf merges concatenated messages."""
    return request + ControllerRequest(request_id=request_id).SerializeToString()


def request_id_of(request: bytes) -> int:
    """Return the id of a valid encoded request, or 0 if it has none."""
    return ControllerRequest.FromString(request).request_id


def with_origin(request: bytes, origin: Origin) -> bytes:
    """Add its origin to an encoded request."""
    fields = ControllerRequest(request_id=origin.request_id, seen_index=origin.seen_index, may_overwrite=origin.may_overwrite)
    return request + fields.SerializeToString()


def origin_of(source: NodeId, request: bytes) -> Origin | None:
    """Return the origin of a valid encoded request of the node `source`, or None if it has none."""
    fields = ControllerRequest.FromString(request)
    return Origin(source, fields.request_id, fields.seen_index, fields.may_overwrite) if fields.HasField("seen_index") else None


def encode_answer(answer: CommittedReply) -> bytes:
    return pb.ControllerAnswer(
        reply=ControllerReply.FromString(encode_reply(answer.reply)), index=answer.index
    ).SerializeToString()


def encode_refusal(code: ErrorCode, message: str) -> bytes:
    return pb.ControllerAnswer(refusal=pb.Refusal(error_code=code, message=message)).SerializeToString()


def encode_stale(stale: StaleRequest) -> bytes:
    return encode_refusal(stale.code, stale.message) + pb.ControllerAnswer(index=stale.index).SerializeToString()


def encode_not_controller(leader: NodeId | None) -> bytes:
    """Encode the answer that this node is not the controller. `leader` is the controller as far as this node knows."""
    return pb.ControllerAnswer(other_controller=-1 if leader is None else leader).SerializeToString()


def read_answer(data: bytes) -> CommittedReply:
    """Decode the controller's answer.

    Raises ClusterError for a refusal, NotController, and PeerGone for bytes that are no answer, as if their sender were gone.
    """
    answer = parsed(pb.ControllerAnswer, data)
    if answer.HasField("other_controller"):
        raise NotController(answer.other_controller)
    try:
        if answer.HasField("refusal"):
            if answer.index:
                raise StaleRequest(answer.refusal.message, answer.index)
            raise ClusterError(ErrorCode(answer.refusal.error_code), answer.refusal.message)
        return CommittedReply(decode_reply(answer.reply.SerializeToString()), answer.index)
    except (ValueError, CorruptRecord) as error:
        raise PeerGone(f"cannot decode a response of {len(data)} bytes: {error}") from error
