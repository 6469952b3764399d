"""Tests of transactions on a partition: the last stable offset, the aborted index, verification and markers."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import hypothesis.strategies as st
import pytest
from hypothesis import given, settings

from quorumlog.partitions.checks.verification import VERIFYING_MAX, Verifications
from quorumlog.partitions.keys import Keys
from quorumlog.partitions.log.rebuild import rebuild
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.partitions.producers.aborted import AbortedIndex
from quorumlog.partitions.producers.states import ProducerBatch, ProducerStates
from quorumlog.wire.batches import read_header
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.records.markers import Marker, build_marker, read_marker
from tests.partitions.appending import inspect_and_append, to_verify
from tests.partitions.searching import at_once
from tests.partitions.stage import TINY, TOPIC_ID, Host, batch_of, send, stored
from tests.partitions.transactions import ScannedTransactions, end, transactional, write
from tests.partitions.trio import Node, Trio, run
from tests.sorting import examples


def refused(action: Callable[..., object], *args: Any, **options: Any) -> ErrorCode:
    with pytest.raises(ClusterError) as caught:
        action(*args, **options)
    return caught.value.code


def committed(host: Host, partition: Partition) -> Partition:
    host.flush(partition)
    assert partition.high_watermark == partition.log_end_offset
    return partition


# --- the last stable offset


def test_an_open_transaction_holds_back_the_last_stable_offset() -> None:
    """The last stable offset stays at the oldest open transaction until that transaction's marker is committed."""
    host = Host()
    partition = host.leader()
    send(partition, [b"before"])
    write(partition, [b"a", b"b"], producer_id=1)
    write(partition, [b"c"], producer_id=2)
    committed(host, partition)
    assert (partition.last_stable_offset, partition.log.producers.transactions.first_unstable(partition.high_watermark)) == (1, 1)
    end(partition, producer_id=1, commit=True)
    assert partition.last_stable_offset == 1, "the marker is not committed, and may be cut off"
    committed(host, partition)
    assert partition.last_stable_offset == 3
    end(partition, producer_id=2, commit=False)
    committed(host, partition)
    assert partition.last_stable_offset == partition.high_watermark == 6
    assert partition.log.producers.transactions.first_unstable(partition.high_watermark) is None


def test_a_read_committed_read_lists_the_aborted_transactions() -> None:
    """A read-committed read lists only the aborted transactions in its range, and other reads list none."""
    host = Host()
    partition = host.leader()
    write(partition, [b"a"], producer_id=1)
    end(partition, producer_id=1, commit=False)
    write(partition, [b"b"], producer_id=2)
    end(partition, producer_id=2, commit=True)
    write(partition, [b"c"], producer_id=1, sequence=1)
    end(partition, producer_id=1, commit=False)
    committed(host, partition)
    everything = partition.reader.read(0, max_bytes=1 << 20, isolation_committed=True)
    assert [(one.producer_id, one.first_offset) for one in everything.aborted] == [(1, 0), (1, 4)]
    first = partition.reader.read(0, max_bytes=1, isolation_committed=True)
    assert [one.first_offset for one in first.aborted] == [0]
    assert partition.reader.read(2, max_bytes=1, isolation_committed=True).aborted == ()
    assert partition.reader.read(0, max_bytes=1 << 20).aborted == ()


def test_a_timestamp_search_respects_the_isolation_level() -> None:
    """A timestamp search skips records of open transactions only under read-committed isolation."""
    host = Host()
    partition = host.leader()
    send(partition, [b"x"], timestamp=500)
    write(partition, [b"a"], producer_id=1)
    committed(host, partition)
    found = at_once(partition.reader.search_time(900))
    assert found is not None
    assert found[0] == 1
    assert at_once(partition.reader.search_time(900, isolation_committed=True)) is None
    assert (
        at_once(partition.reader.search_max_time()).offset,
        at_once(partition.reader.search_max_time(isolation_committed=True)).offset,
    ) == (1, 0)


def test_records_deleted_from_an_open_transaction_are_not_waited_for() -> None:
    """If the first records of an open transaction are deleted, the last stable offset moves to the log start."""
    host = Host()
    partition = host.leader()
    write(partition, [b"a"], producer_id=1)
    write(partition, [b"b"], producer_id=1, sequence=1)
    committed(host, partition)
    partition.appender.delete_records(1)
    assert partition.last_stable_offset == 1


# --- beginning and ending


def test_a_transaction_cannot_begin_without_verification() -> None:
    """The first batch of a transaction needs a verification, and a marker invalidates an earlier one (KIP-890)."""
    partition = Host().leader()
    batch = transactional([b"a"], producer_id=1)
    assert refused(inspect_and_append, partition, batch, acks=1, now=0.0, wall_ms=0) is ErrorCode.invalid_txn_state
    asked = to_verify(partition, batch)
    assert asked is not None
    end(partition, producer_id=1, commit=False)
    assert (
        refused(inspect_and_append, partition, batch, acks=1, now=0.0, wall_ms=0, guard=asked[1]) is ErrorCode.invalid_txn_state
    )
    again = to_verify(partition, batch)
    assert again is not None
    assert inspect_and_append(partition, batch, acks=1, now=0.0, wall_ms=0, guard=again[1]).base_offset == 1
    assert to_verify(partition, transactional([b"b"], producer_id=1, sequence=1)) is None, "it is open"
    assert to_verify(partition, batch) is None, "a repeat"


def test_the_marker_of_the_transaction_before_breaks_no_guard() -> None:
    """The marker of a producer's previous transaction does not invalidate the verification of its next one.

    With transaction version 2, a producer continues while that marker is in flight, also to partitions where it wrote nothing.
    """
    partition = Host().leader()
    write(partition, [b"last"], producer_id=1)
    batch = transactional([b"next"], producer_id=1, epoch=1)
    asked = to_verify(partition, batch)
    offsets = partition.appender.begin_verification(2, 1)
    assert asked is not None, "the coordinator knows how long the last one takes"
    end(partition, producer_id=1, commit=True, epoch=1, is_strict=True)
    end(partition, producer_id=2, commit=True, epoch=1, is_strict=True)
    assert inspect_and_append(partition, batch, acks=1, now=0.0, wall_ms=0, guard=asked[1]).base_offset == 3
    partition.appender.check_writer(2, 1, offsets)


def test_the_marker_of_its_own_transaction_breaks_a_guard() -> None:
    """A marker that overtakes the first batch of its own transaction invalidates that batch's verification.

    The marker has the next epoch, either because of transaction version 2 or because the coordinator fenced the producer.
    """
    for is_strict in (True, False):
        partition = Host().leader()
        guard = partition.appender.begin_verification(1, 1)
        partition.appender.verifications.on_marker(1, 2, is_strict=is_strict)
        assert refused(partition.appender.check_writer, 1, 1, guard) is ErrorCode.invalid_txn_state


def test_a_refused_marker_breaks_no_guard() -> None:
    """A refused marker from a replaced coordinator does not invalidate the verification of the next transaction."""
    partition = Host().leader()
    end(partition, producer_id=1, commit=True, coordinator_epoch=2)
    guard = partition.appender.begin_verification(1, 0)
    assert refused(end, partition, producer_id=1, commit=True, coordinator_epoch=1) is ErrorCode.transaction_coordinator_fenced
    partition.appender.check_writer(1, 0, guard)


def test_a_verification_cleared_by_a_leader_change_fails_retriably() -> None:
    """A verification that a leader change has cleared fails retriably, because INVALID_TXN_STATE would be fatal."""
    host = Host()
    partition = host.leader()
    batch = transactional([b"a"], producer_id=1)
    asked, offsets = to_verify(partition, batch), partition.appender.begin_verification(2, 0)
    assert asked is not None
    partition.appender.verifications.clear()
    late = asked[1]
    assert (
        refused(inspect_and_append, partition, batch, acks=1, now=0.0, wall_ms=0, guard=late) is ErrorCode.concurrent_transactions
    )
    assert refused(partition.appender.check_writer, 2, 0, offsets) is ErrorCode.concurrent_transactions


def test_a_later_request_is_not_the_first_to_be_stored() -> None:
    """The second batch of a transaction is refused until the first is stored, so the first can still be retried."""
    partition = Host().leader()
    first = transactional([b"a"], producer_id=1, sequence=5)
    second = transactional([b"b"], producer_id=1, sequence=6)
    guards = [to_verify(partition, one) for one in (first, second)]
    assert guards[0] is not None
    assert guards[1] is not None
    assert guards[0][1] is guards[1][1], "one question for both"
    late = guards[1][1]
    refusals = [refused(inspect_and_append, partition, second, acks=1, now=0.0, wall_ms=0, guard=late) for _ in range(2)]
    assert refusals == [ErrorCode.not_leader_or_follower, ErrorCode.out_of_order_sequence_number], "sent back, and refused then"


def test_pipelined_batches_share_one_verification() -> None:
    """A second pipelined batch shares the pending verification of the first, and both are stored in order.

    If the second were refused for its sequence, the producer would see a gap after the first was acknowledged.
    """
    partition = Host().leader()
    write(partition, [b"last"], producer_id=1)
    end(partition, producer_id=1, commit=True, epoch=1, is_strict=True)
    batches = [transactional([b"%d" % number], producer_id=1, epoch=1, sequence=number) for number in range(2)]
    first, second = (to_verify(partition, one) for one in batches)
    assert first is not None
    assert second is not None
    assert first[1] is second[1], "one question for both"
    offsets = [inspect_and_append(partition, one, acks=1, now=0.0, wall_ms=0, guard=first[1]).base_offset for one in batches]
    assert offsets == [2, 3]


def test_verification_state_is_bounded_and_can_be_cleared() -> None:
    """Verification state is bounded, because a hostile producer can invent ids, and `clear` discards it."""
    verifications = Verifications()
    guard = verifications.begin(1, 0, 0)
    for number in range(VERIFYING_MAX):
        verifications.begin(number + 2, 0, 0)
        verifications.note_ended(number, 1)
    verifications.note_ended(VERIFYING_MAX, 1)
    with pytest.raises(ClusterError):
        verifications.check(1, 0, 0, guard)
    assert not verifications.is_ended(0, 1)
    assert verifications.is_ended(1, 1)
    verifications.clear()
    assert not verifications.is_ended(1, 1)


def test_an_open_transaction_blocks_other_writes_of_its_producer() -> None:
    """While a transaction is open, its producer can write neither a plain batch nor a batch of the next epoch."""
    partition = Host().leader()
    write(partition, [b"a"], producer_id=1)
    plain = batch_of([b"b"], producer_id=1, base_sequence=1)
    assert refused(inspect_and_append, partition, plain, acks=1, now=0.0, wall_ms=0) is ErrorCode.invalid_txn_state
    code = refused(write, partition, [b"b"], producer_id=1, epoch=1)
    assert code is ErrorCode.concurrent_transactions


def test_a_marker_fences_older_producer_and_coordinator_epochs() -> None:
    """A marker fences older producer and coordinator epochs, even if no transaction was open."""
    partition = Host().leader()
    end(partition, producer_id=1, commit=False, epoch=3, coordinator_epoch=7)
    assert refused(write, partition, [b"a"], producer_id=1, epoch=2) is ErrorCode.invalid_producer_epoch
    assert refused(end, partition, producer_id=1, commit=True, epoch=2) is ErrorCode.invalid_producer_epoch
    code = refused(end, partition, producer_id=1, commit=True, epoch=3, coordinator_epoch=6)
    assert code is ErrorCode.transaction_coordinator_fenced
    assert end(partition, producer_id=1, commit=True, epoch=3, coordinator_epoch=7) is not None


def test_a_strict_marker_ends_no_transaction_of_its_own_epoch() -> None:
    """A version 2 marker with the producer's current epoch is a duplicate, and ends no transaction (KIP-1228).

    It is ignored if no transaction is open, and refused otherwise.
    """
    partition = Host().leader()
    write(partition, [b"a"], producer_id=1, epoch=0)
    assert end(partition, producer_id=1, commit=True, epoch=1, is_strict=True) is not None
    assert end(partition, producer_id=1, commit=True, epoch=1, is_strict=True) is None
    write(partition, [b"b"], producer_id=1, epoch=1)
    assert refused(end, partition, producer_id=1, commit=True, epoch=1, is_strict=True) is ErrorCode.invalid_producer_epoch
    assert end(partition, producer_id=1, commit=False, epoch=2, is_strict=True) is not None


def test_a_duplicate_marker_does_not_end_the_next_transaction() -> None:
    """A late duplicate of a marker does not end the producer's next transaction, even if the epoch is unchanged."""
    partition = Host().leader()
    write(partition, [b"a"], producer_id=1)
    assert end(partition, producer_id=1, commit=True, decision=10) is not None
    write(partition, [b"b"], producer_id=1, sequence=1)
    assert end(partition, producer_id=1, commit=True, decision=10) is None
    assert partition.transaction_start(1) == 2
    assert end(partition, producer_id=1, commit=False, decision=11) is not None


def test_a_producer_with_an_open_transaction_never_expires() -> None:
    """A producer with an open transaction is kept beyond the expiration time."""
    host = Host()
    partition = host.leader()
    write(partition, [b"a"], producer_id=1)
    send(partition, [b"b"], producer_id=2, base_sequence=0)
    partition.apply_retention(1 << 50)
    assert [producer_id for producer_id, _ in partition.known_producers()] == [1]


def test_a_snapshot_of_before_transactions_can_be_read() -> None:
    """A producer snapshot in format version 2, which has no transaction state, can be restored."""
    old = bytes.fromhex("020000000001" + "0000000000000007" + "0003" + "0000000000000064" + "01" + "00000000" + "00000002")
    producers = ProducerStates(expiration_ms=1000)
    producers.restore(old + (40).to_bytes(8, "big") + (-1).to_bytes(8, "big", signed=True))
    state = producers.get(7)
    assert state is not None
    assert (state.epoch, state.last_seen_ms, state.coordinator_epoch, state.batches) == (
        3,
        100,
        -1,
        [ProducerBatch(0, 2, 40, -1)],
    )
    again = ProducerStates(expiration_ms=1000)
    again.restore(producers.encode())
    assert again.get(7) == state


def test_a_snapshot_keeps_transactions_with_uncommitted_markers() -> None:
    """A producer snapshot includes ended transactions whose markers were not yet committed."""
    producers = ProducerStates(expiration_ms=1000)
    producers.update(read_header(transactional([b""], producer_id=1))._replace(base_offset=5), 0)
    control = read_header(build_marker(Marker(True, 1), producer_id=1, producer_epoch=0, wall_ms=0))
    producers.end_transaction(control._replace(base_offset=9), Marker(True, 1), 0)
    again = ProducerStates(expiration_ms=1000)
    again.restore(producers.encode())
    assert [again.transactions.first_unstable(mark) for mark in (8, 9, 10)] == [5, 5, None]


@pytest.mark.parametrize("seed", range(8))
def test_an_abort_that_the_log_lost_is_lost_from_the_index(seed: int) -> None:
    """After a power cut, the aborted index matches the log, even if the store kept an abort that the segment lost."""
    host = Host(seed)
    partition = host.leader()
    write(partition, [b"a"], producer_id=1)
    partition.close()
    end(host.leader(), producer_id=1, commit=False)
    host.store.sync()
    host.crash(power=True)
    again = host.leader(leader_epoch=2)
    told = [(one.producer_id, one.first_offset) for one in again.reader.aborted_between(0, 1 << 40)]
    assert told == ScannedTransactions.of(stored(again)).aborted(0, 1 << 40)


@pytest.mark.parametrize("is_commit", [False, True])
def test_markers_read_as_written(is_commit: bool) -> None:
    """`read_marker` returns the marker that was written, and None for an emptied marker or a plain batch."""
    marker = Marker(is_commit, 5)
    batch = build_marker(marker, producer_id=3, producer_epoch=2, wall_ms=9)
    header = read_header(batch)
    assert (header.is_control, header.is_transactional, header.base_sequence, header.producer_id) == (True, True, -1, 3)
    assert read_marker(batch, header) == marker
    assert read_marker(batch[:61], header._replace(record_count=0, batch_length=49)) is None
    plain = batch_of([b"x"])
    assert read_marker(plain, read_header(plain)) is None


# --- against the twin, through crashes

STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("write"), st.integers(1, 3)),
        st.tuples(st.just("plain"), st.just(0)),
        st.tuples(st.just("commit"), st.integers(1, 3)),
        st.tuples(st.just("abort"), st.integers(1, 3)),
        st.tuples(st.just("flush"), st.booleans()),
        st.tuples(st.just("crash"), st.booleans()),
        st.tuples(st.just("cut"), st.integers(0, 100)),
        st.tuples(st.just("reopen"), st.booleans()),
    ),
    max_size=40,
)


class TransactionLogSimulation:
    """A single-replica partition that performs transactional writes, crashes and truncations, ignoring sequences."""

    def __init__(self) -> None:
        self.host = Host()
        self.partition = self.host.leader()
        self.epoch = 1

    def lead(self) -> None:
        self.epoch += 1
        self.partition = self.host.leader(leader_epoch=self.epoch)
        assert self.partition.damage is None

    def step(self, action: str, detail: int) -> None:
        partition = self.partition
        match action:
            case "write":
                guard = partition.appender.begin_verification(detail, 0)
                batch = transactional([b"v" * 40], producer_id=detail, sequence=-1)
                inspect_and_append(partition, batch, acks=1, now=0.0, wall_ms=1000, guard=guard, by_coordinator=True)
            case "plain":
                send(partition, [b"plain"])
            case "commit" | "abort":
                end(partition, producer_id=detail, commit=action == "commit")
            case "flush":
                self.host.flush(partition, sync_store=bool(detail))
            case "crash":
                self.host.crash(power=bool(detail))
                self.lead()
            case "cut":
                # As a follower whose log parted from its leader's, above what is committed.
                span = partition.log_end_offset - partition.high_watermark
                partition.follower._truncate(partition.high_watermark + span * detail // 100)
            case "reopen":
                partition.close()
                if detail:
                    rebuild(self.host.disk, self.host.store, wall_ms=1000, config=TINY)
                self.lead()

    def check(self) -> None:
        partition = self.partition
        twin = ScannedTransactions.of(stored(partition))
        assert dict(partition.log.producers.transactions.first_offsets) == twin.opened
        decided = [transaction for transaction in twin.ended if transaction.marker_offset >= partition.high_watermark]
        assert partition.last_stable_offset == twin.last_stable_offset(partition.high_watermark), (twin, decided)
        end_offset = partition.log_end_offset
        for start in range(0, end_offset + 1, 1 + end_offset // 7):
            for stop in (start + 1, start + 3, end_offset):
                reported = [
                    (transaction.producer_id, transaction.first_offset)
                    for transaction in partition.reader.aborted_between(start, stop)
                ]
                assert reported == twin.aborted(start, stop), (start, stop)


@settings(max_examples=examples(quick=25, rest=400), deadline=None)
@given(STEPS)
def test_transaction_state_matches_a_full_scan_after_random_steps(steps: list[tuple[str, int]]) -> None:
    """The last stable offset and aborted index match a full log scan after crashes, truncations and rebuilds."""
    story = TransactionLogSimulation()
    for action, detail in steps:
        story.step(action, int(detail))
        story.check()


class TransactingTrio(Trio):
    """A three-replica simulation in which three producers write and end transactions, without a coordinator."""

    def produce(self, n: int) -> None:
        partition = self.nodes[n].partition
        if partition is None:
            return
        producer_id, choice = self.rng.randint(1, 3), self.rng.random()
        if choice < 0.2:
            super().produce(n)
        elif choice < 0.6:
            self.counter += 1
            batch = transactional([b"%d from %d" % (self.counter, n)], producer_id=producer_id, sequence=-1)
            guard = partition.appender.begin_verification(producer_id, 0)
            self.append(
                n,
                lambda: inspect_and_append(
                    partition, batch, acks=-1, now=self.now, wall_ms=1000, guard=guard, by_coordinator=True
                ),
            )
        else:
            commit = self.rng.random() < 0.5
            self.append(n, lambda: end(partition, producer_id=producer_id, commit=commit))

    def check_node(self, n: int, node: Node) -> None:
        super().check_node(n, node)
        partition = self.partition_of(n)
        stable = partition.last_stable_offset
        assert stable <= partition.high_watermark
        batches = stored(partition)
        twin = ScannedTransactions.of(batches)
        if partition.log_start_offset == 0:
            assert stable == twin.last_stable_offset(partition.high_watermark), (n, twin)
        if partition.role is ReplicaRole.OFFLINE:
            return
        assert stable <= max(partition.log_start_offset, twin.last_stable_offset(partition.high_watermark)), (n, twin)
        reported = [
            (transaction.producer_id, transaction.first_offset)
            for transaction in partition.reader.aborted_between(partition.log_start_offset, stable)
        ]
        missing = [transaction for transaction in twin.aborted(partition.log_start_offset, stable) if transaction not in reported]
        assert not [transaction for transaction in missing if transaction[0] not in {producer for producer, _ in reported}], (
            n,
            reported,
            missing,
        )


@pytest.mark.parametrize("seed", range(12))
def test_the_transaction_state_of_each_replica_matches_its_log(seed: int) -> None:
    """Each replica's transaction state matches a scan of its log, despite crashes, elections and truncations."""
    run(seed, steps=250, kind=TransactingTrio, min_insync_replicas=1 + seed % 2)


def test_the_aborted_index_drops_entries_below_the_log_start() -> None:
    """Deleting records also removes the aborted transactions below the new log start from the index."""
    host = Host()
    partition = host.leader()
    for number in range(30):
        write(partition, [b"v" * 60], producer_id=1, sequence=number)
        end(partition, producer_id=1, commit=False)
    committed(host, partition)
    partition.appender.delete_records(40)
    index = AbortedIndex(host.store, Keys(TOPIC_ID, 0))
    assert next(one.last_offset for one in index.between(0, 1 << 40)) >= 40
    assert index.newest == 59


# --- a sequence that is used again


@pytest.mark.parametrize("has_begun_another", [False, True])
def test_new_records_under_the_sequence_of_an_aborted_batch_are_refused(has_begun_another: bool) -> None:
    """A batch that reuses the sequence of an aborted batch is refused, not acknowledged as a duplicate.

    librdkafka can reuse the sequence of a batch that it gave up. The commit would then lack the new records.
    """
    partition = Host().leader()
    write(partition, [b"a"], producer_id=1)
    end(partition, producer_id=1, commit=False)
    if has_begun_another:
        write(partition, [b"b"], producer_id=1, sequence=1)
    assert refused(write, partition, [b"new"], producer_id=1) == ErrorCode.out_of_order_sequence_number


def test_a_first_batch_that_is_too_large_holds_back_the_next() -> None:
    """If the first batch of a transaction is too large, the next batch is refused too.

    The producer splits the first batch and resends the halves. The inspection therefore returns its header with the refusal.
    """
    partition = Host(config=replace(TINY, max_message_bytes=200)).leader()
    batches = [transactional([b"a" * 300], producer_id=1), transactional([b"b"], producer_id=1, sequence=1)]
    inspected = [partition.appender.inspect(batch, wall_ms=0) for batch in batches]
    guards = [partition.appender.transaction_to_verify(one.header) for one in inspected]
    codes = [
        refused(partition.appender.append, one, acks=1, now=0.0, wall_ms=0, guard=guard)
        for one, guard in zip(inspected, guards, strict=True)
    ]
    assert codes[0] is ErrorCode.message_too_large and partition.log_end_offset == 0


def test_an_abort_before_the_snapshot_survives_a_scan_that_begins_earlier() -> None:
    """Recovery keeps an aborted transaction that lies between the start of its scan and the producer snapshot.

    The scan begins at an index entry, but tracks transactions only from the snapshot on.
    """
    host = Host(config=replace(TINY, index_interval_bytes=1000))
    partition = host.leader()
    write(partition, [b"a"], producer_id=1)
    end(partition, producer_id=1, commit=False)
    host.flush(partition)
    partition.log.save_derived()
    send(partition, [b"b"])
    host.flush(partition)
    host.crash(power=False)
    again = host.open()
    assert again.recovery.batches == 3
    assert [(one.producer_id, one.first_offset) for one in again.reader.aborted_between(0, 3)] == [(1, 0)]
