"""Puts a compacted segment into its log. `log/swap.py` has the order of the steps that survives a crash."""

from collections.abc import Sequence
from dataclasses import replace

from quorumlog.host.ports import WriteBatch

from ..keys import put_swap
from ..log.log import Log
from ..log.segment import Segment, cleaned_name
from ..log.swap import PendingSwap
from .job import CleanedGroup


def swap_in_cleaned(log: Log, old: Sequence[Segment], cleaned: CleanedGroup) -> PendingSwap:
    """Replace the `old` segments with a compacted one.

    Readers see it at once. The caller must call `finish` on the result, which renames and deletes the files, and blocks.
    """
    log.prepare_replacement(old)
    segment = log.location.segment(cleaned.base_offset, created_ms=cleaned.created_ms, has_gaps=True)
    segment.next_offset = cleaned.next_offset
    segment.size = cleaned.size
    segment.max_timestamp = cleaned.max_timestamp
    segment.written_ms = old[-1].written_ms
    segment.path = f"{log.directory}/{cleaned_name(cleaned.base_offset)}"
    segment.is_pinned = True
    assert segment.file.size() == cleaned.size, f"{segment.path} has {segment.file.size()} bytes, expected {cleaned.size}"
    keys = log.keys
    batch = WriteBatch()
    put_swap(batch, keys, cleaned.base_offset, cleaned.next_offset)
    batch.delete_range(keys.segment(cleaned.base_offset), keys.segment(cleaned.next_offset))
    log.derived.history.on_merged([merged.base_offset for merged in old[1:]], batch)
    for marker_offset in cleaned.markers_gone:  # a consumer would wait forever for a removed abort marker
        batch.delete(keys.aborted(marker_offset))
    purged_to = max(log.compaction.purged_to, cleaned.purged_to)
    log.set_compaction(replace(log.compaction.with_gaps_to(cleaned.next_offset), purged_to=purged_to), batch)
    old_files = log.replace_segments(old, segment, cleaned.index_blocks, batch, has_purged=cleaned.purged_to > 0)
    swap = PendingSwap(log.disk, log.store, keys, log.directory, segment, old_files)
    log.defer_swap(swap)
    return swap
