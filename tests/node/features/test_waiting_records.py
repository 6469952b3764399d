"""Tests of the permissions and query validation for listing delayed records."""

import json

import pytest

from quorumlog.metadata.requests import ConfigEntry, CreateTopics, NewTopic
from quorumlog.security.client import Client
from quorumlog.security.principal import Principal
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.fakes.virtual_time import run
from tests.node.features.delayed_records import STATE, WAITING, waiting_records
from tests.node.handlers.stage import NodeHarness

ALICE, ROOT = (Client("10.0.0.1", "EXTERNAL", Principal(name)) for name in ("alice", "root"))
BAD = [
    "",
    "[]",
    "{}",
    '{"partition": 0, "id": "x"}',
    '{"partition": 0, "after": [1e999, 0]}',
    '{"partition": 0, "after": [-1, 0]}',
]


def test_records_need_the_permission_to_read_and_a_valid_query() -> None:
    async def main() -> None:
        stage = NodeHarness(authorization="acl", super_users="User:root")
        await stage.start()
        topic = NewTopic("t", 1, 1, configs=(ConfigEntry("quorumlog.delay.enable", "true"),))
        await stage.node.controller_client.request(CreateTopics((topic,)), timeout_s=5.0)
        services, query = stage.node.services, f'{WAITING}:{{"partition": 0}}'
        assert json.loads(waiting_records(services, ALICE, "t", [STATE])[0].value)[0]["waiting"] == 0
        assert waiting_records(services, ROOT, "t", [query])[0].value == "[]"
        refusals = [(ALICE, query, ErrorCode.topic_authorization_failed)]
        for client, name, code in refusals + [(ROOT, f"{WAITING}:{text}", ErrorCode.invalid_request) for text in BAD]:
            with pytest.raises(ClusterError) as refused:
                waiting_records(services, client, "t", [name])
            assert refused.value.code is code
        await stage.node.stop()

    run(main())
