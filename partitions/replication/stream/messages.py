"""The messages of a replication stream. `node/replication/messages.py` converts them to and from bytes.

Example: the leader is in epoch 5 and has offsets 0 to 11, of which epoch 4 ends at 10. The follower has offsets 0 to 10, all of
epoch 4. The ISR is these two nodes, and the high watermark is 10.

    follower                                               leader
    Begin(handle 0, fetch offset 11, last epoch 4)   ->    the logs differ at offset 10
                                                     <-    Refused(handle 0, epoch 4 ends at 10)
    truncates its log to end offset 10
    ends handle 0; Begin(handle 1, fetch offset 10)  ->    creates a `Progress` with next offset 10
    appends 10 and 11                                <-    Section(handle 1, high watermark 10), records 10 and 11
    syncs; Acknowledgment(handle 1, flushed 12)      ->    the high watermark rises to 12; appends 12
    appends 12                                       <-    Round 1: record 12 and the high watermark 12, for handle 1
    syncs; synced round 1                            ->    the high watermark rises to 13

The records of a leader's message are in the order of its entries. When it is sent, an entry can have several buffers or none.
When it is received, each entry has exactly one `memoryview`.
"""

from collections.abc import Sequence

from msgspec import Struct

from quorumlog.wire.ids import BrokerEpoch, LeaderEpoch, Offset
from quorumlog.wire.values import Value

from ...results import FollowerPosition, Refusal

# The follower's number for a partition, from one `Begin` until it ends the handle. It is never used again.
Handle = int


# --- from the follower to the leader


class Begin(Value, frozen=True):
    """A follower's request to be sent a partition from its position on."""

    handle: Handle
    topic_id: bytes  # of a UUID; the leader checks the length
    partition: int
    broker_epoch: BrokerEpoch  # of the follower's registration: the controller takes no older one into the ISR (KIP-903)
    position: FollowerPosition
    is_damaged: bool  # it requests permission to truncate its log instead; the flushed offset of the position means nothing


class Acknowledgment(Value, frozen=True):
    """What a follower has on its disk of one partition."""

    handle: Handle
    leader_epoch: LeaderEpoch
    flushed_offset: Offset
    log_start_offset: Offset


class Requests(Value, frozen=True):
    """What a follower requests and reports of single partitions. The leader handles the fields in this order."""

    ends: Sequence[Handle] = ()
    begins: Sequence[Begin] = ()
    pauses: Sequence[Handle] = ()  # send no records of these for now
    resumes: Sequence[Handle] = ()
    acknowledgments: Sequence[Acknowledgment] = ()
    piece_bytes: int | None = None  # the total size of the pieces that have arrived, for the flow control of copies


class FollowerMessage(Value, frozen=True):
    """All that a follower sends at one time. Most messages have only `synced_round`."""

    # All batches of the rounds up to this one are synced, except those of the handles that this or an earlier message has ended.
    synced_round: int = 0
    requests: Requests | None = None


# --- from the leader to the follower


class Round[Records](Struct):
    """The new batches of the partitions in which the follower is caught up, and their new high watermarks."""

    number: int  # counts from 1 on each stream; 0 if there are only high watermarks
    handles: Sequence[Handle]  # the partition of each append, in the order of the appends
    sizes: Sequence[int]  # the bytes of each append
    records: list[Records]
    committed_handles: Sequence[Handle]
    high_watermarks: Sequence[Offset]  # one for each of `committed_handles`


class Section(Value, frozen=True):
    """The watermarks of one partition, and `size` bytes of batches that were read from its log."""

    handle: Handle
    leader_epoch: LeaderEpoch
    high_watermark: Offset
    log_start_offset: Offset
    size: int


class Refused(Value, frozen=True):
    """The leader's notice that it sends nothing for this handle. The follower acts on the reason, and begins again."""

    handle: Handle
    leader_epoch: LeaderEpoch
    reason: Refusal | int  # a number is one of Kafka's error codes, perhaps one that only a later version knows


class Sections[Records](Struct):
    """A message with at most one section for each partition, and with refusals."""

    entries: list[Section | Refused]
    records: list[Records]
