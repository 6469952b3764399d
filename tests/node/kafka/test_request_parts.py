"""Tests that a request that is split into parts gets the same response as if it were handled at once."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.node.api_table import API_TABLE
from quorumlog.node.kafka.request_parts import join, parts, split_message
from quorumlog.wire.codec import decode_request, encode_request
from quorumlog.wire.message import Struct
from quorumlog.wire.schema import MessageDirection, all_fields

OFFSET_FETCH = 9
(OF_GROUPS,) = parts("groups.topics.partition_indexes", "groups.topics.partitions")

topics = st.lists(
    st.fixed_dictionaries({"name": st.sampled_from("abc"), "partition_indexes": st.lists(st.integers(0, 9), max_size=7)}),
    max_size=4,
)
groups = st.lists(st.fixed_dictionaries({"group_id": st.sampled_from("xyz"), "topics": topics | st.none()}), max_size=4)


def echo_response(message: Struct) -> dict[str, Any]:
    """Return a stub OffsetFetch response that echoes each requested group, topic and partition in order."""
    return {
        "groups": [
            {
                "group_id": group.group_id,
                "topics": [
                    {"name": topic.name, "partitions": [{"partition_index": index} for index in topic.partition_indexes]}
                    for topic in group.topics or ()
                ],
            }
            for group in message.groups
        ]
    }


def message_of(groups: list[dict[str, Any]]) -> Struct:
    return decode_request(OFFSET_FETCH, 8, encode_request(OFFSET_FETCH, 8, {"groups": groups}))


@given(groups=groups, items=st.integers(1, 12))
def test_joined_responses_equal_the_unsplit_response(groups: list[dict[str, Any]], items: int) -> None:
    """The joined responses of a split request equal the unsplit response, even with empty or repeated entries."""
    message = message_of(groups)
    body: dict[str, Any] = {}
    for part in split_message(message, OF_GROUPS.requested, items):
        assert part.size < len(OF_GROUPS.requested) * items
        body = join(body, echo_response(part.message), OF_GROUPS.answered, part.depth) if body else echo_response(part.message)
    assert body == echo_response(message)


@pytest.mark.parametrize("order", [1, -1])
def test_an_error_in_one_part_replaces_the_partial_results(order: int) -> None:
    """If one part fails for a group, as when its coordinator moves, the joined response has only the error."""
    known, refused = {"group_id": "x", "topics": [{"name": "a", "partitions": []}]}, {"group_id": "x", "error_code": 16}
    first, second = ({"groups": [one]} for one in (known, refused)[::order])
    assert join(first, second, OF_GROUPS.answered, depth=2) == {"groups": [refused]}
    assert join({"error_code": 14}, {"topics": [1]}, ("topics",), depth=1) == {"error_code": 14}


def test_the_tables_paths_exist() -> None:
    """Each path along which an API is split names array fields of its request and response schemas."""
    for api in API_TABLE.values():
        for one in api.parts:
            for path, direction in ((one.requested, MessageDirection.REQUEST), (one.answered, MessageDirection.RESPONSE)):
                for depth, name in enumerate(path):
                    fields = {field.name: field for field in all_fields(api.key, direction, path[:depth])}
                    assert fields[name].is_array, (api.name, path)
