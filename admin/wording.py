"""Formatting of lists, numbers and times for messages."""

import time
from collections.abc import Iterable, Sequence
from itertools import groupby

from quorumlog.wire.wording import counted as counted  # noqa: PLC0414 (exported with the others)
from quorumlog.wire.wording import join_limited as join_limited  # noqa: PLC0414 (exported with the others)


def amount(count: int, one: str, many: str = "") -> str:
    """Format a count with its noun and with thousands separators, as the console does: 31,320 records."""
    return f"{count:,} {one if count == 1 else many or f'{one}s'}"


def with_hyphen(name: str) -> str:
    """Replace the colon after a topic name by a hyphen: "orders:3:24" becomes "orders-3:24".

    Some fields were released with the colon, and keep it.
    """
    return name.replace(":", "-", 1)


def ids_text(nodes: Iterable[int]) -> str:
    """Format node ids as "1, 2, 3", or as "none"."""
    return ", ".join(map(str, nodes)) or "none"


def ranges_text(nodes: Iterable[int]) -> str:
    """Format node ids in order, with three or more consecutive ones as a range: "2, 202 to 216"."""
    parts = []
    for _, pairs in groupby(enumerate(sorted(nodes)), key=lambda pair: pair[1] - pair[0]):
        ids = [node for _, node in pairs]
        parts.append(f"{ids[0]} to {ids[-1]}" if len(ids) > 2 else ids_text(ids))
    return ", ".join(parts)


def about_partitions(places: Sequence[object], what: str) -> list[str]:
    """Return a list with one sentence that counts and names the partitions, or an empty list if there are none."""
    return [f"{amount(len(places), 'partition')} {what}: {join_limited(places)}"] if places else []


def utc_text(wall_ms: int) -> str:
    """Format a Unix time in milliseconds as ISO 8601 in UTC, or -1 as "never"."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(wall_ms // 1000)) if wall_ms >= 0 else "never"
