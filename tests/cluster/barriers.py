"""Helpers that wait until all nodes have the latest metadata, or until transaction markers are written."""

from contextlib import ExitStack

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.topics import LATEST
from tests.cluster.raw import RawConnection
from tests.support.waiting import wait_until


def wait_for_metadata(servers: str, *, is_kafka: bool = False) -> None:
    """Wait until all nodes have applied the changes that were acknowledged. Raises ConnectionRefusedError if a node is down.

    A node of quorumlog applies a change before it responds. A broker of Kafka does not, so the position is that of its quorum.
    """
    with ExitStack() as stack:
        nodes = [stack.enter_context(RawConnection(address)) for address in servers.split(",")]
        position = (
            wait_until(lambda: _committed_metadata_offset(nodes[0])) if is_kafka else max(map(_applied_metadata_offset, nodes))
        )
        wait_until(lambda: min(map(_applied_metadata_offset, nodes)) >= position)


def _applied_metadata_offset(node: RawConnection) -> int:
    """Return the node's position in the metadata log, which ApiVersions reports as the epoch of the features."""
    return int(node.ask("api_versions", 3, client_software_name="test", client_software_version="1").finalized_features_epoch)


def _committed_metadata_offset(node: RawConnection) -> int | None:
    """Return the last committed offset of Kafka's metadata log, or None during an election."""
    topics = [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]
    response = node.ask("describe_quorum", 0, topics=topics)
    ends = [
        int(partition.high_watermark) for topic in response.topics for partition in topic.partitions if not partition.error_code
    ]
    return next((end - 1 for end in ends if end > 0), None)


def wait_for_markers(servers: str, topic: str, partitions: int) -> None:
    """Wait until no transaction is open in the topic. As in Kafka, a commit is answered before its markers are written."""
    places = [TopicPartition(topic, number) for number in range(partitions)]
    with Admin(servers) as admin:
        wait_until(lambda: admin.topics.offsets(places, LATEST, committed=True) == admin.topics.offsets(places, LATEST))
