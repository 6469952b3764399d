"""Tests of the special permission rules for Produce, Fetch, topic ids, auto-creation and producer ids."""

import asyncio
from typing import Any
from uuid import UUID

import pytest

from quorumlog.node.kafka import large_requests as wide_requests
from quorumlog.node.kafka.api import BadRequest
from quorumlog.node.kafka.dispatch import EncodedResponse
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.catalogue import FETCH, PRODUCE
from quorumlog.wire.codec import encode_request
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.headers import RequestHeader, encode_request_header
from quorumlog.wire.ids import NO_TOPIC_ID
from tests.fakes.virtual_time import count_served
from tests.node.handlers.acls import ALICE, acl_for, permit
from tests.node.handlers.any_api import create
from tests.node.handlers.guarded_topic import NO_SESSION, READ_T, WANTED, WRITE_T, produce, run_with_acls
from tests.node.handlers.stage import NodeHarness
from tests.partitions.stage import batch_of
from tests.partitions.transactions import transactional

METADATA, OFFSET_COMMIT, DELETE_TOPICS, INIT_PRODUCER_ID, CONSUMER_GROUP_HEARTBEAT = 3, 8, 20, 22, 68
DESCRIBE_TOPIC_PARTITIONS = 75
UNKNOWN_ID = UUID(int=42)


@pytest.mark.parametrize("version", [3, 9, 13])
def test_writing_needs_permission(version: int) -> None:
    """Produce needs WRITE on the topic, and on the transactional id if any. With acks=0, a denial closes the connection."""

    async def main(stage: NodeHarness, topic_id: Any) -> None:
        topic = {"topic_id": topic_id} if version >= 13 else {"name": "t"}
        batch, of_transaction = batch_of([b"a"]), transactional([b"a"], producer_id=1)
        permit(stage, [READ_T])
        assert await produce(stage, topic, version, batch) == ErrorCode.topic_authorization_failed
        with pytest.raises(BadRequest, match="WRITE"):
            await produce(stage, topic, version, batch, acks=0)
        permit(stage, [WRITE_T])
        assert await produce(stage, topic, version, batch) == ErrorCode.none
        refused = await produce(stage, topic, version, of_transaction, transactional_id="x")
        assert refused == ErrorCode.transactional_id_authorization_failed

    run_with_acls(main)


@pytest.mark.parametrize("version", [12, 17])
def test_a_fetch_session_loses_a_permission_at_once(version: int) -> None:
    """A fetch session reports a revoked READ permission at once, even when idle, and recovers when it is restored."""

    async def main(stage: NodeHarness, topic_id: Any) -> None:
        name = {"topic_id": topic_id} if version >= 13 else {"topic": "t"}
        wanted = {"partition": 0, "fetch_offset": 0, "partition_max_bytes": 1_000, "current_leader_epoch": -1}
        session: dict[str, int] = {"session_id": 0, "session_epoch": 0}

        async def fetched(*topics: dict[str, Any]) -> list[int]:
            body = {"max_wait_ms": 0, "min_bytes": 1, "max_bytes": 1_000, "topics": topics, **session}
            answer = await stage.ask_as(ALICE, FETCH, version, body)
            session.update(session_id=answer["session_id"], session_epoch=session["session_epoch"] + 1)
            return [one["error_code"] for topic in answer["responses"] for one in topic["partitions"]]

        permit(stage, [READ_T])
        assert await fetched({**name, "partitions": [wanted]}) == [ErrorCode.none]
        assert [await fetched() for _ in range(3)] == [[], [], []]
        permit(stage, [])
        assert [await fetched() for _ in range(2)] == [[ErrorCode.topic_authorization_failed]] * 2
        permit(stage, [READ_T])
        assert await fetched() == [ErrorCode.none]

    run_with_acls(main)


def test_a_forbidden_topic_id_looks_like_an_unknown_one() -> None:
    """Metadata and DeleteTopics respond identically to a forbidden topic id and to an unknown one."""

    async def main(stage: NodeHarness, topic_id: UUID) -> None:
        for key, version, answers in ((METADATA, 12, "topics"), (DELETE_TOPICS, 6, "responses")):
            for topics in ([None], [None, None], [None, "t"]):
                found = []
                for one in (topic_id, UNKNOWN_ID):
                    wanted = [{"name": name, "topic_id": one if name is None else NO_TOPIC_ID} for name in topics]
                    answer = (await stage.ask_as(ALICE, key, version, {"topics": wanted}))[answers]
                    found.append(str(answer).replace(str(one), "ID"))
                assert found[0] == found[1]
        assert "t" in stage.node.cluster.image.topics

    run_with_acls(main)


def test_a_topic_is_deleted_by_its_id_only_with_permission() -> None:
    """Deleting a topic by id needs DELETE. A client with only DESCRIBE gets TOPIC_AUTHORIZATION_FAILED."""

    async def main(stage: NodeHarness, topic_id: UUID) -> None:
        for operation, code in (
            (Operation.DESCRIBE, ErrorCode.topic_authorization_failed),
            (Operation.DELETE, ErrorCode.none),
        ):
            permit(stage, [acl_for(operation, ResourceType.TOPIC, "t")])
            body = {"topics": [{"name": None, "topic_id": topic_id}], "timeout_ms": 1_000}
            assert (await stage.ask_as(ALICE, DELETE_TOPICS, 6, body))["responses"][0]["error_code"] == code
        assert "t" not in stage.node.cluster.image.topics

    run_with_acls(main)


def test_the_first_use_creates_a_topic_only_with_permission() -> None:
    """Topic auto-creation needs CREATE on the topic or the cluster. DESCRIBE alone gets an authorization error."""

    async def main(stage: NodeHarness, _topic_id: Any) -> None:
        describe = acl_for(Operation.DESCRIBE, ResourceType.TOPIC)
        for name, acls, code in (
            ("a", [], ErrorCode.topic_authorization_failed),
            ("b", [describe], ErrorCode.topic_authorization_failed),
            ("c", [describe, acl_for(Operation.CREATE, ResourceType.TOPIC, "c")], ErrorCode.unknown_topic_or_partition),
            ("d", [describe, acl_for(Operation.CREATE, ResourceType.CLUSTER)], ErrorCode.unknown_topic_or_partition),
        ):
            permit(stage, acls)
            body = {"topics": [{"name": name}], "allow_auto_topic_creation": True}
            assert (await stage.ask_as(ALICE, METADATA, 9, body))["topics"][0]["error_code"] == code, name
        await stage.node.cluster.wait_until(lambda image: {"c", "d"} <= set(image.topics), timeout_s=10.0)
        assert not {"a", "b"} & set(stage.node.cluster.image.topics)

    run_with_acls(main)


def test_a_producer_id_needs_a_topic_to_write_to() -> None:
    """An idempotent producer gets an id with WRITE on some topic or, as before KIP-679, with IDEMPOTENT_WRITE."""

    async def main(stage: NodeHarness, _topic_id: Any) -> None:
        body = {"transactional_id": None, "transaction_timeout_ms": 1_000, "producer_id": -1, "producer_epoch": -1}
        idempotent = acl_for(Operation.IDEMPOTENT_WRITE, ResourceType.CLUSTER)
        for acls, code in (
            ([READ_T], ErrorCode.cluster_authorization_failed),
            ([WRITE_T], ErrorCode.none),
            ([idempotent], ErrorCode.none),
        ):
            permit(stage, acls)
            assert (await stage.ask_as(ALICE, INIT_PRODUCER_ID, 4, body))["error_code"] == code

    run_with_acls(main)


@pytest.mark.parametrize("count", [6, 3_000])
def test_only_the_forbidden_topics_of_a_request_are_refused(count: int) -> None:
    """OffsetCommit refuses only the forbidden topics, and lists each topic once, even if handled in parts."""

    async def main(stage: NodeHarness, _topic_id: Any) -> None:
        permit(stage, [acl_for(Operation.READ, ResourceType.GROUP), READ_T, acl_for(Operation.READ, ResourceType.TOPIC, "t3")])
        partitions = [{"partition_index": index, "committed_offset": 1, "committed_metadata": ""} for index in range(2)]
        topics = [{"name": f"t{number or ''}", "partitions": partitions} for number in range(count)]
        body = {"group_id": "g", "generation_id_or_member_epoch": -1, "topics": topics}
        answer = await stage.ask_as(ALICE, OFFSET_COMMIT, 8, body)
        found = {topic["name"]: [one["error_code"] for one in topic["partitions"]] for topic in answer["topics"]}
        assert len(found) == len(answer["topics"]) == count
        assert found.pop("t") == [ErrorCode.none, ErrorCode.unknown_topic_or_partition]
        assert found.pop("t3") == [ErrorCode.unknown_topic_or_partition] * 2
        assert set(map(tuple, found.values())) == {(ErrorCode.topic_authorization_failed,) * 2}

    run_with_acls(main)


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(
    ("api_key", "version", "of_topic", "more", "answered"),
    [
        (PRODUCE, 9, {"partition_data": [{"index": 0, "records": b""}]}, {"acks": -1, "timeout_ms": 1_000}, "responses"),
        (FETCH, 12, {"partitions": [WANTED]}, NO_SESSION, "responses"),
        (DESCRIBE_TOPIC_PARTITIONS, 0, {}, {"response_partition_limit": 2_000}, "topics"),
    ],
)
def test_many_forbidden_topics_do_not_delay_others(
    monkeypatch: pytest.MonkeyPatch, api_key: int, version: int, of_topic: dict[str, Any], more: dict[str, Any], answered: str
) -> None:
    """The node keeps serving other tasks while it refuses thousands of forbidden topics in one request."""
    monkeypatch.setattr(wide_requests, "PARTS_MAX", 1)

    async def main(stage: NodeHarness, _topic_id: Any) -> None:
        count = 4_000
        others = asyncio.create_task(count_served())
        name = "topic" if api_key == FETCH else "name"
        topics = [{name: f"secret{number}", **of_topic} for number in range(count)]
        answer = await stage.ask_as(ALICE, api_key, version, {"topic_data" if api_key == PRODUCE else "topics": topics, **more})
        others.cancel()
        assert len(answer[answered]) == count
        assert await others >= count // 500

    run_with_acls(main)


def test_a_very_large_produce_request_is_stored_in_order() -> None:
    """All 2,500 batches of one Produce request are acknowledged with consecutive offsets."""

    async def main(stage: NodeHarness, _topic_id: Any) -> None:
        count = 2_500
        permit(stage, [WRITE_T])
        data = [{"index": 0, "records": batch_of([b"%d" % number])} for number in range(count)]
        topics = [{"name": "t", "partition_data": data}]
        answer = await stage.ask_as(ALICE, PRODUCE, 9, {"acks": -1, "timeout_ms": 10_000, "topic_data": topics})
        stored = answer["responses"][0]["partition_responses"]
        assert [(one["error_code"], one["base_offset"]) for one in stored] == [(ErrorCode.none, index) for index in range(count)]

    run_with_acls(main)


def test_a_regular_expression_selects_visible_topics() -> None:
    """A regex subscription is assigned only the topics that the member may currently describe (KIP-848)."""

    async def main(stage: NodeHarness, topic_id: Any) -> None:
        await create(stage, "u")
        ids = {topic_id: "t", stage.node.cluster.image.topics["u"].topic_id: "u"}
        read_group = acl_for(Operation.READ, ResourceType.GROUP)
        joining = {"group_id": "g", "member_id": "m", "rebalance_timeout_ms": 1_000, "topic_partitions": []}
        epoch, assigned = 0, list[str]()
        for acls, expected in (([READ_T], ["t"]), ([acl_for(Operation.READ, ResourceType.TOPIC)], ["t", "u"]), ([READ_T], ["t"])):
            permit(stage, [read_group, *acls])
            for _ in range(3):
                body = {**joining, "member_epoch": epoch, "subscribed_topic_regex": "[tu]"}
                answer = await stage.ask_as(ALICE, CONSUMER_GROUP_HEARTBEAT, 1, body)
                assert answer["error_code"] == ErrorCode.none
                epoch = answer["member_epoch"]
                if answer["assignment"] is not None:
                    assigned = sorted(ids[one["topic_id"]] for one in answer["assignment"]["topic_partitions"])
                    joining["topic_partitions"] = answer["assignment"]["topic_partitions"]
            assert assigned == expected

    run_with_acls(main)


def test_a_permitted_request_is_handled_before_its_dispatch_returns() -> None:
    """The permission check keeps a request synchronous, so the connection can measure it and pace slow requests."""

    async def main(stage: NodeHarness, _topic_id: Any) -> None:
        permit(stage, [READ_T])
        topics = [{"name": name, "partitions": [{"partition_index": 0, "timestamp": 0}]} for name in ("t", "forbidden")]
        frame = encode_request_header(RequestHeader(2, 1, 7, "me")) + encode_request(2, 1, {"replica_id": -1, "topics": topics})
        assert isinstance(stage.node.dispatcher.dispatch(memoryview(frame), ALICE), EncodedResponse)

    run_with_acls(main)
