"""Tests of the Kafka APIs for partition reassignment, leader election and unregistering a broker."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from quorumlog.host.clock import SystemClock
from quorumlog.metadata.image import Image
from quorumlog.metadata.requests import (
    AlterReassignments,
    AlterReassignmentsReply,
    Done,
    ElectionResult,
    ElectLeaders,
    ElectLeadersReply,
    Reassignment,
    ReassignmentResult,
    Reply,
    Request,
    TopicPartitions,
    UnregisterBroker,
)
from quorumlog.node.api_table import API_TABLE
from quorumlog.node.handlers.shared.decisions import PART_WEIGHT
from quorumlog.node.kafka.api import Call
from quorumlog.security.client import Client
from quorumlog.wire.codec import encode_response
from quorumlog.wire.errors import ClusterError, ErrorCode
from tests.metadata.given import broker_record, image_of, state

ELECT, ALTER, LIST, UNREGISTER = 43, 45, 46, 64
MOVING = replace(state((4, 1), (1,), leader=1), adding=(4,), removing=(1,))


class Controller:
    """A fake controller that records requests, and returns a fixed reply or raises a fixed error."""

    def __init__(self, answer: Reply | ClusterError) -> None:
        self.answer = answer
        self.asked: list[Request] = []

    async def request(self, request: Request, *, timeout_s: float) -> Reply:
        self.asked.append(request)
        if isinstance(self.answer, ClusterError):
            raise self.answer
        return self.answer


def call_handler(
    key: int, version: int, message: Any, *, controller: Controller | None = None, image: Image | None = None
) -> Any:
    """Call an API handler, check that its response can be encoded in `version`, and return the response."""
    services: Any = SimpleNamespace(controller=controller, image=image or image_of([]), clock=SystemClock())
    call = Call(version, SimpleNamespace(timeout_ms=1000, **message), None, Client("10.0.0.1"))
    answer: Any = API_TABLE[key].handle(services, call)
    if asyncio.iscoroutine(answer):
        answer = asyncio.run(answer)
    assert encode_response(key, version, answer)
    return answer


def partitions(*found: Any) -> list[SimpleNamespace]:
    return [SimpleNamespace(partition_index=index, replicas=replicas) for index, replicas in found]


@pytest.mark.parametrize("version", [0, 1])
def test_reassignments_are_forwarded_to_the_controller(version: int) -> None:
    """Reassignments and cancellations reach the controller, and the response groups their error codes by topic."""
    reply = AlterReassignmentsReply(
        (
            ReassignmentResult("a", 0, ErrorCode.none, None),
            ReassignmentResult("a", 1, ErrorCode.no_reassignment_in_progress, "is not being moved"),
            ReassignmentResult("b", 0, ErrorCode.none, None),
        )
    )
    controller = Controller(reply)
    topics = [
        SimpleNamespace(name="a", partitions=partitions((0, (3, 4)), (1, None))),
        SimpleNamespace(name="b", partitions=partitions((0, ()))),
    ]
    answer = call_handler(ALTER, version, {"topics": topics, "allow_replication_factor_change": False}, controller=controller)
    wanted = (Reassignment("a", 0, (3, 4)), Reassignment("a", 1, None), Reassignment("b", 0, ()))
    assert controller.asked == [AlterReassignments(wanted, allow_replication_factor_change=version == 0)]
    assert answer["error_code"] is ErrorCode.none
    assert [(topic["name"], [one["error_code"] for one in topic["partitions"]]) for topic in answer["responses"]] == [
        ("a", [ErrorCode.none, ErrorCode.no_reassignment_in_progress]),
        ("b", [ErrorCode.none]),
    ]


def test_a_controller_timeout_fails_the_request_and_each_partition() -> None:
    """A controller timeout appears in the top-level error code and in the error code of each partition."""
    controller = Controller(ClusterError(ErrorCode.request_timed_out, "no controller"))
    topics = [SimpleNamespace(name="a", partitions=partitions((0, (1,))))]
    answer = call_handler(ALTER, 1, {"topics": topics, "allow_replication_factor_change": True}, controller=controller)
    assert answer["error_code"] is answer["responses"][0]["partitions"][0]["error_code"] is ErrorCode.request_timed_out


def test_very_many_moves_reach_the_controller_in_parts() -> None:
    """A large reassignment is split into several controller requests, and the response covers every partition."""
    controller = Controller(ClusterError(ErrorCode.request_timed_out, "no controller"))
    many = [SimpleNamespace(name="a", partitions=partitions(*((index, (1,)) for index in range(3 * PART_WEIGHT))))]
    answer = call_handler(ALTER, 1, {"topics": many, "allow_replication_factor_change": True}, controller=controller)
    assert len(controller.asked) == 3
    assert len(answer["responses"][0]["partitions"]) == 3 * PART_WEIGHT


def test_ongoing_reassignments_are_listed() -> None:
    """The response lists all ongoing reassignments or the requested ones, and skips unknown topics and partitions."""
    image = image_of((1, 4), [MOVING, state((1,), partition=1)])
    moving = {"partition_index": 0, "replicas": (4, 1), "adding_replicas": (4,), "removing_replicas": (1,)}
    expected = [{"name": "events", "partitions": [moving]}]
    assert call_handler(LIST, 0, {"topics": None}, image=image)["topics"] == expected
    asked = [SimpleNamespace(name=name, partition_indexes=(0, 1, 7)) for name in ("other", "events")]
    assert call_handler(LIST, 0, {"topics": asked}, image=image)["topics"] == expected
    settled = [SimpleNamespace(name="events", partition_indexes=(1,))]
    assert call_handler(LIST, 0, {"topics": settled}, image=image)["topics"] == []


@pytest.mark.parametrize(("version", "kind", "preferred"), [(0, 0, True), (1, 0, True), (2, 1, False)])
def test_elections_are_forwarded_to_the_controller(version: int, kind: int, preferred: bool) -> None:
    """ElectLeaders is forwarded to the controller with its election type, which is always preferred in version 0."""
    reply = ElectLeadersReply((ElectionResult("a", 0, ErrorCode.none, None), ElectionResult("a", 2, ErrorCode.none, None)))
    controller = Controller(reply)
    topics = [SimpleNamespace(topic="a", partitions=(0, 2))]
    answer = call_handler(ELECT, version, {"topic_partitions": topics, "election_type": kind}, controller=controller)
    assert controller.asked == [ElectLeaders(preferred, (TopicPartitions("a", (0, 2)),))]
    (topic,) = answer["replica_election_results"]
    assert [one["partition_id"] for one in topic["partition_result"]] == [0, 2]


def test_a_null_partition_list_requests_elections_for_all_partitions() -> None:
    """A null partition list, which tools send for --all-topic-partitions, requests elections for all partitions."""
    controller = Controller(ElectLeadersReply(()))
    answer = call_handler(ELECT, 2, {"topic_partitions": None, "election_type": 0}, controller=controller)
    assert controller.asked == [ElectLeaders(preferred=True, partitions=None)]
    assert answer == {"error_code": ErrorCode.none, "replica_election_results": []}


def test_an_unknown_kind_of_election_is_refused() -> None:
    """An unknown election type gets INVALID_REQUEST at the top level and for each partition."""
    topics = [SimpleNamespace(topic="a", partitions=(0,))]
    answer = call_handler(ELECT, 1, {"topic_partitions": topics, "election_type": 7}, controller=Controller(Done()))
    (partition,) = answer["replica_election_results"][0]["partition_result"]
    assert answer["error_code"] is partition["error_code"] is ErrorCode.invalid_request


def test_only_a_stopped_broker_can_be_unregistered() -> None:
    """A live broker cannot be unregistered, because it would register again at once as a broker with unknown data."""
    image = image_of((1, broker_record(2, 2, fenced=True)))
    controller = Controller(Done())
    assert call_handler(UNREGISTER, 0, {"broker_id": 2}, controller=controller, image=image)["error_code"] is ErrorCode.none
    assert controller.asked == [UnregisterBroker(2)]
    refused = call_handler(UNREGISTER, 0, {"broker_id": 1}, controller=controller, image=image)
    assert refused["error_code"] is ErrorCode.invalid_request and "broker 1 is live" in refused["error_message"]
    unknown = Controller(ClusterError(ErrorCode.broker_id_not_registered, "broker 9 is not registered"))
    answer = call_handler(UNREGISTER, 0, {"broker_id": 9}, controller=unknown, image=image)
    assert answer["error_code"] is ErrorCode.broker_id_not_registered
