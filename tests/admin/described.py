"""Clusters as `admin` describes them, made up for the tests of the diagnosis."""

from uuid import UUID

from quorumlog.admin.metadata import Broker, Metadata, Partition, Topic

ALL = [Broker(1, "a:1"), Broker(2, "b:1"), Broker(3, "c:1")]
FENCED = Broker(3, "c:1", is_fenced=True)


def topic(name, *in_sync):
    """On nodes 1 to 3, with a partition for each ISR. The first node of the set leads."""
    partitions = (Partition(number, next(iter(nodes), None), 0, (1, 2, 3), tuple(nodes)) for number, nodes in enumerate(in_sync))
    return Topic(name, UUID(int=1), tuple(partitions))


def metadata(**in_sync):
    """Topics of one partition."""
    return Metadata("c", {}, {name: topic(name, nodes) for name, nodes in in_sync.items()}, {})
