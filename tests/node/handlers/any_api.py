"""Prepares a node for the requests of `requests_of_all.py`, sends them, and finds the error codes in the responses."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from quorumlog.wire.errors import ErrorCode
from tests.node.handlers.requests_of_all import REQUESTS, RuntimeValue
from tests.node.handlers.stage import NodeHarness

OFFSET_COMMIT, FIND_COORDINATOR, JOIN_GROUP, CREATE_TOPICS, INIT_PRODUCER_ID, END_TXN = 8, 10, 11, 19, 22, 26
GROUP, TRANSACTION = 0, 1
Ask = Callable[[int, int, dict[str, Any]], Awaitable[Any]]  # API key, version, request


def filled(value: Any, facts: dict[RuntimeValue, Any]) -> Any:
    if isinstance(value, RuntimeValue):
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


async def prepared(stage: NodeHarness) -> dict[RuntimeValue, Any]:
    """Start the node with a topic, loaded coordinators and a committed offset, and return the placeholder values."""
    await stage.start()
    await create(stage, "t")
    for kind in (GROUP, TRANSACTION):
        await stage.ask(FIND_COORDINATOR, 4, {"key_type": kind, "coordinator_keys": ["any"]})
    await asyncio.sleep(10)
    facts = {RuntimeValue.TOPIC_ID: stage.node.cluster.image.topics["t"].topic_id}
    await stage.ask(OFFSET_COMMIT, 8, filled(REQUESTS[OFFSET_COMMIT][0], facts))
    return facts


async def send_valid_request(ask: Ask, key: int, version: int, facts: dict[RuntimeValue, Any]) -> Any:
    """Send an API's valid sample request, add the ids that later requests need to `facts`, and return the response."""
    asked = filled(REQUESTS[key][0], facts)
    body = await ask(key, version, asked)
    if body.get("error_code") == ErrorCode.member_id_required:
        body = await ask(key, version, {**asked, "member_id": body["member_id"]})
    if key == JOIN_GROUP:
        facts |= {RuntimeValue.MEMBER: body["member_id"], RuntimeValue.GENERATION: body["generation_id"]}
    if key == INIT_PRODUCER_ID or (key == END_TXN and version >= 5):  # both give a new epoch
        facts |= {RuntimeValue.PRODUCER: body["producer_id"], RuntimeValue.EPOCH: body["producer_epoch"]}
    return body
