"""Tests that every version of every API returns all required fields, on success and on error."""

from typing import Any

import pytest

from quorumlog.node.api_table import API_TABLE
from quorumlog.wire.catalogue import api_name
from quorumlog.wire.codec import encode_response
from quorumlog.wire.errors import ErrorCode
from tests.fakes.virtual_time import run
from tests.node.complete import missing_fields
from tests.node.handlers.any_api import (
    codes_in,
    create,
    filled,
    prepared,
    send_valid_request,
)
from tests.node.handlers.requests_of_all import REQUESTS, RuntimeValue
from tests.node.handlers.stage import NodeHarness

ALWAYS_REFUSED = {  # by a node that is alone
    "elect_leaders": {ErrorCode.election_not_needed},
    "unregister_broker": {ErrorCode.broker_id_not_registered},
    "add_raft_voter": {ErrorCode.duplicate_voter},
    "remove_raft_voter": {ErrorCode.invalid_request},
    "sasl_handshake": {ErrorCode.illegal_sasl_state},  # its listener does not use SASL
    "sasl_authenticate": {ErrorCode.illegal_sasl_state},
    "push_telemetry": {ErrorCode.invalid_request},
    # by a listener without authentication
    "create_delegation_token": {ErrorCode.delegation_token_request_not_allowed},
    "renew_delegation_token": {ErrorCode.delegation_token_request_not_allowed},
    "expire_delegation_token": {ErrorCode.delegation_token_request_not_allowed},
    "describe_delegation_token": {ErrorCode.delegation_token_request_not_allowed},
}


def test_each_api_has_sample_requests() -> None:
    """`REQUESTS` has samples for every API except Produce, Fetch and ApiVersions, whose responses mypy checks."""
    assert sorted(REQUESTS) == sorted(key for key, api in API_TABLE.items() if api.encode is None)


@pytest.mark.slow
def test_no_response_lacks_a_field() -> None:
    """No handler omits a required response field, which the encoder would send as 0 or empty."""
    problems: list[str] = []

    async def main() -> None:
        stage = NodeHarness(authorization="none")
        facts = await prepared(stage)
        for version in range(max(api.versions[-1] for api in API_TABLE.values()) + 1):
            facts |= {RuntimeValue.VERSION: f"v{version}", RuntimeValue.NEW: f"new-{version}"}
            await create(stage, f"v{version}")
            for key in [key for key in REQUESTS if version in API_TABLE[key].versions]:
                problems.extend(await problems_of(stage, key, version, facts))
        await stage.node.stop()
        assert stage.fatal == []

    run(main())
    assert problems == []


async def problems_of(stage: NodeHarness, key: int, version: int, facts: dict[RuntimeValue, Any]) -> list[str]:
    agreed = await send_valid_request(stage.ask, key, version, facts)
    refused = await stage.ask(key, version, filled(REQUESTS[key][1], facts))
    for body in (agreed, refused):
        encode_response(key, version, body)
    title = f"{api_name(key)} v{version}"
    found = [f"{title}: no {name}" for body in (agreed, refused) for name in missing_fields(key, version, body)]
    is_refused = codes_in(agreed) - ALWAYS_REFUSED.get(api_name(key), set())
    return [*found, f"{title} is refused: {agreed}"] if is_refused else found


def test_a_forgotten_field_is_found() -> None:
    """`missing_fields` finds an omitted field inside arrays, unless its struct has an error code."""
    partition = {"partition_index": 0, "error_code": 0, "low_watermark": 3}
    whole = {"topics": [{"name": "t", "partitions": [partition]}]}
    assert missing_fields(21, 2, whole) == []
    del partition["low_watermark"]
    assert missing_fields(21, 2, whole) == ["topics.partitions.low_watermark"]
    partition["error_code"] = ErrorCode.unknown_topic_or_partition
    assert missing_fields(21, 2, whole) == []
