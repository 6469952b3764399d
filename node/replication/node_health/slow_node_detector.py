"""Finds the nodes that delay commits: those that lack a record long after a majority of its replicas has synced it. No I/O.

In each tick the leader takes *samples*: the log end offsets of a few partitions that were written. Five rules keep a busy
cluster from suspecting its nodes:

- A replica is compared with the others on the same records. If all are slow, none is late.
- Time is counted in ticks. A leader that is busy or paused has fewer ticks, and so does not blame its followers.
- A leader that waits for a CPU expects the same of the other nodes: an overloaded machine delays its processes unevenly. If the
  leader waits for three quarters of the time, a replica gets four times as long, and must be late for four times as long.
- Time does not count while a node accepts many bytes. At full load, all waiting records queue at the slowest node.
- Thousands of partitions need more evidence. A probation changes all of them, which could overload a busy cluster.

Example: node 1 leads a partition with the ISR 1, 2, 3, which is written in every tick of 50 ms. Nodes 1 and 2 sync each sample
within its tick, and node 3 stalls. No node is busy or waits for a CPU. The first sample has `majority_age` 0, so a replica that
lacks it at age 2 (LATE_TICKS) is late.

    tick                      1    2    3    4    5    6
    age of the first sample   0    1    2    3    4    5
    late ticks of node 3      0    0    1    2    3    4    = PATIENCE_TICKS: `SlowNodeDetector.on_tick` returns node 3

A tick in which node 3 syncs a sample in time, and is late for none, subtracts one from its count.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from itertools import islice

from quorumlog.metadata.image import Evidence, Symptom
from quorumlog.partitions.partition import Partition, ReplicaRole
from quorumlog.wire.ids import LeaderEpoch, NodeId, Offset

LATE_TICKS = 2  # a replica is late if it lacks a sample for so long,
LATE_FACTOR = 4  # and for so many times as long as the majority needed
PATIENCE_TICKS = 4  # a node is slow if it was late in so many more ticks than it was in time
SAMPLES_MAX = 256
BUSY_BYTES_PER_S, BUSY_TICKS = 10e6, 6
PAUSE_TICKS = 8  # a tick that takes as long as so many is a pause of this node
LED_PER_PATIENCE = 300  # for each so many partitions that this node leads, the patience and the pause count once more
STARVED_TICKS = 4  # after a tick that takes as long as so many, this node distrusts its suspicions
CALM_TICKS = 20  # two pauses within so many ticks are no accident
OVERLOAD_TICKS = 40  # for which a wait for a CPU is remembered
SLOWDOWN_MAX = 20


@dataclass(slots=True)
class _Sample:
    """A log end offset of one partition, for which the detector measures how long each replica needs to sync it."""

    partition: Partition
    leader_epoch: LeaderEpoch
    offset: Offset
    age: int = 0  # in ticks
    majority_age: int | None = None  # at which a majority of the replicas had synced it

    @property
    def is_synced_by_all(self) -> bool:
        partition = self.partition
        return partition.high_watermark >= self.offset and len(partition.isr) == len(partition.replicas)

    def age_max(self, late_ticks: int) -> int:
        """Return the age in ticks at which a replica that lacks the sample is late.

        No replica is late before a majority has it.
        """
        return max(late_ticks, LATE_FACTOR * self.majority_age) if self.majority_age is not None else self.age + 1


@dataclass(slots=True)
class _Pauses:
    """A detector of repeated pauses of this node itself. If it leads all partitions with traffic, no other node notices them."""

    calm_ticks: int = CALM_TICKS  # since the last pause
    is_repeated: bool = False  # the last tick was a pause, soon after another one

    def on_tick(self, *, is_pause: bool) -> None:
        self.is_repeated = is_pause and self.calm_ticks < CALM_TICKS
        self.calm_ticks = 0 if is_pause else self.calm_ticks + 1


class SlowNodeDetector:
    """The detector of slow nodes on one leader: it counts the ticks in which each replica is late.

    `is_measured_outside_isr` says whether a replica outside the ISR is measured, too.
    """

    def __init__(self, node_id: NodeId, *, tick_s: float, is_measured_outside_isr: Callable[[Partition, NodeId], bool]) -> None:
        self._node_id = node_id
        self._tick_s = tick_s
        self._is_measured_outside_isr = is_measured_outside_isr
        self._samples: list[_Sample] = []  # those that a measured replica still lacks, oldest first
        self._rates: deque[dict[NodeId, float]] = deque(maxlen=BUSY_TICKS)  # bytes per second in the last ticks
        self._took_s: deque[float] = deque(maxlen=OVERLOAD_TICKS)  # the durations of the last ticks, the newest first
        self._waited_s: deque[float] = deque(maxlen=OVERLOAD_TICKS)  # and their waits for a CPU
        self._late_ticks: dict[NodeId, int] = {}  # +1 for a late tick, -1 for a tick in time; from 0 to the patience
        self._pauses = _Pauses()
        self._pauses_with_cpu = _Pauses()

    @property
    def is_at_rest(self) -> bool:
        """Whether the detector has nothing to observe, so that ticks can stop until the next write."""
        return not self._samples and not any(self._rates) and self._pauses.calm_ticks >= CALM_TICKS

    @property
    def is_calm(self) -> bool:
        """Whether all samples were synced in time, and this node has not paused lately, so that a tick may be skipped."""
        return not self._samples and not any(self._late_ticks.values()) and self._pauses.calm_ticks >= CALM_TICKS

    def skip_tick(self) -> None:
        """Count a tick in which nothing was sampled or measured."""
        self._rates.append({})
        self._took_s.appendleft(self._tick_s)
        self._waited_s.appendleft(0.0)

    @property
    def pauses_with_cpu(self) -> bool:
        """Whether this node pauses repeatedly even if its waits for a CPU do not count."""
        return self._pauses_with_cpu.is_repeated

    def on_tick(
        self, written: Iterable[Partition], sent_bytes: Mapping[NodeId, int], *, took_s: float, waited_s: float, led_count: int
    ) -> dict[NodeId, Evidence]:
        """Sample the `written` partitions, and return the evidence for each node that is slow and was late in this tick.

        The tick took `took_s`. In it, this node has sent `sent_bytes` to each follower, and has waited for a CPU for `waited_s`.
        """
        self._samples += [_Sample(partition, partition.leader_epoch, partition.log_end_offset) for partition in written]
        self._rates.append({node_id: size / took_s for node_id, size in sent_bytes.items()})
        self._took_s.appendleft(took_s)
        self._waited_s.appendleft(waited_s)
        caution = 1 + led_count // LED_PER_PATIENCE
        if not any(self._late_ticks.values()) and all(
            sample.is_synced_by_all for sample in self._samples
        ):  # as in nearly every tick
            self._samples.clear()
            slow = {}
        else:
            slow = self._slow_replicas(took_s, caution)
        pause_s = caution * PAUSE_TICKS * self._tick_s
        self._pauses.on_tick(is_pause=took_s >= pause_s)
        self._pauses_with_cpu.on_tick(is_pause=took_s - waited_s >= pause_s)
        if self._pauses.is_repeated:
            slow[self._node_id] = Evidence(self._node_id, Symptom.PAUSES, round(1000 * took_s), 0)
        return slow

    def _slow_replicas(self, took_s: float, caution: int) -> dict[NodeId, Evidence]:
        """Count this tick for each replica that is late or in time, and return the evidence for those that are slow."""
        slowdown = max(self._slowdown(PATIENCE_TICKS), self._slowdown(OVERLOAD_TICKS))  # rises quickly, and falls slowly
        patience = int(slowdown * caution * PATIENCE_TICKS)
        if took_s >= STARVED_TICKS * self._tick_s:
            self._late_ticks = {node_id: ticks for node_id, ticks in self._late_ticks.items() if ticks >= patience}
        late, in_time = self._examine(self._busy_nodes(), late_ticks=int(slowdown * LATE_TICKS))
        for node_id in in_time - late.keys():
            self._late_ticks[node_id] = max(0, self._late_ticks.get(node_id, 0) - 1)
        for node_id in late:
            self._late_ticks[node_id] = min(patience, self._late_ticks.get(node_id, 0) + 1)
        return {node_id: evidence for node_id, evidence in late.items() if self._late_ticks[node_id] == patience}

    def _slowdown(self, ticks: int) -> float:
        """Return the factor by which waits for a CPU have slowed this node down in the last ticks; 1 if there were none."""
        took_s = sum(islice(self._took_s, ticks))
        waited_s = sum(islice(self._waited_s, ticks))
        return took_s / max(took_s - waited_s, took_s / SLOWDOWN_MAX)

    def _busy_nodes(self) -> set[NodeId]:
        """Return the nodes that accept so many bytes that their delays do not count.

        This node is busy if a follower is, because it writes at least as much.
        """
        sums: defaultdict[NodeId, float] = defaultdict(float)
        for rates in self._rates:
            for node_id in rates:
                sums[node_id] += rates[node_id]
        busy = {node_id for node_id, rate_sum in sums.items() if rate_sum >= BUSY_TICKS * BUSY_BYTES_PER_S}
        return busy | {self._node_id} if busy else busy

    def _examine(self, busy: set[NodeId], *, late_ticks: int) -> tuple[dict[NodeId, Evidence], set[NodeId]]:
        """Age the samples by one tick, and return the late nodes and the nodes that have synced a sample in time.

        The evidence for a late node comes from its oldest sample.
        """
        late: dict[NodeId, Evidence] = {}
        in_time: set[NodeId] = set()
        awaited: dict[tuple[Partition, int], _Sample] = {}  # of samples that do not age, the newest is enough
        for sample in self._samples:
            partition = sample.partition
            if partition.role is not ReplicaRole.LEADER or partition.leader_epoch != sample.leader_epoch:
                continue
            synced = partition.replica.replicas_with(sample.offset)
            if not sample.age and len(synced) == len(partition.replicas):  # as in nearly every tick
                in_time.update(synced)
                continue
            if sample.majority_age is None and len(synced) >= partition.replica.majority:
                sample.majority_age = sample.age
            age_max = sample.age_max(late_ticks)
            if sample.age <= age_max:
                in_time.update(synced)
            lacking = [node for node in partition.replicas if node not in synced and self._is_judged(partition, node)]
            suspects = [node for node in lacking if node not in busy or node not in partition.isr]
            for node_id in suspects if sample.age >= age_max else ():
                late.setdefault(node_id, self._evidence(node_id, sample))
            if suspects:
                sample.age += 1
            if lacking:
                awaited[partition, sample.age] = sample
        self._samples = list(awaited.values())[:SAMPLES_MAX]
        return late, in_time

    def _is_judged(self, partition: Partition, node_id: NodeId) -> bool:
        return node_id in partition.isr or self._is_measured_outside_isr(partition, node_id)

    def _evidence(self, node_id: NodeId, sample: _Sample) -> Evidence:
        symptom = Symptom.SYNCS if node_id == self._node_id else Symptom.ACKNOWLEDGMENTS
        tick_ms = 1000 * self._tick_s
        return Evidence(self._node_id, symptom, round(sample.age * tick_ms), round(((sample.majority_age or 0) + 1) * tick_ms))
