"""Tests that a backup of a running cluster contains each transaction and its group offsets completely or not at all."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count
from unittest import mock

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka import TopicPartition as Position

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.backup import create, cutting, files, generations
from quorumlog.admin.backup.catalogue import Catalogue
from quorumlog.admin.backup.coordinator_logs import decode_commit, decode_transaction
from quorumlog.admin.backup.cut import Ambiguous, ProducerTrace, Sample, StateChange, count_early
from quorumlog.admin.backup.history import History, TopicState
from quorumlog.admin.records.block import Block
from quorumlog.testing import Cluster
from tests.admin.backing_up import ask, send, values, write
from tests.support.waiting import wait_until

SHARD, OUTPUT = TopicPartition("__transaction_state", 0), TopicPartition("output", 0)


def random_bounds(rng):
    """Simulate a random producer, and return the bounds from `count_early` with the true number of early markers.

    The producer can advance between any two reads of the end offsets.
    """
    trace, changes, offsets = ProducerTrace(), [], count()

    def transactions():
        while True:
            partitions = frozenset([OUTPUT] if rng.random() < 0.7 else [])
            if partitions:
                offset = next(offsets)
                yield trace.batches.append((offset, offset + 1))
            yield changes.append(StateChange(SHARD, len(changes), True, partitions))
            if partitions:
                yield trace.markers.append(next(offsets))
            yield changes.append(StateChange(SHARD, len(changes), False, frozenset()))

    def ends():
        for _ in range(rng.randrange(7)):
            next(steps)
        return {SHARD: len(changes), OUTPUT: len(trace.batches) + len(trace.markers)}

    steps = transactions()
    end_before_cut, cut = ends()[OUTPUT], ends()[SHARD]
    is_settled = not (changes and changes[-1].is_decision)
    samples = [Sample(ends(), ends(), ends()) for _ in range(rng.randrange(1, 30))]
    bounds = count_early(OUTPUT, trace, changes[cut:], samples, end_before_cut=end_before_cut, is_settled=is_settled)
    return *bounds, sum(OUTPUT in change.partitions for change in changes[:cut])


def test_the_bounds_on_early_markers_enclose_the_true_count_and_are_usually_equal():
    results = [random_bounds(random.Random(seed)) for seed in range(300)]
    assert all(least <= truth and (most is None or truth <= most) for least, most, truth in results)
    assert sum(least == most for least, most, _ in results) > 240


def test_a_marker_that_was_sent_twice_is_not_counted():
    decision = StateChange(SHARD, 0, True, frozenset([OUTPUT]))
    with pytest.raises(Ambiguous):
        count_early(OUTPUT, ProducerTrace([(0, 1)], [1, 2]), [decision], [], end_before_cut=1, is_settled=True)


def test_the_records_of_a_generation_are_read_and_counted_as_in_a_list(tmp_path):
    rng = random.Random(0)
    stored = sorted(rng.sample(range(30), 20))
    block = Block(0, stored, stored, *[[None] * 20] * 3)
    topic = write(tmp_path, [block.part(start, start + 4) for start in range(0, 20, 4)])
    folder = Catalogue(tmp_path).folder("orders")
    for _ in range(200):
        borders, end = sorted(rng.sample(range(31), 4)), rng.randrange(31)
        late = [borders[:2], borders[2:]]
        kept = [offset for offset in stored if offset < end and not any(offset in range(*pair) for pair in late)]
        partition = generations.in_state(folder, topic, TopicState(0, {}, {0: end}, {0: late})).partitions[0]
        start, stop = sorted(rng.sample(range(20), 2))
        assert [offset for part in files.records(folder, 0, partition, start, stop) for offset in part.offsets] == kept[
            start:stop
        ]
        assert files.count_below(folder, partition, stop) == sum(offset < stop for offset in kept)
        assert partition.records == len(kept)


def test_each_version_of_kafkas_coordinator_records_is_decoded():
    """Each version of Kafka's transaction log records and offset commit records is decoded.

    The bytes follow Kafka's TransactionLogValue.json and OffsetCommitValue.json.
    """
    producer, times = "0000000000000007 0001 0000ea60", "00" * 16
    for value, partitions in (
        (f"0000 {producer} 02 00000001 0001 74 00000001 00000003 {times}", {("t", 3)}),
        (f"0001 {producer} 03 03 02 74 02 00000003 00 02 75 02 00000000 00 {times} 01 02 02 0002", {("t", 3), ("u", 0)}),
        (f"0000 {producer} 00 ffffffff {times}", set()),
        (f"0001 {producer} 00 00 {times} 00", set()),
    ):
        assert decode_transaction(bytes.fromhex(value)) == (7, bool(partitions), partitions)
    key = bytes.fromhex("0001 0001 67 0001 74 00000003")
    for version, metadata in enumerate(["0001 6d"] * 3 + ["ffffffff 0001 6d", "ffffffff 02 6d"]):
        assert decode_commit(key, bytes.fromhex(f"{version:04x} {9:016x} {metadata} {times}")) == ("g", ("t", 3), (9, "m"))
    assert decode_commit(key, None) == ("g", ("t", 3), None)
    assert not any(decode_commit(bytes([0, group_record_type]), b"") for group_record_type in range(2, 24))


def producer_of(servers, name):
    producer = Producer({"bootstrap.servers": servers, "transactional.id": name, "linger.ms": 0, "log_level": 0})
    producer.init_transactions(60)
    producer.list_topics(timeout=60)
    return producer


def bill(servers, name, stop):
    """Write `name` to two topics in one transaction per order until `stop` is set, and abort every fifth transaction."""
    producer = producer_of(servers, name)
    billed = 0
    with closing(Consumer({"bootstrap.servers": servers, "group.id": name, "log_level": 0})) as consumer:
        for attempt in count(1):
            if stop.is_set():
                return
            producer.begin_transaction()
            producer.produce("invoices", name)
            producer.produce("ledger", name)
            producer.send_offsets_to_transaction([Position("orders", 0, billed + 1)], consumer.consumer_group_metadata(), 60)
            assert producer.flush(60) == 0
            (producer.commit_transaction if attempt % 5 else producer.abort_transaction)(60)
            billed += bool(attempt % 5)


@pytest.mark.slow
def test_busy_services_that_share_partitions_stay_exactly_once(tmp_path):
    stop = threading.Event()
    with Cluster(nodes=3) as cluster, Admin(cluster.bootstrap_servers) as admin, ThreadPoolExecutor() as pool:
        for topic in ("invoices", "ledger", "orders"):
            cluster.create_topic(topic, partitions=1)
        send(cluster, "orders", *["order"] * 10_000)
        services = [pool.submit(bill, cluster.bootstrap_servers, name, stop) for name in "ab"]
        try:
            wait_until(lambda: all(admin.groups.offsets(name) for name in "ab"))
            for _ in range(2):
                assert "in part" not in ask(cluster, f"backup create {tmp_path}").stderr
        finally:
            stop.set()
        for service in services:
            service.result()
        for number in (1, 2):
            ask(cluster, f"backup restore {tmp_path} --generation {number} --prefix {number}-")
            invoices, ledger = values(cluster, f"{number}-invoices"), values(cluster, f"{number}-ledger")
            for name in "ab":
                assert invoices.count(name) == ledger.count(name) == admin.groups.offsets(name)[f"{number}-orders", 0] > 0


@pytest.mark.slow
def test_a_commit_behind_an_open_transaction_is_awaited_or_reported(tmp_path, monkeypatch):
    with Cluster(nodes=1) as cluster:
        for topic in ("invoices", "ledger"):
            cluster.create_topic(topic, partitions=1)
        slow, quick = (producer_of(cluster.bootstrap_servers, name) for name in ("slow", "quick"))
        slow.begin_transaction()
        slow.produce("invoices", "s")
        assert slow.flush(60) == 0
        assert ask(cluster, f"backup create {tmp_path}").stderr == ""
        quick.begin_transaction()
        quick.produce("invoices", "q")
        quick.produce("ledger", "q")
        quick.commit_transaction(60)
        with monkeypatch.context() as patch:
            patch.setattr(cutting, "OPEN_S", 0)
            patch.setattr(cutting, "CUT_S", 3600)
            assert "hides committed records" in ask(cluster, f"backup create {tmp_path}", status=1).stderr
        assert "in part" in ask(cluster, f"backup restore {tmp_path} --prefix new- --dry-run", status=1).stderr
        wait = cutting._Attempt._readable_ends

        def commit_and_wait(*arguments):
            slow.produce("ledger", "s")
            slow.commit_transaction(60)
            return wait(*arguments)

        monkeypatch.setattr(cutting._Attempt, "_readable_ends", commit_and_wait)
        ask(cluster, f"backup create {tmp_path}")
        assert History(Catalogue(tmp_path)).load(3).topics["invoices"].late == {0: [(0, 1)]}
        assert "in part" not in ask(cluster, f"backup restore {tmp_path} --prefix new-").stderr
        assert values(cluster, "new-invoices") == values(cluster, "new-ledger") == "q"


@pytest.fixture
def cluster():
    with Cluster(nodes=1, settings={"transaction_state_log_num_partitions": 2}) as running:
        for topic in ("orders", "invoices"):
            running.create_topic(topic, partitions=1)
        yield running


def commit(producer, topic, value):
    producer.begin_transaction()
    producer.produce(topic, value, value)
    producer.commit_transaction(60)


@pytest.mark.extended
@pytest.mark.slow
def test_a_transaction_that_depends_on_a_late_one_causes_a_second_cut(cluster, tmp_path, monkeypatch):
    """The backup takes a second cut if the first would contain an invoice without the order that caused it.

    The shop's coordinator shard is read before the order, and the billing service's shard after the invoice.
    """
    shop, billing = (producer_of(cluster.bootstrap_servers, name) for name in ("a", "b"))
    ask(cluster, "groups reset billing --topic orders --to 0 --create --execute")
    read_ends, attempts = cutting._Attempt._ends, set()

    def skewed_ends(attempt, partitions, **options):
        before = read_ends(attempt, partitions, **options)
        if SHARD not in partitions:
            return before
        is_first_cut = not attempts
        attempts.add(attempt)
        if not is_first_cut:
            return before
        commit(shop, "orders", "o")
        of_shop = {shard: before[shard] for shard, end in read_ends(attempt, partitions).items() if end > before[shard]}
        with closing(Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "billing"})) as consumer:
            billing.begin_transaction()
            billing.produce("invoices", "i")
            billing.send_offsets_to_transaction([Position("orders", 0, 1)], consumer.consumer_group_metadata(), 60)
            billing.commit_transaction(60)
        return read_ends(attempt, partitions) | of_shop

    monkeypatch.setattr(cutting._Attempt, "_ends", skewed_ends)
    assert "in part" not in ask(cluster, f"backup create {tmp_path}").stderr
    ask(cluster, f"backup restore {tmp_path} --prefix new-")
    assert (len(attempts), values(cluster, "new-orders"), values(cluster, "new-invoices")) == (2, "o", "i")


@pytest.mark.extended
@pytest.mark.slow
def test_an_uncertain_cut_reports_its_cause_without_retrying(cluster, monkeypatch):
    producer = producer_of(cluster.bootstrap_servers, "idle")
    producer.begin_transaction()
    producer.produce("orders", "o")
    assert producer.flush(60) == 0
    monkeypatch.setattr(cutting, "CUT_S", 3600)
    monkeypatch.setattr(cutting, "OPEN_S", 0)
    with Admin(cluster.bootstrap_servers) as admin:
        assert cutting.take_cut(admin, ["orders"], dict).doubt == ""
        with mock.patch.object(admin.transactions, "all", return_value=[]):
            assert "needs DESCRIBE" in cutting.take_cut(admin, ["orders"], dict).doubt
        for limit in ("ENTRIES_MAX", "BACKLOG_S"):
            with mock.patch.object(cutting, limit, -1):
                assert "too long" in cutting.take_cut(admin, ["orders"], dict).doubt
        with mock.patch.object(admin, "metadata", return_value=admin.metadata(["orders"])):
            assert "hides __transaction_state" in cutting.take_cut(admin, ["orders"], dict).doubt
            assert "hides __consumer_offsets" in cutting.take_cut(admin, ["orders"], lambda: {"billing": {OUTPUT: 1}}).doubt


@pytest.mark.extended
@pytest.mark.slow
def test_a_read_that_outlasts_the_tombstones_fails(cluster, tmp_path, monkeypatch):
    """A backup warns about deleted keys if reading a compacted topic takes longer than its tombstones are retained.

    During each read from the start, a transaction marker leaves an offset gap that could have been a tombstone.
    """
    cluster.create_topic("prices", partitions=1, configs={"cleanup.policy": "compact", "delete.retention.ms": 0})
    producer = producer_of(cluster.bootstrap_servers, "pricing")
    append, copies = create.Creation._append, []

    def update_price():
        commit(producer, "prices", str(len(copies)))
        wait_until(lambda: values(cluster, "prices").endswith(str(len(copies))))

    def append_slowly(creation, work):
        monkeypatch.setattr(create, "PASS_S", 3600 if work.topic.records else 0)
        if not work.topic.records:
            copies.append(work)
            assert len(copies) <= 2
            update_price()
        return append(creation, work)

    update_price()
    monkeypatch.setattr(create.Creation, "_append", append_slowly)
    assert "deleted keys" in ask(cluster, f"backup create {tmp_path} --topic prices", status=1).stderr
    assert "deleted keys" in ask(cluster, f"backup restore {tmp_path} --prefix new- --dry-run", status=1).stderr
