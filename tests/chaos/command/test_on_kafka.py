"""Tests that `quorumlog chaos` reports the records that Apache Kafka loses with acks=1 and an unclean election."""

import signal

import pytest

from quorumlog.admin import Admin
from quorumlog.wire.ids import TopicPartition
from tests.clients.kafka_peer import KafkaCluster
from tests.support.waiting import wait_until
from tests.upgrade.released import WORKING_TREE

from .running import ChaosProcess

pytestmark = [pytest.mark.nightly, pytest.mark.process, pytest.mark.needs("java"), pytest.mark.timeout(900)]

UNSAFE = ("--acks=1", "--set=unclean.leader.election.enable=true", "--set=min.insync.replicas=1")


def test_an_unclean_election_loses_records(tmp_path):
    """`quorumlog chaos` reports lost records after an unclean election in Apache Kafka.

    A partition has two replicas. Node 1 accepts records alone and dies; node 2 returns without them, and is elected.
    """
    with (
        KafkaCluster(3, {"unclean.leader.election.interval.ms": "1000"}) as kafka,
        Admin(kafka.bootstrap_servers, timeout_s=120) as admin,
        ChaosProcess(tmp_path, "-b", kafka.bootstrap_servers, *UNSAFE, "--duration=15m", "--recovery-timeout=90s") as command,
    ):
        command.wait_for("the load is running")
        [topic] = [name for name in admin.topics.all() if name.endswith("-records")]
        place = TopicPartition(topic, 0)

        def partition():
            return admin.topics.describe(topic).partitions[0]

        def end():
            return admin.topics.offsets([place], -1)[place]

        WORKING_TREE.run("topics", "reassign", f"{topic}:0", "--to=1,2", "--yes", "-b", kafka.bootstrap_servers)
        wait_until(lambda: set(partition().replicas) == {1, 2}, timeout_s=180)
        kafka.stop(2)
        wait_until(lambda: tuple(partition().in_sync) == (1,), timeout_s=180)
        shared = end()
        wait_until(lambda: end() > shared + 100, timeout_s=180)
        kafka.kill(1)
        kafka.start(2)
        wait_until(lambda: partition().leader == 2, timeout_s=180)
        kafka.start(1)
        command.signal(signal.SIGINT)
        status, result = command.result()
    print(result)
    assert (status, result["result"]) == (1, "violated") and result["records"]["lost"] >= 50
