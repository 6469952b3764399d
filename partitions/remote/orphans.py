"""Finds orphans: objects in the store that belong to no log, and never will. No I/O.

A listing only proposes candidates. An old or incomplete one delays a deletion, and causes no wrong one.
"""

from collections.abc import Container, Iterable
from uuid import UUID

from quorumlog.metadata.image import Image

from .layout import MANIFESTS, ObjectKey, parse_key, partition_directory
from .manifest import Manifest


def unlisted(keys: Iterable[ObjectKey], recorded: Manifest, names: Container[str]) -> list[str]:
    """Return the keys of a partition's objects that were written before the `recorded` manifest, and are not among its `names`.

    They are in a safe order for deletion. Each later manifest adds only newer objects, so this is also right for a former leader.
    The exception is the objects that replace lost ones, which the caller counts among the names.
    """
    return _in_deletion_order(key for key in keys if key.stamp < recorded.stamp and key.name not in names)


def abandoned(keys: Iterable[str], image: Image) -> list[str]:
    """Return the keys that belong to deleted topics, or to earlier leader epochs of a partition without a manifest.

    The image must contain each topic that was created before the keys were written, or before their topics were listed.
    """
    return _in_deletion_order(key for key in map(parse_key, keys) if key and _is_abandoned(key, image))


def _is_abandoned(key: ObjectKey, image: Image) -> bool:
    topic = image.topic_names.get(key.topic_id)
    if topic is None:
        return True
    state = image.partition(topic, key.partition)
    return state is not None and key.stamp.leader_epoch < state.leader_epoch and not has_manifest(image, *key[:2])


def has_manifest(image: Image, topic_id: UUID, partition: int) -> bool:
    """Return whether the metadata records a manifest for this partition."""
    remote = image.remote(topic_id, partition)
    return remote is not None and remote.manifest_epoch >= 0


def _in_deletion_order(keys: Iterable[ObjectKey]) -> list[str]:
    """Return the full keys in a safe order for deletion: manifests before other objects, and the oldest first.

    The newest manifest that is left then always has its objects.
    """
    ordered = sorted(keys, key=lambda key: (not key.name.startswith(MANIFESTS), key.stamp))
    return [partition_directory(key.topic_id, key.partition) + key.name for key in ordered]
