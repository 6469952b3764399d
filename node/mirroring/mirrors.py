"""The mirrors on one node: starts and stops their work by the metadata, and reports their progress to the controller."""

import asyncio
import logging
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass
from typing import Any
from uuid import UUID

from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.mirror import ENDED, PAUSED, RUNNING, MirrorConfig, mirror_config, state_of, topics_of
from quorumlog.metadata.image import NO_LEADER, Image
from quorumlog.metadata.records import Record
from quorumlog.metadata.requests import MirrorReport, ReportMirrored
from quorumlog.partitions.partition import Partition, Role
from quorumlog.proto import peers_pb2 as pb
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.ids import NodeId

from ..peers.parsing import parsed
from ..replication.effects import Listener
from ..tasks import OnFatal, Tasks
from .copier import Copier
from .led import LedCopy
from .offsets import Ends
from .parts import CONTROLLER_TIMEOUT_S, NodeParts
from .sync import Sync

logger = logging.getLogger(__name__)

METHOD, CALL_TIMEOUT_S = "ReadMirroredEnds", 3.0
REPORT_PAUSE_S = 0.1
STATES = {PAUSED: "paused", ENDED: "ending"}  # of partitions, by that of their mirror


@dataclass(frozen=True, slots=True)
class Running:
    config: MirrorConfig
    tasks: Tasks
    copier: Copier
    sync: Sync


class Mirrors(Listener):
    """Owned by the node. It has no task while the cluster has no mirror."""

    def __init__(self, parts: NodeParts, on_fatal: OnFatal) -> None:
        self._parts, self._tasks = parts, Tasks(on_fatal)
        self._led: dict[Partition, LedCopy] = {}
        self._running: dict[str, Running] = {}
        self._reporting: asyncio.Task[None] | None = None
        self._is_closed = False
        parts.replicas.effects.subscribe(self)
        parts.cluster.subscribe(self._on_image)
        parts.peers.serve_call(METHOD, self._on_call)

    async def close(self) -> None:
        self._is_closed = True
        while self._running:
            await self._running.popitem()[1].tasks.close()
        await self._tasks.close()

    # --- for operators

    @property
    def names(self) -> list[str]:
        return sorted(self._parts.cluster.image.mirror_configs)

    def led_of(self, mirror: str) -> list[LedCopy]:
        return [one for one in list(self._led.values()) if one.mirror == mirror]

    def problems_of(self, mirror: str) -> list[str]:
        running = self._running.get(mirror)
        return [] if running is None else running.sync.problems

    def described(self, mirror: str) -> dict[str, Any]:
        image, running = self._parts.cluster.image, self._running.get(mirror)
        synced_at = None if running is None else running.sync.synced_at
        topics = topics_of(image, mirror)
        return {
            "topics": {name: len(image.topics[name].partitions) - len(image.mirrored[name].ended) for name in topics},
            "synced_ms_ago": None if synced_at is None else round(1000 * (self._parts.clock.now() - synced_at)),
            "problems": self.problems_of(mirror),
            "partitions": [one.described(STATES.get(state_of(image, mirror) or "")) for one in self.led_of(mirror)],
        }

    # --- following the metadata

    def _on_image(self, old: Image, image: Image, _records: tuple[Record, ...] | None) -> None:
        if self._is_closed:
            return
        if image.mirrored is not old.mirrored and (image.mirrored or old.mirrored):
            for partition in self._parts.replicas.by_id.values():
                if image.mirrored.get(partition.tp.topic) is not old.mirrored.get(partition.tp.topic):
                    self._follow(partition)
        if image.mirror_configs is not old.mirror_configs:
            self._run_as_configured(image)

    def on_role_changed(self, partition: Partition) -> None:
        if partition.mirror is not None or partition in self._led:
            self._follow(partition)

    def on_watermarks(self, partition: Partition) -> None:
        if self._running and (running := self._running.get(partition.mirror or "")) is not None:
            running.copier.on_committed()

    def _follow(self, partition: Partition) -> None:
        mirrored, led = self._parts.cluster.image.mirrored.get(partition.tp.topic), self._led.pop(partition, None)
        if mirrored is None or partition.mirror is None or partition.role is not Role.LEADER:
            return
        if led is None or not led.is_led:
            led = LedCopy(partition, mirrored, self._parts.clock)
        self._led[partition] = led
        led.on_recorded(mirrored)

    def _run_as_configured(self, image: Image) -> None:
        configs = {name: mirror_config(given) for name, given in sorted(image.mirror_configs.items())}
        for name in [name for name, running in self._running.items() if running.config != configs.get(name)]:
            self._running.pop(name).tasks.cancel()  # at once: no record of the source may follow the end of a mirror
        for name, config in configs.items():
            if config.state == RUNNING and name not in self._running:
                self._running[name] = self._run(name, config)
        if configs and (self._reporting is None or self._reporting.done()):
            self._reporting = self._tasks.spawn(self._report(), "reports of mirrors")

    def _run(self, name: str, config: MirrorConfig) -> Running:
        tasks, sync = Tasks(self._tasks.on_fatal), Sync(name, config, self._parts, self._ends)
        tasks.spawn(sync.run(), f"sync of mirror {name}")
        return Running(config, tasks, Copier(name, config, self._parts, lambda: self.led_of(name), tasks), sync)

    # --- reports to the controller

    async def _report(self) -> None:
        while self._parts.cluster.image.mirror_configs:
            reports: defaultdict[UUID, list[MirrorReport]] = defaultdict(list)
            for one in list(self._led.values()):
                has_ended = state_of(self._parts.cluster.image, one.mirror) == ENDED and self._end(one)
                if (report := one.report(has_ended=has_ended)) is not None:
                    reports[one.partition.topic_id].append(report)
            for topic_id, partitions in reports.items():
                with suppress(ClusterError):  # the next round reports them again
                    await self._parts.controller.request(
                        ReportMirrored(topic_id, tuple(partitions)), timeout_s=CONTROLLER_TIMEOUT_S
                    )
            await sleep(REPORT_PAUSE_S)

    def _end(self, one: LedCopy) -> bool:
        """Whether the batches that end the mirror are committed."""
        clock = self._parts.clock
        if one.ended_at is None:
            try:
                appended = one.copy.end(now=clock.now(), wall_ms=clock.wall_ms())
            except ClusterError as error:
                one.fail(error)
                return False
            one.ended_at = appended.last_offset + 1
            self._parts.replicas.effects.perform(one.partition, [appended])
        return one.partition.high_watermark >= one.ended_at

    # --- the ends of the copies, for the offsets of groups

    async def _ends(self, mirror: str) -> Ends:
        """Only of partitions that agree with the source: elsewhere its offsets may mean other records. Raises PeerGone."""
        image, ends = self._parts.cluster.image, Ends()
        leaders = {state.leader for topic in topics_of(image, mirror) for state in image.topics[topic].partitions.values()}
        for leader in sorted(leaders - {NO_LEADER}):
            is_own = leader == self._parts.node_id
            answer = await (self._on_call(leader, b"") if is_own else self._parts.peers.call(leader, METHOD, b"", CALL_TIMEOUT_S))
            ends |= {
                (UUID(bytes=one.topic_id), one.partition): one.high_watermark for one in parsed(pb.MirroredEnds, answer).ends
            }
        return ends

    async def _on_call(self, _source: NodeId, _request: bytes) -> bytes:
        answer = pb.MirroredEnds()
        for partition, one in self._led.items():
            if one.is_copying:
                answer.ends.add(
                    topic_id=partition.topic_id.bytes, partition=partition.tp.partition, high_watermark=partition.high_watermark
                )
        return answer.SerializeToString()
