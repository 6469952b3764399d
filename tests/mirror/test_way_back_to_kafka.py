"""Tests that applications move from Apache Kafka 2.8 and 4.4 and back, with the commands of docs/features/migration.md."""

import os
import signal
import subprocess
import sys
import threading
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Consumer

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.way_back.journal import PAGE_RUNS
from tests.clients.cache import LackingError
from tests.docs.blocks import BLOCK, ROOT, follow
from tests.mirror.kafka_versions import KAFKAS
from tests.mirror.operating import TIMEOUT_S, in_transaction, producer_of, read, write
from tests.mirror.returning import back, contents, promote, unread
from tests.support.machine import skip_or_fail
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.needs("java"), pytest.mark.nightly, pytest.mark.timeout(900)]

PAGE = (ROOT / "docs" / "features" / "migration.md").read_text()


@pytest.fixture(params=KAFKAS)
def kafka(request):
    try:
        with KAFKAS[request.param]() as cluster, Admin(cluster.bootstrap_servers, timeout_s=TIMEOUT_S) as cluster.client:
            wait_until(lambda: cluster.client.metadata().brokers, "the broker has registered", timeout_s=TIMEOUT_S)
            yield cluster
    except LackingError as error:
        skip_or_fail(str(error))


def steps(heading):
    """Return the numbered steps of a section of the page."""
    return PAGE.partition(f"## {heading}\n")[2].partition("\n## ")[0].split("\n**")[1:]


def count_orders(cluster, stop):
    """Write a record to `counted` for each order, exactly once. Each transaction is preceded by an aborted attempt."""
    producer = producer_of(cluster, **{"transactional.id": "counter"})
    producer.init_transactions(TIMEOUT_S)
    settings = {"bootstrap.servers": cluster.bootstrap_servers, "group.id": "counter", "auto.offset.reset": "earliest"}
    with Consumer(settings | {"enable.auto.commit": False}) as consumer:
        consumer.subscribe(["orders"])
        while not stop.is_set():
            orders = [message for message in consumer.consume(5, 0.1) if not message.error()]
            for end in (producer.abort_transaction, producer.commit_transaction) if orders else ():
                producer.begin_transaction()
                for order in orders:
                    producer.produce("counted", order.value(), order.value())
                positions = consumer.position(consumer.assignment())
                producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata(), TIMEOUT_S)
                assert producer.flush(TIMEOUT_S) == 0
                end(TIMEOUT_S)


def place_orders(cluster, stop, placed):
    """Write numbered orders in transactions, and add each to `placed` when it is committed."""
    producer = producer_of(cluster, **{"transactional.id": "shop"})
    producer.init_transactions(TIMEOUT_S)
    while not stop.wait(0.02):
        order = b"%d" % len(placed)
        producer.begin_transaction()
        producer.produce("orders", order, order)
        producer.commit_transaction(TIMEOUT_S)
        placed.append(order)


@contextmanager
def running(service, cluster, *arguments):
    stop = threading.Event()
    thread = threading.Thread(target=service, args=(cluster, stop, *arguments))
    thread.start()
    try:
        yield
        assert thread.is_alive(), f"{service.__name__} has failed"
    finally:
        stop.set()
        thread.join(TIMEOUT_S)


@contextmanager
def following(step, addresses):
    command = BLOCK.search(step)[2]
    environment = os.environ | addresses | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    with subprocess.Popen(["bash", "-c", f"exec {command}"], env=environment) as process:
        try:
            yield process
        finally:
            process.kill()


def wait_for_more(count, what):
    before = count()
    wait_until(lambda: count() > before + 10, what, timeout_s=TIMEOUT_S)


def test_an_exactly_once_application_moves_from_kafka_and_back_by_the_manual(kafka, new, tmp_path):
    addresses, placed = {"OLD": kafka.bootstrap_servers, "NEW": new.bootstrap_servers}, []
    there, home = steps("Move the data"), steps("Return to Kafka")
    kafka.client.topics.create("orders", partitions=3)
    kafka.client.topics.create("counted", partitions=2, configs={"cleanup.policy": "compact"})

    def counted(cluster):
        return [value for _, _, _, value, *_ in read(cluster, "counted")]

    with running(place_orders, kafka, placed):
        with running(count_orders, kafka):
            follow(there[1], tmp_path, addresses)
            wait_for_more(lambda: len(counted(kafka)), "orders are counted at Kafka")
        wait_for_more(lambda: len(placed), "orders wait at the promotion")
    follow(there[2] + there[4], tmp_path, addresses)

    with running(place_orders, new, placed):
        with running(count_orders, new):
            wait_for_more(lambda: len(counted(new)), "orders are counted in the new cluster")
            follow(home[0], tmp_path, addresses)
            for ending in (signal.SIGKILL, signal.SIGKILL, signal.SIGKILL, signal.SIGINT):
                with following(home[1], addresses) as process:
                    wait_for_more(lambda: len(counted(kafka)), "the copy follows")
                    process.send_signal(ending)
                    assert process.wait(TIMEOUT_S) == (0 if ending == signal.SIGINT else -ending)
        wait_for_more(lambda: len(placed), "orders wait at the return")
    follow(home[2], tmp_path, addresses)
    assert contents(kafka, "orders") == contents(new, "orders")
    assert contents(kafka, "counted") == contents(new, "counted")
    assert len(counted(kafka)) < len(placed)

    with running(count_orders, kafka):
        with running(place_orders, kafka, placed):
            wait_for_more(lambda: len(placed), "orders are placed at Kafka again")
        wait_until(lambda: set(counted(kafka)) == set(placed), "all orders are counted", timeout_s=TIMEOUT_S)
    assert Counter(counted(kafka)) == Counter(placed)


def test_added_topics_many_transactions_and_stragglers_at_kafka(kafka, new):
    for topic in ("orders", "audit"):
        kafka.client.topics.create(topic, partitions=1)
        write(kafka, topic, "before")
    promote(new, kafka)
    write(kafka, "audit", "a straggler")
    new.client.topics.add_partitions("orders", 2)
    write(new, "orders", "in a new partition", partition=1)
    new.client.topics.create("refunds", partitions=1, configs={"quorumlog.delay.enable": "true", "retention.ms": -1})
    write(new, "refunds", "a refund")
    producer = in_transaction(new, "refunds")
    producer.commit_transaction(TIMEOUT_S)
    for number in range(PAGE_RUNS + 10):  # the offsets of these records fill more than one page of the journal
        producer.begin_transaction()
        producer.produce("orders", str(number), partition=0)
        producer.commit_transaction(TIMEOUT_S)
    refusal = back(new, kafka, status=1)
    assert "audit-0: another client has written to the target since the promotion, at offsets 1." in refusal
    assert kafka.client.topics.find("refunds") is None

    kafka.client.topics.delete("audit")
    wait_until(lambda: kafka.client.topics.find("audit") is None, "the topic is deleted", timeout_s=TIMEOUT_S)
    assert "refunds: without quorumlog.delay.enable=true" in back(new, kafka)
    offsets = {value: offset for _, offset, _, value, *_ in read(new, "orders")}
    for group, first in (("slow", 3), ("fast", PAGE_RUNS + 5)):
        new.client.groups.commit(group, {TopicPartition("orders", 0): offsets[b"%d" % first]})
    kafka.stop(1)
    kafka.start(1)
    write(new, "refunds", "after a restart of Kafka")
    back(new, kafka, "--groups", ".*")
    for topic in ("orders", "audit", "refunds"):
        assert contents(kafka, topic) == contents(new, topic)
    assert (unread(kafka, "slow")[0], unread(kafka, "fast")[0]) == (b"3", b"%d" % (PAGE_RUNS + 5))
