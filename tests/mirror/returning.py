"""Steps and observations that the tests of `quorumlog copy --since-promotion` share."""

from quorumlog.admin import TopicPartition
from tests.mirror.operating import create, read, run

ORDERS = TopicPartition("orders", 0)


def promote(new, old):
    create(new, "moving", old, "--topics", ".*", "--groups", ".*")
    run(new, "mirror", "promote", "moving", "--yes")


def back(new, old, *words, status=0):
    return run(new, "copy", "--since-promotion", "--to-bootstrap-server", old.bootstrap_servers, *words, status=status).output


def contents(cluster, topic, isolation="read_committed"):
    return [(partition, *rest) for partition, _, *rest in read(cluster, topic, isolation)]


def unread(cluster, group, partition=ORDERS):
    position = cluster.client.groups.offsets(group)[partition]
    return [value for _, offset, _, value, *_ in read(cluster, partition.topic) if offset >= position]
