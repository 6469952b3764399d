"""Tests of AlterClientQuotas, DescribeClientQuotas, and the controller mutation quota."""

import asyncio
from typing import Any

import pytest

from quorumlog.metadata.access.entries import QuotaEntity
from quorumlog.wire.errors import ErrorCode
from tests.fakes.virtual_time import run
from tests.node.handlers.stage import NodeHarness

METADATA, CREATE_TOPICS, DELETE_TOPICS, DESCRIBE, ALTER = 3, 19, 20, 48, 49
EXACT, DEFAULT, ANY = 0, 1, 2


def entry(value: float | None = 1000.0, key: str = "producer_byte_rate", /, **entity: str | None) -> dict[str, Any]:
    named = [{"entity_type": kind.replace("_", "-"), "entity_name": name} for kind, name in entity.items()]
    change = {"key": key, "value": value} if value is not None else {"key": key, "remove": True}
    return {"entity": named, "ops": [change]}


def filter_of(**components: tuple[int, str | None]) -> list[dict[str, Any]]:
    return [
        {"entity_type": kind.replace("_", "-"), "match_type": match_type, "match": match}
        for kind, (match_type, match) in components.items()
    ]


ENTITIES: list[dict[str, str | None]] = [
    {"user": "alice"}, {"user": "alice", "client_id": "app"}, {"user": None}, {"client_id": "app"}, {"client_id": None},
]  # fmt: skip


def test_a_filter_selects_as_in_kafka() -> None:
    """A quota filter matches an exact, default or any name. A strict filter excludes entities with other components."""
    found: list[list[int]] = []

    async def main() -> None:
        stage = NodeHarness()
        await stage.start()
        await stage.ask(ALTER, 1, {"entries": [entry(float(number), **one) for number, one in enumerate(ENTITIES, 1)]})
        for strict, components in [
            (False, filter_of()),
            (True, filter_of()),
            (False, filter_of(user=(EXACT, "alice"))),
            (True, filter_of(user=(EXACT, "alice"))),
            (True, filter_of(user=(DEFAULT, None))),
            (False, filter_of(client_id=(ANY, None))),
            (True, filter_of(client_id=(ANY, None))),
            (False, filter_of(user=(ANY, None), client_id=(EXACT, "app"))),
        ]:
            body = await stage.ask(DESCRIBE, 1, {"components": components, "strict": strict})
            found.append(sorted(int(one["values"][0]["value"]) for one in body["entries"]))
        await stage.node.stop()

    run(main())
    assert found == [[1, 2, 3, 4, 5], [], [1, 2], [1], [3], [2, 4, 5], [4, 5], [2]]


@pytest.mark.parametrize(
    ("components", "code"),
    [
        (filter_of(user=(EXACT, None)), ErrorCode.invalid_request),
        (filter_of(user=(ANY, "alice")), ErrorCode.invalid_request),
        (filter_of(user=(9, None)), ErrorCode.invalid_request),
        (filter_of(user=(ANY, None)) * 2, ErrorCode.invalid_request),
        (filter_of(user=(ANY, None), ip=(ANY, None)), ErrorCode.invalid_request),
        (filter_of(color=(ANY, None)), ErrorCode.unsupported_version),
    ],
)
def test_an_invalid_quota_filter_is_refused(components: Any, code: ErrorCode) -> None:
    """DescribeClientQuotas refuses an invalid filter with the same error code as Kafka."""

    async def main() -> None:
        assert (await NodeHarness().ask(DESCRIBE, 1, {"components": components}))["error_code"] is code

    run(main())


def test_topics_beyond_the_quota_are_refused() -> None:
    """Beyond the mutation quota's burst, a KIP-599 client gets THROTTLING_QUOTA_EXCEEDED, but an older one is served."""

    async def main() -> None:
        stage = NodeHarness()
        await stage.start()
        await stage.ask(ALTER, 1, {"entries": [entry(1.0, "controller_mutation_rate", client_id="client")]})

        async def create(version: int, *names: str) -> list[ErrorCode]:
            topics = [{"name": name, "num_partitions": 20, "replication_factor": 1} for name in names]
            body = await stage.ask(CREATE_TOPICS, version, {"topics": topics, "timeout_ms": 1000})
            return [topic["error_code"] for topic in sorted(body["topics"], key=lambda topic: str(topic["name"]))]

        assert await create(7, "a", "b") == [ErrorCode.none, ErrorCode.throttling_quota_exceeded]
        assert await create(5, "c") == [ErrorCode.none]
        deleted = await stage.ask(DELETE_TOPICS, 5, {"topic_names": ["a"], "timeout_ms": 1000})
        assert deleted["responses"][0]["error_code"] is ErrorCode.throttling_quota_exceeded
        await stage.ask(METADATA, 4, {"topics": [{"name": "by-use"}], "allow_auto_topic_creation": True})
        await asyncio.sleep(60)
        assert "by-use" not in stage.node.cluster.image.topics
        deleted = await stage.ask(DELETE_TOPICS, 5, {"topic_names": ["a"], "timeout_ms": 1000})
        assert deleted["responses"][0]["error_code"] is ErrorCode.none
        await stage.node.stop()

    run(main())


def test_each_entity_has_its_own_result() -> None:
    """AlterClientQuotas refuses invalid entries individually, and the node applies the valid ones at once."""

    async def main() -> None:
        stage = NodeHarness()
        await stage.start()
        entries = [
            entry(user="alice"),
            entry(user="bob"),
            entry(2000.0, user="bob"),
            entry(user=""),
            entry(5.0, "connection_creation_rate", ip="nowhere in particular"),
            entry(5.0, "connection_creation_rate", ip="10.0.0.1"),
        ]
        body = await stage.ask(ALTER, 1, {"entries": entries})
        codes = {(part["entity_name"], one["error_code"]) for one in body["entries"] for part in one["entity"]}
        assert codes == {
            ("alice", ErrorCode.none),
            ("bob", ErrorCode.invalid_request),
            ("", ErrorCode.invalid_request),
            ("nowhere in particular", ErrorCode.invalid_request),
            ("10.0.0.1", ErrorCode.none),
        }
        image = stage.node.cluster.image
        assert set(image.access.quotas) == {QuotaEntity("alice"), QuotaEntity(ip="10.0.0.1")}
        assert stage.node.throttling.is_on
        removed = [entry(None, user="alice"), entry(None, "connection_creation_rate", ip="10.0.0.1")]
        await stage.ask(ALTER, 1, {"entries": removed})
        assert not stage.node.throttling.is_on
        await stage.node.stop()

    run(main())
