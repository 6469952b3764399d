"""Reads the *heads* under the old prefix: the metadata, the upload watermarks, and the list or manifest of each partition.

A running cluster replaces them at any time, and a failed upload can leave a damaged one beside its valid predecessor.
"""

import re
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from uuid import UUID

from quorumlog.host.objects import NoSuchObject, ObjectStore
from quorumlog.host.parallel import in_parallel
from quorumlog.host.sleep import sleep
from quorumlog.metadata.machine import load_image
from quorumlog.metadata.records import CorruptRecord
from quorumlog.partitions.remote.backup import (
    BACKUPS,
    LIST,
    METADATA,
    METADATA_MAGIC,
    MetadataKey,
    PartitionBackup,
    backup_folder,
    decode_backup,
    parse_backup_key,
    parse_metadata_key,
)
from quorumlog.partitions.remote.layout import MANIFESTS, TOPICS, parse_key, partition_directory
from quorumlog.partitions.remote.sealed import CorruptObject, check_seal, verify_and_strip_seal
from quorumlog.partitions.remote.upload_watermarks import WATERMARKS_FOLDER
from quorumlog.wire.ids import TopicIdPartition

from .plan import RestoreRefused, decoded

FOLDERS_AT_ONCE = 64
ATTEMPTS_MAX = 30
BACKOFF_S = 0.1  # the pause grows by this much with each attempt

Pin = Callable[[PartitionBackup], Awaitable[bool]]  # copies a backup's pieces to the new prefix, and returns whether it got all


@dataclass(slots=True)
class Heads:
    """The head objects (manifests, lists, metadata, upload watermarks) that were read from one or more folders."""

    sound: dict[str, bytes] = field(default_factory=dict)  # the content of each head with a valid checksum, by key
    damaged: list[str] = field(default_factory=list)  # the keys of the damaged heads that were met on the way


async def read_metadata(old: ObjectStore) -> tuple[bytes, MetadataKey, list[str]]:
    """Read the newest valid snapshot of the metadata under the old prefix. Raises RestoreRefused if there is none.

    Returns its content, its key, and the keys of the damaged snapshots that had later changes.
    """
    snapshots = await _read_folder(old, METADATA, parse_metadata_key)
    if snapshots.damaged and not snapshots.sound:
        raise RestoreRefused(f"cannot use {old.url}/{snapshots.damaged[0]}: it is damaged, and there is no earlier snapshot")
    key = next(map(parse_metadata_key, snapshots.sound), None)
    if key is None:
        raise RestoreRefused(
            f"{old.url} has no {METADATA}: it is not the remote_storage_url of a cluster. "
            "For a backup of `quorumlog backup create DIRECTORY`, use `quorumlog backup restore DIRECTORY`"
        )
    try:
        load_image(data := bytes(verify_and_strip_seal(snapshots.sound[str(key)], METADATA_MAGIC)))
    except (CorruptObject, CorruptRecord) as error:
        raise RestoreRefused(f"cannot use {old.url}/{key}: {error}") from error
    return (
        data,
        key,
        [str(newer) for newer in map(parse_metadata_key, snapshots.damaged) if newer and newer.image_index > key.image_index],
    )


async def read_heads(old: ObjectStore, pin: Pin | None) -> Heads:
    """Read the upload watermarks, the newest backup lists and the newest manifests of all partitions under the old prefix.

    They are read in this order, so that none is ahead of what it refers to. With `pin`, the pieces of each list are copied too.
    """
    watermarks = await _read_folder(old, WATERMARKS_FOLDER, bool, takes_all=True)
    read_list = partial(_pinned_list, old, pin) if pin else partial(newest_list, old)
    logs = await in_parallel(await _places(old, BACKUPS), read_list, FOLDERS_AT_ONCE)
    logs += await in_parallel(await _places(old, TOPICS), partial(newest_manifest, old), FOLDERS_AT_ONCE)
    valid = {key: data for heads in (watermarks, *logs) for key, data in heads.sound.items()}
    return Heads(valid, [key for heads in (watermarks, *logs) for key in heads.damaged])


async def newest_manifest(old: ObjectStore, partition_id: TopicIdPartition) -> Heads:
    """Read the newest valid manifest of a tiered partition, and note the keys of newer ones that are damaged."""
    return await _read_folder(old, partition_directory(*partition_id) + MANIFESTS, parse_key)


async def newest_list(old: ObjectStore, partition_id: TopicIdPartition) -> Heads:
    """Read the newest valid backup list of a compacted partition, and note the keys of newer ones that are damaged."""
    return await _read_folder(old, backup_folder(*partition_id), lambda key: key.endswith(LIST) and parse_backup_key(key))


def outpaced_error(old: ObjectStore, folder: str) -> RestoreRefused:
    """Return the error for a folder whose objects a running cluster replaces faster than the restore can read them."""
    return RestoreRefused(f"the objects in {old.url}/{folder} are replaced faster than they can be read: run the command again")


async def _pinned_list(old: ObjectStore, pin: Pin, partition: TopicIdPartition) -> Heads:
    """Read a partition's newest backup list and copy its pieces. If one is missing and the list has changed, try the new one."""
    lists = await newest_list(old, partition)
    for _ in range(ATTEMPTS_MAX):
        backup = next((decoded(old.url, key, data, decode_backup) for key, data in lists.sound.items()), None)
        if backup is None or await pin(backup) or (newer := await newest_list(old, partition)) == lists:
            return lists
        lists = newer
    raise outpaced_error(old, backup_folder(*partition))


async def _places(old: ObjectStore, folder: str) -> list[TopicIdPartition]:
    """Return the partitions that have a subfolder (TOPIC-ID/PARTITION) in `folder`."""
    topics = [name for name in await old.folders(folder) if re.fullmatch("[0-9a-f]{32}", name)]
    numbers = await in_parallel([folder + topic for topic in topics], old.folders, FOLDERS_AT_ONCE)
    return [(UUID(topic), int(name)) for topic, names in zip(topics, numbers, strict=True) for name in names if name.isdecimal()]


async def _read_folder(old: ObjectStore, folder: str, is_head: Callable[[str], object], *, takes_all: bool = False) -> Heads:
    """Read the heads of a folder from the greatest key down to the first valid one, or all of them with `takes_all`.

    If a head vanishes meanwhile, the folder is listed again. Raises RestoreRefused after too many attempts.
    """
    for attempt in range(ATTEMPTS_MAX):
        heads = Heads()
        with suppress(NoSuchObject):
            for key in [listed.key for listed in reversed(await old.list(folder)) if is_head(listed.key)]:
                if heads.sound and not takes_all:
                    break
                try:
                    check_seal(data := await old.get(key))
                    heads.sound[key] = data
                except CorruptObject:
                    heads.damaged.append(key)
            if heads.sound or attempt:  # a listing during a replacement can miss both objects
                return heads
        await sleep(attempt * BACKOFF_S)
    raise outpaced_error(old, folder)
