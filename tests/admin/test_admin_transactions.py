"""Tests of listing, describing, aborting and fencing transactions through `Admin`."""

import pytest
from confluent_kafka import KafkaException, Producer

from quorumlog.admin import Admin, NotFound, TopicPartition
from quorumlog.testing import Cluster

FIRST, SECOND = TopicPartition("orders", 0), TopicPartition("orders", 1)


def test_an_open_transaction_is_found_aborted_and_fenced():
    with Cluster() as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.topics.create("orders", partitions=2)
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": "billing", "log_level": 0})
        producer.init_transactions(30)
        assert admin.transactions.describe("billing").began_ms == -1
        producer.begin_transaction()
        for place in (FIRST, SECOND):
            producer.produce("orders", b"x", partition=place.partition)
        assert producer.flush(30) == 0

        (listed,) = admin.transactions.all(states=["Ongoing"])
        assert admin.transactions.all(longer_ms=3_600_000) == []
        described = admin.transactions.describe("billing")
        assert (described.partitions, described.coordinator) == ((FIRST, SECOND), listed.coordinator)
        assert admin.transactions.hanging([FIRST, SECOND], 0) == []
        with pytest.raises(NotFound, match="there is no transactional id 'other'"):
            admin.transactions.describe("other")
        with pytest.raises(NotFound, match="no transaction that begins at offset 5"):
            admin.transactions.abort(FIRST, 5)

        assert admin.transactions.abort(FIRST, 0).producer_id == listed.producer_id
        assert [one.place for one in admin.transactions.open_on([FIRST, SECOND])] == [SECOND]
        admin.transactions.fence("billing")
        assert admin.transactions.open_on([FIRST, SECOND]) == []
        with pytest.raises(KafkaException, match=r"(?i)fenced"):
            producer.commit_transaction(30)
