"""Tests of `partitions give-up` for batches that no replica has: consumers can read all remaining records."""

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from quorumlog.testing import LocalCluster
from quorumlog.wire.batches import CONTROL
from tests.cli.share_group import run
from tests.cluster.raw import bugs_in
from tests.cluster.segments import batches, segment_files
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]


def destroy_abort_marker_and_batch_before(data_dir):
    (path,) = segment_files(data_dir, "orders", 0)
    stored = list(batches(path.read_bytes()))
    index = [number for number, (header, _) in enumerate(stored) if header.attributes & CONTROL][1]
    with path.open("r+b") as file:
        file.seek(sum(header.size for header, _ in stored[: index - 1]))
        file.write(bytes(stored[index - 1][0].size + stored[index][0].size))


def test_giving_up_a_range_with_an_abort_marker():
    with LocalCluster(nodes=1) as cluster:
        cluster.create_topic("orders", partitions=1)
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": "shop"})
        producer.init_transactions(60)
        for values in (["first"], ["aborted", "aborted and lost"], ["last"]):
            producer.begin_transaction()
            for value in values:
                producer.produce("orders", value)
                producer.flush(30)
            (producer.abort_transaction if len(values) > 1 else producer.commit_transaction)(30)
        wait_until(lambda: len(list(batches(segment_files(cluster.nodes[0].data_dir, "orders", 0)[0].read_bytes()))) == 7)
        assert "no replica of orders reports" in run(cluster, "partitions", "give-up", "orders")
        destroy_abort_marker_and_batch_before(cluster.nodes[0].data_dir)

        assert "no other replica" in run(cluster, "partitions", "verify", "orders", "--wait", status=1)
        health = " ".join(run(cluster, "cluster", "health", status=1).split())
        assert "offsets 3 to 4 of orders-0 on node 1 are corrupt" in health
        assert "would give up 2 offsets of orders" in run(cluster, "partitions", "give-up", "orders", "--dry-run")
        assert "--yes accepts" in run(cluster, "partitions", "give-up", "orders", status=1)
        result = run(cluster, "partitions", "give-up", "orders:0", "--yes", "--output", "json")
        assert [(found["start_offset"], found["end_offset"]) for found in result["ranges"]] == [(3, 5)]

        run(cluster, "cluster", "health", "--wait", "10")
        consumer = Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "reader", "enable.auto.commit": False})
        consumer.assign([TopicPartition("orders", 0, 0)])
        records = consumer.consume(2, timeout=30)
        consumer.close()
        assert [(record.offset(), record.value()) for record in records] == [(0, b"first"), (5, b"last")]
        assert not bugs_in(cluster)
