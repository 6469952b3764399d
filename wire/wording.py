"""Lists in the messages of nodes and clients."""

from collections.abc import Sequence

NAMED_MAX = 10  # in one sentence


def some_of(things: Sequence[object], most: int = NAMED_MAX, separator: str = ", ") -> str:
    """The first ones, and how many more there are."""
    rest = f" and {len(things) - most} more" if len(things) > most else ""
    return separator.join(map(str, things[:most])) + rest
