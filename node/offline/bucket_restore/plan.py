"""The plan of a restore. The first node stores it under the new prefix, so that all nodes restore the same state.

    restore/plan                              the plan
    restore/progress/TOPIC-ID/PARTITION       how far the transfer of a tiered partition is
    restore/copied/TOPIC-ID/PARTITION         the outcome of that transfer
    restore/pieces/TOPIC-ID/PARTITION/NAME    batches or event ids for the disks, until all nodes have them
    restore/result                            the metadata of the new cluster; the copy is complete
    restore/nodes/NODE-ID                     the data directory into which this node was restored

Any node may write them at any time. The first plan and the first outcomes count, and all later bytes depend only on these.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any
from uuid import UUID, uuid5

import msgpack

from quorumlog.host.objects import NoSuchObject, ObjectExists, ObjectStore
from quorumlog.partitions.remote.sealed import CorruptObject, add_seal, verify_and_strip_seal
from quorumlog.wire.ids import NodeId

PLAN, PROGRESS, PIECES, RESULT, NODES = (f"restore/{name}" for name in ("plan", "progress/", "pieces/", "result", "nodes/"))
COPIED = "restore/copied/"
MAGIC = b"QLR1"


class RestoreRefused(Exception):
    """The error for a restore that cannot begin or continue. Its text tells the operator why."""


@dataclass(frozen=True, slots=True)
class RestorePlan:
    """The fixed input of a restore, on which all nodes agree: the options, and the old cluster's metadata and heads."""

    restore_id: str
    source: str  # the URL of the old prefix
    cluster_id: str  # of the new cluster, as are `nodes`, `voters` and `broker_defaults`
    nodes: list[NodeId]
    voters: list[NodeId]
    broker_defaults: dict[str, str]
    allow_deletion: bool
    wall_ms: int  # when the restore began; all nodes use it as the current time
    metadata: bytes  # the old cluster's snapshot
    metadata_ms: int  # when that snapshot was written
    # The manifest or the list of each partition, and the upload watermarks, by their keys under the old prefix.
    heads: dict[str, bytes] = field(default_factory=dict)
    keep_partial_transactions: bool = False
    damaged_heads: list[str] = field(default_factory=list)  # the keys of damaged heads, which may be newer than the valid ones
    object_bytes: int = 0  # the size limit of merged objects; 0 in the plan of a version that did not merge

    @property
    def bucket_id(self) -> UUID:
        """The id of the new cluster's bucket, which is the id of the restore."""
        return UUID(self.restore_id)

    def storage_id(self, node_id: NodeId) -> UUID:
        """Return the storage id of a node's new disk, derived from the id of the restore.

        The metadata must name each disk before that exists. restore/nodes/ keeps two disks from having one id.
        """
        return uuid5(self.bucket_id, f"storage {node_id}")


def encode_document(content: Any) -> bytes:
    """Serialize one of the restore's own documents as MessagePack, sealed with a checksum."""
    return add_seal([msgpack.packb(content)], MAGIC)


async def read_document(store: ObjectStore, key: str) -> Any:
    """Read and decode one of the restore's own documents, or return None if it does not exist.

    Raises RestoreRefused if it is damaged, or ObjectStoreError.
    """
    try:
        return msgpack.unpackb(verify_and_strip_seal(await store.get(key), MAGIC), strict_map_key=False)
    except NoSuchObject:
        return None
    except CorruptObject as error:
        raise RestoreRefused(f"{store.url}/{key} is damaged: {error}. Begin again with an empty prefix") from error


async def agree_on(store: ObjectStore, key: str, content: Any) -> Any:
    """Store a document unless another node has stored one at the key first. Return the stored one, which all nodes use."""
    stored = await read_document(store, key)
    if stored is not None:  # some stores ignore the condition
        return stored
    try:
        await store.put(key, data := encode_document(content), create_only=True)
        return await read_document(store, key)
    except ObjectExists:
        pass
    except RestoreRefused:  # it has arrived damaged, so no node has used it
        await store.put_verified(key, data)
    return await read_document(store, key)


def decoded[T](url: str, key: str, data: bytes, decode: Callable[[bytes], T]) -> T:
    """Return `decode(data)` for an object whose CRC is right. Raise RestoreRefused if its format is unknown."""
    try:
        return decode(data)
    except CorruptObject as error:
        raise RestoreRefused(f"cannot use {url}/{key}: {error}. A newer version may have written it") from error
