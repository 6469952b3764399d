"""Tests of `quorumlog copy --since-promotion` between two clusters in memory. test_way_back_to_kafka.py uses Apache Kafka."""

import time
from itertools import count
from unittest import mock

import pytest
from confluent_kafka import Consumer

from quorumlog.admin import AdminError, TopicPartition
from quorumlog.admin.configs import Resource
from quorumlog.admin.groups import Commit
from quorumlog.admin.way_back import copying, journal, sending
from quorumlog.admin.way_back.checks import JOURNAL_TOPIC
from quorumlog.admin.way_back.copying import WayBack
from tests.admin.backing_up import registry
from tests.mirror.operating import TIMEOUT_S, create, in_transaction, producer_of, read, run, write
from tests.mirror.returning import ORDERS, back, contents, promote, unread
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


class Killed(BaseException):
    """Ends a run as SIGKILL would: no handler of the product catches it."""


def test_records_new_partitions_new_topics_and_groups_return_once(old, new):
    promote(new, old)
    producer = in_transaction(new, "orders")
    producer.abort_transaction(TIMEOUT_S)
    for value in "def":
        producer.begin_transaction()
        producer.produce("orders", value, "key", headers=[("trace", b"1"), ("empty", None)], timestamp=1234)
        producer.commit_transaction(TIMEOUT_S)
    new.client.topics.add_partitions("orders", 2)
    write(new, "orders", "in a new partition", partition=1)
    new.client.topics.create("refunds", partitions=1, configs={"retention.ms": 123456789})
    write(new, "refunds", "r")
    new.create_topic("_private")
    offsets = {value: offset for _, offset, _, value, *_ in read(new, "orders")}
    new.client.groups.commit("early", {ORDERS: 1})
    new.client.groups.commit("billing", {ORDERS: Commit(offsets[b"d"] + 1, "note")})  # the offset of a marker
    new.client.shares.reset("workers", {ORDERS: offsets[b"f"]})

    preview = back(new, old, "--dry-run", "--groups", ".*")
    assert all(text in preview for text in ("add partitions", "create", "_private", "3 groups would be moved"))
    assert (len(read(old, "orders")), old.client.topics.find("refunds"), new.client.topics.find(JOURNAL_TOPIC)) == (3, None, None)

    back(new, old)
    assert old.client.groups.all() == {}
    for _ in range(2):
        assert "3 groups moved" in back(new, old, "--groups", ".*")
    assert contents(old, "orders", "read_uncommitted") == contents(new, "orders")
    assert contents(old, "refunds") == contents(new, "refunds")
    assert old.client.configs.of_topic("refunds")["retention.ms"] == "123456789"
    assert old.client.groups.commits(["early", "billing"]) == {
        "early": {ORDERS: Commit(1)},
        "billing": {ORDERS: Commit(4, "note")},
    }
    assert old.client.shares.starts(["workers"])["workers"][ORDERS].offset == 5


@pytest.mark.extended
def test_a_run_that_is_killed_between_any_two_writes_is_continued(old, new):
    promote(new, old)
    old.client.configs.alter(Resource.topic("orders"), {"max.message.bytes": 2000})  # one record in each batch

    def dying(function, steps, last_step):
        def call(*arguments, **options):
            if next(steps) == last_step:
                raise Killed
            function(*arguments, **options)
            if next(steps) == last_step:
                raise Killed

        return call

    for last_step in (0, 1, 3, 5, 7):  # before the plan, and after it, after each of two batches, and after the confirmation
        write(new, "orders", f"{last_step:<700}", f"{last_step:>700}")
        steps = count()
        with (
            mock.patch.object(sending, "produce_batch", dying(sending.produce_batch, steps, last_step)),
            mock.patch.object(journal.Journal, "save", dying(journal.Journal.save, steps, last_step)),
            pytest.raises(Killed),
        ):
            back(new, old)
        back(new, old)
    assert contents(old, "orders") == contents(new, "orders")


def test_a_batch_of_a_killed_run_that_arrives_during_the_next_run_is_not_doubled(old, new):
    promote(new, old)
    write(new, "orders", "d", "e")
    with mock.patch.object(sending, "produce_batch", side_effect=Killed) as lost, pytest.raises(Killed):
        back(new, old)
    write(new, "orders", "f")
    produce_batch, late = sending.produce_batch, [lost.call_args]

    def after_the_late_batch(*arguments, **options):
        if late:
            produce_batch(old.client.transport, *late[0].args[1:], **late.pop().kwargs)
        produce_batch(*arguments, **options)

    with mock.patch.object(sending, "produce_batch", after_the_late_batch):
        back(new, old)
    assert contents(old, "orders") == contents(new, "orders")


@pytest.mark.extended
def test_a_new_run_ends_one_that_follows(old, new):
    promote(new, old)
    with WayBack(new.client, old.client, [".*"]) as follower:

        def take_over():
            if write(new, "orders", "d") == [] and len(read(new, "orders")) == 4:
                back(new, old)

        with pytest.raises(AdminError, match="has taken over"):
            follower.follow(take_over)
    back(new, old)
    assert contents(old, "orders") == contents(new, "orders")


@pytest.mark.extended
def test_records_of_other_clients_are_named_and_the_remedy_works(old, new):
    straggler = in_transaction(old, "orders")
    create(new, "moving", old, "--topics", ".*")
    wait_until(lambda: new.client.topics.find("orders") and len(read(new, "orders", "read_uncommitted")) == 4, "it is copied")
    assert "promote the mirror first" in back(new, old, status=1)
    run(new, "mirror", "failover", "moving", "--rehearsal", "--yes")
    straggler.abort_transaction(TIMEOUT_S)
    wait_until(lambda: old.client.topics.watermarks([ORDERS], committed=True)[ORDERS].end == 5, "the marker is written")
    write(new, "orders", "d")
    back(new, old)  # the marker of the aborted transaction is no obstacle
    write(old, "orders", "x", "y")
    write(new, "orders", "e")
    assert "orders-0: another client has written to the target since the promotion, at offsets 6 to 7" in back(new, old, status=1)
    assert len(read(old, "orders")) == 6

    old.client.topics.delete("orders")
    new.client.groups.commit("billing", {ORDERS: 2})
    back(new, old, "--groups", "billing")
    assert contents(old, "orders") == contents(new, "orders")
    assert unread(old, "billing") == [b"c", b"d", b"e"]


@pytest.mark.extended
def test_no_group_is_moved_while_a_service_uses_either_cluster(old, new):
    promote(new, old)
    write(new, "orders", "d", "e")
    new.client.groups.commit("billing", {ORDERS: 5})
    for cluster, where in ((new, "in this cluster"), (old, "at the target")):
        settings = {"bootstrap.servers": cluster.bootstrap_servers, "group.id": "billing", "enable.auto.commit": False}
        with Consumer(settings) as member:
            member.subscribe(["orders"])
            wait_until(lambda member=member: member.poll(0.1) or member.assignment(), "the member has joined")
            assert f"group 'billing' has 1 member {where}" in back(new, old, "--groups", ".*", status=1)
    producer = in_transaction(new, "orders")
    with mock.patch.object(copying, "MARKERS_S", 0):
        assert "an open transaction in orders-0" in back(new, old, "--groups", ".*", status=1)
    assert old.client.groups.offsets("billing") == {}

    producer.commit_transaction(TIMEOUT_S)
    back(new, old, "--groups", ".*")
    assert unread(old, "billing") == [b"e", b"sold"]
    old.client.groups.commit("billing", {ORDERS: 6})
    assert "has read further at the target" in back(new, old, "--groups", ".*", status=1)


@pytest.mark.extended
def test_deleted_records_are_reported_and_missed_tombstones_are_refused(old, new):
    old.client.topics.create("stock", partitions=1, configs={"cleanup.policy": "compact,delete"})
    stock = TopicPartition("stock", 0)

    def set_stock(cluster, value):
        producer = producer_of(cluster)
        producer.produce("stock", value, "apples")
        assert producer.flush(TIMEOUT_S) == 0

    set_stock(old, "1")
    promote(new, old)
    write(new, "orders", "d", "e")
    new.client.topics.delete_records({ORDERS: 5})
    set_stock(new, "2")
    with mock.patch.object(time, "time", return_value=time.time() + 2 * 86400):  # too late, but nothing is compacted
        assert "the cluster deleted offsets 3 to 4 before they were read" in back(new, old, status=1)
        back(new, old, "--allow-loss")
    assert [value for _, _, value, *_ in contents(old, "orders")] == [b"a", b"b", b"c", b"e"]
    set_stock(new, None)
    new.client.topics.delete_records({stock: 4})
    assert "stock-0: tombstones may have been removed" in back(new, old, status=1)


@pytest.mark.extended
def test_a_compacted_topic_is_refused_only_if_its_tombstones_may_have_expired(old, new):
    old.client.topics.create("stock", partitions=1, configs={"cleanup.policy": "compact"})

    def set_stock(cluster, *values):
        producer = producer_of(cluster)
        for value in values:
            producer.produce("stock", value, "apples")
            assert producer.flush(TIMEOUT_S) == 0

    set_stock(old, "1")
    promote(new, old)
    set_stock(new, "2", None)
    run(new, "topics", "compact", "stock", "--wait", "--yes")
    with mock.patch.object(time, "time", return_value=time.time() + 2 * 86400):
        assert "stock-0: tombstones may have been removed" in back(new, old, "--dry-run", status=1)
    back(new, old)
    assert [value for _, _, value, *_ in contents(old, "stock")] == [b"1", None]


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("", "Missing argument 'TOPIC'"),
        ("a", "Missing argument 'TARGET'"),
        ("a b --follow", "--follow needs --since-promotion"),
        ("--since-promotion", "give --to-bootstrap-server"),
        ("a --since-promotion", "select topics with --topics"),
        ("--since-promotion --topics *", "not a regular expression"),
        ("--since-promotion --to-bootstrap-server 127.0.0.1:1 --from 1h", "give only one of them"),
        ("--since-promotion --to-bootstrap-server 127.0.0.1:1 --follow --groups .*", "without --follow"),
    ],
)
def test_contradicting_options_are_refused_before_any_request(words, message):
    assert message in run(mock.Mock(bootstrap_servers="127.0.0.1:1"), "copy", *words.split(), status=2).output


def test_new_schemas_must_be_moved_first(old, new):
    promote(new, old)
    write(new, "orders", "d")
    registry(new, "/subjects/orders-value/versions", {"schema": '"string"'})
    for words in ((), ("--dry-run",), ("--follow",)):
        assert "lacks schemas of orders-value" in back(new, old, *words, status=1)
    assert len(read(old, "orders")) == 3
    assert "lacks schemas of orders-value" in back(new, old, "--allow-loss")
    registry(old, "/subjects/orders-value/versions", {"schema": '"string"'})
    assert "schemas" not in back(new, old)
    assert contents(old, "orders") == contents(new, "orders")
