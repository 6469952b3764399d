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
from typing import Any, TypeVar
from uuid import UUID, uuid5

import msgpack

from quorumlog.host.objects import NoSuchObject, ObjectExists, ObjectStore
from quorumlog.partitions.remote.sealed import CorruptObject, opened, sealed
from quorumlog.wire.ids import NodeId

T = TypeVar("T")
PLAN, PROGRESS, PIECES, RESULT, NODES = (f"restore/{name}" for name in ("plan", "progress/", "pieces/", "result", "nodes/"))
COPIED = "restore/copied/"
MAGIC = b"QLR1"


class Refused(Exception):
    """The restore cannot begin or continue. The text says why."""


@dataclass(frozen=True, slots=True)
class Plan:
    """`heads` has the manifest or the list of each partition, and the upload watermarks, by their keys under the old prefix."""

    restore_id: str
    source: str
    cluster_id: str
    nodes: list[NodeId]
    voters: list[NodeId]
    broker_defaults: dict[str, str]
    allow_deletion: bool
    wall_ms: int
    metadata: bytes
    metadata_ms: int
    heads: dict[str, bytes] = field(default_factory=dict)
    keep_partial_transactions: bool = False
    damaged_heads: list[str] = field(default_factory=list)  # keys of snapshots, manifests and lists that are newer
    object_bytes: int = 0  # the limit of merges; 0 in the plan of a version that did not merge

    @property
    def bucket_id(self) -> UUID:
        return UUID(self.restore_id)

    def storage_id(self, node_id: NodeId) -> UUID:
        """The metadata must name each node's disk before that exists. restore/nodes/ keeps two disks from having one id."""
        return uuid5(self.bucket_id, f"storage {node_id}")


def encode_document(content: Any) -> bytes:
    return sealed([msgpack.packb(content)], MAGIC)


async def read_document(store: ObjectStore, key: str) -> Any:
    """None if there is none. Raises Refused or ObjectStoreError."""
    try:
        return msgpack.unpackb(opened(await store.get(key), MAGIC), strict_map_key=False)
    except NoSuchObject:
        return None
    except CorruptObject as error:
        raise Refused(f"{store.url}/{key} is damaged: {error}. Begin again with an empty prefix") from error


async def agree_on(store: ObjectStore, key: str, content: Any) -> Any:
    """Store a document unless another node was quicker. Returns the one that counts."""
    if (stored := await read_document(store, key)) is not None:  # some stores ignore the condition
        return stored
    try:
        await store.put(key, data := encode_document(content), create_only=True)
        return await read_document(store, key)
    except ObjectExists:
        pass
    except Refused:  # it has arrived damaged, so no node has used it
        await store.put_verified(key, data)
    return await read_document(store, key)


def decoded(url: str, key: str, data: bytes, decode: Callable[[bytes], T]) -> T:
    """Decode an object whose CRC is right. Raises Refused."""
    try:
        return decode(data)
    except CorruptObject as error:
        raise Refused(f"cannot use {url}/{key}: {error}. A newer version may have written it") from error
