"""Tests of the transaction API handlers in every version, on success and on error."""

import asyncio
from collections.abc import Callable, Collection, Sequence
from types import SimpleNamespace
from typing import Any
from uuid import UUID

import pytest

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import ShardResult, Waiter
from quorumlog.coordinators.transactions.shard import TransactionShard
from quorumlog.coordinators.transactions.state import ProducerIdAndEpoch
from quorumlog.coordinators.transactions.transactions import EndDecided, TransactionConfig, TransactionRequest
from quorumlog.metadata.configs.group import GroupConfig
from quorumlog.node.api_table import API_TABLE
from quorumlog.node.coordination.messages import MarkerOrder
from quorumlog.node.coordination.replies import Answer, Outcome
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from tests.coordinators.consumer_stage import image_of, topic_id
from tests.node.asking import UNCHECKED, call_api

IMAGE = image_of({"t": 2, "__consumer_offsets": 1})
INIT, ADD, ADD_OFFSETS, END, MARKERS, COMMIT, DESCRIBE, LIST = 22, 24, 25, 26, 27, 28, 65, 66
KEYS = (INIT, ADD, ADD_OFFSETS, END, MARKERS, COMMIT, DESCRIBE, LIST)
ALL = [(key, version) for key in KEYS for version in API_TABLE[key].versions]
WALL_MS = 1_700_000_000_000
PRODUCER_ID = 100
FIRST = ProducerIdAndEpoch(PRODUCER_ID, 0)


class FakeTransactionServices:
    """Fake node services whose transaction and group shards commit immediately, or fail every request with `refusal`."""

    def __init__(self, refusal: ErrorCode | None = None) -> None:
        self.check_not_read_only = lambda: None
        self.refusal = refusal
        self.shard = TransactionShard(TransactionConfig)
        self.shard.on_loaded(IMAGE, 0.0, WALL_MS)
        self.group_shard = GroupShard(IMAGE, config_of=lambda _: GroupConfig(), new_uuid=lambda: UUID(int=1))
        self.group_shard.on_loaded(IMAGE, 0.0, WALL_MS)
        self.decided: list[EndDecided] = []
        self.orders: list[MarkerOrder] = []
        self.image, self.authorizer = IMAGE, UNCHECKED
        self.clock = SimpleNamespace(now=lambda: 0.0, wall_ms=lambda: WALL_MS)
        self.transactions = self.groups = self.producer_ids = self.markers = self
        appender = SimpleNamespace(begin_verification=lambda *_: None)
        self.partition = SimpleNamespace(tp=TopicPartition("__consumer_offsets", 0), appender=appender)

    # --- of transactions

    async def init_producer(self, transactional_id: str, timeout_ms: int, expected: ProducerIdAndEpoch | None) -> Outcome:
        asked = TransactionRequest(1, transactional_id, expected)
        return self._done(
            lambda: self.shard.init_producer(asked, timeout_ms=timeout_ms, unused_producer_id=PRODUCER_ID, wall_ms=WALL_MS)
        )

    async def add_partitions(
        self,
        transactional_id: str,
        producer: ProducerIdAndEpoch,
        partitions: Collection[TopicPartition],
        *,
        only_verify: bool = False,
    ) -> Outcome:
        asked = TransactionRequest(1, transactional_id, producer)
        if only_verify:
            return self._done(lambda: self.shard.verify_partitions(asked, partitions))
        return self._done(lambda: self.shard.add_partitions(asked, partitions, 0.0, WALL_MS))

    async def end(self, transactional_id: str, producer: ProducerIdAndEpoch, *, is_commit: bool, client_version: int) -> Outcome:
        asked = TransactionRequest(1, transactional_id, producer)

        def end() -> ShardResult:
            return self.shard.end(
                asked, is_commit=is_commit, client_version=client_version, unused_producer_id=PRODUCER_ID + 1, wall_ms=WALL_MS
            )

        return self._done(end)

    def stamp_ms(self) -> int:
        return WALL_MS

    def led_shards(self) -> list[FakeTransactionServices]:
        return [self]

    def require_led_shard(self, _name: str) -> FakeTransactionServices:
        if self.refusal is not None:
            raise ClusterError(self.refusal, "no")
        return self

    def require_loaded(self) -> None:
        pass

    def submit(self, operation: Callable[[TransactionShard, Waiter], ShardResult], *, logs: bool) -> Answer:
        assert not logs
        answer: Answer = asyncio.get_running_loop().create_future()
        answer.set_result(self._done(lambda: operation(self.shard, 1)))
        return answer

    def complete(self) -> None:
        """Complete every decided transaction, as if all its markers were written."""
        for effect in self.decided:
            self.shard.complete(TransactionRequest(1, effect.transactional_id, effect.transaction.producer), WALL_MS)
        self.decided.clear()

    # --- of groups, producer ids and markers

    def partition_of(self, _group_id: str) -> int:
        return 0

    async def submit_in_transaction(
        self, _group_id: str, _writer: Any, operation: Callable[[GroupShard, Waiter], ShardResult]
    ) -> Outcome:
        return self._done(lambda: operation(self.group_shard, 1))

    async def take(self, _timeout_s: float) -> int:
        if self.refusal is not None:
            raise ClusterError(self.refusal, "no")
        return PRODUCER_ID

    async def write(self, orders: Sequence[MarkerOrder]) -> list[ErrorCode]:
        self.orders += orders
        return [self.refusal or ErrorCode.none for order in orders for _ in order.targets]

    def _done(self, operation: Callable[[], ShardResult]) -> Outcome:
        try:
            if self.refusal is not None:
                raise ClusterError(self.refusal, "no")
            result = operation()
        except ClusterError as error:
            return error
        self.decided += [effect for effect in result.effects if isinstance(effect, EndDecided)]
        return result.replies[0].body


def request_of(key: int, version: int, producer: ProducerIdAndEpoch = FIRST) -> dict[str, Any]:
    """Return a sample request body for a transaction API, with the transactional id `x` and the topic `t`."""
    who = {"producer_id": producer.producer_id, "producer_epoch": producer.epoch}
    whose = {"transactional_id": "x", **who}
    topics = [{"name": "t", "partitions": [0, 1]}]
    match key:
        case 22:
            return {"transactional_id": "x", "transaction_timeout_ms": 60_000, "producer_id": -1, "producer_epoch": -1}
        case 24 if version < 4:
            return {f"v3_and_below_{name}": value for name, value in {**whose, "topics": topics}.items()}
        case 24:
            return {"transactions": [{**whose, "verify_only": False, "topics": topics}]}
        case 25:
            return {**whose, "group_id": "g"}
        case 26:
            return {**whose, "committed": True}
        case 27:
            wanted = {**who, "transaction_result": False, "coordinator_epoch": 3, "transaction_version": 2}
            return {"markers": [{**wanted, "topics": [{"name": "t", "partition_indexes": [1, 7]}]}]}
        case 28:
            committed = {"partition_index": 0, "committed_offset": 5, "committed_metadata": "note"}
            return {**whose, "group_id": "g", "topics": [{"name": "t", "topic_id": topic_id("t"), "partitions": [committed]}]}
        case 65:
            return {"transactional_ids": ["x", "nobody", "x"]}
        case _:
            return {}


def with_open_transaction(version: int = 5) -> FakeTransactionServices:
    """Return fake services in which the transactional id `x` has an open transaction on both partitions."""
    shell = FakeTransactionServices()
    assert call_api(shell, INIT, version, request_of(INIT, version)).error_code == ErrorCode.none
    assert codes_in(call_api(shell, ADD, version, request_of(ADD, version)).as_dict()) == {0}
    return shell


def codes_in(value: Any) -> set[int]:
    if isinstance(value, dict):
        own = {int(code) for name, code in value.items() if name.endswith("error_code")}
        return own.union(*(codes_in(one) for one in value.values()))
    return set().union(*(codes_in(one) for one in value)) if isinstance(value, list) else set()


@pytest.mark.parametrize(("key", "version"), ALL)
def test_every_version_returns_a_well_formed_response(key: int, version: int) -> None:
    shell = with_open_transaction() if key != INIT else FakeTransactionServices()
    codes = codes_in(call_api(shell, key, version, request_of(key, version)).as_dict())
    unknown = {27: {ErrorCode.unknown_topic_or_partition}, 65: {ErrorCode.transactional_id_not_found}}.get(key, set())
    assert codes == {ErrorCode.none} | unknown


@pytest.mark.parametrize(("key", "version"), ALL)
def test_every_version_returns_a_well_formed_error(key: int, version: int) -> None:
    codes = codes_in(
        call_api(FakeTransactionServices(ErrorCode.not_coordinator), key, version, request_of(key, version)).as_dict()
    )
    if key == LIST:
        assert codes == {ErrorCode.none}, "the other broker lists them"
    else:
        assert ErrorCode.not_coordinator in codes


@pytest.mark.parametrize(("key", "knowing_from"), [(INIT, 4), (ADD, 2), (ADD_OFFSETS, 2), (END, 2)])
def test_old_versions_get_invalid_producer_epoch_instead_of_producer_fenced(key: int, knowing_from: int) -> None:
    """API versions that predate PRODUCER_FENCED get INVALID_PRODUCER_EPOCH instead."""
    for version in API_TABLE[key].versions:
        codes = codes_in(
            call_api(FakeTransactionServices(ErrorCode.producer_fenced), key, version, request_of(key, version)).as_dict()
        )
        expected = ErrorCode.producer_fenced if version >= knowing_from else ErrorCode.invalid_producer_epoch
        assert expected in codes, version


@pytest.mark.parametrize(
    "change",
    [{"transactional_id": ""}, {"producer_id": 5}, {"producer_epoch": 5}],
    ids=str,
)
def test_init_producer_id_with_invalid_fields_is_refused(change: dict[str, Any]) -> None:
    answer = call_api(FakeTransactionServices(), INIT, 5, request_of(INIT, 5) | change)
    assert (answer.error_code, answer.producer_id, answer.producer_epoch) == (ErrorCode.invalid_request, -1, -1)


def test_no_partition_is_added_if_one_is_unknown() -> None:
    body = request_of(ADD, 3)
    body["v3_and_below_topics"] = [{"name": "t", "partitions": [0, 9]}]
    (topic,) = call_api(with_open_transaction(), ADD, 3, body).results_by_topic_v3_and_below
    codes = [(one.partition_index, one.partition_error_code) for one in topic.results_by_partition]
    assert codes == [(0, ErrorCode.operation_not_attempted), (9, ErrorCode.unknown_topic_or_partition)]


def test_write_txn_markers_writes_known_partitions_and_refuses_unknown_ones() -> None:
    shell = with_open_transaction()
    (marker,) = call_api(shell, MARKERS, 2, request_of(MARKERS, 2)).markers
    codes = [(one.partition_index, one.error_code) for one in marker.topics[0].partitions]
    assert codes == [(1, ErrorCode.none), (7, ErrorCode.unknown_topic_or_partition)]
    (order,) = shell.orders
    assert (order.producer, order.marker.is_commit, order.marker.coordinator_epoch) == (FIRST, False, 3)
    assert order.is_strict
    assert [(one.topic_id, one.partition) for one in order.targets] == [(topic_id("t"), 1)]


def test_a_commit_and_a_fencing_abort_pass_through_the_expected_states() -> None:
    """A commit and then a fencing abort of version 2 transactions each bump the epoch, and show in the admin APIs."""
    shell = FakeTransactionServices()

    def state() -> tuple[str, int, int]:
        (told,) = call_api(shell, DESCRIBE, 0, {"transactional_ids": ["x"]}).transaction_states
        return told.transaction_state, told.producer_epoch, sum(len(topic.partitions) for topic in told.topics)

    def listed(**filters: Any) -> list[str]:
        answer = call_api(shell, LIST, 2, {"duration_filter": -1, **filters})
        return [one.transaction_state for one in answer.transaction_states]

    def end(producer: ProducerIdAndEpoch, *, committed: bool) -> Any:
        return call_api(shell, END, 5, request_of(END, 5, producer) | {"committed": committed})

    started = call_api(shell, INIT, 5, request_of(INIT, 5))
    assert (started.producer_id, started.producer_epoch) == (PRODUCER_ID, 0)
    assert state() == ("Empty", 0, 0)
    call_api(shell, ADD, 5, request_of(ADD, 5))
    call_api(shell, ADD_OFFSETS, 4, request_of(ADD_OFFSETS, 4))
    assert state() == ("Ongoing", 0, 3)
    assert listed(state_filters=["Ongoing"]) == ["Ongoing"]
    assert listed(transactional_id_pattern="y.*") == []

    ended = end(FIRST, committed=True)
    assert (ended.error_code, ended.producer_epoch) == (ErrorCode.none, 1)
    assert state() == ("PrepareCommit", 1, 3)
    assert end(ProducerIdAndEpoch(PRODUCER_ID, 1), committed=True).error_code == ErrorCode.concurrent_transactions
    shell.complete()
    assert state() == ("CompleteCommit", 1, 0)
    assert end(FIRST, committed=True).producer_epoch == 1, "asked for again"
    assert end(FIRST, committed=False).error_code == ErrorCode.invalid_txn_state

    call_api(shell, ADD, 5, request_of(ADD, 5, ProducerIdAndEpoch(PRODUCER_ID, 1)))
    late = call_api(shell, ADD, 5, request_of(ADD, 5, FIRST))
    assert codes_in(late.as_dict()) == {ErrorCode.none, ErrorCode.producer_fenced}, "of the first transaction"
    second = call_api(shell, INIT, 5, request_of(INIT, 5))
    assert second.error_code == ErrorCode.concurrent_transactions, "what the first instance has under way is aborted first"
    assert state()[0] == "PrepareAbort"
    shell.complete()
    assert call_api(shell, INIT, 5, request_of(INIT, 5)).producer_epoch == 3
    assert end(ProducerIdAndEpoch(PRODUCER_ID, 1), committed=True).error_code == ErrorCode.producer_fenced
