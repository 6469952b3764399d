"""Keeps the mirrored resources of one kind equal to those of the source.

A mirror changes and deletes only what it has created, and names the others.
The controller records a thing as the mirror's before it is created, and until it is deleted. So that holds across failovers.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import TypeVar

from quorumlog.metadata.access.requests import ItemResults
from quorumlog.metadata.levels import DISASTER_RECOVERY
from quorumlog.metadata.requests import NoteCopied, Reply
from quorumlog.wire.errors import ClusterError

from .round import Round

V = TypeVar("V")

AT_ONCE = 500


async def follow(
    now: Round, theirs: Mapping[str, V], ours: Mapping[str, V], write: Callable[[list[str]], Awaitable[None]]
) -> None:
    """The keys name things for operators, and are stored. `write` makes the things with some keys as they are in `theirs`."""
    unequal = [key for key in dict.fromkeys([*theirs, *sorted(ours)]) if theirs.get(key) != ours.get(key)]
    changed = []
    for key in unequal:
        if key not in ours and not now.has_level:
            now.differences.append(f"{key}: not copied, because this cluster is below level {DISASTER_RECOVERY}")
        elif key not in ours or now.image.copied.get(key) == now.mirror:
            changed.append(key)
        else:
            state = "other values than at the source" if key in theirs else "only in this cluster"
            now.differences.append(f"{key}: {state}, and not created by the mirror")
    await claim(now, changed)
    for some in portions(changed):
        await write(some)
        if removed := tuple(key for key in some if key not in theirs):
            await now.decide(NoteCopied(now.mirror, removed=removed))


async def claim(now: Round, keys: Iterable[str]) -> None:
    for some in portions([key for key in keys if key not in now.image.copied]):
        await now.decide(NoteCopied(now.mirror, added=tuple(some)))


def portions(keys: list[str]) -> list[list[str]]:
    return [keys[at : at + AT_ONCE] for at in range(0, len(keys), AT_ONCE)]


def check_items(reply: Reply) -> None:
    """Raises the first error of a reply with a result for each item."""
    for item in reply.items if isinstance(reply, ItemResults) else ():
        if item.error_code:
            raise ClusterError(item.error_code, item.error_message or item.error_code.name)
