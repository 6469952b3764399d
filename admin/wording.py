"""Lists and numbers in sentences for people."""

import time
from collections.abc import Iterable, Sequence

from quorumlog.wire.wording import counted as counted  # noqa: PLC0414 (exported with the others)
from quorumlog.wire.wording import some_of as some_of  # noqa: PLC0414 (exported with the others)


def amount(count: int, one: str, many: str = "") -> str:
    """As `counted`, with separators as in the console: 31,320 records."""
    return f"{count:,} {one if count == 1 else many or f'{one}s'}"


def with_hyphen(name: str) -> str:
    """orders-3 for "orders:3", and orders-3:24 for "orders:3:24". Some fields were released with the colon, and keep it."""
    return name.replace(":", "-", 1)


def ids_text(nodes: Iterable[int]) -> str:
    """1, 2, 3."""
    return ", ".join(map(str, nodes)) or "none"


def about_partitions(places: Sequence[object], what: str) -> list[str]:
    """One sentence that counts and names the partitions, or none if there are none."""
    return [f"{amount(len(places), 'partition')} {what}: {some_of(places)}"] if places else []


def utc_text(wall_ms: int) -> str:
    """A Unix time in ISO 8601; "never" for -1."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(wall_ms // 1000)) if wall_ms >= 0 else "never"
