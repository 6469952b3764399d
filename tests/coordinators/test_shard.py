"""Tests of the limits that a coordinator shard applies to groups of every protocol."""

from uuid import UUID

import pytest

from quorumlog.coordinators.groups.shard import OFFERED_RECORDS_MAX, GroupShard
from quorumlog.coordinators.results import GroupRequest, Waiter
from quorumlog.metadata.configs.group import GroupConfig
from quorumlog.metadata.image import Image
from quorumlog.wire.codec import decode_request, encode_request
from quorumlog.wire.errors import ClusterError, ErrorCode

JOIN_GROUP = 11


def join_of(*sizes: int) -> GroupRequest:
    protocols = [{"name": f"p{number}", "metadata": bytes(size)} for number, size in enumerate(sizes)]
    body = {"group_id": "g", "session_timeout_ms": 10_000, "member_id": "", "protocol_type": "x", "protocols": protocols}
    message = decode_request(JOIN_GROUP, 3, encode_request(JOIN_GROUP, 3, body))
    return GroupRequest(waiter=Waiter(1), version=3, message=message, client_id="c", client_host="/h")


def test_a_join_with_more_metadata_than_could_be_logged_is_refused() -> None:
    """JoinGroup is rejected if its protocol metadata exceeds a few times the log's record size limit.

    Several protocols of one record's size are accepted, because only one of them is logged.
    """
    shard = GroupShard(Image("c"), config_of=lambda _: GroupConfig(), new_uuid=lambda: UUID(int=1))
    shard.limit_records(1_000)
    with pytest.raises(ClusterError, match="metadata of the member's protocols is too large: 4001 bytes") as refused:
        shard.join(join_of(4_000, 1), 0.0, 0)
    assert refused.value.code is ErrorCode.unknown_server_error
    assert shard.join(join_of(*[1_000] * OFFERED_RECORDS_MAX), 0.0, 0).records
