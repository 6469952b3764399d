"""A batch is not appended if its topic or its producer's permission changes while a thread inspects it."""

from functools import partial
from unittest.mock import patch

import pytest

from quorumlog.security.authorizer import AccessPolicy
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from tests.node.cluster import CLIENT, on_nodes
from tests.partitions.delays.stage import batch_of, record
from tests.support.races import change_during


async def revoke_permission(cluster):
    authorizer = cluster[1].node.services.authorizer
    authorizer.policy = AccessPolicy(is_enforced=True)
    authorizer._remembered.clear()


async def create_again(cluster):
    await cluster[1].ask(ApiKey.DELETE_TOPICS, 5, {"topic_names": ["t"], "timeout_ms": 1_000})
    await cluster.create("t", [1], [1])


@pytest.mark.parametrize(
    ("change", "version", "expected"),
    [
        (revoke_permission, 12, [ErrorCode.topic_authorization_failed] * 2),
        (create_again, 12, [ErrorCode.not_leader_or_follower, ErrorCode.none]),  # the second is inspected for the new topic
        (create_again, 13, [ErrorCode.unknown_topic_id] * 2),
    ],
    ids=["permission", "by-name", "by-id"],
)
def test_a_batch_is_refused_after_a_change_during_its_inspection(change, version, expected):
    @on_nodes(1)
    async def scenario(cluster):
        topic_id = await cluster.create("t", [1], [1])
        batches = [{"index": index, "records": batch_of([record(b"a")])} for index in (0, 1)]
        topic = {"topic_id": topic_id} if version >= 13 else {"name": "t"}
        request = {"acks": -1, "timeout_ms": 5_000, "topic_data": [topic | {"partition_data": batches}]}
        writes = cluster[1].node.services.writes
        with (
            patch.object(writes, "inspect_if_small", return_value=None),
            change_during(writes, "inspect", partial(change, cluster)),
        ):
            answer = await cluster[1].ask_as(CLIENT, ApiKey.PRODUCE, version, request)
        assert [partition["error_code"] for partition in answer["responses"][0]["partition_responses"]] == expected
        assert cluster[1].values("t") == []

    scenario()
