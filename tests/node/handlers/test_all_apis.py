"""Every API that a node offers, in every version: its response has all fields, whether it agrees or refuses."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from quorumlog.node.api_table import API_TABLE
from quorumlog.wire.catalogue import api_name
from quorumlog.wire.codec import encode_response
from quorumlog.wire.errors import ErrorCode
from tests.fakes.virtual_time import run
from tests.node.complete import missing_fields
from tests.node.handlers.requests_of_all import REQUESTS, Fact
from tests.node.handlers.stage import NodeHarness

OFFSET_COMMIT, FIND_COORDINATOR, JOIN_GROUP, CREATE_TOPICS, INIT_PRODUCER_ID, END_TXN = 8, 10, 11, 19, 22, 26
GROUP, TRANSACTION = 0, 1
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

Ask = Callable[[int, int, dict[str, Any]], Awaitable[Any]]  # API key, version, request


def filled(value: Any, facts: dict[Fact, Any]) -> Any:
    if isinstance(value, Fact):
        return facts[value]
    if isinstance(value, dict):
        return {name: filled(item, facts) for name, item in value.items()}
    return [filled(item, facts) for item in value] if isinstance(value, list) else value


def codes_in(body: Any) -> set[int]:
    if isinstance(body, dict):
        own = {value for name, value in body.items() if name.endswith("error_code") and value}
        return own.union(*map(codes_in, body.values()))
    return set().union(*map(codes_in, body)) if isinstance(body, list | tuple) else set()


async def create(stage: NodeHarness, topic: str) -> None:
    wanted = {"name": topic, "num_partitions": 1, "replication_factor": 1}
    await stage.ask(CREATE_TOPICS, 7, {"topics": [wanted], "timeout_ms": 1_000})


async def prepared(stage: NodeHarness) -> dict[Fact, Any]:
    """A topic, coordinators that have loaded their shards, and a committed offset."""
    await stage.start()
    await create(stage, "t")
    for kind in (GROUP, TRANSACTION):
        await stage.ask(FIND_COORDINATOR, 4, {"key_type": kind, "coordinator_keys": ["any"]})
    await asyncio.sleep(10)
    facts = {Fact.TOPIC_ID: stage.node.cluster.image.topics["t"].topic_id}
    await stage.ask(OFFSET_COMMIT, 8, filled(REQUESTS[OFFSET_COMMIT][0], facts))
    return facts


async def ordinary(ask: Ask, key: int, version: int, facts: dict[Fact, Any]) -> Any:
    """The response to the first request of an API; what later requests need of it goes into `facts`."""
    asked = filled(REQUESTS[key][0], facts)
    body = await ask(key, version, asked)
    if body.get("error_code") == ErrorCode.member_id_required:
        body = await ask(key, version, {**asked, "member_id": body["member_id"]})
    if key == JOIN_GROUP:
        facts |= {Fact.MEMBER: body["member_id"], Fact.GENERATION: body["generation_id"]}
    if key == INIT_PRODUCER_ID or (key == END_TXN and version >= 5):  # both give a new epoch
        facts |= {Fact.PRODUCER: body["producer_id"], Fact.EPOCH: body["producer_epoch"]}
    return body


def test_the_table_below_knows_each_api() -> None:
    """A new API needs requests here. Produce, Fetch and ApiVersions have response classes, whose fields mypy checks."""
    assert sorted(REQUESTS) == sorted(key for key, api in API_TABLE.items() if api.encode is None)


def test_no_response_lacks_a_field() -> None:
    """What a handler forgets would be sent as 0 or as empty."""
    problems: list[str] = []

    async def main() -> None:
        stage = NodeHarness(authorization="none")
        facts = await prepared(stage)
        for version in range(max(api.versions[-1] for api in API_TABLE.values()) + 1):
            facts |= {Fact.VERSION: f"v{version}", Fact.NEW: f"new-{version}"}
            await create(stage, f"v{version}")
            for key in [key for key in REQUESTS if version in API_TABLE[key].versions]:
                problems.extend(await problems_of(stage, key, version, facts))
        await stage.node.stop()
        assert stage.fatal == []

    run(main())
    assert problems == []


async def problems_of(stage: NodeHarness, key: int, version: int, facts: dict[Fact, Any]) -> list[str]:
    agreed = await ordinary(stage.ask, key, version, facts)
    refused = await stage.ask(key, version, filled(REQUESTS[key][1], facts))
    for body in (agreed, refused):
        encode_response(key, version, body)
    title = f"{api_name(key)} v{version}"
    found = [f"{title}: no {name}" for body in (agreed, refused) for name in missing_fields(key, version, body)]
    is_refused = codes_in(agreed) - ALWAYS_REFUSED.get(api_name(key), set())
    return [*found, f"{title} is refused: {agreed}"] if is_refused else found


def test_a_forgotten_field_is_found() -> None:
    """Also inside of arrays; where there is an error, the rest may be missing."""
    partition = {"partition_index": 0, "error_code": 0, "low_watermark": 3}
    whole = {"topics": [{"name": "t", "partitions": [partition]}]}
    assert missing_fields(21, 2, whole) == []
    del partition["low_watermark"]
    assert missing_fields(21, 2, whole) == ["topics.partitions.low_watermark"]
    partition["error_code"] = ErrorCode.unknown_topic_or_partition
    assert missing_fields(21, 2, whole) == []
