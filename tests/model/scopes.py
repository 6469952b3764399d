"""The scopes of the search. Within a scope, every order of the steps is tried."""

from dataclasses import dataclass
from enum import Flag, auto
from typing import NamedTuple

Write = tuple[bytes, bytes | None]  # a key with its value, or with None for a tombstone

ONE_WRITE: tuple[Write, ...] = ((b"a", b"1"),)
TWO_WRITES: tuple[Write, ...] = (*ONE_WRITE, (b"b", b"2"))
DELETION: tuple[Write, ...] = (*ONE_WRITE, (b"a", None))


class Delay(Flag):
    """What can take any time, and so is a step of its own. Everything else is a part of the step that causes it."""

    NOTHING = 0
    SYNCS = auto()
    WATERMARKS = auto()  # a leader's message that has only its high watermark
    PROPOSALS = auto()  # a leader's request for another ISR, or for a handover, before it is sent
    STREAMS = auto()  # the messages between leaders and followers, each direction in order
    REQUESTS = auto()  # those to the controller, in any order; also its detection of a failure
    METADATA = auto()  # for each node in order, with the controller's responses


class Failure(Flag):
    """How nodes fail."""

    CRASH = auto()  # the log and the store keep all writes, also the last high watermark
    POWER_CUT = auto()  # any unsynced end of the log may be lost, and the store's unsynced writes are


class Budget(NamedTuple):
    """How often each fault or rare event may still happen."""

    failures: int = 0  # of one node
    outages: int = 0  # failures of all running nodes at once
    torn_tails: int = 0  # a node starts with an invalid end of its log, which may have been its last synced record
    old_disks: int = 0  # a node starts with an earlier state of its log
    empty_disks: int = 0
    disconnects: int = 0  # a follower's stream ends, and the messages in it are lost
    rejections: int = 0  # a follower cannot take a batch, and backs off while further messages may be in flight
    lags: int = 0  # a leader removes the followers that are behind from the ISR
    pauses: int = 0  # the controller fences a node that runs
    timeouts: int = 0  # a leader stops waiting for a response; its request may still arrive, or be lost
    deadlines: int = 0  # a leader stops waiting for the other replicas' positions after an outage
    elections: int = 0  # of the preferred leader
    compactions: int = 0  # of one replica, with a purge of its tombstones
    deletions: int = 0  # a leader raises its log start offset


@dataclass(frozen=True, slots=True)
class Scope:
    name: str
    writes: tuple[Write, ...]  # in this order, each at any time to any node that accepts it
    budget: Budget
    delays: Delay = Delay.NOTHING
    failure: Failure = Failure.POWER_CUT
    committed_count: int = 0  # so many of the writes are committed before the search begins
    # As if it carried other partitions, a stream outlives leader epochs, and the follower sends after each message of the leader.
    # A round can have two records.
    shares_streams: bool = False

    def __post_init__(self) -> None:
        # A refused proposal would be repeated within one step, while the reason for the refusal waits in a stream.
        assert Delay.PROPOSALS in self.delays or Delay.STREAMS not in self.delays, self.name
        budget = self.budget
        # Only a message that is in flight can be rejected.
        assert Delay.STREAMS in self.delays or not budget.rejections, self.name
        # A log whose start can rise has no compaction, and no earlier state.
        assert not budget.deletions or not (budget.compactions or budget.old_disks or budget.torn_tails), self.name

    def __hash__(self) -> int:
        return hash(self.name)  # each state of a node has its scope


ANY_FAILURE = Failure.CRASH | Failure.POWER_CUT
SLOW_STREAMS = Delay.STREAMS | Delay.PROPOSALS

SMALL = (
    Scope("two-failures", ONE_WRITE, Budget(failures=2)),
    Scope("slow-leader", TWO_WRITES, Budget(failures=1), Delay.PROPOSALS),
    Scope("preferred-leader", TWO_WRITES, Budget(failures=1, elections=1), Delay.WATERMARKS, Failure.CRASH),
    Scope("slow-disks", ONE_WRITE, Budget(outages=1), Delay.SYNCS),
    Scope("slow-streams", ONE_WRITE, Budget(failures=1, disconnects=1), SLOW_STREAMS),
    Scope("slow-metadata", ONE_WRITE, Budget(pauses=1, lags=1), Delay.METADATA),
    Scope("slow-controller", ONE_WRITE, Budget(failures=1, lags=1, empty_disks=1), Delay.REQUESTS),
    Scope("lost-request", ONE_WRITE, Budget(failures=1, lags=1, timeouts=1), Delay.REQUESTS),
    Scope("torn-tails", ONE_WRITE, Budget(outages=1, torn_tails=2)),
    Scope("old-disks", ONE_WRITE, Budget(outages=1, old_disks=2, deadlines=1), failure=ANY_FAILURE),
    Scope("lagging-replica", ONE_WRITE, Budget(lags=1, outages=1, old_disks=1)),
    Scope("partial-catch-up", TWO_WRITES, Budget(failures=1, outages=1, old_disks=1), committed_count=2),
    Scope("empty-disk", ONE_WRITE, Budget(outages=1, empty_disks=1)),
    Scope("compaction", DELETION, Budget(failures=1, compactions=2)),
    Scope("slow-copy", DELETION, Budget(disconnects=1, lags=1, compactions=2), SLOW_STREAMS),
    Scope("deletion", TWO_WRITES, Budget(failures=1, deletions=1)),
    Scope("deletion-empty-disk", ONE_WRITE, Budget(failures=2, empty_disks=1, deletions=1), committed_count=1),
    Scope("deletion-slow-disks", ONE_WRITE, Budget(failures=1, deletions=1), Delay.SYNCS | Delay.WATERMARKS, committed_count=1),
    Scope("shared-slow-disks", ONE_WRITE, Budget(failures=1), Delay.SYNCS, shares_streams=True),
    Scope("shared-slow-streams", TWO_WRITES, Budget(disconnects=1), SLOW_STREAMS | Delay.SYNCS, shares_streams=True),
    Scope("shared-rejection", TWO_WRITES, Budget(rejections=1), SLOW_STREAMS | Delay.SYNCS, shares_streams=True),
    Scope(
        "shared-rejected-copy",
        TWO_WRITES,
        Budget(failures=1, empty_disks=1, rejections=1),
        SLOW_STREAMS,
        committed_count=2,
        shares_streams=True,
    ),
)
LARGE = (
    Scope("two-outages", ONE_WRITE, Budget(lags=1, outages=2, old_disks=1, deadlines=1)),
    Scope("two-histories", TWO_WRITES, Budget(failures=1, outages=1, old_disks=1)),
    Scope("old-and-empty", TWO_WRITES, Budget(failures=1, outages=1, old_disks=1, empty_disks=1), committed_count=2),
    Scope("old-disk-slow-metadata", ONE_WRITE, Budget(outages=1, old_disks=1), Delay.METADATA),
    Scope("old-disk-lost-request", ONE_WRITE, Budget(outages=1, old_disks=1, timeouts=1), Delay.REQUESTS),
    Scope("empty-disk-slow-controller", ONE_WRITE, Budget(failures=2, empty_disks=1), Delay.REQUESTS),
    Scope("torn-and-lagging", TWO_WRITES, Budget(lags=1, outages=1, torn_tails=2, deadlines=1)),
    Scope("torn-and-unsynced", TWO_WRITES, Budget(outages=1, torn_tails=1), Delay.SYNCS),
    Scope("long-absences", DELETION, Budget(failures=2, empty_disks=1, compactions=2)),
    Scope("compaction-and-outage", DELETION, Budget(lags=1, outages=1, torn_tails=1, compactions=2)),
    Scope("deletion-two-failures", TWO_WRITES, Budget(failures=2, deletions=2), committed_count=1),
    Scope("deletion-slow-streams", ONE_WRITE, Budget(failures=1, lags=1, deletions=1), SLOW_STREAMS | Delay.SYNCS),
    Scope("shared-two-writes", TWO_WRITES, Budget(failures=1), SLOW_STREAMS, shares_streams=True),
    Scope("shared-deposed-leader", ONE_WRITE, Budget(pauses=1), SLOW_STREAMS | Delay.METADATA | Delay.SYNCS, shares_streams=True),
)
SCOPES = {scope.name: scope for scope in (*SMALL, *LARGE)}
