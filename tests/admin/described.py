"""Builders of made-up brokers, topics and metadata for the tests of the cluster diagnosis."""

from uuid import UUID

from quorumlog.admin.metadata import Broker, Metadata, Partition, Topic

ALL = [Broker(1, "a:1"), Broker(2, "b:1"), Broker(3, "c:1")]
FENCED = Broker(3, "c:1", is_fenced=True)


def topic(name, *in_sync):
    """Return a topic on nodes 1 to 3 with one partition for each given ISR, led by the ISR's first node."""
    partitions = (Partition(number, next(iter(nodes), None), 0, (1, 2, 3), tuple(nodes)) for number, nodes in enumerate(in_sync))
    return Topic(name, UUID(int=1), tuple(partitions))


def metadata(**in_sync):
    """Return metadata with a single-partition topic for each keyword, whose value is the topic's ISR."""
    return Metadata("c", {}, {name: topic(name, nodes) for name, nodes in in_sync.items()}, {})
