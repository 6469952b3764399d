"""Helpers that read and compare the replicas' segment files in the nodes' data directories."""

import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from quorumlog.admin import Admin
from quorumlog.testing import LocalCluster
from quorumlog.wire.batches import BatchHeader, read_header
from quorumlog.wire.ids import TopicPartition
from tests.support.waiting import wait_until


def segment_files(data_dir: Path, topic: str, partition: int) -> list[Path]:
    """Return a replica's segment files in offset order, or an empty list if the node has no such replica."""
    return _map_segments(data_dir, topic, partition, lambda path: path)


def segment_sizes(data_dir: Path, topic: str, partition: int) -> list[int]:
    return _map_segments(data_dir, topic, partition, lambda path: path.stat().st_size)


def log_bytes(data_dir: Path, topic: str, partition: int) -> bytes:
    """Return a replica's segment files concatenated, since segment boundaries may differ between replicas."""
    return b"".join(_map_segments(data_dir, topic, partition, Path.read_bytes))


def _map_segments[T](data_dir: Path, topic: str, partition: int, read: Callable[[Path], T]) -> list[T]:
    """Apply `read` to each segment file of a replica, and start again if the node deletes a file meanwhile."""
    while True:
        try:
            return [read(path) for path in sorted(data_dir.glob(f"logs/{topic}-{partition}-*/*.log"))]
        except FileNotFoundError:
            continue


def batches(log: bytes) -> Iterator[tuple[BatchHeader, bytes]]:
    position = 0
    while position < len(log):
        header = read_header(log, position)
        yield header, log[position : position + header.size]
        position += header.size


def wait_equal(
    cluster: LocalCluster, topic: str, partitions: Iterable[int], node_ids: Iterable[int] | None = None, timeout_s: float = 60.0
) -> dict[int, bytes]:
    """Wait until the segments on the given nodes (default: all) are identical and complete, and return each partition's bytes.

    The newest batches are only in the journal for some seconds. No client may produce meanwhile. Replicas that retention has left
    with different starts never become identical.
    """
    wanted = {node.node_id for node in cluster.nodes} if node_ids is None else set(node_ids)
    directories = [node.data_dir for node in cluster.nodes if node.node_id in wanted]
    deadline = time.monotonic() + timeout_s
    with Admin(cluster.bootstrap_servers, timeout_s=timeout_s) as admin:
        watermarks = admin.topics.watermarks(TopicPartition(topic, partition) for partition in partitions)
    return {tp.partition: _wait_equal(directories, tp, marks.end, deadline) for tp, marks in watermarks.items()}


def _wait_equal(directories: list[Path], tp: TopicPartition, end_offset: int, deadline: float) -> bytes:
    def equal_logs() -> list[bytes]:
        logs = [log_bytes(directory, *tp) for directory in directories]
        assert all(log == logs[0] for log in logs), f"they have {[len(log) for log in logs]} bytes"
        written_end = max((header.next_offset for header, _ in batches(logs[0])), default=0)
        assert written_end >= end_offset, f"they end at offset {written_end}, and not at {end_offset}"
        return logs

    what = f"the replicas of {tp} are equal"
    return wait_until(equal_logs, what, timeout_s=deadline - time.monotonic(), retry_on=AssertionError)[0]
