"""Keeps the mirrored resources of one kind, such as ACLs or quotas, equal to those of the source.

A mirror changes and deletes only the resources that it has created, and reports the others as differences. The controller records
a resource as the mirror's from before its creation until after its deletion, so this rule holds across failovers.

A mirror of rules also adopts the copies of an ended mirror that equal the source's, but never the cluster's own. A standby adopts
all resources: what the source revoked while this cluster was down must not return.
"""

from collections.abc import Awaitable, Callable, Iterable, Mapping

from quorumlog.metadata.access.requests import ItemResults
from quorumlog.metadata.mirrors import is_unclaimed
from quorumlog.metadata.requests import NoteCopied, Reply
from quorumlog.wire.errors import ClusterError

from .cycle import SyncCycle

KEYS_PER_REQUEST = 500


async def reconcile_resources[V](
    cycle: SyncCycle,
    source_resources: Mapping[str, V],
    local_resources: Mapping[str, V],
    write: Callable[[list[str]], Awaitable[None]],
) -> None:
    """Create, change and delete this cluster's `local_resources` so that they equal the `source_resources`.

    A resource that the mirror does not own is only reported as a difference. The keys name the resources for operators, and
    are stored. `write` makes the resources with the given keys equal to those in `source_resources`.
    """

    def is_adopted(key: str) -> bool:
        config = cycle.config
        is_equal_copy = key in cycle.image.copied and source_resources.get(key) == local_resources[key]
        is_wanted = config.standby or (config.rules and is_equal_copy)
        return is_wanted and is_unclaimed(cycle.image, key)

    unequal = [
        key
        for key in dict.fromkeys([*source_resources, *sorted(local_resources)])
        if source_resources.get(key) != local_resources.get(key)
    ]
    changed = []
    for key in unequal:
        if key not in local_resources or cycle.image.copied.get(key) == cycle.mirror or is_adopted(key):
            changed.append(key)
        else:
            state = "other values than at the source" if key in source_resources else "only in this cluster"
            cycle.differences.append(f"{key}: {state}, and not created by the mirror")
    await record_ownership(cycle, sorted({*changed, *filter(is_adopted, local_resources)}))
    for portion in split_keys(changed):
        await write(portion)
        if removed := tuple(key for key in portion if key not in source_resources):
            await cycle.request_controller(NoteCopied(cycle.mirror, removed=removed))


async def record_ownership(cycle: SyncCycle, keys: Iterable[str]) -> None:
    """Have the controller record the resources with these keys as created by this mirror, unless they are recorded already."""
    for portion in split_keys([key for key in keys if is_unclaimed(cycle.image, key)]):
        await cycle.request_controller(NoteCopied(cycle.mirror, added=tuple(portion)))


def split_keys(keys: list[str]) -> list[list[str]]:
    """Split the keys into lists of at most `KEYS_PER_REQUEST`, one for each request to the controller."""
    return [keys[start : start + KEYS_PER_REQUEST] for start in range(0, len(keys), KEYS_PER_REQUEST)]


def check_items(reply: Reply) -> None:
    """Raise the first error in a controller's reply that has a result for each item."""
    for item in reply.items if isinstance(reply, ItemResults) else ():
        if item.error_code:
            raise ClusterError(item.error_code, item.error_message or item.error_code.name)
