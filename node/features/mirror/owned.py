"""Keeps the mirrored resources of one kind, such as ACLs or quotas, equal to those of the source.

A mirror changes and deletes only the resources that it has created, and reports the others as differences. The controller records
a resource as the mirror's from before its creation until after its deletion, so this rule holds across failovers.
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
    """Create, change and delete this cluster's resources (`ours`) so that they equal the source's (`theirs`).

    A resource that the mirror has not created is only reported as a difference. The keys name the resources for operators, and
    are stored. `write` makes the resources with the given keys equal to those in `theirs`.
    """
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
    for portion in portions(changed):
        await write(portion)
        if removed := tuple(key for key in portion if key not in theirs):
            await now.decide(NoteCopied(now.mirror, removed=removed))


async def claim(now: Round, keys: Iterable[str]) -> None:
    """Have the controller record the resources with these keys as created by this mirror, unless they are recorded already."""
    for portion in portions([key for key in keys if key not in now.image.copied]):
        await now.decide(NoteCopied(now.mirror, added=tuple(portion)))


def portions(keys: list[str]) -> list[list[str]]:
    """Split the keys into lists of at most `AT_ONCE`, one for each request to the controller."""
    return [keys[start : start + AT_ONCE] for start in range(0, len(keys), AT_ONCE)]


def check_items(reply: Reply) -> None:
    """Raise the first error in a controller's reply that has a result for each item."""
    for item in reply.items if isinstance(reply, ItemResults) else ():
        if item.error_code:
            raise ClusterError(item.error_code, item.error_message or item.error_code.name)
