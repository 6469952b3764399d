# DescribeLogDirs, v1 to v5
# v2: flexible    v3: error of the whole request    v4: size of the volume    v5: whether new replicas are kept out
"""Returns the disk space of the replicas on this node, which has only one directory."""

from collections.abc import Iterable

from quorumlog.partitions.partition import Partition
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode

from ..kafka.api import Api, Call
from ..kafka.permissions import DESCRIBE_CLUSTER
from ..kafka.services import RecordServices


def handle_describe_log_dirs(services: RecordServices, call: Call[requests.DescribeLogDirs]) -> responses.DescribeLogDirs:
    services.space.check()
    directory: responses.DescribeLogDirsResult = {
        "error_code": ErrorCode.none,
        "log_dir": services.config.data_dir,
        "topics": _topics(_requested_replicas(services, call.message.topics)),
        "total_bytes": services.space.total,
        "usable_bytes": services.space.usable,
    }
    return {"results": [directory]}


def _requested_replicas(services: RecordServices, topics: Iterable[requests.DescribeLogDirsTopic] | None) -> list[Partition]:
    """Return the requested partitions that have a replica on this node, sorted. If `topics` is None, return all of them."""
    local = sorted(services.replicas.partitions.items())
    if topics is None:
        return [partition for _, partition in local]
    named = {(topic.topic, number) for topic in topics for number in topic.partitions}
    return [partition for tp, partition in local if tp in named]


def _topics(partitions: Iterable[Partition]) -> list[responses.DescribeLogDirsResultTopic]:
    """Return the size and the offset lag of each replica, grouped by topic."""
    by_topic: dict[str, list[responses.DescribeLogDirsResultTopicPartition]] = {}
    for partition in partitions:
        by_topic.setdefault(partition.tp.topic, []).append(
            {
                "partition_index": partition.tp.partition,
                "partition_size": partition.size,
                "offset_lag": max(0, partition.high_watermark - partition.log_end_offset),
                "is_future_key": False,
            }
        )
    return [{"name": name, "partitions": described} for name, described in by_topic.items()]


API = Api(key=ApiKey.DESCRIBE_LOG_DIRS, versions=range(1, 6), handle=handle_describe_log_dirs, permissions=(DESCRIBE_CLUSTER,))
