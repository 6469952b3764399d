"""Tests of the CreateAcls, DescribeAcls and DeleteAcls handlers."""

from typing import Any

import pytest

from quorumlog.metadata.access import acls
from quorumlog.wire.acls import Operation, PatternType, Permission, ResourceType
from quorumlog.wire.errors import ErrorCode
from tests.fakes.virtual_time import run
from tests.node.cluster import CLIENT, on_nodes
from tests.node.handlers.acls import ALICE, creation, node_with_acls
from tests.node.handlers.any_api import prepared
from tests.node.handlers.stage import NodeHarness

LIST_OFFSETS, DESCRIBE, CREATE, DELETE = 2, 29, 30, 31
ASKED = {"topics": [{"name": "t", "partitions": [{"partition_index": 0, "timestamp": -1, "current_leader_epoch": -1}]}]}


def selecting(name: str | None, pattern: PatternType = PatternType.ANY) -> dict[str, Any]:
    return {
        "resource_type_filter": ResourceType.ANY,
        "resource_name_filter": name,
        "pattern_type_filter": pattern,
        "principal_filter": None,
        "host_filter": None,
        "operation": Operation.ANY,
        "permission_type": Permission.ANY,
    }


async def names(stage: NodeHarness, wanted: dict[str, Any]) -> list[tuple[str, int]]:
    """Return the name and ACL count of each resource that DescribeAcls finds for the filter."""
    found = await stage.ask(DESCRIBE, 3, wanted)
    return [(one["resource_name"], len(one["acls"])) for one in found["resources"]]


def test_acls_are_in_force_until_they_are_deleted() -> None:
    """ACLs apply as soon as they are created and until they are deleted. An invalid ACL fails only its own entry."""

    async def main() -> None:
        stage = node_with_acls()
        await prepared(stage)

        async def code() -> int:
            answer = await stage.ask_as(ALICE, LIST_OFFSETS, 7, ASKED)
            found: int = answer["topics"][0]["partitions"][0]["error_code"]
            return found

        assert await code() == ErrorCode.topic_authorization_failed
        wanted = [creation("u"), creation("t", operation=99), creation(""), creation("t"), creation("t", Operation.WRITE)]
        answer = await stage.ask(CREATE, 3, {"creations": wanted})
        refused = ErrorCode.invalid_request
        assert [one["error_code"] for one in answer["results"]] == [0, refused, refused, 0, 0]
        assert await code() == ErrorCode.none
        assert await names(stage, selecting(None)) == [("t", 2), ("u", 1)]

        answer = await stage.ask(DELETE, 3, {"filters": [selecting("none"), selecting("t")]})
        assert [len(one["matching_acls"]) for one in answer["filter_results"]] == [0, 2]
        assert await code() == ErrorCode.topic_authorization_failed
        await stage.node.stop()

    run(main())


def test_a_match_filter_also_selects_prefixed_and_wildcard_acls() -> None:
    """A MATCH filter also finds the prefixed and wildcard ACLs of a name, even while ACLs are not enforced."""

    async def main() -> None:
        stage = NodeHarness(authorization="none")
        await stage.start()
        wanted = [creation("orders"), creation("ord", pattern=PatternType.PREFIXED), creation("*"), creation("other")]
        await stage.ask(CREATE, 3, {"creations": wanted})
        assert await names(stage, selecting("orders")) == [("orders", 1)]
        assert await names(stage, selecting("orders", PatternType.MATCH)) == [("*", 1), ("orders", 1), ("ord", 1)]
        await stage.node.stop()

    run(main())


def test_deleting_too_many_acls_at_once_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    """A DeleteAcls filter that matches too many ACLs is refused, because it would stall the controller."""
    monkeypatch.setattr(acls, "DELETED_AT_ONCE_MAX", 2)

    async def main() -> None:
        stage = NodeHarness(authorization="none")
        await stage.start()
        await stage.ask(CREATE, 3, {"creations": [creation(name) for name in "abc"]})
        answer = await stage.ask(DELETE, 3, {"filters": [selecting(None)]})
        assert answer["filter_results"][0]["error_code"] == ErrorCode.policy_violation
        assert len(await names(stage, selecting(None))) == 3
        await stage.node.stop()

    run(main())


async def codes_of_all_three(node: NodeHarness) -> list[int]:
    created = await node.ask_as(CLIENT, CREATE, 3, {"creations": [creation("t")]})
    described = await node.ask_as(CLIENT, DESCRIBE, 3, selecting(None))
    deleted = await node.ask_as(CLIENT, DELETE, 3, {"filters": [selecting(None)]})
    return [result["error_code"] for result in (*created["results"], described, *deleted["filter_results"])]


@on_nodes(1, authorization="auto")
async def test_a_node_that_is_open_by_default_takes_acls_only_from_our_own_tools(cluster):
    assert await codes_of_all_three(cluster[1]) == [ErrorCode.security_disabled] * 3
    await cluster[1].ask_as(CLIENT, CREATE, 3, {"creations": [creation("restored")]}, "quorumlog-cli")
    assert await codes_of_all_three(cluster[1]) == [ErrorCode.security_disabled, 0, 0]


@on_nodes(1, authorization="none")
async def test_acls_can_be_managed_while_authorization_is_off(cluster):
    assert await codes_of_all_three(cluster[1]) == [0, 0, 0]
