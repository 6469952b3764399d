"""Checks that a slow node does not delay commits, and that no healthy node is put on probation.

The checks apply only to runs whose single fault is slowness.
"""

from collections import defaultdict, deque

from quorumlog.metadata.image import Image, PartitionState
from quorumlog.partitions.partition import ReplicaRole

from .sight import ClusterObservation, Violation

COMMIT_S = 0.1  # with healthy nodes, a commit takes a tenth of this
FOLLOWER_FELT_S, LEADER_FELT_S = 1.0, 5.0  # from the beginning of the sickness
IN_SYNC_WITHIN_S = 10.0  # from its end


class DelayWatch:
    """Checks commit latency, ISR membership and probation while a node is slow. The methods may raise Violation."""

    def __init__(self) -> None:
        self._sick: int | None = None  # None also while all nodes are slow
        self._since = self._until = float("inf")
        self._is_controller = False
        self._appended: defaultdict[tuple, deque[tuple[int, float]]] = defaultdict(deque)  # log end offsets, and when
        self._image: Image | None = None
        self._left_by_fencing: dict[tuple[str, int], PartitionState] = {}  # a node is unfenced before it joins the ISRs again
        self.commits = 0  # that were held to the bound

    def on_sick(self, node_id: int, now: float, *, is_controller: bool) -> None:
        self._sick, self._since, self._is_controller = node_id, now, is_controller

    def on_healed(self, now: float) -> None:
        self._until = now

    def on_in_sync(self, now: float) -> None:
        if now - self._until > IN_SYNC_WITHIN_S:
            raise Violation("probation-ends", f"all replicas were in sync {now - self._until:.1f} s after the sickness")

    def look(self, sight: ClusterObservation) -> None:
        for node_id in sight.moved:
            node = sight.nodes[node_id]
            if self._image is None or node.cluster.image.index > self._image.index:
                self._image = node.cluster.image
                self._check_sets(self._image, sight.now)
            for partition in node.replicas.partitions.values():
                if partition.role is ReplicaRole.LEADER:
                    self._check_commits(partition, sight)

    def _check_sets(self, image: Image, now: float) -> None:
        for node_id, broker in image.brokers.items() if self._sick is None else ():
            if broker.probation is not None:
                raise Violation("healthy-nodes-stay", f"node {node_id} is on probation: {broker.probation}")
        for topic in image.topics.values() if now < self._until else ():
            for number, state in topic.partitions.items():
                if absent := set(state.replicas) - {*state.isr, self._sick}:
                    raise Violation("healthy-nodes-stay", f"{topic.name}-{number}: {sorted(absent)} not in sync: {state}")
                if not image.is_live(self._sick):
                    self._left_by_fencing[topic.name, number] = state
                elif 2 * len(state.isr) <= len(state.replicas) and state != self._left_by_fencing.get((topic.name, number)):
                    raise Violation("probation-keeps-a-majority", f"{topic.name}-{number}: {state}")

    def _has_sick_leader(self, partition, sight: ClusterObservation) -> bool:
        """Return whether the sick node leads the partition, or is fenced and still the leader for a member of the ISR.

        A broker that gets its metadata from a silent voter learns of the failover only at its next heartbeat. A voter that is
        merely slow is no excuse: brokers must leave it when its probation begins.
        """
        if partition.node_id == self._sick:
            return True
        if self._image.is_live(self._sick):
            return False
        images = [sight.nodes[node_id].cluster.image for node_id in partition.isr if node_id != self._sick]
        states = [image.partition(*partition.tp) for image in images]
        return any(state is not None and state.leader == self._sick for state in states)

    def _check_commits(self, partition, sight: ClusterObservation) -> None:
        now = sight.now
        if self._sick is None or now >= self._until or len(partition.replicas) < 3:
            return
        if self._image.partition(*partition.tp).leader_epoch != partition.leader_epoch:
            return  # a leader that was replaced
        if partition.node_id == self._sick and now > self._since + LEADER_FELT_S:
            raise Violation("sick-leader-hands-over", f"node {self._sick} leads {partition.tp} after {now - self._since:.1f} s")
        waiting = self._appended[partition.tp, partition.leader_epoch]
        felt_s = LEADER_FELT_S if self._is_controller or self._has_sick_leader(partition, sight) else FOLLOWER_FELT_S
        is_new = partition.log_end_offset > max(partition.high_watermark, waiting[-1][0] if waiting else 0)
        if is_new and now > self._since + felt_s:
            waiting.append((partition.log_end_offset, now))
        if waiting and now - waiting[0][1] > COMMIT_S:
            offset, at = waiting[0]
            raise Violation(
                "commits-do-not-wait",
                f"{partition.tp}: offset {offset} waits for {now - at:.3f} s, {now - self._since:.1f} s after node {self._sick} "
                f"became sick; in sync are {partition.isr}",
            )
        while waiting and waiting[0][0] <= partition.high_watermark:
            waiting.popleft()
            self.commits += 1
