"""Lists the partitions whose state each process serves, so that an application can route its interactive queries."""

from collections.abc import Iterable
from zlib import crc32

from ...results import Body
from .group import StreamsGroup
from .records import Endpoint
from .tasks import Task, Tasks, by_subtopology


def endpoints_of(group: StreamsGroup) -> tuple[int, list[Body]]:
    """Return the epoch of the group's list of endpoints, and the list. A member gets the list if it has another epoch.

    The epoch is a checksum of the list. A counter would begin again at a new coordinator, and could repeat a member's number.
    """
    if group.derived.endpoints is None:
        by_endpoint: dict[Endpoint, list[Tasks]] = {}  # a client keeps only one entry for all threads of a process
        for member in group.members.values():
            if member.profile.endpoint is not None:
                by_endpoint.setdefault(member.profile.endpoint, []).append(member.current.assigned)
        entries: list[Body] = [
            {
                "user_endpoint": {"host": host, "port": port},
                "active_partitions": _partitions(group, {task for tasks in of_threads for task in tasks.active}),
                "standby_partitions": _partitions(group, {task for tasks in of_threads for task in tasks.standby}),
            }
            for (host, port), of_threads in sorted(by_endpoint.items())
        ]
        group.derived.endpoints = (max(1, crc32(repr(entries).encode()) >> 1) if entries else 0, entries)
    return group.derived.endpoints


def _partitions(group: StreamsGroup, tasks: Iterable[Task]) -> list[Body]:
    """Return the input partitions of tasks, by topic. An input can have fewer partitions than its subtopology has tasks."""
    counts = group.derived.partitioning.partition_counts
    return [
        {"topic": topic, "partitions": [partition for partition in partitions if partition < counts[topic]]}
        for name, partitions in by_subtopology(tasks)
        for topic in group.inputs.get(name, ())
        if partitions[0] < counts.get(topic, 0)
    ]
