"""Computes rates from two snapshots of a cluster: where records are written, and which groups catch up."""

import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from quorumlog.admin.client import Admin
from quorumlog.admin.topics import LATEST
from quorumlog.wire.ids import TopicPartition

from .groups import known_offsets, summaries


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The end offsets and leaders of partitions and the lags of groups at one time. `time_s` is from a monotonic clock."""

    time_s: float
    ends: Mapping[TopicPartition, int]
    leaders: Mapping[TopicPartition, int]
    lags: Mapping[str, int]


@dataclass(frozen=True, slots=True)
class NodeRate:
    """The records per second written to the partitions that one node leads."""

    node: int
    records_per_s: float


@dataclass(frozen=True, slots=True)
class PartitionRate:
    """The records per second written to one partition. `partition` is TOPIC:NUMBER."""

    partition: str
    leader: int
    records_per_s: float


@dataclass(frozen=True, slots=True)
class GroupRate:
    """The lag of one group, its change per second, and the estimated time until it is zero.

    `caught_up_in_s` is None for a group that does not catch up.
    """

    group: str
    lag: int
    change_per_s: float
    caught_up_in_s: float | None


@dataclass(frozen=True, slots=True)
class Rates:
    """The write rates of a cluster and the lag trends of its groups between two snapshots.

    The heaviest partitions and groups come first. Idle partitions are left out.
    """

    seconds: float
    records_per_s: float
    nodes: Sequence[NodeRate]
    partitions: Sequence[PartitionRate]
    groups: Sequence[GroupRate]


def take_snapshot(admin: Admin) -> Snapshot:
    """Read the current end offsets, leaders and group lags.

    Partitions whose leader does not respond are left out. Raises AdminError.
    """
    leaders = {partition: leader for topic in admin.topics.all().values() for partition, leader in topic.leaders().items()}
    ends = known_offsets(admin, leaders, LATEST)
    return Snapshot(time.monotonic(), ends, leaders, {summary.group: summary.lag for summary in summaries(admin)})


def rates(before: Snapshot, after: Snapshot) -> Rates:
    """Compute write rates and lag trends between two snapshots. A partition that is not in the first snapshot has no rate yet."""
    seconds = after.time_s - before.time_s
    assert seconds > 0, seconds
    written = {tp: max(0, end - before.ends.get(tp, end)) / seconds for tp, end in after.ends.items()}
    nodes = dict.fromkeys(sorted(set(after.leaders.values())), 0.0)
    for tp, rate in written.items():
        nodes[after.leaders[tp]] += rate
    heaviest = sorted(written.items(), key=lambda entry: (-entry[1], entry[0]))
    return Rates(
        seconds=round(seconds, 2),
        records_per_s=round(sum(written.values()), 1),
        nodes=[NodeRate(node, round(rate, 1)) for node, rate in nodes.items()],
        partitions=[
            PartitionRate(f"{partition[0]}:{partition[1]}", after.leaders[partition], round(rate, 1))
            for partition, rate in heaviest
            if rate
        ],
        groups=[
            _group(group, lag, (lag - before.lags.get(group, lag)) / seconds)
            for group, lag in sorted(after.lags.items(), key=lambda entry: (-entry[1], entry[0]))
        ],
    )


def _group(group: str, lag: int, change: float) -> GroupRate:
    left = 0.0 if not lag else round(lag / -change, 1) if change < 0 else None
    return GroupRate(group, lag, round(change, 1), left)
