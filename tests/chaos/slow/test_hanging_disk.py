"""Tests that clients find the new leader if the old one's fsyncs hang, so that it cannot learn of its replacement."""

import pytest
from confluent_kafka import Producer

from quorumlog.admin import Admin
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.testing import LocalCluster
from tests.chaos.slow.delays import Delays

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.needs("cc")]

NEVER_MS = 900_000


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("is_controller", [False, True])
def test_clients_leave_a_leader_whose_disk_hangs(tmp_path, is_controller):
    delays = Delays(tmp_path / "delays")
    with LocalCluster(3, node_command=delays.node_command) as cluster:
        topic = cluster.create_topic("orders", partitions=1)
        sick = cluster.controller() if is_controller else cluster.controller() % 3 + 1
        cluster.move(topic, 0, to=sick)
        sick_first = ",".join(node.kafka for node in sorted(cluster.nodes, key=lambda node: node.node_id != sick))
        patient = {"request.timeout.ms": NEVER_MS, "message.timeout.ms": NEVER_MS, "socket.timeout.ms": 300_000}
        producer = Producer({"bootstrap.servers": sick_first, "enable.idempotence": True, **patient})
        producer.produce(topic, b"order 1")
        assert producer.flush(30) == 0

        delays.set(cluster.pid(sick), sync_s=3600)
        try:
            producer.produce(topic, b"order 2")
            assert producer.flush(45) == 0
            with Admin(sick_first) as admin:
                assert [list(nodes) for nodes in check_health(admin).under_replicated.values()] == [[sick]]
        finally:
            cluster.kill(sick)
        assert [record.value for record in cluster.records(topic)] == [b"order 1", b"order 2"]
