"""Moves a mirror from one cut of its source to the next, so that a failover keeps exactly-once services exact.

The controller's node requests a cut (`node/coordination/cuts.py`), and calls all nodes of its own cluster (`cut_follower.py`):

    CHECK     until each leader has fetched its partitions up to the cut. The commit markers are still in its memory.
    APPEND    leaders append these markers.
    OFFSETS   coordinators store the offsets of the cut.

The last two steps need nothing from the source. Whenever the source dies, the copy therefore ends at one cut or at the next.
"""

import asyncio
import logging
import math
from collections.abc import Mapping
from contextlib import closing
from typing import NamedTuple

from quorumlog.host.ports import PeerGone
from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.mirror import RUNNING, MirrorConfig, state_of, topics_of
from quorumlog.partitions.withheld import SPAN_S_MAX
from quorumlog.proto import peers_pb2 as pb
from quorumlog.wire.actions import TAKE_CUT
from quorumlog.wire.client.conversation import OutgoingRequest
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import Offset, TopicPartition
from quorumlog.wire.regex import compiled
from quorumlog.wire.reports import UNKNOWN_END, TransactionCut

from ...peers.parsing import parsed
from ..feature import NodeParts
from .cut_follower import METHOD, STEP_S, CutFollower, decode_ends, encode_ends
from .source import Dialer, SourceCluster, SourceError, check, is_quorumlog

logger = logging.getLogger(__name__)

INTERVAL_S = 1.0
REQUEST_TIMEOUT_S = 10.0
FETCH_WAIT_S = 3.0  # without progress; then a newer cut is taken
CHECK_PAUSE_S = 0.1
NOT_OFFERED_PAUSE_S = 30.0
LASTING_REFUSALS = (ErrorCode.cluster_authorization_failed, ErrorCode.unsupported_version)


class CutMissed(Exception):
    """The error for a cut that could not be taken or fetched, although the source works."""


class CutsNotOffered(CutMissed):
    """The error for a source that takes no cuts, or not for the mirror's user."""


class SelectedCut(NamedTuple):
    """The part of a source's cut that one mirror copies."""

    requested_at: float
    ends: Mapping[TopicPartition, Offset]
    offsets: list[pb.GroupOffset]


class CutDriver:
    """The loop that takes the cuts of one mirror while this node is the controller.

    It lives as long as the mirror runs with the same settings.
    """

    def __init__(self, name: str, config: MirrorConfig, parts: NodeParts, dialer: Dialer, follower: CutFollower) -> None:
        self._name = name
        self._config = config
        self._parts = parts
        self._cluster = parts.leading.cluster
        self._clock = parts.host.clock
        self._source = SourceCluster(config, dialer)
        self._follower = follower
        self._groups = compiled(config.groups_pattern, "groups.pattern")
        self._interval_s = min(INTERVAL_S, config.sync_interval_ms / 1000)
        self._missed_s = 0.0  # spent on missed cuts since the last applied one
        self._reason: str | None = None  # the last one that was logged

    async def run(self) -> None:
        """Take and apply cuts at intervals, until cancelled."""
        with closing(self._source):
            while True:
                if self._parts.is_controller():
                    await self._advance()
                else:
                    self._follower.failure = None
                await sleep(self._interval_s)

    async def _advance(self) -> None:
        """Try to move the copy to a new cut. If that has failed for too long, let the nodes copy without cuts."""
        began_at = self._clock.now()
        try:
            cut = await self._take()
            is_whole = await self._wait_until_fetched(cut)
        except SourceError, TimeoutError:  # this may be the disaster, so the copy stays at its cut for any time
            self._source.close()
            self._source.distrust_contact()
        except CutsNotOffered as error:
            await self._give_up(str(error))
            await sleep(NOT_OFFERED_PAUSE_S)
        except (CutMissed, ClusterError) as error:
            if self._missed_s > SPAN_S_MAX:  # without this attempt, during which the source may have died
                self._follower.failure = str(error)
                await self._give_up(str(error))
            self._missed_s += self._clock.now() - began_at + self._interval_s
        else:
            self._missed_s = 0.0
            self._reason = self._follower.failure = None
            await self._follower.run_uninterrupted(self._apply(cut, is_whole=is_whole))

    async def _take(self) -> SelectedCut:
        """Request a cut from the source. Raises CutMissed, SourceError and TimeoutError."""
        requested_at = self._clock.now()
        if not self._source.is_connected:
            await self._source.topics(())  # finds a broker that responds
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                if not await is_quorumlog(self._source.send_to_contact):
                    raise CutsNotOffered("the source is not quorumlog")
                response = await self._source.send_to_contact(OutgoingRequest(ApiKey.PERFORM_ACTION, TAKE_CUT.request(None)))
            if response.error_code in LASTING_REFUSALS:
                raise CutsNotOffered(f"the source refuses a cut: {response.error_message!a}")
            if response.error_code == ErrorCode.coordinator_not_available:
                raise CutMissed(f"the source cannot take a cut: {response.error_message!a}")
            check(response.error_code, "a cut")
            return self._select(TAKE_CUT.result_in(response.result), requested_at)
        except (LookupError, ValueError) as error:
            raise CutsNotOffered(f"the source's cut cannot be read: {error}") from error

    def _select(self, cut: TransactionCut, requested_at: float) -> SelectedCut:
        """Return the part of a cut for the topics and groups that the mirror copies, or will copy after its next sync."""
        image = self._cluster.image
        selected = set(self._config.select_topics(cut.topics))
        ends = {}
        for name, topic in cut.topics.items():
            mirrored = image.mirrored.get(name)
            is_copied = mirrored is not None and mirrored.mirror == self._name
            if (is_copied or name in selected) and state_of(image, self._name, name) == RUNNING:
                is_other_topic = mirrored is not None and mirrored.source_id.hex != topic.topic_id
                for index, end in enumerate(topic.ends):
                    ends[TopicPartition(name, index)] = UNKNOWN_END if is_other_topic else end
        offsets = [
            pb.GroupOffset(**offset._asdict())
            for offset in cut.offsets
            if (offset.topic, offset.partition) in ends and self._groups.fullmatch(offset.group_id)
        ]
        return SelectedCut(requested_at, ends, offsets)

    async def _wait_until_fetched(self, cut: SelectedCut) -> bool:
        """Wait until the leaders have all batches below a cut, and return False if stopped partitions were left out.

        Raises CutMissed and ClusterError.
        """
        if cut.offsets:
            await self._parts.groups.find(cut.offsets[0].group_id)  # creates the topic of the offsets
        began_at = progressed_at = self._clock.now()
        least_lag = math.inf
        while True:
            answer = await self._call_all(pb.MirrorStep(step=pb.MirrorStep.CHECK))
            fetched = decode_ends(answer.ends)
            stopped = decode_ends(answer.stopped)
            lacking = {tp for tp, end in cut.ends.items() if not 0 <= end <= fetched.get(tp, 0)}
            # The source may hide a topic that its transactions write. One that it has deleted stops, and matters no more.
            unknown = self._copied_partitions() - {tp for tp, end in cut.ends.items() if end != UNKNOWN_END} - stopped.keys()
            if unknown:
                raise CutMissed(f"the source does not say where {min(unknown)} ends")
            awaited = sorted(lacking - stopped.keys())
            if not awaited:
                return not lacking
            now = self._clock.now()
            lag = sum(cut.ends[tp] - fetched.get(tp, 0) for tp in awaited)
            if lag < least_lag:
                least_lag = lag
                progressed_at = now
            if now > min(progressed_at + FETCH_WAIT_S, began_at + SPAN_S_MAX):
                raise CutMissed(f"{awaited[0]} has not caught up")
            await sleep(CHECK_PAUSE_S)

    def _copied_partitions(self) -> set[TopicPartition]:
        image = self._cluster.image
        topics = [topic for topic in topics_of(image, self._name) if state_of(image, self._name, topic) == RUNNING]
        return {TopicPartition(topic, index) for topic in topics for index in image.topics[topic].partitions}

    async def _apply(self, cut: SelectedCut, *, is_whole: bool) -> None:
        """Have the fetched markers of a cut appended, and then its offsets stored."""
        cut_id = self._parts.host.new_uuid().hex
        answer = await self._call_all(pb.MirrorStep(step=pb.MirrorStep.APPEND, cut_id=cut_id, ends=encode_ends(cut.ends)))
        reached = decode_ends(answer.ends)
        lacking = {tp for tp, end in cut.ends.items() if end and tp not in reached}
        if lacking - decode_ends(answer.stopped).keys():
            return  # a leader has failed since the check, so a group would get ahead of its output
        offsets = [offset for offset in cut.offsets if (offset.topic, offset.partition) in reached]
        for offset in offsets:
            offset.offset = min(offset.offset, reached[TopicPartition(offset.topic, offset.partition)])
        age_s = self._clock.now() - cut.requested_at
        answer = await self._call_all(pb.MirrorStep(step=pb.MirrorStep.OFFSETS, cut_id=cut_id, offsets=offsets, age_s=age_s))
        if is_whole and not lacking and set(answer.stored_groups) == {offset.group_id for offset in offsets}:
            self._follower.completed_cut_id = cut_id

    async def _give_up(self, reason: str) -> None:
        """Let the nodes append what they have withheld, and copy without cuts until the next one is applied."""
        if reason != self._reason:
            logger.warning("mirror %s: exactly-once services can repeat work after a failover: %s", self._name, reason)
        self._reason = reason
        await self._call_all(pb.MirrorStep(step=pb.MirrorStep.GIVE_UP))

    async def _call_all(self, step: pb.MirrorStep) -> pb.MirrorStepAnswer:
        """Send a step to all nodes in service, and merge the answers of those that respond."""
        step.mirror = self._name
        nodes = self._cluster.image.live_nodes()
        merged = pb.MirrorStepAnswer()
        for answer in await asyncio.gather(*(self._call(node_id, step) for node_id in nodes)):
            merged.MergeFrom(answer)
        return merged

    async def _call(self, node_id: int, step: pb.MirrorStep) -> pb.MirrorStepAnswer:
        if node_id == self._parts.config.node_id:
            return await self._follower.perform(step)
        try:
            answer = await self._parts.peers.call(node_id, METHOD, step.SerializeToString(), STEP_S + 1)
            return parsed(pb.MirrorStepAnswer, answer)
        except PeerGone:
            return pb.MirrorStepAnswer()
