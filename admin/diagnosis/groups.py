"""Computes the lag of groups: how many records are unread, and for how long.

`quorumlog groups` prints the fields of the results as JSON.
"""

import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import astuple, dataclass, replace
from itertools import batched
from typing import Any

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import partly
from quorumlog.admin.groups import STREAMS, Group, Listing, Member
from quorumlog.admin.metadata import Topic
from quorumlog.admin.settings.servers import Servers
from quorumlog.admin.shares import SHARE, Start
from quorumlog.admin.topics import EARLIEST, LATEST
from quorumlog.wire.ids import TopicPartition

from .lags import counted_lags

__all__ = ["Description", "Owner", "PartitionLag", "Summary", "describe_group", "summaries"]

FIRST_UNREAD_TIMEOUT_S = 3.0
EMPTY_GROUPS_AT_ONCE = 5_000
# One record of each partition is wanted. If retention has deleted it, the next one.
ONE_RECORD = {"queued.min.messages": 1, "fetch.message.max.bytes": 1000, "fetch.wait.max.ms": 50}

Offsets = Mapping[TopicPartition, int]


@dataclass(frozen=True, slots=True)
class Logs:
    """The start and end offsets of partitions. Partitions without a leader are omitted."""

    starts: Offsets
    ends: Offsets


@dataclass(frozen=True, slots=True)
class Summary:
    """The type, state, member count and total lag of one group. `members` is None if the user may not describe the group."""

    group: str
    type: str
    state: str
    members: int | None
    lag: int


@dataclass(frozen=True, slots=True)
class TimedSummary(Summary):
    """A group's summary with `waiting_s`, the age of its oldest unread record (None if unknown)."""

    waiting_s: float | None


@dataclass(frozen=True, slots=True)
class PartitionLag:
    """The committed offset, lag and assigned member of a group in one partition.

    Without a leader, `log_end` and `lag` are None. For a share group, `committed` is the start offset. `lag` counts records if
    the nodes report them, and otherwise offsets.
    """

    topic: str
    partition: int
    committed: int | None
    log_end: int | None
    lag: int | None
    member: str | None

    @property
    def place(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)


@dataclass(frozen=True, slots=True)
class Owner:
    """A member of a group, with its assigned partitions as TOPIC:NUMBER."""

    member: str
    instance: str | None
    client: str
    host: str
    assigned: tuple[str, ...]

    @property
    def places(self) -> list[TopicPartition]:
        return [TopicPartition(topic, int(number)) for topic, number in (name.split(":") for name in self.assigned)]


@dataclass(frozen=True, slots=True)
class StreamsOwner(Owner):
    """A member of a streams group, also with the input partitions of its standby tasks."""

    standby: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Description[SomeOwner: Owner, SomePosition: PartitionLag]:
    """The state and members of one group, with its lag in every partition of the topics that it reads."""

    group: str
    state: str
    type: str
    assignor: str
    coordinator: int | None
    lag: int
    members: Sequence[SomeOwner]
    partitions: Sequence[SomePosition]


def summaries(admin: Admin, *, with_time: bool = False) -> list[Summary]:
    """Return the state, member count and lag of every group.

    With `with_time`, each result is a TimedSummary, which requires reading records.
    """
    results: list[Summary] = []
    for summary, partitions, logs in _lags_of_all(admin, None, in_offsets=False):
        if with_time:
            seconds = waiting_s(partitions, first_unread(admin.servers, unread_offsets(partitions, logs)), time.time())
            values: list[Any] = [*astuple(summary), None if seconds is None else round(seconds, 1)]
            results.append(TimedSummary(*values))
        else:
            results.append(summary)
    return sorted(results, key=lambda summary: summary.group)


def overview(
    admin: Admin, topics: Mapping[str, Topic] | None = None, *, in_offsets: bool = False
) -> tuple[list[tuple[Summary, list[PartitionLag]]], Logs]:
    """Return every group's summary with its lag per partition, and the start and end offsets of those partitions.

    Passing `topics` saves a request. With `in_offsets`, the nodes are not asked to count the lag in records.
    """
    results = []
    starts: dict[TopicPartition, int] = {}
    ends: dict[TopicPartition, int] = {}
    last_logs = None
    for summary, partitions, logs in _lags_of_all(admin, topics, in_offsets=in_offsets):
        results.append((summary, partitions))
        if logs is not last_logs:
            starts |= logs.starts
            ends |= logs.ends
            last_logs = logs
    return sorted(results, key=lambda result: result[0].group), Logs(starts, ends)


def _lags_of_all(
    admin: Admin, topics: Mapping[str, Topic] | None, *, in_offsets: bool
) -> Iterator[tuple[Summary, list[PartitionLag], Logs]]:
    """Yield every group's summary with its lag per partition, and the offsets of the logs from which that was computed.

    Beyond the first EMPTY_GROUPS_AT_ONCE, groups without members are read in further batches. They are not described, and their
    lag is in offsets: the nodes do not count for so many.
    """
    listed = admin.groups.all().values()
    in_use = [listing for listing in listed if listing.state != "empty" or listing.type == SHARE]
    empty = [listing for listing in listed if listing.state == "empty" and listing.type != SHARE]
    first = [*in_use, *empty[:EMPTY_GROUPS_AT_ONCE]]
    described = _permitted(lambda: admin.groups.find_each(listing.id for listing in first))
    yield from _lags_of(admin, first, described, topics, in_offsets=in_offsets)
    for batch in batched(empty[EMPTY_GROUPS_AT_ONCE:], EMPTY_GROUPS_AT_ONCE, strict=False):
        yield from _lags_of(admin, batch, None, topics, in_offsets=True)


def _lags_of(
    admin: Admin,
    listings: Iterable[Listing],
    descriptions: Mapping[str, Group | None] | None,
    topics: Mapping[str, Topic] | None,
    *,
    in_offsets: bool,
) -> Iterator[tuple[Summary, list[PartitionLag], Logs]]:
    """Yield what `_lags_of_all` does for some groups. `descriptions` is None if none of them has members."""
    listed = {listing.id: listing for listing in listings}
    described = descriptions or {}
    commits = _permitted(lambda: admin.groups.commits(listed))
    topics = admin.topics.all() if topics is None else topics
    owners = {group: details.owners if (details := described.get(group)) else {} for group in listed}
    committed = {group: {partition: commit.offset for partition, commit in commits.get(group, {}).items()} for group in listed}
    starts = _permitted(lambda: admin.shares.starts([group for group, listing in listed.items() if listing.type == SHARE]))
    committed |= {
        group: {partition: start.offset for partition, start in group_starts.items()} for group, group_starts in starts.items()
    }
    partitions_by_group = {group: _partitions_read({*owners[group], *committed[group]}, topics) for group in listed}
    logs = read_logs(
        admin, {partition for group_partitions in partitions_by_group.values() for partition in group_partitions}, topics
    )
    rows = {
        group: [_position(partition, committed[group], logs, owners[group]) for partition in partitions_by_group[group]]
        for group in listed
    }
    lagging = {group: description.coordinator for group, description in described.items() if description and lag_of(rows[group])}
    counted = {} if in_offsets else counted_lags(admin, lagging)
    for group, listing in listed.items():
        partitions = rows[group]
        if descriptions is None:
            members = 0 if group in commits else None
        else:
            partitions = _in_records(_with_lags(partitions, starts.get(group, {})), counted.get(group, {}))
            members = len(details.members) if (details := described.get(group)) else None
        yield Summary(group, listing.type, listing.state, members, lag_of(partitions)), partitions, logs


def describe_group(admin: Admin, group: str) -> Description[Owner, PartitionLag]:
    """Return the state, the members and the lag per partition of one group. Raises NotFound if there is no such group."""
    return describe_with_logs(admin, group)[0]


def describe_with_logs(admin: Admin, group: str) -> tuple[Description[Owner, PartitionLag], Logs, Mapping[str, Topic]]:
    """Return a group's description, with the log offsets and the topics from which it was computed."""
    description = admin.groups.describe(group)
    topics = admin.topics.all()
    starts = admin.shares.starts([group])[group] if description.type == SHARE else {}
    committed = {partition: start.offset for partition, start in starts.items()} or admin.groups.offsets(group)
    owners = description.owners
    topic_partitions = _partitions_read({*owners, *committed}, topics)
    logs = read_logs(admin, topic_partitions, topics)
    partitions = _with_lags([_position(partition, committed, logs, owners) for partition in topic_partitions], starts)
    if lag_of(partitions):
        partitions = _in_records(partitions, counted_lags(admin, {group: description.coordinator}).get(group, {}))
    members = tuple(map(_streams_owner if description.type == STREAMS else _owner, description.members))
    heading = group, description.state, description.type, description.assignor, description.coordinator
    return Description(*heading, lag_of(partitions), members, tuple(partitions)), logs, topics


def read_logs(admin: Admin, places: Iterable[TopicPartition], topics: Mapping[str, Topic] | None = None) -> Logs:
    """Read the start and end offsets of partitions, skipping those without a leader. Passing `topics` saves a request."""
    topics = admin.topics.all() if topics is None else topics
    led = {partition for topic in topics.values() for partition in topic.leaders()}
    starts = known_offsets(admin, sorted(led.intersection(places)), EARLIEST)
    return Logs(starts, known_offsets(admin, starts, LATEST))


def known_offsets(admin: Admin, places: Iterable[TopicPartition], timestamp_ms: int, *, committed: bool = False) -> Offsets:
    """Look up offsets by timestamp as `Topics.offsets` does, but omit partitions that fail or have no such offset."""
    offsets, _ = partly(lambda: admin.topics.offsets(places, timestamp_ms, committed=committed))
    return {partition: offset for partition, offset in offsets.items() if offset is not None}


def first_unread(servers: Servers, unread: Offsets) -> dict[TopicPartition, int]:
    """Return the timestamp (Unix milliseconds) of the first record from each offset on.

    Partitions whose record does not arrive within a few seconds are omitted.
    """
    return look_ahead(servers, unread)[0]


def look_ahead(
    servers: Servers, unread: Offsets, isolation: str = "read_committed"
) -> tuple[dict[TopicPartition, int], set[TopicPartition]]:
    """Fetch the first record from each offset on, and return the timestamps and the partitions that have no such record.

    Timestamps are Unix milliseconds. A partition that does not respond within a few seconds is in neither result.
    """
    if not unread:
        return {}, set()
    from quorumlog.admin.records.positions import ENDLESS, Span
    from quorumlog.admin.records.reading import Reader, partition_of  # it imports librdkafka

    first_times_ms = dict[TopicPartition, int]()
    responded = set[TopicPartition]()
    with Reader(servers, {**ONE_RECORD, "isolation.level": isolation}, tolerates=lambda _error: True) as reader:
        reader.assign({partition: Span(offset, ENDLESS) for partition, offset in unread.items()})
        deadline = time.monotonic() + FIRST_UNREAD_TIMEOUT_S
        while len(responded) < len(unread) and time.monotonic() < deadline:
            polled = reader.poll()
            responded.update(polled.positions)
            for message in polled.records:
                first_times_ms.setdefault(partition := partition_of(message), message.timestamp()[1])
                reader.remove(partition)
    times = {
        partition: time_ms for partition, time_ms in first_times_ms.items() if time_ms >= 0
    }  # a record may have no timestamp
    return times, responded - first_times_ms.keys()


def unread_offsets(rows: Iterable[PartitionLag], logs: Logs) -> Offsets:
    """Return the first unread offset of each partition that has lag."""
    partitions = {row.place: row.committed for row in rows if row.lag}
    return {partition: logs.starts[partition] if committed is None else committed for partition, committed in partitions.items()}


def waiting_s(rows: Iterable[PartitionLag], written_ms: Mapping[TopicPartition, int], now_s: float) -> float | None:
    """Return the age in seconds of the oldest unread record: 0 if there is no lag, None if the age is unknown."""
    lagging = [row.place for row in rows if row.lag]
    times_ms = [written_ms[partition] for partition in lagging if partition in written_ms]
    if lagging and not times_ms:
        return None
    return max((max(0.0, now_s - time_ms / 1000) for time_ms in times_ms), default=0.0)


def lag_of(rows: Iterable[PartitionLag]) -> int:
    return sum(row.lag or 0 for row in rows)


def _permitted[Value](request: Callable[[], Mapping[str, Value]]) -> dict[str, Value]:
    """Run a request about several groups, and return its results without the groups that the user may not describe."""
    results, errors = partly(request)
    if failures := [error for error in errors.values() if not error.is_not_permitted]:
        raise failures[0]
    return results


def _partitions_read(used: Collection[TopicPartition], topics: Mapping[str, Topic]) -> list[TopicPartition]:
    """Return all partitions of the topics that a group reads, including those in which it has committed nothing."""
    topic_names = {partition.topic for partition in used} & topics.keys()
    return sorted({*used, *(partition for name in topic_names for partition in topics[name].places())})


def _position(partition: TopicPartition, committed: Offsets, logs: Logs, owners: Mapping[TopicPartition, str]) -> PartitionLag:
    """Compute a group's lag in one partition. Without a committed offset, the whole log counts as lag."""
    offset = committed.get(partition)
    end = logs.ends.get(partition)
    done = offset if offset is not None else logs.starts.get(partition)
    lag = max(0, end - done) if done is not None and end is not None else None
    return PartitionLag(*partition, offset, end, lag, owners.get(partition))


def _with_lags(rows: list[PartitionLag], starts: Mapping[TopicPartition, Start]) -> list[PartitionLag]:
    """Replace each lag by the one reported for a share group, which may have finished records after its start offset."""
    return [row if (start := starts.get(row.place)) is None or start.lag is None else replace(row, lag=start.lag) for row in rows]


def _in_records(rows: list[PartitionLag], counted: Mapping[TopicPartition, int]) -> list[PartitionLag]:
    """Replace lags in offsets by the record counts that the nodes report.

    The nodes count after the offsets were read, so the smaller value is used: newer records must not increase the lag.
    """
    return [replace(row, lag=min(row.lag, counted[row.place])) if row.lag and row.place in counted else row for row in rows]


def _streams_owner(member: Member) -> Owner:
    values: list[Any] = [*astuple(_owner(member)), tuple(f"{topic}:{number}" for topic, number in member.standby)]
    return StreamsOwner(*values)


def _owner(member: Member) -> Owner:
    return Owner(
        member.id, member.instance, member.client, member.host, tuple(f"{topic}:{number}" for topic, number in member.assigned)
    )
