"""Copies the positions of the source's consumer groups and share groups, for those that this node coordinates here.

Positions are written only when all records that the source had at their time are here. After a failover, a group would otherwise
be ahead of the records that it has produced from its input, and would never produce them again. A group that commits in
transactions must not be behind them either, so it gets its offsets from the cuts (`cut_driver.py`) while there are any.
"""

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterator, Mapping, Set
from functools import partial
from itertools import groupby
from typing import ClassVar, NamedTuple

from quorumlog.coordinators.groups.offsets import CopiedOffset
from quorumlog.coordinators.groups.pending_offsets import GroupPartition
from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.groups.share.group import SHARE
from quorumlog.coordinators.results import ShardResult, Waiter
from quorumlog.host.sleep import sleep
from quorumlog.partitions.withheld import SPAN_S_MAX
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codec import Struct
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import Offset, TopicPartition

from .cut_follower import CutFollower, CutOffsets
from .cycle import CopiedEnds, SourceGroup, SyncCycle
from .source import SourceError, check

WAIT_S = 2.0  # how long a cycle waits for the records; an idle partition is fetched twice a second
PAUSE_S = 0.25
Positions = dict[str, list[CopiedOffset]]  # by group


class SourcePositions(NamedTuple):
    """The groups' positions as read from the source in one pass, with the times at which the pass began and ended."""

    positions: Positions
    began_at: float | None  # None if it may lack groups
    ended_at: float
    topics: Collection[str]  # that were mirrored then


class PositionCopier(ABC):
    """The base class of the sync steps that copy the positions of one type of group from the source. `Sync` owns it."""

    TITLE: ClassVar[str]
    IS_SHARE: ClassVar[bool]

    def __init__(self, cuts: CutFollower | None = None) -> None:
        self._cuts = cuts
        self.read_at: float | None = None  # when the positions were read that were last copied
        self._waiting: SourcePositions | None = None  # a reading that waits until its records are copied
        self._released: Positions = {}  # the positions of the last reading whose records have arrived
        self._wanted: dict[GroupPartition, Offset] | None = None  # the offsets that the groups should have after the last write
        self._stopped: Set[TopicPartition] = frozenset()  # at that time
        self._wanted_topics: Collection[str] = ()  # of which the positions were read

    @property
    def _cut(self) -> CutOffsets | None:
        """The offsets of the last cut, or None if the mirror copies these positions without cuts."""
        return None if self._cuts is None else self._cuts.offsets

    async def copy(self, cycle: SyncCycle) -> None:
        """Read the groups' positions at the source, and write them here once the records from before the reading are copied.

        If the records are late, the reading is kept for the next cycle. Positions that differ here are reported as differences.
        """
        reading = self._waiting = self._waiting or await self._read(cycle)
        if (ends := await self._ends_after(cycle, reading)) is not None:
            self._waiting = None
            self._released = reading.positions
            self._wanted = {}
            self._stopped = ends.stopped
            self._wanted_topics = reading.topics
            topics = cycle.topics()
            for group_id, offsets in reading.positions.items():
                with cycle.recording_problems(f"{self.TITLE} {group_id}"):
                    copied = await self._write(
                        cycle, group_id, [position for position in offsets if position.topic in topics], ends
                    )
                    self._wanted |= {
                        GroupPartition(group_id, position.topic, position.partition): position.offset for position in copied
                    }
            self.read_at = None if cycle.problems else reading.began_at
        if self._wanted is not None:
            await self._compare(cycle, self._wanted)

    async def _compare(self, cycle: SyncCycle, copied: Mapping[GroupPartition, Offset]) -> None:
        """Report the groups whose positions differ from the copied ones. At a standby, a group that is behind is a problem."""
        cut = self._cut
        stored = await self._held(cycle)
        wanted = dict(copied)
        topics = cycle.topics()
        latest_cut = self._cut
        for group_id, offsets in latest_cut.groups.items() if latest_cut else ():
            if cut is None or cut.groups.get(group_id) != offsets:  # it has moved while `stored` was read
                for position in offsets:
                    key = GroupPartition(group_id, position.topic, position.partition)
                    wanted[key] = stored[key] = position.offset
            elif cycle.parts.groups.node_of(group_id) == cycle.parts.config.node_id:
                for position in (position for position in offsets if position.topic in topics):
                    wanted[GroupPartition(group_id, position.topic, position.partition)] = position.offset
        compared = {key: offset for key, offset in stored.items() if key.topic in self._wanted_topics or key in wanted}
        cycle.differences += self._differences(wanted, compared)
        if cycle.config.standby:
            behind = {
                key.group_id
                for key, offset in wanted.items()
                if offset > stored.get(key, 0) and key.topic in topics and (key.topic, key.partition) not in self._stopped
            }
            for group_id in sorted(behind):
                cycle.add_problem(
                    f"{self.TITLE} {group_id}: its offsets have not arrived. If it has members in this cluster, stop them"
                )

    async def _read(self, now: SyncCycle) -> SourcePositions:
        """Read from the source the positions of the selected groups of this type that this node coordinates here."""
        positions = Positions()
        groups = await now.groups()
        topics = now.topics()
        for group_id, group in groups.items():
            if (group.protocol_type == SHARE) == self.IS_SHARE:
                with now.recording_problems(f"{self.TITLE} {group_id}"):
                    if (await now.parts.groups.find(group_id)).node_id == now.parts.config.node_id:
                        positions[group_id] = await self.read_group(now, group_id, group, topics)
        return SourcePositions(positions, None if now.problems else now.began_at, now.parts.host.clock.now(), topics)

    async def read_group(self, now: SyncCycle, group_id: str, group: SourceGroup, topics: Collection[str]) -> list[CopiedOffset]:
        """Read the positions that one group has in these topics at the source. Raises SourceError."""
        response = await now.source.send(group.coordinator, self._request(group_id))
        return [position for position in self._offsets_in(response, topics) if position.offset >= 0]

    async def _ends_after(self, now: SyncCycle, reading: SourcePositions) -> CopiedEnds | None:
        """Wait briefly until all records from before the reading are copied. Return the copies' ends, or else None."""
        if not any(reading.positions.values()):
            return CopiedEnds({}, reading.ended_at)
        while True:
            ends = await now.ends()
            has_records = ends.complete_at >= reading.ended_at and not self._awaits_cut(reading, ends)
            if has_records or reading.positions == self._released:
                return ends
            if now.parts.host.clock.now() > reading.ended_at + WAIT_S:
                return None
            await sleep(PAUSE_S)

    def _awaits_cut(self, reading: SourcePositions, ends: CopiedEnds) -> bool:
        """Return whether a reading must wait for a later cut, which shows if its groups commit in transactions.

        If none has come although the records were copied for a long time, the readings replace the offsets of the last cut.
        """
        if self._cuts is None or self._cut is None:
            return False
        if self._cut.requested_at < reading.ended_at < ends.complete_at - SPAN_S_MAX:
            self._cuts.offsets = None
            return False
        return self._cut.requested_at < reading.ended_at

    async def _write(self, now: SyncCycle, group_id: str, offsets: list[CopiedOffset], ends: CopiedEnds) -> list[CopiedOffset]:
        """Store one group's offsets here, limited to the copies' high watermarks, and return the offsets that it should have.

        The result includes the offsets of stopped partitions, which are not stored. Raises SourceError, after storing the others,
        if a partition is not being copied yet.
        """
        by_partition = {TopicPartition(position.topic, position.partition): position for position in offsets}
        copied = [
            position._replace(offset=min(position.offset, ends.offsets[tp]))
            for tp, position in by_partition.items()
            if tp in ends.offsets
        ]
        if self._cuts is not None and self._cut is not None and group_id in self._cut.groups:
            if error := self._cuts.errors.get(group_id):
                raise ClusterError(error.code, error.message)
        elif copied:
            outcome = await now.parts.groups.submit_copy(
                group_id, partial(self._store, group_id, copied, now.parts.leading.agreed_clock.stamp_ms())
            )
            if isinstance(outcome, ClusterError):
                raise outcome
        if skipped := by_partition.keys() - ends.offsets.keys() - ends.stopped:
            raise SourceError(f"its offset of {min(skipped)} waits until that partition is being copied")
        return copied + [position for tp, position in by_partition.items() if tp in ends.stopped]  # those show as differences

    async def _held(self, now: SyncCycle) -> dict[GroupPartition, Offset]:
        """Return the positions that the selected groups have on this coordinator, in the mirrored topics."""
        topics = now.topics()
        positions = dict[GroupPartition, Offset]()
        for led_shard in now.parts.groups.led_shards():
            if offsets := self._stored(led_shard.require_loaded(), topics):
                selected = set(filter(now.selects, {key.group_id for key in offsets}))
                positions |= {key: offset for key, offset in offsets.items() if key.group_id in selected}
                await sleep(0)
        return positions

    def _differences(self, wanted: Mapping[GroupPartition, Offset], stored: Mapping[GroupPartition, Offset]) -> Iterator[str]:
        """Yield a message for each group whose offsets here differ from those that the mirror has tried to copy.

        A group keeps its own offsets if it reads the topic here, has read further here, or was deleted at the source. After a
        growth in order, a coordinator gives its groups the offset 0 in the new partitions. That skips nothing, and is no
        difference.
        """
        differing = sorted(key for key in wanted.keys() | stored.keys() if wanted.get(key, 0) != stored.get(key))
        for group_id, (first, *others) in groupby(differing, lambda key: key.group_id):
            values = f"{stored.get(first, 'none')} here, and {wanted.get(first, 'none')} at the source"
            more = f"; {1 + len(others)} partitions differ" if others else ""
            yield f"{self.TITLE} {group_id}: its offset of {first.topic}-{first.partition} is {values}{more}"

    @abstractmethod
    def _request(self, group_id: str) -> OutgoingRequest: ...

    @abstractmethod
    def _offsets_in(self, response: Struct, topics: Collection[str]) -> Iterator[CopiedOffset]: ...

    @abstractmethod
    def _store(
        self, group_id: str, offsets: list[CopiedOffset], wall_ms: int, shard: GroupShard, waiter: Waiter
    ) -> ShardResult: ...

    @abstractmethod
    def _stored(self, shard: GroupShard, topics: Collection[str]) -> Mapping[GroupPartition, Offset]: ...


class ConsumerOffsets(PositionCopier):
    """The sync step that copies the committed offsets of consumer groups."""

    TITLE = "group"
    IS_SHARE = False

    def _request(self, group_id: str) -> OutgoingRequest:
        return OutgoingRequest(ApiKey.OFFSET_FETCH, {"group_id": group_id, "topics": None}, range(2, 8))

    def _offsets_in(self, response: Struct, topics: Collection[str]) -> Iterator[CopiedOffset]:
        check(response.error_code, "its offsets")
        for topic in response.topics:
            for partition in topic.partitions if topic.name in topics else ():
                check(partition.error_code, f"its offset of {topic.name}-{partition.partition_index}")
                yield CopiedOffset(topic.name, partition.partition_index, partition.committed_offset, partition.metadata or "")

    def _store(self, group_id: str, offsets: list[CopiedOffset], wall_ms: int, shard: GroupShard, waiter: Waiter) -> ShardResult:
        return shard.copy_offsets(group_id, offsets, waiter, wall_ms)

    def _stored(self, shard: GroupShard, topics: Collection[str]) -> Mapping[GroupPartition, Offset]:
        return shard.offsets_in(topics)


class SharePositions(PositionCopier):
    """The sync step that copies the start offsets of share groups.

    Kafka's protocol offers only the start offset of each partition, so finished records after it are delivered again.
    """

    TITLE = "share group"
    IS_SHARE = True

    def _request(self, group_id: str) -> OutgoingRequest:
        return OutgoingRequest(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, {"groups": [{"group_id": group_id, "topics": None}]})

    def _offsets_in(self, response: Struct, topics: Collection[str]) -> Iterator[CopiedOffset]:
        for group in response.groups:
            check(group.error_code, "its positions")
            for topic in group.topics:
                for partition in topic.partitions if topic.topic_name in topics else ():
                    check(partition.error_code, f"its position in {topic.topic_name}-{partition.partition_index}")
                    yield CopiedOffset(topic.topic_name, partition.partition_index, partition.start_offset, "")

    def _store(self, group_id: str, offsets: list[CopiedOffset], wall_ms: int, shard: GroupShard, waiter: Waiter) -> ShardResult:
        return shard.copy_positions(group_id, offsets, waiter)

    def _stored(self, shard: GroupShard, topics: Collection[str]) -> Mapping[GroupPartition, Offset]:
        return shard.positions_in(topics)
