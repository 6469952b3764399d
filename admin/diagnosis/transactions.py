"""Finds the open transactions that block readers of committed records, and the groups that read those partitions."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, partly
from quorumlog.admin.topics import LATEST
from quorumlog.admin.transactions import Producer
from quorumlog.wire.ids import TopicPartition


@dataclass(frozen=True, slots=True)
class Barrier:
    """An open transaction on one partition, which blocks readers of committed records.

    `transactional_id` is None if no coordinator lists the partition in a transaction, or if the user may not describe the id.
    """

    producer: Producer
    transactional_id: str | None
    end_offset: int | None


def barriers(admin: Admin) -> tuple[list[Barrier], dict[TopicPartition, AdminError]]:
    """Return the open transactions of all partitions, and an error for each partition that could not be examined.

    Raises AdminError.
    """
    topics = admin.topics.all().values()
    led = {partition for topic in topics for partition in topic.leaders()}
    by_partition, errors = partly(lambda: admin.transactions.producers_by_place(led))
    errors |= {
        partition: AdminError(f"{partition} has no leader")
        for topic in topics
        for partition in topic.places()
        if partition not in led
    }
    opened = [producer for producers in by_partition.values() for producer in producers if producer.start_offset is not None]
    if not opened:
        return [], errors
    owners = admin.transactions.owners(opened)
    ends, _ = partly(lambda: admin.topics.offsets({producer.place for producer in opened}, LATEST))
    return [Barrier(producer, owners.get(producer), ends.get(producer.place)) for producer in opened], errors


def readers_of(admin: Admin, places: Iterable[TopicPartition]) -> Mapping[TopicPartition, Mapping[str, int]]:
    """Return the committed offset of each group in these partitions. Groups that the user may not describe are omitted."""
    commits, _ = partly(lambda: admin.groups.commits(admin.groups.all()))
    return {
        partition: {group: offsets[partition].offset for group, offsets in commits.items() if partition in offsets}
        for partition in places
    }
