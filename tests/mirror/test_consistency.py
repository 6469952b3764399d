"""Tests that a mirror detects divergence from its source, and that a failover reports partial transactions."""

from unittest.mock import patch

import pytest

from quorumlog.admin import TopicPartition
from quorumlog.admin.mirrors import plan
from quorumlog.admin.mirrors.ending import preview_failover
from quorumlog.admin.observer import SILENT
from quorumlog.partitions.mirroring import PartitionMirror
from quorumlog.partitions.partition import Partition
from tests.mirror.operating import (
    TIMEOUT_S,
    create,
    data,
    in_transaction,
    on_virtual_time,
    producer_of,
    run,
    values,
    wait_for,
    write,
)
from tests.support.waiting import wait_until

ORDERS = TopicPartition("orders", 0)


def put(cluster, topic, **records):
    producer = producer_of(cluster)
    for key, value in records.items():
        producer.produce(topic, value, key)
        assert producer.flush(TIMEOUT_S) == 0


def miss_a_tombstone(old, new):
    def is_forgotten():
        put(old, "users", busy="1")
        run(old, "topics", "compact", "users", "--wait")
        return b"erased" not in [one.key for one in old.records("users")]

    put(old, old.create_topic("users", configs={"cleanup.policy": "compact", "delete.retention.ms": "1"}), erased="1", kept="1")
    create(new, "move", old, "--topic", "users")
    wait_for(new, "move", high_watermark=2)
    run(new, "mirror", "pause", "move")
    put(old, "users", erased=None)
    wait_until(is_forgotten, "the compaction", timeout_s=TIMEOUT_S)
    run(new, "mirror", "resume", "move")


@pytest.mark.slow
def test_a_copy_that_has_missed_a_tombstone_stops_by_itself(old, new):
    miss_a_tombstone(old, new)
    wait_for(new, "move", state="stopped")
    assert "only this cluster has the record at offset 0" in run(new, "mirror", "describe", "move").output

    old.client.groups.commit("billing", {TopicPartition("users", 0): 1, ORDERS: 1})
    run(new, "mirror", "alter", "move", "--add-topic", "orders", "--groups", ".*")
    wait_until(lambda: "orders" in new.topics(), "the topic", timeout_s=TIMEOUT_S)
    assert "users-0 is none here, and 1 at the source" in run(new, "mirror", "promote", "move", "--topic", "orders").output


@pytest.mark.slow
def test_a_difference_that_the_copy_has_not_noticed_prevents_the_promotion(old, new):
    with patch.object(PartitionMirror, "_check_absence"):
        miss_a_tombstone(old, new)
        for words in (("promote",), ("promote", "--dry-run"), ("verify",)):
            assert "users-0: only this cluster has the record at offset 0" in run(new, "mirror", *words, "move", status=1).output
    run(new, "mirror", "promote", "move", "--no-verify")


@pytest.mark.extended
@pytest.mark.slow
def test_a_truncation_is_noticed_although_compaction_has_removed_the_last_copied_batch(start, new):
    old = start(nodes=3)
    old.create_topic(
        "stock", configs={"min.insync.replicas": "1", "cleanup.policy": "compact", "unclean.leader.election.enable": "true"}
    )
    old.move("stock", 0, to=[1, 2])
    old.stop(2)
    put(old, "stock", lost="1", also="1")
    create(new, "move", old, "--topic", "stock")
    wait_for(new, "move", high_watermark=2)
    run(new, "mirror", "pause", "move")
    old.kill(1)
    old.start(2)
    for records in ({"later": "1", "busy": "1"}, {"busy": "2"}, {"last": "1"}):
        put(old, "stock", **records)
    run(old, "topics", "compact", "stock")
    wait_until(lambda: 1 not in dict(values(old, "stock")), "the compaction", timeout_s=TIMEOUT_S)
    new.restart(1)
    run(new, "mirror", "resume", "move")
    wait_for(new, "move", state="stopped")
    assert "truncated at offset 0" in run(new, "mirror", "describe", "move").output


@pytest.mark.slow
def test_after_a_failover_no_group_is_ahead_of_its_outputs_and_a_torn_transaction_is_named(old, new):
    old.create_topic("invoices")
    old.client.groups.commit("billing", {ORDERS: 1})
    create(new, "standby", old, "--topics", ".*", "--groups", ".*")
    run(new, "mirror", "verify", "standby")

    def take(copy, records, original=PartitionMirror.append_fetched, **marks):
        return original(copy, b"" if copy._partition.tp.topic == "invoices" else records, **marks)

    with patch.object(PartitionMirror, "append_fetched", take):
        in_transaction(old, "orders", "invoices").commit_transaction(TIMEOUT_S)
        old.client.groups.commit("billing", {ORDERS: 2})
        wait_until(lambda: len(values(new, "orders")) == 4, "the commit", timeout_s=TIMEOUT_S)
        assert "wait for records" in run(new, "mirror", "verify", "standby", "--stalled", 3, status=1).output
        assert ": committed at orders-0:4" in run(new, "mirror", "failover", "standby", "--rehearsal").output
    assert (values(new, "invoices"), new.client.groups.offsets("billing")) == ([], {ORDERS: 1})


def test_a_failover_names_a_timer_whose_marker_the_source_had_deleted(old, new):
    old.create_topic("later", configs={"quorumlog.delay.enable": "true"})
    producer = in_transaction(old, "orders")
    producer.produce("later", "remind", headers={"deliver-after-ms": "3600000"})
    producer.commit_transaction(TIMEOUT_S)
    later = TopicPartition("later", 0)
    wait_until(lambda: old.client.topics.watermarks([later], committed=True)[later].end > 2, "the marker", timeout_s=TIMEOUT_S)
    old.client.topics.delete_records({later: 3})

    def take(copy, records, original=PartitionMirror.append_fetched, **marks):
        return original(copy, b"" if copy._partition.tp == ORDERS else records, **marks)

    with patch.object(PartitionMirror, "append_fetched", take):
        create(new, "standby", old, "--topics", ".*")
        wait_for(new, "standby", state="copying")
        assert "the last transactions before later-0" in run(new, "mirror", "failover", "standby", "--rehearsal").output


def erase_in_a_transaction(old):
    """Delete a key of `users` in a transaction that also writes to `orders`, and then compact `users`.

    Compaction removes the value, the tombstone and the transaction's marker.
    """

    def is_forgotten():
        put(old, "users", busy="1")
        run(old, "topics", "compact", "users", "--wait")
        return b"erased" not in [one.key for one in old.records("users")]

    put(old, "users", erased="1")
    producer = in_transaction(old, "orders")
    producer.produce("users", None, "erased")
    producer.commit_transaction(TIMEOUT_S)
    in_transaction(old, "users").abort_transaction(TIMEOUT_S)  # compaction keeps the last marker of a producer
    for _ in range(4):
        wait_until(is_forgotten, "the compaction", timeout_s=TIMEOUT_S)


@pytest.mark.extended
@pytest.mark.slow
def test_a_failover_doubts_what_compaction_had_removed_until_all_partitions_catch_up(old, new):
    for topic in ("users", "whole"):
        put(old, old.create_topic(topic, configs={"cleanup.policy": "compact", "delete.retention.ms": "1"}), kept="1")
    erase_in_a_transaction(old)

    def take(copy, records, original=PartitionMirror.append_fetched, **marks):
        return original(copy, b"" if copy._partition.tp == ORDERS else records, **marks)

    def doubts():
        report = preview_failover(new.client, "standby", fences=False)
        return {(one.producer_id, one.topic) for one in report.doubtful_transactions}

    with patch.object(PartitionMirror, "append_fetched", take):
        create(new, "standby", old, "--topics", ".*")
        wait_for(new, "standby", state="copying")
        wait_until(lambda: values(new, "users") == values(old, "users"), "the copy", timeout_s=TIMEOUT_S)
        assert doubts() == {(-1, "users")}
        with patch.object(Partition, "known_producers", lambda _: []):  # as if the last marker had expired too
            new.restart(1)
            wait_for(new, "standby", state="copying")
            assert (-1, "users") in doubts()
    wait_until(lambda: not doubts(), "the end of the doubt", timeout_s=TIMEOUT_S)


@pytest.mark.extended
def test_a_failback_is_refused_while_a_transaction_is_open(old, new):
    producer = in_transaction(old, "orders")
    create(new, "standby", old, "--topic", "orders")
    wait_for(new, "standby", open_transactions=1)
    (part,) = data(new, "mirror", "failover", "standby", "--rehearsal")["doubtful_transactions"]
    assert (part["offset"], part["is_open"]) == (3, True)
    write(new, "orders", "d")
    assert "open transactions" in create(old, "back", new, "--topic", "orders", status=1).output
    producer.commit_transaction(TIMEOUT_S)
    assert values(old, "orders")[-1] == (3, "sold")


@pytest.mark.extended
def test_a_failback_compares_again_if_retention_deletes_records_meanwhile(old, new):
    create(new, "move", old, "--topic", "orders")
    run(new, "mirror", "promote", "move")

    def find_divergence(*arguments, original=plan.find_divergence):
        new.client.topics.delete_records({ORDERS: 1})
        return original(*arguments)

    with patch.object(plan, "find_divergence", find_divergence):
        assert "0 to 0 (deleted in the source)" in create(old, "back", new, "--topic", "orders", "--dry-run").output


@on_virtual_time
def test_a_copy_that_advances_during_a_preview_has_not_diverged(old, new):
    create(new, "shop", old, "--topic", "orders")
    topic = old.client.topics.describe("orders")
    watermarks = plan.examine(old.client, [topic])
    write(old, "orders", "d")
    wait_for(new, "shop", high_watermark=4)
    planned = plan.plan_topic(new.client, old.client, topic, new.client.topics.describe("orders"), watermarks, SILENT)
    assert (planned.action, planned.losses) == ("continue", [])
