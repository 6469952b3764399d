"""What a leader has sent of one partition to one follower, and the states of that partition on the stream.

Each partition is in exactly one state. Only `Backlog._enter` changes it, and only along these transitions:

    from                event                                                              to
    ------------------  -----------------------------------------------------------------  -------------
                        the leader accepts the follower's position                         CATCHING_UP
    CATCHING_UP         a section reaches the end of the log                               CAUGHT_UP
    CATCHING_UP         the same, but a throttle applies                                   IDLE
    CAUGHT_UP           too much is queued or unacknowledged; a gap; a new log start       CATCHING_UP
    IDLE                a new batch, or a new log start                                    CATCHING_UP
    the three above     the follower requests a pause                                      PAUSED
    PAUSED              the follower resumes                                               CATCHING_UP
    CATCHING_UP         the throttle has no room                                           THROTTLED
    CATCHING_UP         the next records are not in memory                                 READING
    CATCHING_UP         the next records are committed, and the follower is not in sync    AWAITING_COPY
    AWAITING_COPY       its turn has come, and its records are read                        COPYING
    the four above      the wait is over: CATCHING_UP, or if a pause was requested         PAUSED
    any                 the handle or the leader epoch ends; the log cannot be read        DROPPED
"""

from dataclasses import dataclass, field
from enum import Enum, auto

from quorumlog.wire.ids import BrokerEpoch, LeaderEpoch, Offset

from ...log.residence import PrefetchedRanges
from ...partition import Partition
from .messages import Handle


class State(Enum):
    """The state of a partition that a leader sends to one follower. The table above has the transitions."""

    CATCHING_UP = auto()  # its next records are read from the log, and sent in a section
    CAUGHT_UP = auto()  # the whole log is sent or queued, and new batches travel from memory, in rounds
    IDLE = auto()  # the whole log is sent, but new batches must pass the throttle, and so travel in sections
    PAUSED = auto()  # it gets only watermarks
    THROTTLED = auto()  # it waits for the throttle
    READING = auto()  # it waits for a thread that reads its next records from the disk
    AWAITING_COPY = auto()  # it waits for its turn among the partitions with old records
    COPYING = auto()  # its records are in the message that travels in pieces, which nothing of it may overtake
    DROPPED = auto()  # nothing more is sent, and acknowledgments are ignored


WAITING = (State.THROTTLED, State.READING, State.AWAITING_COPY, State.COPYING)
# For the path of each batch: reading a member from its enum is slower than reading a global.
CAUGHT_UP = State.CAUGHT_UP
DROPPED = State.DROPPED


@dataclass(slots=True, eq=False)
class Progress:
    """The leader's state for sending one partition to one follower, from the follower's `Begin` until it is dropped."""

    handle: Handle
    partition: Partition
    leader_epoch: LeaderEpoch  # in which the follower began; a new epoch drops this object
    next_offset: Offset  # the first offset that is neither sent nor queued for a round; never falls
    broker_epoch: BrokerEpoch  # of the follower's registration
    log_start_offset: Offset  # according to the follower's last acknowledgment
    purge_count: int  # of the log, when the follower began
    state: State = State.CATCHING_UP
    high_watermark_sent: Offset = -1
    log_start_sent: Offset = -1
    is_pause_requested: bool = False  # a partition that waits becomes PAUSED only afterwards
    prefetched: PrefetchedRanges = field(default_factory=PrefetchedRanges)  # for the read at `next_offset`

    @property
    def has_unsent_watermarks(self) -> bool:
        """Whether the high watermark or the log start offset has changed since it was sent."""
        partition = self.partition
        return self.high_watermark_sent != partition.replica.high_watermark or self.log_start_sent != partition.log.start_offset
