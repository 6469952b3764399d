"""The entry point through which the simulator reports events and checks all invariants.

after each instant of virtual time          Watch.look(ClusterObservation(now, nodes, disks, moved))
a process ended (crash, fatal, clean stop)  Watch.on_crash
a disk was replaced by an empty one         Watch.on_wipe
data was corrupted, or a read failed        Watch.on_rot
a client got a response to acks=all         Watch.on_acknowledged
a client got a response to DeleteRecords    Watch.on_deleted
a client never sends a batch again          Watch.on_given_up
all faults and workloads have ended         Watch.finish
"""

from collections.abc import Callable

from quorumlog.raft.voter_configuration import VoterConfiguration

from .acknowledgments import AcknowledgedIsCommitted
from .allowances import Allowance
from .compacted import CompactionKeepsLast
from .deletions import DeletedStaysDeleted
from .differences import NoFalseDifference
from .events import EventsOnce
from .in_sync import InSyncIsComplete, InSyncIsValid, LeaderCountsAll
from .leaders import HighWatermarkRises, LeaderIsComplete, OneLeaderPerEpoch
from .logs import CommittedStays, DamageHasACause, MaxTimestampIsValid, SequencesAreContiguous, StoredIsSound
from .metadata import EpochsRise, ImagesAgree, ImagesGoForward, IndexEqualsSearch, OneControllerPerTerm, ReplicasStay
from .model import ClusterModel
from .producers import ProducersMatchTheLog
from .quorum import CommittedEntriesStay, OneLeaderPerTerm, RaftStateSurvivesRestart
from .sight import ClusterChanges, ClusterObservation, Invariant

# The most telling first: one fault often breaks several.
ALL: tuple[Callable[[ClusterModel], Invariant], ...] = (
    OneLeaderPerTerm,
    CommittedEntriesStay,
    RaftStateSurvivesRestart,
    OneControllerPerTerm,
    ImagesAgree,
    IndexEqualsSearch,
    ImagesGoForward,
    EpochsRise,
    ReplicasStay,
    InSyncIsValid,
    OneLeaderPerEpoch,
    LeaderCountsAll,
    HighWatermarkRises,
    StoredIsSound,
    CommittedStays,
    CompactionKeepsLast,
    EventsOnce,
    LeaderIsComplete,
    InSyncIsComplete,
    DeletedStaysDeleted,
    SequencesAreContiguous,
    ProducersMatchTheLog,
    MaxTimestampIsValid,
    DamageHasACause,
    AcknowledgedIsCommitted,
    NoFalseDifference,
)


class Watch:
    """Checks all invariants of one simulated cluster as events occur. Every method may raise Violation."""

    def __init__(self) -> None:
        self.model = ClusterModel()
        self.invariants = [make(self.model) for make in ALL]

    def look(self, sight: ClusterObservation) -> None:
        news = self.model.look(sight)
        if news is not None:
            self._check_invariants(news)

    def _check_invariants(self, news: ClusterChanges) -> None:
        for invariant in self.invariants:
            invariant.look(news)

    def committed_voters(self) -> VoterConfiguration | None:
        """Return the newest committed voter configuration, or None if there is none."""
        (quorum,) = (invariant for invariant in self.invariants if isinstance(invariant, CommittedEntriesStay))
        return quorum.committed_voters()

    def on_crash(self, node_id: int, *, power: bool = True) -> None:
        """Record the end of a node's process, and check its last changes. Call this before crashing its disk.

        With `power`, unsynced writes may be lost.
        """
        news = self.model.on_crash(node_id, power=power)
        if news is not None:
            self._check_invariants(news)

    def on_wipe(self, node_id: int, *, keeps_quorum: bool = False) -> None:
        """Record that a node's disk and store were replaced with empty ones, under a new storage id.

        With `keeps_quorum`, the Raft state was carried over.
        """
        self.model.on_wipe(node_id)
        if not keeps_quorum:
            for invariant in self.invariants:
                invariant.on_quorum_wiped(node_id)

    def on_older_voter(self, node_id: int) -> None:
        """Record that a voter's disk was replaced with an older copy, which may lack its term, its vote and Raft entries."""
        self.model.allowances.use(Allowance.OLDER_DISK, node_id)
        for invariant in self.invariants:
            invariant.on_quorum_wiped(node_id)

    def on_rot(self, node_id: int, path: str | None = None) -> None:
        """Record that the simulator injected corruption or a read error in a file, or in any file if `path` is None."""
        self.model.on_rot(node_id, path)

    def on_unclean_election(self, topic: str) -> None:
        """Record a request for an unclean election, after which the topic may have an incomplete leader."""
        self.model.on_unclean_election(topic)

    def on_acknowledged(self, topic: str, partition: int, last_offset: int) -> None:
        """Record an acks=all acknowledgment of the records up to `last_offset`, for the next check."""
        self.model.acknowledged(topic, partition, last_offset)

    def on_deleted(self, topic: str, partition: int, low_watermark: int) -> None:
        """Record a response that the records below `low_watermark` are deleted, for the next check."""
        for invariant in self.invariants:
            if isinstance(invariant, DeletedStaysDeleted):
                invariant.deleted(topic, partition, low_watermark)

    def on_given_up(self, topic: str, partition: int, producer_id: int, sequences: range) -> None:
        """Record that an idempotent producer has abandoned `sequences`, so its first stored batch may follow them."""
        for invariant in self.invariants:
            if isinstance(invariant, SequencesAreContiguous):
                invariant.given_up(topic, partition, producer_id, sequences)

    def on_event_acknowledged(self, topic: str, partition: int, event: str, offset: int | None) -> None:
        """Record the acknowledgment of an event. `offset` is None if the response did not give its offset."""
        for invariant in self.invariants:
            if isinstance(invariant, EventsOnce):
                invariant.acknowledged(topic, partition, event.encode(), offset)

    def finish(self, sight: ClusterObservation) -> None:
        """Reread all logs, and run the final check of every invariant. `sight.moved` should name every node."""
        self.look(sight)
        self._check_invariants(self.model.everything(sight))
        for invariant in self.invariants:
            invariant.finish()

    @property
    def excuses(self) -> list[str]:
        """A line for each partition in which injected faults currently permit data loss, with the reason."""
        return [
            f"{self.model.newest.topic_names.get(key[0], key[0])}-{key[1]}: {ledger.excuse}"
            for key, ledger in sorted(self.model.ledgers.items(), key=lambda item: (item[0][0].int, item[0][1]))
            if ledger.excuse is not None
        ]
