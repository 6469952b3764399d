"""Tests of the start offset of a reader that has no end offset."""

from confluent_kafka import Producer

from quorumlog.admin import Admin
from quorumlog.admin.records.positions import Exactly, Shift, open_spans
from quorumlog.testing import Cluster


def test_an_open_transaction_does_not_move_an_offset_to_earlier_records():
    with Cluster() as cluster, Admin(cluster.bootstrap_servers) as admin:
        (place,) = admin.topics.create("orders", partitions=1).places()
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": "open"})
        producer.init_transactions(30)
        producer.begin_transaction()
        for _ in range(5):
            producer.produce("orders", b"x")
        assert producer.flush(30) == 0
        assert [open_spans(admin, [place], start)[place].start for start in (Exactly(3), Shift(-1))] == [3, 0]
