"""Tests of the validation and responses of admin handlers, with stubs for the controller and coordinators."""

import asyncio
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock
from uuid import UUID

import pytest

from quorumlog.coordinators.transactions.state import ProducerIdAndEpoch
from quorumlog.host.clock import SystemClock
from quorumlog.metadata.image import Endpoint, Image, Topic
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.metadata.requests import AlterConfigs, AlterConfigsReply, CreatedTopic, CreateTopicsReply, ResourceResult
from quorumlog.node.handlers.alter_replica_log_dirs import handle_alter_replica_log_dirs
from quorumlog.node.handlers.create_topics import handle_create_topics
from quorumlog.node.handlers.delete_records import handle_delete_records
from quorumlog.node.handlers.find_coordinator import handle_find_coordinator
from quorumlog.node.handlers.incremental_alter_configs import handle_incremental_alter_configs
from quorumlog.node.handlers.init_producer_id import handle_init_producer_id
from quorumlog.node.kafka.api import Call
from quorumlog.node.kafka.throttling import Throttling
from quorumlog.partitions.partition import ReplicaRole
from quorumlog.security.client import Client
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NO_TOPIC_ID, TopicPartition
from tests.node.asking import UNCHECKED

SET = 0


def call_handler(handle: Any, services: Any, version: int = 0, **message: Any) -> Any:
    """Call a sync or async handler with the given request fields, and return its response."""
    answer = handle(services, Call(version, SimpleNamespace(**message), None, Client("10.0.0.1")))
    return asyncio.run(answer) if asyncio.iscoroutine(answer) else answer


# --- CreateTopics


class Controller:
    """A fake controller client that records requests, and returns or raises a fixed answer."""

    def __init__(self, answer: Any) -> None:
        self.answer = answer
        self.asked: list[Any] = []

    async def request(self, request: Any, *, timeout_s: float) -> Any:
        self.asked.append(request)
        if isinstance(self.answer, ClusterError):
            raise self.answer
        return self.answer


REFUSED = CreatedTopic("orders", NO_TOPIC_ID, ErrorCode.topic_already_exists, "there is one", -1, -1)


@pytest.mark.parametrize("answer", [ClusterError(ErrorCode.request_timed_out, "nobody"), CreateTopicsReply((REFUSED,))])
def test_a_topic_that_was_not_created_has_no_settings_rather_than_null(answer: Any) -> None:
    """A failed topic creation returns empty configs, as in Kafka, since null means unauthorized (KIP-525)."""
    services = SimpleNamespace(
        authorizer=UNCHECKED,
        controller=Controller(answer),
        image=Image("test"),
        clock=SystemClock(),
        throttling=Throttling(SystemClock()),
    )
    topic = SimpleNamespace(name="orders", num_partitions=1, replication_factor=1, assignments=(), configs=())
    (told,) = call_handler(handle_create_topics, services, 7, topics=[topic], validate_only=False, timeout_ms=1000)["topics"]
    assert (told["error_code"] != ErrorCode.none, told["configs"]) == (True, [])


# --- DeleteRecords


class Partition:
    role, low_watermark, log_start_offset, high_watermark = ReplicaRole.LEADER, 3, 3, 5
    config = SimpleNamespace(remote_storage_enable=False)
    log = SimpleNamespace(derived=SimpleNamespace(history=SimpleNamespace(entries=SimpleNamespace(kept_from=lambda end: end))))

    def __init__(self, leads: bool) -> None:
        self.topic_id = UUID(int=1)
        self._leads = leads

    @property
    def appender(self) -> Partition:
        return self

    @property
    def leader(self) -> Partition:
        return self

    status = replica = leader
    kept_from = 100

    def check_leads(self) -> None:
        if not self._leads:
            raise ClusterError(ErrorCode.not_leader_or_follower, "another node leads")

    def delete_records(self, before_offset: int) -> int:
        return before_offset


@pytest.mark.parametrize(
    ("policy", "leads", "code"),
    [
        ("compact", True, ErrorCode.policy_violation),
        ("compact", False, ErrorCode.not_leader_or_follower),
        ("compact,delete", True, ErrorCode.none),
        ("delete", True, ErrorCode.none),
        ("", True, ErrorCode.none),
    ],
)
def test_records_of_a_topic_that_is_only_compacted_stay(policy: str, leads: bool, code: ErrorCode) -> None:
    """DeleteRecords is refused for a topic whose `cleanup.policy` is only compact, as in Kafka."""
    image = Image(
        "test",
        topics=PersistentMap({"a": Topic("a", UUID(int=1), PersistentMap())}),
        topic_configs=PersistentMap({"a": PersistentMap({"cleanup.policy": policy})}),
    )
    services = SimpleNamespace(
        authorizer=UNCHECKED,
        image=image,
        config=SimpleNamespace(broker_defaults={}),
        replicas=SimpleNamespace(get=lambda tp, image: Partition(leads), effects=SimpleNamespace(perform=lambda partition: None)),
    )
    topic = SimpleNamespace(name="a", partitions=[SimpleNamespace(partition_index=0, offset=3)])
    ((told,),) = (
        one["partitions"] for one in call_handler(handle_delete_records, services, topics=[topic], timeout_ms=1000)["topics"]
    )
    assert (told["error_code"], told["low_watermark"]) == (code, 3 if code is ErrorCode.none else -1)


# --- AlterReplicaLogDirs


def test_alter_replica_log_dirs_accepts_only_the_data_directory() -> None:
    """AlterReplicaLogDirs succeeds for a local replica and the only data directory, and else returns Kafka's codes."""

    def get(tp: TopicPartition, image: Any) -> None:
        if tp != TopicPartition("a", 0):
            code = ErrorCode.not_leader_or_follower if tp.topic == "a" else ErrorCode.unknown_topic_or_partition
            raise ClusterError(code, "not here")

    services = SimpleNamespace(
        authorizer=UNCHECKED, image=None, config=SimpleNamespace(data_dir="/data"), replicas=SimpleNamespace(get=get)
    )

    def directory(path: str, topic: str, *partitions: int) -> Any:
        return SimpleNamespace(path=path, topics=[SimpleNamespace(name=topic, partitions=partitions)])

    dirs = [directory("/else", "a", 0, 2), directory("/data", "a", 0, 1), directory("/data", "b", 0)]
    told = call_handler(handle_alter_replica_log_dirs, services, 2, dirs=dirs)["results"]
    assert {(one["topic_name"], each["partition_index"]): each["error_code"] for one in told for each in one["partitions"]} == {
        ("a", 0): ErrorCode.none,  # the last directory counts
        ("a", 1): ErrorCode.replica_not_available,
        ("a", 2): ErrorCode.log_dir_not_found,
        ("b", 0): ErrorCode.unknown_topic_or_partition,
    }


# --- FindCoordinator


@pytest.mark.parametrize(("version", "word"), [(1, "NONE"), (3, "NONE"), (4, ""), (6, "")])
def test_find_coordinator_returns_kafkas_success_message(version: int, word: str) -> None:
    """A successful FindCoordinator has the error message "NONE" before v4, and an empty one from v4 on."""

    async def nothing_new() -> None:
        return

    async def find(group_id: str) -> Any:
        return SimpleNamespace(node_id=2, endpoint=lambda _listener: Endpoint("host", 9092))

    services = SimpleNamespace(
        authorizer=UNCHECKED,
        failure_detector=SimpleNamespace(wait_until_no_suspects=nothing_new),
        session=SimpleNamespace(is_outdated=False, is_lost=False),
        groups=SimpleNamespace(find=find),
    )
    answer = call_handler(handle_find_coordinator, services, version, key="readers", key_type=0, coordinator_keys=["readers"])
    told = answer["coordinators"][0] if version >= 4 else answer
    assert (told["error_code"], told["error_message"], told["node_id"]) == (ErrorCode.none, word, 2)


# --- IncrementalAlterConfigs


@pytest.mark.parametrize(
    ("name", "code"),
    [("", ErrorCode.invalid_request), (" x", ErrorCode.invalid_topic_exception), (".", ErrorCode.invalid_topic_exception)],
)
def test_altering_the_configs_of_an_invalid_topic_name_is_refused(name: str, code: ErrorCode) -> None:
    """An invalid topic name in IncrementalAlterConfigs gets its own error, and other resources are still altered."""
    controller = Controller(AlterConfigsReply((ResourceResult("topic", "orders", ErrorCode.none, None),)))  # type: ignore[arg-type]
    change = SimpleNamespace(name="retention.ms", config_operation=SET, value="1")
    resources = [SimpleNamespace(resource_type=2, resource_name=one, configs=[change]) for one in (name, "orders")]
    message: dict[str, Any] = {"resources": resources, "validate_only": False}
    services = SimpleNamespace(
        controller=controller,
        clock=SystemClock(),
        spread=AsyncMock(),
        image=Image("test"),
        authorizer=UNCHECKED,
        config=SimpleNamespace(broker_defaults={}),
    )
    told = call_handler(handle_incremental_alter_configs, services, **message)["responses"]
    assert [(one["resource_name"], one["error_code"]) for one in told] == [(name, code), ("orders", ErrorCode.none)]
    assert [[one.name for one in asked.resources] for asked in controller.asked if isinstance(asked, AlterConfigs)] == [
        ["orders"]
    ]


# --- InitProducerId


@pytest.mark.parametrize(
    ("transactional_id", "producer_id", "producer_epoch", "code"),
    [
        (None, -1, -1, ErrorCode.none),
        (None, 5, 1, ErrorCode.none),
        (None, 5, -1, ErrorCode.invalid_request),
        (None, -1, 3, ErrorCode.invalid_request),
        ("", -1, -1, ErrorCode.invalid_request),
        ("orders", 5, 1, ErrorCode.producer_fenced),
    ],
)
def test_init_producer_id_needs_both_id_and_epoch_or_neither(
    transactional_id: str | None, producer_id: int, producer_epoch: int, code: ErrorCode
) -> None:
    """InitProducerId needs both producer id and epoch or neither (KIP-360), and refuses an empty transactional id."""

    async def take(timeout_s: float) -> int:
        return 77

    async def fence(transactional_id: str, timeout_ms: int, expected: ProducerIdAndEpoch | None) -> ClusterError:
        assert (transactional_id, timeout_ms, expected) == ("orders", 60, (5, 1))
        return ClusterError(ErrorCode.producer_fenced, "there is another")

    services = SimpleNamespace(
        authorizer=UNCHECKED, producer_ids=SimpleNamespace(take=take), transactions=SimpleNamespace(init_producer=fence)
    )
    message: dict[str, Any] = {"transactional_id": transactional_id, "producer_id": producer_id, "producer_epoch": producer_epoch}
    message["transaction_timeout_ms"] = 60
    told = call_handler(handle_init_producer_id, services, 4, **message)
    given = (77, 0) if code is ErrorCode.none else (-1, -1)
    assert (told.get("error_code", ErrorCode.none), told["producer_id"], told["producer_epoch"]) == (code, *given)
