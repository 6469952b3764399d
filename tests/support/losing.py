"""Helpers that make a topic lose or replace records, for tests of programs that store their own offsets."""

from quorumlog.admin import Admin, TopicPartition
from quorumlog.testing import Cluster, MemoryObjects
from tests.mirror.operating import TIMEOUT_S, create, producer_of, run
from tests.support.waiting import wait_until
from tests.tiering.shop import QUICK, is_backed_up, wait_uploaded


def send(cluster, topic, *values):
    """Produce the values to partition 0, with each value also used as the record's key."""
    producer = producer_of(cluster, **{"enable.idempotence": True})
    for value in values:
        producer.produce(topic, value, value, 0)
    assert producer.flush(TIMEOUT_S) == 0


def transact(cluster, topic, *values, commit=True):
    """Produce the values in one transaction, commit or abort it, and wait until its marker is in the log."""
    end = end_of(cluster, topic) + len(values) + 1
    producer = producer_of(cluster, **{"transactional.id": topic})
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    for value in values:
        producer.produce(topic, value, value, 0)
    assert producer.flush(TIMEOUT_S) == 0
    (producer.commit_transaction if commit else producer.abort_transaction)(TIMEOUT_S)
    wait_until(lambda: end_of(cluster, topic) == end, "the marker", timeout_s=TIMEOUT_S)


def end_of(cluster, topic):
    with Admin(cluster.bootstrap_servers, timeout_s=TIMEOUT_S) as admin:
        return admin.topics.watermarks([TopicPartition(topic, 0)], committed=True)[topic, 0].end


def mirror(new, old, *topics):
    """Mirror the topics from `old` to `new`, and wait until all records are copied.

    The mirror is named after the first topic.
    """
    create(new, topics[0], old, *(word for topic in topics for word in ("--topic", topic)))
    with Admin(new.bootstrap_servers) as admin:
        wait_until(
            lambda: all(admin.topics.find(name) and end_of(new, name) == end_of(old, name) for name in topics),
            "the copy",
            timeout_s=TIMEOUT_S,
        )


def promote(new, old, *topics):
    mirror(new, old, *topics)
    run(new, "mirror", "promote", topics[0], "--allow-loss")  # the programs do not need the offsets of their groups


def fail_over(new, old, topic):
    """Mirror the topic from `old` to `new`, and fail over. Records written to `old` afterwards are not copied."""
    mirror(new, old, topic)
    run(new, "mirror", "failover", topic, "--rehearsal")


def restored(cluster, store, *topics):
    """Wait until the tiered topics are backed up, and return an unstarted cluster that restores from that backup."""
    with Admin(cluster.bootstrap_servers) as admin:
        for topic in topics:
            wait_uploaded(admin, topic)

        def is_saved():
            metadata = b"".join(data for key, data in dict(store.objects).items() if "metadata/" in key)
            has_groups = not admin.topics.find("__consumer_offsets") or is_backed_up(admin, store, "__consumer_offsets")
            return has_groups and all(topic.encode() in metadata for topic in topics)

        wait_until(is_saved, "the backup", timeout_s=TIMEOUT_S)
    bucket = MemoryObjects()
    bucket.objects = dict(store.objects)
    return Cluster(1, settings=QUICK, object_store=MemoryObjects(), restore_from=bucket)


class LossyTopic:
    """A topic with two replicas in a cluster of three nodes. `lose` removes what was written since `stop_follower`."""

    def __init__(self, cluster, name):
        self.cluster, self.name = cluster, name
        configs = {"min.insync.replicas": 1, "unclean.leader.election.enable": True}
        with Admin(cluster.bootstrap_servers, timeout_s=TIMEOUT_S) as admin:
            (partition,) = admin.topics.create(name, partitions=1, replication_factor=2, configs=configs).partitions
        self.leader = partition.leader
        (self.follower,) = set(partition.replicas) - {self.leader}

    def stop_follower(self):
        self.cluster.stop(self.follower)

    def lose(self):
        self.cluster.kill(self.leader)
        self.cluster.start(self.follower, wait=False)
        with Admin(self.cluster.bootstrap_servers, timeout_s=TIMEOUT_S, needs_quorum=False) as admin:
            wait_until(
                lambda: admin.topics.describe(self.name).partitions[0].leader == self.follower,
                "the election",
                timeout_s=TIMEOUT_S,
            )
        self.cluster.start(self.leader)
