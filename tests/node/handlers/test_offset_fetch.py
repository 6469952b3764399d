"""Tests of the order of topics in an OffsetFetch response."""

from uuid import UUID

import pytest

from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from tests.fakes.virtual_time import run
from tests.node.features.shares.stage import queue_with

KNOWN, UNKNOWN = {ErrorCode.none}, {ErrorCode.unknown_topic_id}


@pytest.mark.parametrize(("count", "expected"), [(2, [KNOWN, UNKNOWN]), (5_050, [UNKNOWN, KNOWN])])
def test_unknown_topics_come_last_unless_the_request_is_handled_in_parts(count, expected):
    async def main():
        async with queue_with() as queue:
            topics = [{"topic_id": topic, "partition_indexes": list(range(count))} for topic in (UUID(int=77), queue.topic_id)]
            answer = await queue.ask(ApiKey.OFFSET_FETCH, 10, {"groups": [{"group_id": "workers", "topics": topics}]})
        [group] = answer["groups"]
        assert [{partition["error_code"] for partition in topic["partitions"]} for topic in group["topics"]] == expected
        assert [len(topic["partitions"]) for topic in group["topics"]] == [count, count]

    run(main())
