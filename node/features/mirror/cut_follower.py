"""Performs the steps of `cut_driver.py` in the partitions and groups of one node, and knows at which cut they are."""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Coroutine, Iterable, Mapping
from functools import partial
from typing import Any, NamedTuple

from quorumlog.coordinators.groups.offsets import CopiedOffset
from quorumlog.coordinators.groups.shard import GroupShard
from quorumlog.coordinators.results import ShardResult, Waiter
from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.mirror import ENDED, state_of
from quorumlog.proto import peers_pb2 as pb
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import Offset, TopicPartition

from ...tasks import Tasks
from ..feature import NodeParts
from .led import LedCopy

METHOD = "StepMirror"
STEP_S = 3.0  # for the commit of the markers, or of the offsets
POLL_S = 0.02


class CutOffsets(NamedTuple):
    """The offsets of the last applied cut, by group."""

    cut_id: str
    requested_at: float
    groups: Mapping[str, list[CopiedOffset]]


class CutFollower:
    """The state of one mirror's cuts on this node. It is in memory only, and outlasts a pause of the mirror."""

    def __init__(self, mirror: str, parts: NodeParts, led: Callable[[], list[LedCopy]], tasks: Tasks) -> None:
        self._mirror = mirror
        self._parts = parts
        self._clock = parts.host.clock
        self._led = led
        self._tasks = tasks
        self._application: asyncio.Task[None] | None = None
        self._is_enabled = False
        self.is_withholding = False  # whether a partition that this node begins to lead withholds its commit markers
        self.offsets: CutOffsets | None = None  # while there are any, nothing else writes the offsets of their groups
        self.errors: dict[str, ClusterError] = {}  # of the groups in which these could not be stored
        self.failure: str | None = None  # why this node's driver has given up, although the source offers cuts
        self.completed_cut_id: str | None = None  # the last cut that this node's driver has applied on all nodes

    @property
    def cut_id(self) -> str | None:
        """The cut at which all partitions and groups of this node are, or None."""
        if self.offsets is None or any(led_copy.cut_id != self.offsets.cut_id for led_copy in self._led()):
            return None
        return self.offsets.cut_id

    @property
    def is_applying(self) -> bool:
        return self._application is not None and not self._application.done()

    async def run_uninterrupted(self, application: Coroutine[Any, Any, None]) -> None:
        """Run the application of a cut to its end, also if the caller is cancelled because a failover pauses the mirror."""
        self._application = self._tasks.spawn(application, f"cut of mirror {self._mirror}")
        await asyncio.wait({self._application})

    def set_enabled(self, is_enabled: bool) -> None:
        """Say whether the mirror has a driver. Without one, nothing would release what a late step withholds."""
        self._is_enabled = is_enabled
        if not is_enabled:
            self.give_up()

    def give_up(self) -> None:
        """Copy without cuts until the next one is applied. The next fetches append what was withheld."""
        self.is_withholding = False
        self.offsets = None
        for led_copy in self._led():
            led_copy.copy.withheld.cut = None

    async def perform(self, step: pb.MirrorStep) -> pb.MirrorStepAnswer:
        """Perform one step of the driver on this node."""
        answer = pb.MirrorStepAnswer()
        if not self._is_enabled:
            return answer
        if step.step == pb.MirrorStep.CHECK:
            copying = [led_copy for led_copy in self._led() if led_copy.is_copying]
            answer.ends.extend(encode_ends({led_copy.partition.tp: led_copy.copy.fetched_end for led_copy in copying}))
        elif step.step == pb.MirrorStep.APPEND:
            answer.ends.extend(encode_ends(await self._append(step.cut_id, decode_ends(step.ends))))
        elif step.step == pb.MirrorStep.OFFSETS:
            answer.stored_groups.extend(await self._store_offsets(step))
        else:
            self.give_up()
        answer.stopped.extend(encode_ends({led_copy.partition.tp: 0 for led_copy in self._led() if led_copy.is_stopped}))
        return answer

    async def _append(self, cut_id: str, ends: Mapping[TopicPartition, Offset]) -> dict[TopicPartition, Offset]:
        """Append the withheld batches up to a cut, and return the high watermarks of the partitions that have committed them."""
        self.is_withholding = True
        deadline = self._clock.now() + STEP_S
        led = self._led()
        for led_copy in led:
            if led_copy.is_stopped:  # its withheld batches may be the last copy
                led_copy.move_cut(cut_id, led_copy.copy.end_offset)
            else:  # without an end, it is newer than the cut
                led_copy.move_cut(cut_id, ends.get(led_copy.partition.tp, 0))
        while True:
            for led_copy in led:
                while led_copy.append_released(self._parts.leading.writes):
                    await sleep(0)
            led = [led_copy for led_copy in led if not led_copy.is_stopped]
            reached = [led_copy.partition for led_copy in led if led_copy.has_committed(ends.get(led_copy.partition.tp, 0))]
            if len(reached) == len(led) or self._clock.now() > deadline:
                return {partition.tp: partition.high_watermark for partition in reached}
            await sleep(POLL_S)

    async def _store_offsets(self, step: pb.MirrorStep) -> list[str]:
        """Store a cut's offsets in the groups that this node coordinates, and return the groups that now have exactly these."""
        coordinator = self._parts.groups
        groups: defaultdict[str, list[CopiedOffset]] = defaultdict(list)
        for offset in step.offsets:
            groups[offset.group_id].append(CopiedOffset(offset.topic, offset.partition, offset.offset, offset.metadata))
        self.offsets = CutOffsets(step.cut_id, self._clock.now() - step.age_s, dict(groups))
        answers = {
            group_id: coordinator.submit_copy(group_id, partial(self._store, group_id, offsets))
            for group_id, offsets in groups.items()
            if coordinator.node_of(group_id) == self._parts.config.node_id
        }
        outcomes = {group_id: await answer for group_id, answer in answers.items()}
        self.errors = {group_id: outcome for group_id, outcome in outcomes.items() if isinstance(outcome, ClusterError)}
        return [
            group_id for group_id, outcome in outcomes.items() if not isinstance(outcome, ClusterError) and outcome["is_equal"]
        ]

    def _store(self, group_id: str, offsets: list[CopiedOffset], shard: GroupShard, waiter: Waiter) -> ShardResult:
        """Store one group's offsets, except in topics that were deleted or promoted since the cut was taken."""
        image = self._parts.leading.cluster.image
        mirrored = [
            offset
            for offset in offsets
            if offset.topic in image.mirrored and state_of(image, self._mirror, offset.topic) != ENDED
        ]
        return shard.copy_offsets(group_id, mirrored, waiter, self._parts.leading.agreed_clock.stamp_ms())


def encode_ends(ends: Mapping[TopicPartition, Offset]) -> list[pb.NamedEnd]:
    return [pb.NamedEnd(topic=tp.topic, partition=tp.partition, offset=offset) for tp, offset in ends.items()]


def decode_ends(ends: Iterable[pb.NamedEnd]) -> dict[TopicPartition, Offset]:
    return {TopicPartition(end.topic, end.partition): end.offset for end in ends}
