"""Tests that a mirror stamps copied offsets with the cluster's agreed time, so a slow clock cannot expire them."""

import time
from unittest.mock import patch

import pytest
from confluent_kafka import Consumer, TopicPartition

from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.node.clocks.agreed_clock import AgreedClock
from tests.mirror.operating import TIMEOUT_S, create, producer_of
from tests.support.waiting import wait_until

HOUR_MS = 3_600_000
COPIES = 10  # after the first ones, the offsets of a transactional group arrive with the cuts


def commit(cluster, *, in_transaction):
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "billing"})
    offsets = [TopicPartition("orders", 0, 2)]
    if in_transaction:
        producer = producer_of(cluster, **{"transactional.id": "billing"})
        producer.init_transactions(TIMEOUT_S)
        producer.begin_transaction()
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), TIMEOUT_S)
        producer.commit_transaction(TIMEOUT_S)
    else:
        consumer.commit(offsets=offsets, asynchronous=False)
    consumer.close()


@pytest.mark.sampled(every=2)
@pytest.mark.slow
@pytest.mark.parametrize("in_transaction", [False, True])
def test_copied_offsets_have_the_agreed_time(old, new, in_transaction):
    commit(old, in_transaction=in_transaction)
    agreed_ms = round(1000 * time.time()) + HOUR_MS
    with (
        patch.object(AgreedClock, "stamp_ms", return_value=agreed_ms),
        patch.object(GroupShard, "copy_offsets", autospec=True, side_effect=GroupShard.copy_offsets) as copy_offsets,
    ):
        create(new, "standby", old, "--topic", "orders", "--groups", ".*")
        wait_until(lambda: len(copy_offsets.call_args_list) >= COPIES, "the copies of the offsets", timeout_s=TIMEOUT_S)
    assert {call.args[-1] for call in copy_offsets.call_args_list} == {agreed_ms}
