"""Measures the lag of the groups that this node coordinates. Nothing is stored, and nothing runs between two measurements.

    Lag.measure -> GroupShard.readers -> LagCounter.count_after -> (gRPC) Tally.add -> TopicLag.apply_remainders -> observers

Lag is the number of records that a group has yet to process, which is not a difference of offsets. For example:

    offsets    10-14      15-17        18        19-20      21-22
    content    records    aborted      abort     records    open           last stable offset: 21
                          records      marker               transaction    high watermark:     23

A consumer group has committed offset 10. Its coordinator sends the leader a `GroupCursor` at 10. The leader counts 10-20 as a
`read_committed` consumer sees them (7 records), and adds 21-22 (2 records), because the group might read uncommitted records.
The lag is 9 records, not 23 - 10 = 13. The lag in seconds is the age of the record at offset 10.

The leader's time for reading is limited, and each offset that it has not read counts as a record. If it has read only 10-14, it
reports 5 + 6 + 2 = 13. It keeps its `Tally`, and continues at 15 in the next measurement if the group is still at 10.

A share group with `read_committed` has been delivered all records below 10, and has not finished 7 and 9. Its coordinator sends
two cursors. The one at 10 yields 7 records, without the open transaction, so the lag is 2 + 7. The one at 7 yields the age.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import NamedTuple

from quorumlog.coordinators.groups.readers import TopicConsumption
from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.host.sleep import sleep
from quorumlog.metadata.records import ResourceKind
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.findings import FIRST_ITEM, ITEMS, Check, NodeFinding
from quorumlog.wire.reports import LAGS, UNFINISHED, GroupLag

from ...coordination.replies import read_only_operation
from ...leading.reports import Reporter, ReportRequest
from ...measures.metrics import PARTITION, SECONDS, Observation, Observe, gauge, single
from ..feature import NodeFeature, NodeParts
from .lags import TopicLag
from .remainders import LagCounter

READERS_MAX = 2_000
PARTITIONS_MAX = 20_000
IDLE_AFTER_MS = 7 * 86_400_000  # a group without members that has not committed for this long raises no alert if it is omitted
ITEM_PARTITIONS_MAX = 500  # with the next limit, an item of a report fits into one value
ITEM_NAME_MAX = 1_000
REPORT_PAUSE_S = 0.5  # between two measurements for reports
ABANDONED_S = 7 * 86_400  # the age of a queue's oldest unfinished job
LOSS_SHOWN_S = 86_400  # as a finding
LABELS = ("group", "topic")


class ShareLoss(NamedTuple):
    """The number of offsets in a topic that were deleted before a share group finished them, since the group's last reset."""

    group: str
    topic: str
    offsets: int
    noticed_ms: int  # when the latest loss was noticed
    measured_ms: int

    @property
    def age_s(self) -> float:
        return max(0, self.measured_ms - self.noticed_ms) / 1000


class Lag(NodeFeature):
    """The feature that measures how far the groups coordinated by this node are behind, for metrics and reports."""

    TITLE = "Lag of groups"
    METRICS = (
        gauge("group.lag.records", "Records that a group of any type has not committed or finished", labels=LABELS),
        gauge(
            "group.lag",
            "Age of the oldest record that a group has not committed or finished, by its timestamp",
            SECONDS,
            labels=LABELS,
        ),
        gauge(
            "group.lag.unknown.partitions",
            "Partitions that are not included in a group's lag, because no leader has responded",
            labels=LABELS,
        ),
        gauge(
            "group.lag.omitted",
            "Pairs of a group and a topic that the node has no room to measure, except groups that have been idle for a week",
        ),
        gauge("share.lag", "Records that a share group has not finished", labels=("group", *PARTITION)),
        gauge("share.retention.used", "Age of the oldest unfinished record, as a fraction of `retention.ms`", labels=LABELS),
        gauge("share.deleted", "Offsets that were deleted before the group finished them, since its last reset", labels=LABELS),
        gauge(
            "share.deleted.age", "Time since unfinished records of a share group were last found deleted", SECONDS, labels=LABELS
        ),
    )

    def __init__(self, parts: NodeParts) -> None:
        self._groups = parts.groups
        self._clock = parts.leading.clock
        self._is_fresh = parts.is_fresh
        self._remainders = LagCounter(parts)
        self._lags: list[TopicLag] = []  # the result of the last measurement
        self._omitted = 0  # the readers that the last measurement left out because of the limits
        self._losses: dict[tuple[str, str], ShareLoss] = {}  # by group and topic
        self._abandoned: list[str] = []  # the queues whose oldest unfinished job is older than ABANDONED_S
        self._reporting = asyncio.Lock()
        self._reported_at = float("-inf")  # when the measurement in `_reported` began
        self._reported: list[TopicLag] = []

    async def measure(self) -> None:
        """Measure the lag of the groups that this node coordinates, up to the limits, and keep it for the observers."""
        chosen, omitted = await self._choose()
        self._lags = await self._lags_of(chosen, counts=True)
        self._omitted = omitted
        self._abandoned = _abandoned_queues(self._lags)

    async def _choose(self) -> tuple[list[TopicConsumption], int]:
        """Return the readers to measure, and the number of those that the limits leave out.

        Groups without members get the room that the others leave, those with the latest commits first. Each one that is left out
        counts once, unless it has not committed for IDLE_AFTER_MS.
        """
        readers = self._readers()
        chosen = _within_limits(readers)
        omitted = len(readers) - len(chosen)
        recent_ms = self._clock.wall_ms() - IDLE_AFTER_MS
        latest: list[tuple[int, str]] = []
        for shard in self._shards():
            stopped = shard.stopped_readers()
            omitted += sum(committed_ms > recent_ms for committed_ms, _ in stopped)
            latest = sorted([*latest, *stopped], reverse=True)[: READERS_MAX - len(chosen)]
            await sleep(0)
        partitions = _partition_count(chosen)
        for committed_ms, group_id in latest:
            with suppress(ClusterError):  # its shard has moved meanwhile
                of_group = self._groups.require_led_shard(group_id).require_loaded().readers_of(group_id)
                if len(chosen) + len(of_group) <= READERS_MAX and partitions + _partition_count(of_group) <= PARTITIONS_MAX:
                    chosen += of_group
                    partitions += _partition_count(of_group)
                    omitted -= committed_ms > recent_ms
            await sleep(0)
        return chosen, omitted

    def _readers(self) -> list[TopicConsumption]:
        """Return a `TopicConsumption` for each topic that one of this node's share groups, or groups with members, reads."""
        return [reader for shard in self._shards() for reader in shard.readers()]

    def _shards(self) -> list[GroupShard]:
        """Return this node's loaded shards. A node that may have been deposed returns none, because its successor reports."""
        shards = []
        for led_shard in self._groups.led_shards() if self._is_fresh() else ():
            with suppress(ClusterError):  # the shard is loading
                shards.append(led_shard.require_loaded())
        return shards

    async def _lags_of(self, readers: Iterable[TopicConsumption], *, counts: bool) -> list[TopicLag]:
        """Compute the lag of these readers from their leaders' responses, and update the known losses of share groups.

        Without `counts`, the leaders return only their log start offsets, which suffices for the losses.
        """
        lags = []
        for reader in readers:
            lags.append(TopicLag(reader))
            await sleep(0)
        remainders = await self._remainders.count_after((cursor for lag in lags for cursor in lag.cursors), counts=counts)
        for lag in lags:
            lag.apply_remainders(remainders, self._clock.wall_ms())
            await sleep(0)
        self._losses = {(lag.group_id, lag.topic): loss for lag in lags if (loss := self._loss_of(lag)) is not None}
        return lags

    def _loss_of(self, lag: TopicLag) -> ShareLoss | None:
        """Report how many offsets were deleted before the share group finished them. Return None if there are none.

        A loss keeps the time at which it was first noticed, also while a leader does not respond.
        """
        previous = self._losses.get((lag.group_id, lag.topic))
        if previous is not None and (
            lag.deleted == previous.offsets or (lag.unknown_partition_count and lag.deleted < previous.offsets)
        ):
            noticed_ms = previous.noticed_ms
            offsets = previous.offsets
        else:
            noticed_ms = lag.deleted_at_ms
            offsets = lag.deleted
        return ShareLoss(lag.group_id, lag.topic, offsets, noticed_ms, self._clock.wall_ms()) if offsets else None

    # --- for operators

    def reporters(self) -> list[Reporter]:
        return [
            Reporter(UNFINISHED, ResourceKind.GROUP, self._report_unfinished),
            Reporter(LAGS, ResourceKind.BROKER, self._report_all_lags),
            Reporter(LAGS, ResourceKind.GROUP, self._report_lags),
        ]

    async def _report_all_lags(self, question: ReportRequest) -> list[GroupLag]:
        """Report the lag of all groups of this coordinator, in the groups and topics that the client may describe.

        Concurrent requests share the next measurement. An earlier one could report 0 for a group whose records have arrived
        since.
        """
        requested_at = self._clock.now()
        async with self._reporting:
            if self._reported_at <= requested_at:
                await sleep(max(0, self._reported_at + REPORT_PAUSE_S - self._clock.now()))
                began_at = self._clock.now()
                await self.measure()
                self._reported = self._lags
                self._reported_at = began_at
        return _items(lag for lag in self._reported if _may_see_both(question, lag.group_id, lag.topic))

    async def _report_lags(self, question: ReportRequest) -> list[GroupLag]:
        """Report the lag of the requested group in each partition."""
        return _items(await self._lags_of_group(question))

    async def _report_unfinished(self, question: ReportRequest) -> dict[str, int | None]:
        """Report the number of records that a share group has not finished, by topic; None if a leader does not respond."""
        return {
            lag.topic: None if lag.unknown_partition_count else lag.records
            for lag in await self._lags_of_group(question)
            if lag.is_share
        }

    async def _lags_of_group(self, question: ReportRequest) -> list[TopicLag]:
        """Measure the lag of the requested group in each topic that the client may describe. Raises ClusterError."""
        group_id = question.resource
        outcome = await self._groups.read_offsets(
            group_id, read_only_operation(lambda shard: {"readers": shard.readers_of(group_id)})
        )
        if isinstance(outcome, ClusterError):
            raise outcome
        return await self._lags_of_some(
            reader for reader in _within_limits(outcome["readers"]) if _may_see(question, ResourceType.TOPIC, reader.topic.name)
        )

    async def _lags_of_some(self, readers: Iterable[TopicConsumption]) -> list[TopicLag]:
        """Measure the lag of these readers, without changing what is known about the others."""
        lags = [TopicLag(reader) for reader in readers]
        remainders = await self._remainders.count_after(
            (cursor for lag in lags for cursor in lag.cursors), counts=True, is_partial=True
        )
        for lag in lags:
            lag.apply_remainders(remainders, self._clock.wall_ms())
        return lags

    async def prepare_findings(self) -> None:
        """Measure only the share groups: the losses of all, and the age of the jobs of queues."""
        readers = _within_limits(reader for reader in self._readers() if reader.is_share)
        queues = [reader for reader in readers if reader.group_id == reader.topic.name]
        _, lags = await asyncio.gather(self._lags_of(readers, counts=False), self._lags_of_some(queues))
        self._abandoned = _abandoned_queues(lags)

    def findings(self) -> Iterator[NodeFinding]:
        text = f"records were deleted before their share group finished them: {ITEMS}"
        for loss in sorted(self._losses.values()):
            if loss.age_s < LOSS_SHOWN_S:
                item = f"{loss.group} (up to {loss.offsets:,} record{'s' * (loss.offsets > 1)} of {loss.topic})"
                yield Check.DELETED_JOBS.finding(text, item=item, topic=loss.topic, group=loss.group)
        text = (
            f"queues keep jobs that have been unfinished for more than a week, and all later ones: {ITEMS}; "
            f"start their workers, or see `quorumlog queues describe {FIRST_ITEM}`, and purge or delete them"
        )
        for queue in self._abandoned:
            yield Check.ABANDONED_QUEUE.finding(text, item=queue, topic=queue, group=queue)

    def observers(self) -> dict[str, Observe]:
        def of_lags(value_of: Callable[[TopicLag], float | None]) -> Observe:
            return lambda: [
                Observation(value, {"group": lag.group_id, "topic": lag.topic})
                for lag in self._lags
                if (value := value_of(lag)) is not None
            ]

        def of_losses(value_of: Callable[[ShareLoss], float]) -> Observe:
            return lambda: [
                Observation(value_of(loss), {"group": loss.group, "topic": loss.topic}) for loss in self._losses.values()
            ]

        return {
            "group.lag.records": of_lags(lambda lag: lag.records),
            "group.lag": of_lags(lambda lag: lag.seconds),
            "group.lag.unknown.partitions": of_lags(lambda lag: lag.unknown_partition_count),
            "group.lag.omitted": single(lambda: self._omitted),
            "share.lag": lambda: [
                Observation(records, {"group": lag.group_id, "topic": lag.topic, "partition": index})
                for lag in self._lags
                if lag.is_share
                for index, records in lag.by_partition.items()
            ],
            "share.retention.used": of_lags(lambda lag: lag.retention_used if lag.is_share and lag.seconds is not None else None),
            "share.deleted": of_losses(lambda loss: loss.offsets),
            "share.deleted.age": of_losses(lambda loss: loss.age_s),
        }


def _abandoned_queues(lags: Iterable[TopicLag]) -> list[str]:
    queues = (lag for lag in lags if lag.is_share and lag.group_id == lag.topic)
    return sorted(queue.group_id for queue in queues if queue.records and (queue.seconds or 0) > ABANDONED_S)


def _items(lags: Iterable[TopicLag]) -> list[GroupLag]:
    """Convert lags to the items of a report, each with at most `ITEM_PARTITIONS_MAX` partitions. Omit very long group ids."""
    items = list[GroupLag]()
    for lag in lags:
        records = list(lag.by_partition.items()) if len(lag.group_id) <= ITEM_NAME_MAX else []
        for start in range(0, len(records), ITEM_PARTITIONS_MAX):
            part = records[start : start + ITEM_PARTITIONS_MAX]
            items.append({"group": lag.group_id, "topic": lag.topic, "records": part, "is_estimate": lag.is_estimate})
    return items


def _may_see_both(question: ReportRequest, group_id: str, topic: str) -> bool:
    """Return whether the requesting client may describe both the group and the topic."""
    return _may_see(question, ResourceType.GROUP, group_id) and _may_see(question, ResourceType.TOPIC, topic)


def _may_see(question: ReportRequest, kind: ResourceType, name: str) -> bool:
    """Return whether the requesting client may describe the resource."""
    return not question.authorizer.is_enforced or question.authorizer.allows(question.client, Operation.DESCRIBE, kind, name)


def _partition_count(readers: Iterable[TopicConsumption]) -> int:
    return sum(len(reader.topic.partitions) for reader in readers)


def _within_limits(readers: Iterable[TopicConsumption]) -> list[TopicConsumption]:
    """Select the readers to measure, up to `READERS_MAX` readers and `PARTITIONS_MAX` partitions.

    Share groups come first, and of each kind those with members.
    """
    chosen = list[TopicConsumption]()
    partitions_left = PARTITIONS_MAX
    for reader in sorted(
        readers, key=lambda reader: (not reader.is_share, not reader.has_members, reader.group_id, reader.topic.name)
    ):
        if len(chosen) < READERS_MAX and len(reader.topic.partitions) <= partitions_left:
            chosen.append(reader)
            partitions_left -= len(reader.topic.partitions)
    return chosen
