"""The mirrors on one node: starts and stops their work by the metadata, and reports their progress to the controller."""

import asyncio
import math
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from uuid import UUID

from quorumlog.host.ports import StorageError
from quorumlog.host.sleep import sleep
from quorumlog.metadata.configs.mirror import ENDED, PAUSED, RUNNING, MirrorConfig, mirror_config, state_of, topics_of
from quorumlog.metadata.image import NO_LEADER, Image
from quorumlog.metadata.read_only import held_topics
from quorumlog.metadata.records import Record, ResourceKind
from quorumlog.metadata.requests import MirrorReport, ReportMirrored
from quorumlog.partitions.partition import Partition
from quorumlog.proto import peers_pb2 as pb
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.fetch import MIRROR_CLIENT_ID_PREFIX
from quorumlog.wire.ids import NodeId, Offset, TopicPartition
from quorumlog.wire.pairs import (
    SOURCE_ENDS,
    SOURCE_MEMBERS,
    SOURCE_PAIRING,
    SOURCE_SCHEMAS,
    SOURCE_TOPICS,
    SOURCE_UNCOPIED,
    SOURCE_WATCH,
    SourceWatchReport,
)
from quorumlog.wire.reports import (
    MIRROR,
    MIRROR_TRANSACTIONS,
    MIRROR_VERIFICATION,
    PASSWORD_VERSIONS,
    MirrorState,
    TransactionPart,
    VerifiedPartitionReport,
)
from quorumlog.wire.values import Value

from ...leading.reports import Reporter, ReportRequest
from ...measures.metrics import SECONDS, Observe, by_label, gauge
from ...peers.parsing import parsed
from ...tasks import Tasks
from ..feature import NodeFeature, NodeParts
from .copier import Copier
from .cut_driver import CutDriver
from .cut_follower import METHOD as STEP_METHOD
from .cut_follower import CutFollower
from .cycle import CopiedEnds, SyncCycle
from .inheritance import METHOD as DEFAULTS_METHOD
from .inheritance import encode_topic_defaults
from .led import LedCopy
from .pairing import read_final_ends, read_pairing
from .passwords import report_versions
from .pinning import SourcePin
from .source import CONTROLLER_TIMEOUT_S, Dialer
from .source_schemas import find_source_schemas
from .source_watch import SourceWatch
from .stragglers import find_members
from .sync import Sync
from .uncopied import find_uncopied, list_source_topics
from .verifier import MirrorVerifier

METHOD = "ReadMirroredEnds"
CALL_TIMEOUT_S = 3.0
REPORT_PAUSE_S = 0.1
READY_LAG_MS = 60_000  # a mirror that is further behind is not ready to take over


class RunningMirror(Value, frozen=True):
    """The settings, tasks and workers of one mirror that is running on this node."""

    config: MirrorConfig
    tasks: Tasks
    copier: Copier
    sync: Sync
    verifier: MirrorVerifier


class WatchedSource(Value, frozen=True):
    """The watch of one mirror's source, with its tasks and the settings for which it was started."""

    settings: Mapping[str, str]
    tasks: Tasks
    watch: SourceWatch


class Mirrors(NodeFeature):
    """The feature that runs the cluster's mirrors, which copy topics and other state from another cluster.

    It has no task while the cluster has no mirror.
    """

    TITLE = "Mirrors"
    METRICS = (
        gauge(
            "mirror.lag.records",
            "Offsets of the source that the partitions led by this node have not copied yet",
            labels=("mirror",),
        ),
        gauge(
            "mirror.lag",
            "Longest time since a partition led by this node had all records of the source",
            SECONDS,
            labels=("mirror",),
        ),
        gauge(
            "mirror.stopped.partitions",
            "Mirrored partitions led by this node that have stopped, for example because their log has diverged from the source",
            labels=("mirror",),
        ),
        gauge("mirror.problems", "Topics, groups and ACLs that this node could not copy in its last attempt", labels=("mirror",)),
        gauge("mirror.source.replaced", "1 if another cluster responds at the address of the source", labels=("mirror",)),
        gauge(
            "mirror.ready",
            "1 if this node's part could take over now: it copies, lags less than a minute, and has the source's rules",
            labels=("mirror",),
        ),
    )

    def __init__(self, parts: NodeParts) -> None:
        self._parts = parts
        host = parts.host
        leading = parts.leading
        self._cluster = leading.cluster
        self._clock = leading.clock
        self._tasks = Tasks(leading.tasks.on_fatal)
        self._worker = host.make_worker("passwords of mirrors")
        self._cuts: dict[str, CutFollower] = {}  # of the mirrors that have not ended
        self._led = leading.partition_tasks.register(self._begin, self._mirror_of)
        self._running: dict[str, RunningMirror] = {}
        self._watched: dict[str, WatchedSource] = {}  # of all mirrors, in any state
        self._reporting: asyncio.Task[None] | None = None
        self._is_closed = False
        leading.cluster.subscribe(self._on_image)
        parts.peers.serve_call(METHOD, self._on_call)
        parts.peers.serve_call(STEP_METHOD, self._on_step)
        parts.peers.serve_call(DEFAULTS_METHOD, self._on_defaults_call)

    async def stop(self) -> None:
        self._is_closed = True
        while self._running:
            await self._running.popitem()[1].tasks.close()
        while self._watched:
            await self._watched.popitem()[1].tasks.close()
        await self._tasks.close()
        self._led.close()
        self._worker.close()

    # --- for operators

    def reporters(self) -> list[Reporter]:
        return [
            Reporter(MIRROR, ResourceKind.MIRROR, lambda question: self.described(question.resource)),
            Reporter(MIRROR_VERIFICATION, ResourceKind.MIRROR, self._verification),
            Reporter(MIRROR_TRANSACTIONS, ResourceKind.MIRROR, self._transactions),
            Reporter(PASSWORD_VERSIONS, ResourceKind.BROKER, lambda question: report_versions(self._cluster.image, question)),
            Reporter(SOURCE_WATCH, ResourceKind.MIRROR, self._watch_report),
            Reporter(SOURCE_PAIRING, ResourceKind.MIRROR, partial(self._ask_source, read_pairing)),
            Reporter(SOURCE_ENDS, ResourceKind.MIRROR, partial(self._ask_source, read_final_ends)),
            Reporter(SOURCE_MEMBERS, ResourceKind.MIRROR, partial(self._ask_source, lambda now: find_members(now, now.topics()))),
            Reporter(SOURCE_UNCOPIED, ResourceKind.MIRROR, partial(self._ask_source, find_uncopied)),
            Reporter(SOURCE_SCHEMAS, ResourceKind.MIRROR, partial(self._ask_source, find_source_schemas)),
            Reporter(SOURCE_TOPICS, ResourceKind.MIRROR, partial(self._ask_source, list_source_topics)),
        ]

    def _watch_report(self, question: ReportRequest) -> SourceWatchReport | None:
        watched = self._watched.get(question.resource)
        return None if watched is None else watched.watch.report

    def _ask_source[T](self, ask: Callable[[SyncCycle], Awaitable[T]], question: ReportRequest) -> Awaitable[T] | None:
        watched = self._watched.get(question.resource)
        return None if watched is None else watched.watch.ask(ask)

    def _verification(self, question: ReportRequest) -> list[VerifiedPartitionReport]:
        """Start or continue the requested comparison of a mirror with its source, and report each partition's progress."""
        running = self._running.get(question.resource)
        return [] if running is None else running.verifier.request(question.argument)

    def _transactions(self, question: ReportRequest) -> list[TransactionPart]:
        """Report a mirror's open transactions, and those whose commits were copied within the requested milliseconds."""
        since = self._clock.now() - int(question.argument) / 1000
        return [part for led_copy in self.led_copies_of(question.resource) for part in led_copy.transactions(since)]

    def _ms_since(self, time: float | None) -> int | None:
        return None if time is None else round(1000 * (self._clock.now() - time))

    def described(self, mirror: str) -> MirrorState | None:
        """Return a mirror's state on this node for operators, or None if there is no such mirror."""
        image = self._cluster.image
        running = self._running.get(mirror)
        if (state := state_of(image, mirror)) is None:
            return None
        cuts = self._cuts.get(mirror)
        return MirrorState(
            topics={
                name: len(image.topics[name].partitions) - len(image.mirrored[name].ended) for name in topics_of(image, mirror)
            },
            synced_ms_ago=None if running is None else self._ms_since(running.sync.synced_at),
            problems=self._problems_of(mirror),
            partitions=[led_copy.described(is_paused=state == PAUSED) for led_copy in self.led_copies_of(mirror)],
            differences=[] if running is None else [*running.sync.differences, *self._cut_findings(mirror)],
            positions_ms_ago=None if running is None else self._ms_since(running.sync.positions_at),
            source_change=self._source_change(mirror),
            is_ready=self._is_ready(mirror),
            cut_id=None if cuts is None else cuts.cut_id,
            completed_cut_id=None if cuts is None else cuts.completed_cut_id,
            is_applying_cut=cuts is not None and cuts.is_applying,
            omissions=[] if running is None else running.sync.omissions,
            kept_settings=[] if running is None else running.sync.kept_settings,
            held_topics=held_topics(image, mirror),
        )

    def _cut_findings(self, mirror: str) -> list[str]:
        """Return a sentence if a running standby copies without cuts, although its source offers them."""
        failure = self._cuts[mirror].failure
        if failure is None or not self._running[mirror].config.standby:
            return []
        return [f"exactly-once services could repeat work after a failover: {failure}"]

    def _source_change(self, mirror: str) -> str | None:
        running = self._running.get(mirror)
        return None if running is None else running.sync.source_change

    def _is_ready(self, mirror: str) -> bool:
        """Return whether this node's part of a mirror could take over now, or has taken over."""
        image = self._cluster.image
        if (running := self._running.get(mirror)) is None:
            return state_of(image, mirror) == ENDED
        sync = running.sync
        age_ms = self._ms_since(sync.positions_at)
        if (
            sync.problems
            or sync.metadata_differences
            or self._cut_findings(mirror)
            or age_ms is None
            or age_ms > running.config.sync_interval_ms + READY_LAG_MS
        ):
            return False
        return all(
            led_copy.is_copying and not led_copy.copy.is_beginning and led_copy.lag_ms <= READY_LAG_MS
            for led_copy in self.led_copies_of(mirror)
        )

    def observers(self) -> dict[str, Observe]:
        def of(value: Callable[[str], float]) -> Observe:
            return by_label("mirror", lambda: {name: value(name) for name in sorted(self._cluster.image.mirror_configs)})

        return {
            "mirror.lag.records": of(lambda name: sum(max(0, led_copy.lag_records) for led_copy in self.led_copies_of(name))),
            "mirror.lag": of(lambda name: max((led_copy.lag_ms for led_copy in self.led_copies_of(name)), default=0) / 1000),
            "mirror.stopped.partitions": of(lambda name: sum(led_copy.is_stopped for led_copy in self.led_copies_of(name))),
            "mirror.problems": of(lambda name: len(self._problems_of(name))),
            "mirror.source.replaced": of(lambda name: int(self._source_change(name) is not None)),
            "mirror.ready": of(lambda name: int(self._is_ready(name))),
        }

    def led_copies_of(self, mirror: str) -> list[LedCopy]:
        """Return the copies of those partitions of a mirror that this node leads."""
        return [led_copy for led_copy in self._led if led_copy.mirror == mirror]

    def _problems_of(self, mirror: str) -> list[str]:
        running = self._running.get(mirror)
        return [] if running is None else running.sync.problems

    # --- following the metadata

    def _mirror_of(self, partition: Partition) -> str | None:
        """Return the name of the mirror that copies this partition, or None."""
        return partition.mirror if partition.tp.topic in self._cluster.image.mirrored else None

    def _begin(self, partition: Partition) -> LedCopy:
        led_copy = LedCopy(partition, self._cluster.image, self._parts.leading.agreed_clock, self._on_committed)
        if led_copy.mirror in self._cuts and self._cuts[led_copy.mirror].is_withholding:
            led_copy.copy.withheld.cut = 0
        return led_copy

    def _on_committed(self, mirror: str) -> None:
        if (running := self._running.get(mirror)) is not None:
            running.copier.on_committed()

    def _on_image(self, old: Image, image: Image, _records: tuple[Record, ...] | None) -> None:
        if self._is_closed:
            return
        if image.mirrored is not old.mirrored or image.mirror_configs is not old.mirror_configs:
            for led_copy in self._led:
                if led_copy.partition.tp.topic in image.mirrored:
                    led_copy.on_recorded(image)
        if image.mirror_configs is not old.mirror_configs:
            self._run_as_configured(image)
            self._watch_as_configured(image)

    def _run_as_configured(self, image: Image) -> None:
        """Stop the mirrors whose settings have changed or are gone, and start those that should run."""
        configs = {name: mirror_config(settings) for name, settings in sorted(image.mirror_configs.items())}
        for name in [name for name, running in self._running.items() if running.config != configs.get(name)]:
            self._running.pop(name).tasks.cancel()  # at once: no record of the source may follow the end of a mirror
        self._cuts = {
            name: self._cuts.get(name) or CutFollower(name, self._parts, partial(self.led_copies_of, name), self._tasks)
            for name, config in configs.items()
            if config.state != ENDED
        }
        for name, cuts in self._cuts.items():
            cuts.set_enabled(bool(configs[name].groups_pattern))
        for name, config in configs.items():
            if config.state == RUNNING and name not in self._running:
                self._running[name] = self._run(name, config)
        if configs and (self._reporting is None or self._reporting.done()):
            self._reporting = self._tasks.spawn(self._report(), "reports of mirrors")

    def _watch_as_configured(self, image: Image) -> None:
        """Restart the watch of each mirror whose settings have changed, so that a new role is announced at once."""
        for name in [name for name, watched in self._watched.items() if watched.settings is not image.mirror_configs.get(name)]:
            self._watched.pop(name).tasks.cancel()
        for name, settings in sorted(image.mirror_configs.items()):
            if name not in self._watched:
                tasks = Tasks(self._tasks.on_fatal)
                watch = SourceWatch(name, mirror_config(settings), self._parts, self._dialer(name), partial(self._ends, name))
                tasks.spawn(watch.exchange_roles(), f"roles of mirror {name}")
                tasks.spawn(watch.look_for_stragglers(), f"stragglers of mirror {name}")
                self._watched[name] = WatchedSource(settings, tasks, watch)

    def _dialer(self, mirror: str) -> Dialer:
        host = self._parts.host
        client_id = f"{MIRROR_CLIENT_ID_PREFIX}{self._parts.config.node_id}"
        return Dialer(host.dial, client_id, self._worker, host.new_uuid, SourcePin(mirror, self._parts).admit)

    def _run(self, name: str, config: MirrorConfig) -> RunningMirror:
        """Start the sync, the copier, the verifier and the cuts of one mirror."""
        tasks = Tasks(self._tasks.on_fatal)
        dialer = self._dialer(name)
        sync = Sync(name, config, self._parts, dialer, self._ends, self._cuts[name])
        tasks.spawn(sync.run(), f"sync of mirror {name}")
        copier = Copier(name, config, self._parts.leading, dialer, lambda: self.led_copies_of(name), tasks)
        verifier = MirrorVerifier(config, self._parts, dialer, lambda: self.led_copies_of(name))
        tasks.spawn(verifier.run(), f"verification of mirror {name}")
        if config.groups_pattern:
            tasks.spawn(CutDriver(name, config, self._parts, dialer, self._cuts[name]).run(), f"cuts of mirror {name}")
        return RunningMirror(config, tasks, copier, sync, verifier)

    async def _on_step(self, _source: NodeId, request: bytes) -> bytes:
        """Perform a step of another node's `CutDriver`. The answer is empty if the mirror is unknown or has ended."""
        step = parsed(pb.MirrorStep, request)
        if step.mirror not in self._cuts:
            return b""
        try:
            return (await self._cuts[step.mirror].perform(step)).SerializeToString()
        except StorageError as error:  # as for any batch that cannot be appended: this node must stop
            self._tasks.on_fatal(error)
            raise

    async def _on_defaults_call(self, _source: NodeId, _request: bytes) -> bytes:
        return encode_topic_defaults(self._parts.config.broker_defaults)

    # --- reports to the controller

    async def _report(self) -> None:
        """Report changes of the copies to the controller, and end the copies of ended mirrors, as long as a mirror exists."""
        while self._cluster.image.mirror_configs:
            reports: defaultdict[UUID, list[MirrorReport]] = defaultdict(list)
            for led_copy in list(self._led):
                has_ended = led_copy.is_ending and await led_copy.end(self._parts.leading.writes, self._parts.leading.scans)
                if (report := led_copy.report(has_ended=has_ended)) is not None:
                    reports[led_copy.partition.topic_id].append(report)
            for topic_id, partitions in reports.items():
                with suppress(ClusterError):  # the next cycle reports them again
                    await self._parts.controller.request(
                        ReportMirrored(topic_id, tuple(partitions)), timeout_s=CONTROLLER_TIMEOUT_S
                    )
            await sleep(REPORT_PAUSE_S)

    # --- the ends of the copies, for the offsets of groups

    async def _ends(self, mirror: str) -> CopiedEnds:
        """Request from all leaders in this cluster how far a mirror's partitions are copied. Raises PeerGone."""
        image = self._cluster.image
        request = mirror.encode()
        requested_at = self._clock.now()
        partitions = [(topic, index) for topic in topics_of(image, mirror) for index in image.topics[topic].partitions]
        leaders = Counter(image.leader_of(*tp) for tp in partitions if image.mirror_of(*tp))
        offsets = dict[TopicPartition, Offset]()
        stopped = set[TopicPartition]()
        lag_s = math.inf if leaders.pop(NO_LEADER, 0) else 0.0
        for leader, count in sorted(leaders.items()):
            is_own = leader == self._parts.config.node_id
            call = self._on_call(leader, request) if is_own else self._parts.peers.call(leader, METHOD, request, CALL_TIMEOUT_S)
            answer = parsed(pb.MirroredEnds, await call)
            lag_s = max(lag_s, answer.lag_s if answer.led_count == count else math.inf)  # it may not know yet that it leads
            offsets |= _by_partition(image, answer.ends)
            stopped.update(_by_partition(image, answer.stopped))
        return CopiedEnds(offsets, requested_at - lag_s, stopped)

    async def _on_call(self, _source: NodeId, request: bytes) -> bytes:
        """Respond to another node with the high watermarks of the copies that this node leads, and the mirror's largest lag.

        The lag leaves out partitions that have stopped, are ending, or are copied for the first time. They could hold back the
        offsets of all groups for days.
        """
        led = self.led_copies_of(request.decode(errors="replace"))
        times = [
            led_copy.complete_at
            for led_copy in led
            if not (led_copy.is_stopped or led_copy.is_ending or led_copy.copy.is_beginning)
        ]
        return pb.MirroredEnds(
            ends=[_end_of(led_copy.partition) for led_copy in self._led if led_copy.is_copying],
            stopped=[_end_of(led_copy.partition) for led_copy in led if led_copy.is_stopped],
            lag_s=self._clock.now() - min(times) if times else 0.0,
            led_count=len(led),
        ).SerializeToString()


def _end_of(replica: Partition) -> pb.MirroredEnds.End:
    return pb.MirroredEnds.End(
        topic_id=replica.topic_id.bytes, partition=replica.tp.partition, high_watermark=replica.high_watermark
    )


def _by_partition(image: Image, ends: Iterable[pb.MirroredEnds.End]) -> dict[TopicPartition, Offset]:
    """Convert the ends in a leader's response to high watermarks by partition, without topics that no longer exist."""
    named = ((image.topic_names.get(UUID(bytes=end.topic_id)), end) for end in ends)
    return {TopicPartition(topic, end.partition): end.high_watermark for topic, end in named if topic is not None}
