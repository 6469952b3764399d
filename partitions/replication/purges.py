"""Keeps a replica that has been absent from missing deletions that compaction has removed meanwhile.

A *purge* is the removal of a tombstone or a transaction marker after `delete.retention.ms`. A follower that has the deleted value
or the open transaction, but not yet the purged record, would keep it for ever. The purge cannot wait for such a follower, because
a dead node would then fill the others' disks. Instead, each log stores `purged_to`, the end of its last purged record:

    the follower's log ends at `purged_to` or later     it has missed nothing, and fetches as usual
    it ends earlier, and has records                    it counts as damaged from its start on, and so is emptied as soon as the
                                                        leader has read its own copy and found it valid (`../health.py`)
    it is empty                                         it adopts `purged_to`, and copies the log

Such a copy is valid only if the leader and its purges stay the same until the copy has passed `purged_to`. The follower therefore
stores its `CopySource`, and a leader postpones purges while a follower is catching up.

A follower is emptied in the same way if it would have to truncate committed records of a compacted log, as after an unclean
election. They may have replaced earlier values, which only the leader still has.
"""

from dataclasses import replace

from quorumlog.wire.ids import LeaderEpoch, Offset

from ..keys import CopySource
from ..log.log import Log
from ..results import FollowerPosition, Purged

CATCH_UP_MS = 7 * 24 * 3_600_000  # at most, a purge waits for a follower that is connected, and behind


def missed_by(position: FollowerPosition, log: Log) -> Purged | None:
    """Return the leader's notice for a follower that may lack purged records, or None."""
    if position.fetch_offset >= log.compaction.purged_to:
        return None
    is_valid_copy = position.copy_of == CopySource(position.leader_epoch, log.purge_count)
    return None if is_valid_copy else Purged(log.compaction.purged_to, log.purge_count)


def has_overtaken(log: Log, *, next_offset: Offset, purge_count: int) -> bool:
    """Return whether purges since `purge_count` have reached records that a follower has yet to get."""
    return log.purge_count != purge_count and next_offset < log.compaction.purged_to


def begin_copy(log: Log, leader_epoch: LeaderEpoch, purged: Purged) -> None:
    """Durably record that an empty log is about to copy that of a leader with these purges."""
    if log.producers:  # a transaction from before the log start may have lost its marker; the leader sends its own producers
        log.reset(log.start_offset)
    copy_of = CopySource(leader_epoch, purged.purge_count)
    log.save_compaction(replace(log.compaction, purged_to=purged.purged_to, copy_of=copy_of))


def end_unfinished_copy(log: Log) -> None:
    """Lower `purged_to` to the end of a new leader's log, because the records from there on are now its own."""
    if log.compaction.purged_to > log.end_offset:
        log.save_compaction(replace(log.compaction, purged_to=log.end_offset, copy_of=None))
