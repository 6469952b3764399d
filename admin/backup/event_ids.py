"""Finds the record from which a restore can turn deduplication on, so that the topic learns its event ids.

A partition learns ids only while deduplication is on, and then it also drops a record whose id it knows. The origin may have an
id twice: beyond the window, or in transactions. Therefore deduplication is turned on for the longest suffix of each partition
in which no id is repeated.
"""

from collections import OrderedDict
from collections.abc import Iterable

from quorumlog.admin.records.block import Block

WINDOW, IDS_MAX = "quorumlog.dedup.window.ms", "quorumlog.dedup.ids.max"
EVENT_ID, EVENT_SCOPE = "event-id", "quorumlog-event-scope"


def unique_end(blocks: Iterable[Block], *, ids_max: int, since_ms: int) -> tuple[int, int]:
    """Find the longest suffix of a partition's records in which no event id is repeated.

    Returns the index of its first record, and the number of ids that deduplication will not know: those that occur only before
    the suffix, at or after `since_ms`. For the ids a, b, a, c with recent times the result is (1, 0). For b, a, a, c it is (2,
    1), because b is lost. The suffix has at most `ids_max` ids.
    """
    start = 0
    last_seen = OrderedDict[
        tuple[bytes, bytes], tuple[int, int]
    ]()  # the newest scopes and ids: index and time of their last record
    rows = (row for block in blocks for row in zip(block.headers, block.times_ms, strict=True))
    for index, (headers, time_ms) in enumerate(rows):
        scope = dict(headers or ()).get(EVENT_SCOPE) or b""
        for event_id in {value for name, value in headers or () if name == EVENT_ID and value}:
            for original in ((scope, event_id), (b"", event_id)):
                if original in last_seen:
                    start = max(start, last_seen.pop(original)[0] + 1)
            last_seen[scope, event_id] = index, time_ms
            if len(last_seen) > ids_max:  # the origin had no room for it either
                start = max(start, last_seen.popitem(last=False)[1][0] + 1)
    return start, sum(index < start and time_ms >= since_ms for index, time_ms in last_seen.values())
