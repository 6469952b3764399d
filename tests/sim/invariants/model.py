"""The cluster state that the invariants check: the newest metadata, the committed logs, and each replica's log."""

from collections.abc import Callable
from uuid import UUID

from quorumlog.metadata.configs.topic import unclean_election_allowed
from quorumlog.metadata.image import Image, PartitionState
from quorumlog.node.node import Node
from quorumlog.partitions.log.directory import parse_directory_name
from quorumlog.partitions.partition import Partition
from quorumlog.wire.ids import TopicIdPartition
from tests.fakes.disk import SimDisk

from .allowances import Allowance, UsedAllowances
from .copies import ObservedReplica
from .ledger import Ledger
from .sight import ClusterChanges, ClusterObservation, NodeIncarnation
from .voters import VoterTrack, quorum_of


class NodeTrack:
    """The last observed state of one node process: its image, controller term, voter and replicas."""

    def __init__(self, life: NodeIncarnation, node: Node, disk: SimDisk, *, follows_failure: bool) -> None:
        self.life = life
        self.node = node
        self.disk = disk
        self.machine = node.metadata.machine
        self.by_id = node.replicas.by_id
        self.copies: dict[Partition, ObservedReplica] = {}
        self.is_over = False
        self.image: Image | None = None  # as last seen
        self.controller = node.controller
        self.term: int | None = None
        quorum = quorum_of(node)
        self.voter = VoterTrack(quorum, follows_failure=follows_failure) if quorum is not None else None


class ClusterModel:
    """The observed state of the cluster, which the invariants read: metadata, committed logs, replicas and faults."""

    def __init__(self) -> None:
        self.newest = Image(cluster_id="")
        self.states: dict[TopicIdPartition, PartitionState] = {}  # of the newest image
        self.ledgers: dict[TopicIdPartition, Ledger] = {}  # of deleted topics as well
        self.copies: dict[TopicIdPartition, dict[int, ObservedReplica]] = {}  # the last known of each node that was not wiped
        self.ids_of_topic: dict[str, list[UUID]] = {}  # a name may come back with another id
        self.wiped: dict[int, UUID | None] = {}  # node -> the storage id it had, until another is registered
        self.given_up: set[TopicIdPartition] = set()  # compacted partitions in which an operator has given up records
        self.excused: dict[TopicIdPartition, str] = {}  # the first excuse of each partition that had one
        self.allowances = UsedAllowances()
        self.common_wall_ms: Callable[[], int] | None = None  # only if all machines and clients have the same time
        self.moved = 0  # replicas that have left a node
        self._tracks: dict[int, NodeTrack] = {}
        self._rotten: dict[tuple[int, TopicIdPartition | None], list[str]] = {}  # the files, until the replica is repaired
        self._just_rotten: list[tuple[int, TopicIdPartition, str]] = []  # files that were not read since their fault
        self._damaged: dict[tuple[int, TopicIdPartition], set[int]] = {}  # the base offsets of the batches that faults have hit
        self._unclean_topics: dict[str, None] = {}
        self._lost_power: set[int] = set()
        self._unsynced: set[tuple[int, TopicIdPartition]] = set()  # replicas that may have lost unsynced commits
        self._news = ClusterChanges()

    # --- looking

    def look(self, sight: ClusterObservation) -> ClusterChanges | None:
        """Update the model from the nodes that have run, and return the changes, or None if there are none."""
        if self._just_rotten:
            self._find_damaged_batches()
        for node_id in sight.moved:
            node = sight.nodes.get(node_id)
            if node is None:
                continue
            track = self._tracks.get(node_id)
            if track is None or track.node is not node:
                track = self._track_new_process(node_id, node, sight.disks[node_id])
            self._look_at(track, self._news)
        return self._apply_pending_changes() if self._news else None

    def _apply_pending_changes(self) -> ClusterChanges:
        news, self._news = self._news, ClusterChanges()
        self._take_over(news)
        return news

    def acknowledged(self, topic: str, partition: int, offset: int) -> None:
        self._news.acknowledged.append((topic, partition, offset))

    def _track_new_process(self, node_id: int, node: Node, disk: SimDisk) -> NodeTrack:
        before = self._tracks.get(node_id)
        failed = before is not None and before.voter is not None and before.voter.has_failed
        if before is not None:
            self._freeze(before)
        life = NodeIncarnation(node_id, before.life.number + 1 if before is not None else 1)
        track = self._tracks[node_id] = NodeTrack(life, node, disk, follows_failure=failed)
        return track

    def _look_at(self, track: NodeTrack, news: ClusterChanges) -> None:
        """Add the changes of one node's metadata, voter and replicas to `news`.

        This is the hot path: a node that has run has usually changed nothing relevant.
        """
        image = track.machine.image
        if image is not track.image:
            news.images.append((track.life, track.image or image, image))
            track.image = image
        if track.controller is not None:
            term = track.controller._term
            if term != track.term:
                track.term = term
                if term is not None:
                    news.controllers.append((track.life, term))
            voter = track.voter
            if voter is not None and voter.has_moved():
                news.voters.append((track.life, voter))
        copies = track.copies
        for partition in track.by_id.values():
            copy = copies.get(partition)
            if copy is None:
                copy = self._new_copy(track, partition)
            if copy.has_moved():
                news.copies.append(copy)

    def _new_copy(self, track: NodeTrack, partition: Partition) -> ObservedReplica:
        held = dict.fromkeys(track.by_id.values())
        for gone in [gone for gone in track.copies if gone not in held]:
            del track.copies[gone]
        key = (partition.topic_id, partition.tp.partition)
        ledger = self.ledgers.setdefault(key, Ledger(key))
        copy = ObservedReplica(track.life.node_id, track.life.number, partition, track.disk, ledger)
        track.copies[partition] = copy
        self.copies.setdefault(key, {})[track.life.node_id] = copy
        return copy

    # --- understanding

    def _take_over(self, news: ClusterChanges) -> None:
        for _, _, image in news.images:
            if image.index > self.newest.index:
                self._take_newest(image, news)
        for _, voter in news.voters:
            voter.follow()
        for copy in news.copies:
            copy.follow()
            self._forget_lost_batches(copy, news)
        # What belongs to a deleted topic proves nothing any more.
        news.copies = [copy for copy in news.copies if copy.key in self.states]
        for copy in news.copies:
            if copy.commit() or copy.is_anew:
                news.keys[copy.key] = None
            self._end_rot(copy)
            if (copy.node_id, copy.key) in self._unsynced and not copy.is_frozen and copy.matched_end() >= copy.ledger.end:
                self._unsynced.remove((copy.node_id, copy.key))
        for key in {**news.keys, **{copy.key: None for copy in news.copies}}:
            if self.ledgers[key].excuse is not None and self._is_whole(key):
                self.ledgers[key].excuse = None
                news.keys[key] = None

    def _take_newest(self, image: Image, news: ClusterChanges) -> None:
        old, self.newest = self.newest, image
        for node_id, storage_id in list(self.wiped.items()):
            broker = image.broker(node_id)
            if broker is not None and broker.storage_id != storage_id:
                del self.wiped[node_id]
                news.keys.update(dict.fromkeys(self.states))
        for name, topic in image.topics.items():
            if old.topics.get(name) is topic:
                continue
            ids = self.ids_of_topic.setdefault(name, [])
            if topic.topic_id not in ids:
                ids.append(topic.topic_id)
            for state in topic.partitions.values():
                self._take_state(name, state, news)
        for name, truncation in image.truncations.items() if image.truncations is not old.truncations else ():
            for partition, (end, epoch) in enumerate(zip(truncation.ends, truncation.epochs, strict=True)):
                if (ledger := self.ledgers[image.topics[name].topic_id, partition]).truncated_in < epoch:
                    ledger.truncate(end, epoch)
        if old.topic_names is not image.topic_names:
            for key in [key for key in self.states if key[0] not in image.topic_names]:
                del self.states[key]
                self.copies.pop(key, None)
                news.keys.pop(key, None)

    def _take_state(self, name: str, state: PartitionState, news: ClusterChanges) -> None:
        key = (state.topic_id, state.partition)
        before = self.states.get(key)
        if before == state:
            return
        self.states[key] = state
        news.states.append((before, state))
        news.keys[key] = None
        self.ledgers.setdefault(key, Ledger(key))
        held = self.copies.get(key, {})
        for node_id in [node_id for node_id in held if node_id not in state.replicas]:
            del held[node_id]
            self.moved += 1
        is_incomplete = before is not None and state.leader not in {before.leader, -1, *before.isr, *before.elr}
        if is_incomplete and self._may_be_unclean(name):
            reason = f"node {state.leader} was elected uncleanly in epoch {state.leader_epoch}"
            self._excuse(key, Allowance.UNCLEAN_ELECTION, reason)

    def _may_be_unclean(self, topic: str) -> bool:
        if topic in self._unclean_topics:
            return True
        defaults = [track.node.config.broker_defaults for track in self._tracks.values()]
        return any(unclean_election_allowed(self.newest, topic, default) for default in defaults)

    # --- what the simulator does to nodes

    def on_crash(self, node_id: int, *, power: bool) -> ClusterChanges | None:
        """Record the crash of a node, and return the changes up to it, because its last messages may still arrive."""
        self._find_damaged_batches()
        if power:
            self._lost_power.add(node_id)
        dying = self._tracks.get(node_id)
        if dying is None or dying.is_over:
            return None
        for track in self._tracks.values():
            if not track.is_over:
                self._look_at(track, self._news)
        self._ignore_interrupted_truncations(dying, self._news)
        news = self._apply_pending_changes() if self._news else None
        self._freeze(dying)
        for copy in dying.copies.values():
            state = self.states.get(copy.key)
            if power and not copy.syncs_before_commit and state is not None and node_id in {*state.isr, *state.elr}:
                self._unsynced.add((node_id, copy.key))
                if all((member, copy.key) in self._unsynced for member in (*state.isr, *state.elr)):
                    self._excuse(copy.key, Allowance.UNSYNCED_COMMITS, "all complete replicas lost power, and flush.policy is os")
        return news

    @staticmethod
    def _ignore_interrupted_truncations(dying: NodeTrack, news: ClusterChanges) -> None:
        """Ignore the replicas of a crashing node whose logs were being truncated or rewritten.

        Their files may not match the state in memory.
        """
        news.copies = [copy for copy in news.copies if copy.node_id != dying.life.node_id or not copy.is_cut]

    def _freeze(self, track: NodeTrack) -> None:
        track.is_over = True
        for copy in track.copies.values():
            copy.is_frozen = True

    def on_wipe(self, node_id: int) -> None:
        track = self._tracks.get(node_id)
        if track is not None:
            self._freeze(track)
        for held in self.copies.values():
            held.pop(node_id, None)
        broker = self.newest.broker(node_id)
        self.wiped.setdefault(node_id, broker.storage_id if broker is not None else None)
        self.allowances.use(Allowance.REPLACED_DISK, (node_id, self.wiped[node_id]))
        for rotten in [rotten for rotten in self._rotten if rotten[0] == node_id]:
            del self._rotten[rotten]
            self._damaged.pop(rotten, None)
        self._excuse_lost()

    def on_rot(self, node_id: int, path: str | None) -> None:
        key = None
        if path is not None:
            parts = path.split("/")
            owner = parse_directory_name(parts[1]) if len(parts) > 1 else None
            if owner is None:
                return  # no partition's file
            key = (owner[1], owner[0].partition)
            self._just_rotten.append((node_id, key, path))
        self._rotten.setdefault((node_id, key), []).append(path or "")

    def _find_damaged_batches(self) -> None:
        """Record which batches the latest faults have hit, before a node can change their files."""
        for node_id, key, path in self._just_rotten:
            if (copy := self.copies.get(key, {}).get(node_id)) is not None:
                self._damaged.setdefault((node_id, key), set()).update(copy.damaged_batches(path))
        self._just_rotten.clear()

    def on_unclean_election(self, topic: str) -> None:
        self._unclean_topics[topic] = None

    def is_rotten(self, node_id: int, key: TopicIdPartition) -> bool:
        """Return whether the simulator has corrupted the replica, and it is not yet repaired."""
        return (node_id, key) in self._rotten or (node_id, None) in self._rotten

    def has_lost_power(self, node_id: int) -> bool:
        """Return whether the node has had a power cut, which can leave bytes that look corrupt."""
        return node_id in self._lost_power

    def is_doubtful(self, copy: ObservedReplica) -> bool:
        """Return whether the replica is exempt: injected corruption was found in it, or it may lack unsynced commits.

        So is one that has yet to learn of a truncation.
        """
        if copy.precedes_truncation:
            self.allowances.use(Allowance.TRUNCATED_TAIL, (copy.node_id, copy.key))
            return True
        if (copy.node_id, copy.key) in self._unsynced:
            self.allowances.use(Allowance.UNSYNCED_COMMITS, (copy.node_id, copy.key))
            return True
        if self.is_rotten(copy.node_id, copy.key) and (copy.stand.damage is not None or copy.fault is not None):
            self.allowances.use(Allowance.DAMAGED_REPLICA, (copy.node_id, copy.key))
            return True
        return False

    def was_excused(self, topic: str, partition: int) -> bool:
        """Return whether the partition was permitted to lose any committed record at some time of the run."""
        return any((topic_id, partition) in self.excused for topic_id in self.ids_of_topic.get(topic, ()))

    def _excuse_lost(self) -> None:
        """Permit data loss in the partitions whose ISR and ELR members have all lost their disks.

        Damage is no such loss: the valid batches of a damaged replica must stay, and the others must be fetched again.
        """
        for key, state in self.states.items():
            holders = {*state.isr, *state.elr}
            if holders and holders <= self.wiped.keys():
                self._excuse(key, Allowance.LOST_DISKS, f"all complete replicas, {sorted(holders)}, lost a disk")

    def _forget_lost_batches(self, copy: ObservedReplica, news: ClusterChanges) -> None:
        """Remove the last batches from the ledger, if a fault has hit their only copy and the replica continues without them.

        If it also lacks a batch that no fault has hit, the ledger stays, and the invariants report the loss.
        """
        damaged, state = self._damaged.get((copy.node_id, copy.key)), self.states.get(copy.key)
        if not damaged or state is None or copy.stand.damage is not None or copy.fault is not None:
            return
        start = copy.matched_end()
        missing = {base for base in copy.ledger.bases if base >= start}
        others = [other for other in self.copies[copy.key].values() if other is not copy]
        is_last = {*state.isr, *state.elr} == {copy.node_id} and all(other.matched_end() <= start for other in others)
        if is_last and missing and missing <= damaged:
            for base in missing:
                self.allowances.use(Allowance.NO_VALID_COPY, (copy.key, base))
            damaged -= missing
            copy.ledger.lose(start)
            news.keys[copy.key] = None

    def _excuse(self, key: TopicIdPartition, allowance: Allowance, reason: str) -> None:
        self.allowances.use(allowance, key)
        self.ledgers[key].excuse = reason
        self.excused.setdefault(key, f"{self.newest.topic_names.get(key[0])}-{key[1]}: {reason}")

    def _is_whole(self, key: TopicIdPartition) -> bool:
        """Return whether every replica of the partition is in sync, undamaged, and has all records ever committed."""
        state, copies = self.states[key], self.copies.get(key, {})
        for node_id in state.replicas:
            copy = copies.get(node_id)
            if node_id not in state.isr or node_id in self.wiped or self.is_rotten(node_id, key):
                return False
            if copy is None or copy.is_frozen or copy.stand.damage is not None or copy.stand.leader_epoch != state.leader_epoch:
                return False
            if copy.matched_end() < max(copy.ledger.end, copy.stand.high_watermark):
                return False
        return True

    def _end_rot(self, copy: ObservedReplica) -> None:
        """Mark a corrupted replica as repaired if it is in sync, and no corrupt byte remains, even after a power cut."""
        paths = self._rotten.get((copy.node_id, copy.key))
        stand, before = copy.stand, copy.before
        if paths is None or stand.damage is not None or copy.fault is not None or copy.node_id not in stand.isr:
            return
        if before is not None and (before.isr, before.damage) == (stand.isr, stand.damage) and not copy.was_swapped:
            return  # reading all files at every step would take too long
        disk = self._tracks[copy.node_id].disk
        if all(disk.is_settled(path) for path in paths) and copy.is_sound_on_disk():
            del self._rotten[copy.node_id, copy.key]
            self._damaged.pop((copy.node_id, copy.key), None)

    # --- the end

    def everything(self, sight: ClusterObservation) -> ClusterChanges:
        """Reread all logs, and return a change set that lists every replica, voter and partition, for the final checks."""
        news = ClusterChanges()
        for node_id in sorted(sight.nodes):
            track = self._tracks.get(node_id)
            if track is None:
                continue
            if track.voter is not None and track.voter.stand is not None:
                news.voters.append((track.life, track.voter))
            for partition in track.by_id.values():
                copy = track.copies.get(partition)
                if copy is not None and copy.key in self.states:
                    copy.reread()
                    news.copies.append(copy)
        news.keys = dict.fromkeys(self.states)
        return news
