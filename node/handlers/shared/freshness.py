"""Checks that keep a node with stale metadata from giving wrong responses.

A deposed leader learns of its successor late, or not at all during a network partition. Its records below the high watermark are
committed and can still be read. But without a recent confirmation from the controller, it cannot know whether a new record will
survive, or whether a consumer's position beyond its log is really out of range.
"""

from collections.abc import Iterable

from quorumlog.partitions.partition import Partition
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import LeaderEpoch, Offset, TopicPartition

from ...kafka.api import BadRequest
from ...kafka.services import Basics
from ...links.isolation import CUT_OFF

OUTDATED = "this node cannot keep up with the metadata: check its disk, and its link to the controller"


def check_not_outdated(services: Basics, topics: Iterable[str] = ()) -> None:
    """Raise BadRequest if this node's metadata is outdated, or if another node may know newer leaders of these topics.

    That closes the connection, so the client tries another node.
    """
    if services.session.is_outdated:
        raise BadRequest(OUTDATED)
    if services.session.is_lost and any(map(services.isolation.withholds, topics)):
        raise BadRequest(CUT_OFF)


def check_fresh(services: Basics) -> None:
    """Raise NOT_LEADER_OR_FOLLOWER if this node has lost contact with the controller, which may have elected other leaders."""
    if not services.session.is_fresh:
        raise ClusterError(ErrorCode.not_leader_or_follower, f"node {services.config.node_id} has lost touch with the controller")


def check_not_replaced(services: Basics, tp: TopicPartition) -> None:
    """Raise NOT_LEADER_OR_FOLLOWER if this node is sending its clients away, and a silent node may lead the partition now.

    A batch could not be committed here, and would wait for its timeout. Java's producer reconnects before it has new metadata,
    and sends nothing to the new leader while such a batch is in flight.
    """
    if services.isolation.refuses_batches(tp):
        raise ClusterError(ErrorCode.not_leader_or_follower, CUT_OFF)


def check_not_behind(services: Basics, partition: Partition, *, offset: Offset, epoch: LeaderEpoch) -> None:
    """Raise NOT_LEADER_OR_FOLLOWER if a consumer is ahead of this replica, and the node has lost contact with the controller.

    Such a consumer may have read from a newer leader. `offset` is its position, and `epoch` the leader epoch of the last record
    that it read. If the response said that these are beyond the log, the consumer would restart at the first record. Java clients
    and librdkafka do not go back to an old leader; kafka-python 3.0 does, because it accepts metadata with an older leader epoch.
    """
    if offset > partition.log_end_offset or epoch > partition.leader_epoch:
        check_fresh(services)
