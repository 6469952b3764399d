"""Tests of the transaction coordinator's core: producer epochs, fencing, commits, aborts and timeouts."""

from dataclasses import replace
from typing import Any

import hypothesis.strategies as st
import pytest
from hypothesis import given

from quorumlog.coordinators.results import Body, LogRecord, ShardResult
from quorumlog.coordinators.transactions.records import TransactionRecord, decode_transaction, encode_transaction
from quorumlog.coordinators.transactions.shard import TransactionShard
from quorumlog.coordinators.transactions.state import (
    EPOCH_LAST,
    EPOCH_MAX,
    ProducerIdAndEpoch,
    TransactionMetadata,
    TransactionState,
)
from quorumlog.coordinators.transactions.transactions import EndDecided, TransactionConfig, TransactionRequest
from quorumlog.metadata.image import Image
from quorumlog.metadata.records import CorruptRecord
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition

A, B, C = (TopicPartition("t", number) for number in range(3))
TIMEOUT_MS = 60_000
WALL_MS = 1_700_000_000_000
CONFIG = TransactionConfig(timeout_max_ms=900_000, id_expiration_ms=1_000_000, expiration_check_interval_ms=100_000)
IMAGE = Image("c")
V1, V2 = 0, 2  # the version of a client's EndTxn


class TransactionHarness:
    """A harness for one transaction coordinator shard, with its log and a manual clock (`now`, in seconds)."""

    def __init__(self) -> None:
        self.now = 0.0
        self.log: list[LogRecord] = []
        self.effects: list[EndDecided] = []
        self.next_id = 100
        self.shard = TransactionShard(lambda: CONFIG)
        self._take(self.shard.on_loaded(IMAGE, self.now, self.wall_ms))

    @property
    def wall_ms(self) -> int:
        return WALL_MS + int(self.now * 1000)

    def reload(self) -> None:
        """Simulate a coordinator failover by replaying the log into a new shard."""
        self.shard = TransactionShard(lambda: CONFIG)
        for record in self.log:
            self.shard.replay(record.key, record.value)
        self._take(self.shard.on_loaded(IMAGE, self.now, self.wall_ms))

    def spare_id(self) -> int:
        self.next_id += 1
        return self.next_id

    def init(
        self, expected: ProducerIdAndEpoch | None = None, *, timeout_ms: int = TIMEOUT_MS, name: str = "x"
    ) -> ProducerIdAndEpoch:
        request = TransactionRequest(1, name, expected)
        spare_id = self.spare_id() if self.shard.needs_producer_id_to_begin(request) else None
        body = self._ask(
            self.shard.init_producer(request, timeout_ms=timeout_ms, unused_producer_id=spare_id, wall_ms=self.wall_ms)
        )
        return ProducerIdAndEpoch(body["producer_id"], body["producer_epoch"])

    def add(self, producer: ProducerIdAndEpoch, *partitions: TopicPartition, name: str = "x") -> None:
        self._ask(self.shard.add_partitions(TransactionRequest(1, name, producer), partitions, self.now, self.wall_ms))

    def verify(self, producer: ProducerIdAndEpoch, *partitions: TopicPartition) -> list[ErrorCode]:
        return list(self._ask(self.shard.verify_partitions(TransactionRequest(1, "x", producer), partitions))["codes"].values())

    def end(self, producer: ProducerIdAndEpoch, *, commit: bool = True, version: int = V2, name: str = "x") -> ProducerIdAndEpoch:
        request = TransactionRequest(1, name, producer)
        spare_id = self.spare_id() if self.shard.needs_producer_id_to_end(request, version) else None
        body = self._ask(
            self.shard.end(request, is_commit=commit, client_version=version, unused_producer_id=spare_id, wall_ms=self.wall_ms)
        )
        return ProducerIdAndEpoch(body["producer_id"], body["producer_epoch"])

    def complete(self) -> None:
        """Complete every prepared commit or abort, as if its markers had been written."""
        while self.effects:
            effect = self.effects.pop(0)
            self._ask(
                self.shard.complete(TransactionRequest(1, effect.transactional_id, effect.transaction.producer), self.wall_ms)
            )

    def sleep(self, seconds: float) -> None:
        self.now += seconds
        self._take(self.shard.tick(self.now, self.wall_ms))

    def state(self, name: str = "x") -> TransactionState | None:
        return next((transaction.state for known, transaction in self.shard.known() if known == name), None)

    def known(self, name: str = "x") -> TransactionMetadata:
        return next(transaction for known, transaction in self.shard.known() if known == name)

    def seed(self, transaction: TransactionMetadata) -> None:
        """Append this state for the transactional id "x" to the log, and reload the shard."""
        self.log.append(encode_transaction(TransactionRecord("x", transaction)))
        self.reload()

    def _ask(self, result: ShardResult) -> Body:
        self._take(result)
        (reply,) = result.replies
        if code := reply.body.get("error_code", 0):
            raise ClusterError(ErrorCode(code), "refused")
        return reply.body

    def _take(self, result: ShardResult) -> None:
        self.log += result.records
        self.effects += result.effects


def refused(action: Any, *args: Any, **options: Any) -> ErrorCode:
    with pytest.raises(ClusterError) as caught:
        action(*args, **options)
    return caught.value.code


@pytest.fixture
def desk() -> TransactionHarness:
    return TransactionHarness()


# --- beginning


def test_a_new_id_gets_a_producer_id_and_each_new_producer_the_next_epoch(desk: TransactionHarness) -> None:
    """Initializing a transactional id again keeps its producer id, bumps the epoch, and fences the previous producer."""
    first = desk.init()
    assert first == (101, 0)
    second = desk.init()
    assert second == (101, 1)
    assert refused(desk.add, first, A) is ErrorCode.producer_fenced
    desk.add(second, A)


def test_a_new_producer_aborts_the_open_transaction_of_its_predecessor(desk: TransactionHarness) -> None:
    """InitProducerId aborts the previous producer's open transaction, and must be retried until the abort completes.

    The previous producer is fenced at once, and stays fenced after a failover.
    """
    old = desk.init()
    desk.add(old, A, B)
    assert refused(desk.init) is ErrorCode.concurrent_transactions
    (effect,) = desk.effects
    assert (effect.transaction.state, effect.transaction.producer) == (TransactionState.PREPARE_ABORT, (101, 1))
    assert effect.transaction.partitions == {A, B}
    assert "'x' is aborted, and its producer 101 in epoch 0 is fenced: another producer" in effect.reason
    assert refused(desk.init) is ErrorCode.concurrent_transactions
    for commit in (True, False):
        assert refused(desk.end, old, commit=commit) is ErrorCode.producer_fenced
    desk.effects.clear()
    desk.reload()
    desk.complete()
    assert desk.state() is TransactionState.COMPLETE_ABORT
    for commit in (True, False):
        assert refused(desk.end, old, commit=commit) is ErrorCode.producer_fenced
    assert desk.init() == (101, 2)


def test_a_producer_can_bump_its_own_epoch_and_retry_the_request(desk: TransactionHarness) -> None:
    """A producer can bump its own epoch and retry that request, but a fenced or unknown producer cannot (KIP-360)."""
    first = desk.init()
    second = desk.init(first)
    assert second == (101, 1)
    assert desk.init(first) == second, "the answer was lost"
    assert refused(desk.init, ProducerIdAndEpoch(101, 5)) is ErrorCode.producer_fenced
    assert refused(desk.init, ProducerIdAndEpoch(999, 1)) is ErrorCode.producer_fenced
    desk.add(second, A)
    assert refused(desk.init, first) is ErrorCode.producer_fenced, "a zombie aborts nobody's transaction"
    assert desk.state() is TransactionState.ONGOING


@pytest.mark.parametrize("timeout_ms", [0, -1, 900_001])
def test_timeouts_are_bounded(desk: TransactionHarness, timeout_ms: int) -> None:
    assert refused(desk.init, timeout_ms=timeout_ms) is ErrorCode.invalid_transaction_timeout
    assert desk.log == []


def test_an_id_whose_epochs_are_used_up_gets_another_producer_id(desk: TransactionHarness) -> None:
    """A transactional id gets a new producer id when its epochs run out; the highest epoch is reserved for fencing."""
    desk.seed(TransactionMetadata(50, EPOCH_LAST, TIMEOUT_MS))
    last = ProducerIdAndEpoch(50, EPOCH_LAST)
    desk.add(last, A)
    assert refused(desk.init) is ErrorCode.concurrent_transactions
    assert desk.effects[0].transaction.epoch == EPOCH_MAX
    desk.complete()
    fresh = desk.init()
    assert fresh == (101, 0)
    assert refused(desk.add, last, A) is ErrorCode.invalid_producer_id_mapping


def test_an_init_that_rotates_the_producer_id_can_be_retried(desk: TransactionHarness) -> None:
    """Retrying InitProducerId with an exhausted epoch returns the same new producer id as the first attempt."""
    desk.seed(TransactionMetadata(50, EPOCH_LAST, TIMEOUT_MS))
    last = ProducerIdAndEpoch(50, EPOCH_LAST)
    fresh = desk.init(last)
    assert fresh == (101, 0)
    assert desk.init(last) == fresh


# --- partitions


def test_partitions_that_are_known_are_not_logged_again(desk: TransactionHarness) -> None:
    producer = desk.init()
    desk.add(producer, A)
    logged = len(desk.log)
    desk.add(producer, A)
    assert len(desk.log) == logged
    desk.add(producer, A, B)
    assert desk.known().partitions == {A, B}


def test_adding_partitions_needs_the_current_producer_id_and_epoch(desk: TransactionHarness) -> None:
    producer = desk.init()
    assert refused(desk.add, producer, A, name="other") is ErrorCode.invalid_producer_id_mapping
    assert refused(desk.add, ProducerIdAndEpoch(7, 0), A) is ErrorCode.invalid_producer_id_mapping
    assert refused(desk.add, ProducerIdAndEpoch(101, 1), A) is ErrorCode.producer_fenced
    desk.add(producer, A)
    desk.end(producer, version=V1)
    assert refused(desk.add, producer, B) is ErrorCode.concurrent_transactions


def test_verification_succeeds_only_for_partitions_of_the_ongoing_transaction(desk: TransactionHarness) -> None:
    """A leader's verification succeeds only for a partition that was added to a transaction that is still ongoing."""
    producer = desk.init()
    assert desk.verify(producer, A) == [ErrorCode.transaction_abortable]
    desk.add(producer, A)
    assert desk.verify(producer, A, B) == [ErrorCode.none, ErrorCode.transaction_abortable]
    assert refused(desk.verify, ProducerIdAndEpoch(101, 1), A) is ErrorCode.producer_fenced
    desk.end(producer, version=V1)
    assert refused(desk.verify, producer, A) is ErrorCode.concurrent_transactions
    desk.complete()
    assert desk.verify(producer, A) == [ErrorCode.transaction_abortable]


def test_a_transaction_of_too_many_partitions_is_refused_before_anything_changes(desk: TransactionHarness) -> None:
    producer = desk.init()
    desk.shard.limit_records(200)
    many = [TopicPartition("some-topic", number) for number in range(100)]
    assert refused(desk.add, producer, *many) is ErrorCode.unknown_server_error
    assert desk.state() is TransactionState.EMPTY


# --- ending


@pytest.mark.parametrize("commit", [True, False])
def test_each_transaction_of_version_2_has_its_epoch(desk: TransactionHarness, commit: bool) -> None:
    """In transaction version 2, EndTxn bumps the epoch for the markers and the producer, and a retry gets the same result."""
    producer = desk.init()
    desk.add(producer, A)
    bumped = desk.end(producer, commit=commit)
    assert bumped == (101, 1)
    assert desk.effects[0].transaction.producer == bumped
    assert desk.effects[0].transaction.has_epoch_of_its_own
    assert refused(desk.end, producer, commit=commit) is ErrorCode.concurrent_transactions
    assert refused(desk.end, producer, commit=not commit) is ErrorCode.invalid_txn_state
    desk.complete()
    assert desk.end(producer, commit=commit) == bumped
    assert refused(desk.end, producer, commit=not commit) is ErrorCode.invalid_txn_state
    desk.add(bumped, A)
    assert refused(desk.end, producer, commit=commit) is ErrorCode.producer_fenced, "too late: the next one is under way"


def test_transactions_of_version_1_keep_their_epoch(desk: TransactionHarness) -> None:
    """In transaction version 1, EndTxn keeps the producer's epoch.

    So a retry looks like the end of the next transaction, which is the problem that version 2 solves.
    """
    producer = desk.init()
    desk.add(producer, A)
    assert desk.end(producer, version=V1) == producer
    assert refused(desk.end, producer, version=V1) is ErrorCode.concurrent_transactions
    desk.complete()
    assert desk.end(producer, version=V1) == producer
    assert refused(desk.end, producer, commit=False, version=V1) is ErrorCode.invalid_txn_state


def test_without_an_open_transaction_only_a_version_2_abort_succeeds(desk: TransactionHarness) -> None:
    """Without an open transaction, a commit fails, but a version 2 abort succeeds and bumps the epoch."""
    producer = desk.init()
    assert refused(desk.end, producer) is ErrorCode.invalid_txn_state
    assert refused(desk.end, producer, commit=False, version=V1) is ErrorCode.invalid_txn_state
    second = desk.end(producer, commit=False)
    assert (second, desk.state(), desk.effects) == ((101, 1), TransactionState.COMPLETE_ABORT, [])
    third = desk.end(second, commit=False)
    assert third == (101, 2)
    assert desk.end(second, commit=False) == third, "asked again"
    assert refused(desk.end, third) is ErrorCode.invalid_txn_state


def test_the_next_transaction_ends_no_sooner_than_the_last_one(desk: TransactionHarness) -> None:
    """EndTxn for the next transaction gets CONCURRENT_TRANSACTIONS until the previous transaction is complete.

    The Java client aborts an empty transaction at once, possibly with a producer id that the previous EndTxn returned.
    """
    producer = desk.init()
    desk.add(producer, A)
    second = desk.end(producer)
    for commit in (False, True):
        assert refused(desk.end, second, commit=commit) is ErrorCode.concurrent_transactions
    assert refused(desk.end, ProducerIdAndEpoch(101, 5), commit=False) is ErrorCode.producer_fenced
    desk.complete()
    assert desk.end(second, commit=False) == (101, 2)
    desk.seed(TransactionMetadata(50, EPOCH_LAST, TIMEOUT_MS))
    last = ProducerIdAndEpoch(50, EPOCH_LAST)
    desk.add(last, A)
    fresh = desk.end(last)
    assert refused(desk.end, fresh, commit=False) is ErrorCode.concurrent_transactions


def test_the_last_epoch_ends_with_another_producer_id(desk: TransactionHarness) -> None:
    """Ending a transaction in the last epoch returns a new producer id, also on a retry, while markers use the old id."""
    desk.seed(TransactionMetadata(50, EPOCH_LAST, TIMEOUT_MS))
    last = ProducerIdAndEpoch(50, EPOCH_LAST)
    desk.add(last, A)
    fresh = desk.end(last)
    assert fresh == (101, 0)
    assert desk.effects[0].transaction.producer == (50, EPOCH_MAX)
    assert refused(desk.add, fresh, A) is ErrorCode.concurrent_transactions, "not unknown: it will be known in a moment"
    desk.complete()
    assert desk.end(last) == fresh
    desk.reload()
    assert desk.end(last) == fresh
    desk.add(fresh, A)


def test_only_the_end_that_was_decided_is_completed(desk: TransactionHarness) -> None:
    """A late or repeated notification that markers were written does not complete a later transaction."""
    producer = desk.init()
    desk.add(producer, A)
    second = desk.end(producer)
    (late,) = desk.effects
    desk.complete()
    desk.add(second, A)
    desk.end(second)
    desk._ask(desk.shard.complete(TransactionRequest(1, "x", late.transaction.producer), desk.wall_ms))
    assert desk.state() is TransactionState.PREPARE_COMMIT


def test_a_new_coordinator_completes_a_prepared_commit(desk: TransactionHarness) -> None:
    producer = desk.init()
    desk.add(producer, A, B)
    desk.end(producer)
    desk.effects.clear()
    desk.reload()
    (effect,) = desk.effects
    assert (effect.transactional_id, effect.transaction.is_commit) == ("x", True)
    assert effect.transaction.partitions == {A, B}
    desk.complete()
    assert desk.state() is TransactionState.COMPLETE_COMMIT
    desk.reload()
    assert desk.effects == []


# --- time


def test_a_transaction_that_times_out_is_aborted_and_its_producer_fenced(desk: TransactionHarness) -> None:
    """A transaction is aborted when its timeout has passed since its first partition was added, even across a failover."""
    producer = desk.init(timeout_ms=10_000)
    desk.sleep(30)
    desk.add(producer, A)
    desk.sleep(6)
    desk.reload()
    desk.add(producer, B)
    desk.sleep(3.9)
    assert desk.state() is TransactionState.ONGOING
    desk.sleep(0.2)
    assert desk.state() is TransactionState.PREPARE_ABORT
    assert "epoch 0 is fenced: it was open for longer than its timeout of 10000 ms" in desk.effects[-1].reason
    assert refused(desk.end, producer) is ErrorCode.producer_fenced
    desk.complete()
    assert refused(desk.add, producer, A) is ErrorCode.producer_fenced
    assert refused(desk.init, producer) is ErrorCode.producer_fenced
    assert desk.init() == (101, 2)


def set_wall(monkeypatch: pytest.MonkeyPatch, jump_s: int) -> None:
    monkeypatch.setattr(TransactionHarness, "wall_ms", property(lambda desk: WALL_MS + int((desk.now + jump_s) * 1000)))


@pytest.mark.parametrize("jump_s", [-61_000, -30, 30, 61_000])
def test_a_jump_of_the_wall_clock_neither_ends_a_transaction_nor_keeps_it_open(
    desk: TransactionHarness, jump_s: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A transaction's timeout runs on the monotonic clock, even if a partition is added after the wall clock jumps."""
    producer = desk.init(timeout_ms=10_000)
    desk.add(producer, A)
    set_wall(monkeypatch, jump_s)
    desk.add(producer, B)
    desk.sleep(9.9)
    assert desk.state() is TransactionState.ONGOING
    desk.sleep(0.2)
    assert desk.state() is TransactionState.PREPARE_ABORT


@pytest.mark.parametrize("jump_s", [-61_000, 61_000])
def test_a_coordinator_with_another_wall_clock_gives_a_transaction_its_whole_timeout(
    desk: TransactionHarness, jump_s: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A new coordinator with a skewed wall clock aborts an open transaction after exactly one full timeout.

    So clock skew neither fences an active producer nor blocks consumers for longer.
    """
    desk.add(desk.init(timeout_ms=10_000), A)
    set_wall(monkeypatch, jump_s)
    desk.reload()
    desk.sleep(9.9)
    assert desk.state() is TransactionState.ONGOING
    desk.sleep(0.2)
    assert desk.state() is TransactionState.PREPARE_ABORT


def test_a_prepared_commit_does_not_time_out(desk: TransactionHarness) -> None:
    producer = desk.init(timeout_ms=10_000)
    desk.add(producer, A)
    desk.end(producer)
    desk.sleep(20)
    assert desk.state() is TransactionState.PREPARE_COMMIT


def test_ids_that_nobody_uses_are_forgotten(desk: TransactionHarness) -> None:
    """An unused transactional id expires, but an id with an ongoing transaction does not."""
    producer = desk.init()
    busy = desk.init(name="busy", timeout_ms=900_000)
    desk.sleep(999)
    desk.add(busy, A, name="busy")
    desk.sleep(150)
    assert (desk.state(), desk.state("busy")) == (None, TransactionState.ONGOING)
    assert decode_transaction(desk.log[-1].key, desk.log[-1].value) is not None
    assert desk.log[-1].value is None
    assert refused(desk.add, producer, A) is ErrorCode.invalid_producer_id_mapping
    assert desk.init() == (103, 0)


# --- telling, and the log


def test_a_transaction_is_described(desk: TransactionHarness) -> None:
    producer = desk.init()
    desk.add(producer, B, A)
    told = desk.shard.describe("x")
    assert (told["transaction_state"], told["producer_id"], told["producer_epoch"]) == ("Ongoing", 101, 0)
    assert told["topics"] == [{"topic": "t", "partitions": [0, 1]}]
    assert (told["transaction_start_time_ms"], told["transaction_timeout_ms"]) == (WALL_MS, TIMEOUT_MS)
    assert refused(desk.shard.describe, "y") is ErrorCode.transactional_id_not_found


def test_transactional_records_in_the_transaction_log_are_corrupt(desk: TransactionHarness) -> None:
    with pytest.raises(CorruptRecord):
        desk.shard.replay_for(1, b"", None)
    with pytest.raises(CorruptRecord):
        desk.shard.replay_end(1, is_commit=True)


STEPS = st.lists(
    st.tuples(
        st.sampled_from(["init", "init", "again", "add", "add", "end", "end", "complete", "reload", "sleep"]),
        st.integers(0, 5),
        st.booleans(),
    ),
    max_size=40,
)


@given(STEPS)
def test_random_requests_keep_state_equal_to_the_log_and_old_producers_fenced(steps: list[tuple[str, int, bool]]) -> None:
    """Under random requests, only the newest producer adds partitions, outcomes are final, and the state matches the log."""
    desk, given_out, decided = TransactionHarness(), [ProducerIdAndEpoch(0, 0)], {}
    for action, number, flag in steps:
        who = given_out[-1 - number % len(given_out)]
        try:
            match action:
                case "init":
                    given_out.append(desk.init())
                case "again":
                    given_out.append(desk.init(who))
                case "add":
                    desk.add(who, (A, B, C)[number % 3])
                    assert who == given_out[-1], (who, given_out)
                case "end":
                    given_out.append(desk.end(who, commit=flag, version=V2))
                    assert decided.setdefault(who, flag) is flag, "one transaction, two ends"
                case "complete":
                    desk.complete()
                case "reload":
                    desk.effects.clear()
                    desk.reload()
                case "sleep":
                    desk.sleep(70)
        except ClusterError as error:
            assert error.code in EXPECTED, error
        check_log(desk)


EXPECTED = {
    ErrorCode.producer_fenced,
    ErrorCode.concurrent_transactions,
    ErrorCode.invalid_producer_id_mapping,
    ErrorCode.invalid_txn_state,
}


def check_log(desk: TransactionHarness) -> None:
    replayed = TransactionShard(lambda: CONFIG)
    for record in desk.log:
        replayed.replay(record.key, record.value)
    assert replayed.known() == [(name, replace(transaction, last_epoch=-1)) for name, transaction in desk.shard.known()]
