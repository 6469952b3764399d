"""Serves what only nodes of version 0.6 still request during a rolling upgrade, and recognizes nodes that are older.

An observer of 0.6 starts with an empty image, and therefore requests its first metadata as nodes of level 1 did: from the stream
`metadata`. Each message there is a kind (1 byte), an index (int64, big endian), and a snapshot or records.
"""

import asyncio
import json
import struct
from collections.abc import Iterable
from contextlib import suppress

from quorumlog.host.ports import PeerGone, Peers, UnknownMethod
from quorumlog.proto import peers_pb2 as pb
from quorumlog.raft.errors import StorageRefused
from quorumlog.wire.ids import NodeId
from quorumlog.wire.levels import LAST_RELEASE, WAYS_TO_UPGRADE

OLD_METADATA_STREAM = "metadata"
STREAM_SINCE_LAST_RELEASE = "ProbeLink"  # each node of 0.6 serves it, and no older one
CONNECT_TIMEOUT_S = 1.0

HEAD = struct.Struct(">Bq")
SNAPSHOT, RECORDS = 0, 1


class ClusterTooOld(StorageRefused):
    """This node has met a running node or cluster that is older than the last release, and must stop."""


async def refuse_older_node(peers: Peers, node_id: NodeId, timeout_s: float) -> None:
    """Raise ClusterTooOld if a node runs a version before the last release, and PeerGone if it does not respond."""
    try:
        stream = await peers.connect(node_id, STREAM_SINCE_LAST_RELEASE, timeout_s)
    except UnknownMethod:
        raise ClusterTooOld(
            f"node {node_id} runs a version before {LAST_RELEASE}, which cannot work with this one. {WAYS_TO_UPGRADE}"
        ) from None
    await stream.close()


async def refuse_older_nodes(peers: Peers, node_ids: Iterable[NodeId]) -> None:
    """Raise ClusterTooOld if one of these nodes runs a version before the last release. Those that are down pass."""

    async def check(node_id: NodeId) -> None:
        with suppress(PeerGone):
            await refuse_older_node(peers, node_id, CONNECT_TIMEOUT_S)

    await asyncio.gather(*map(check, node_ids))


def old_metadata_update(message: bytes) -> bytes:
    """Convert an encoded `MetadataUpdate` to a message of OLD_METADATA_STREAM. The voters are JSON, as records with index 0."""
    update = pb.MetadataUpdate.FromString(message)
    if update.HasField("voters"):
        voters = {voter.node_id: f"{voter.address.host}:{voter.address.port}" for voter in update.voters.voters}
        return HEAD.pack(RECORDS, 0) + json.dumps(voters).encode()
    if update.HasField("snapshot"):
        return HEAD.pack(SNAPSHOT, update.index) + update.snapshot
    return HEAD.pack(RECORDS, update.index) + update.records
