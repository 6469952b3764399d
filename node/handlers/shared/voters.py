"""Common functions of AddRaftVoter, RemoveRaftVoter and UpdateRaftVoter."""

from quorumlog.raft.ports import VoterChange
from quorumlog.wire import requests, responses
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NO_TOPIC_ID

from ...kafka.services import ControllerServices

TIMEOUT_MS_MAX = 600_000


VoterRequest = requests.AddRaftVoter | requests.RemoveRaftVoter | requests.UpdateRaftVoter


def storage_of(message: VoterRequest) -> str:
    """Return the storage id that the request requires the voter to have, or an empty string if any will do."""
    return "" if message.voter_directory_id == NO_TOPIC_ID else str(message.voter_directory_id)


async def change_voters(
    services: ControllerServices, message: VoterRequest, change: VoterChange, *, timeout_ms: int
) -> responses.AddRaftVoter:
    """Add, remove or update a voter of the metadata quorum, and return the error code and message for the response."""
    cluster_id = services.config.cluster_id
    if message.cluster_id not in (None, cluster_id):
        reason = f"this is cluster {cluster_id!r}, not {message.cluster_id!r}"
        return {"error_code": ErrorCode.inconsistent_cluster_id, "error_message": reason}
    try:
        await services.quorum.change(change, timeout_s=min(max(timeout_ms, 0), TIMEOUT_MS_MAX) / 1000)
    except ClusterError as error:
        return {"error_code": error.code, "error_message": error.message}
    return {"error_code": ErrorCode.none, "error_message": None}
