"""The cluster's prefix in the object store. A node writes and deletes there only while it sees the cluster's claim.

    no bucket in the image -> the controller records a random id -> writes owners/ID, if the prefix is unused -> records that

This refuses a second cluster on the same prefix, and a node whose URL names another store than that of the others.

A cluster that has lost committed metadata, or was started from a copy of all disks, has the same id. It would take newer objects
for orphans. Each process therefore compares the quorum's index with that of the metadata in the store, before its first write.
"""

import asyncio
import json
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace

from quorumlog.host.objects import PAGE_KEYS_MAX, NoSuchObject, ObjectLocked, ObjectStore, ObjectStoreError
from quorumlog.host.sleep import sleep
from quorumlog.metadata.image import Bucket as Claim
from quorumlog.metadata.requests import ClaimBucket
from quorumlog.partitions.remote.backup import BACKUPS, METADATA, parse_metadata_key
from quorumlog.partitions.remote.layout import MANIFESTS, OWNERS, TOPICS, owner_key
from quorumlog.wire.errors import ClusterError, ErrorCode

from ..feature import NodeParts
from .health import TieringHealth

CONTROLLER_TIMEOUT_S = 10.0
STOPPING_TIMEOUT_S = 0.5  # the same during a stop: the other voters may be gone
CLAIM_RECHECK_INTERVALS = 30  # intervals until a claim that was seen is checked again
REQUESTS_AT_ONCE = 16


class BucketNotOwned(Exception):
    """The node must not write to the prefix in the object store: it is another cluster's, or has newer metadata."""


class ClaimedBucket:
    """The node's access to the cluster's prefix in the object store, which checks that this cluster owns the prefix.

    The node's tiering owns it, and runs `watch`.
    """

    def __init__(self, store: ObjectStore, parts: NodeParts, health: TieringHealth) -> None:
        self.store = store
        self._cluster = parts.leading.cluster
        self._controller = parts.controller
        self._health = health
        self._is_controller = parts.is_controller
        self._new_uuid = parts.host.new_uuid
        self._seen: Claim | None = None  # the claim that was last verified in the store; None before that, and after a refusal
        self._loop_lock = asyncio.Lock()
        self.is_refused = False
        self.is_stopping = False

    @property
    def controller_timeout_s(self) -> float:
        return STOPPING_TIMEOUT_S if self.is_stopping else CONTROLLER_TIMEOUT_S

    @property
    def is_ours(self) -> bool:
        """Whether this node has verified the cluster's claim, and so may write and delete objects.

        It stays true while the store cannot be reached.
        """
        return self._seen is not None and self._seen == self._cluster.image.bucket

    async def watch(self, interval_s: float) -> None:
        """Verify the cluster's claim on the prefix periodically, and report failures. Runs until it is cancelled."""
        while True:
            try:
                await self._check()
                self.is_refused = False
                self._health.on_end(self)
            except BucketNotOwned as error:
                self._seen = None
                self.is_refused = True
                self._health.on_failure(self, error)
            except ObjectStoreError as error:
                self._health.on_failure(self, error)
            except ClusterError:  # there is no controller
                pass
            is_settled = self.is_ours and self._health.error_of(self) is None
            await sleep(interval_s * CLAIM_RECHECK_INTERVALS if is_settled else interval_s)

    async def yield_to_loop(self) -> None:
        """Yield to the event loop before CPU-heavy work, such as processing hundreds of entries.

        Only one caller continues in each iteration of the loop.
        """
        async with self._loop_lock:
            await sleep(0)

    async def delete(self, keys: Sequence[str]) -> None:
        """Delete these objects, manifests first.

        A locked object stays until a later search for orphans finds it. Raises ObjectStoreError.
        """
        for group in ([key for key in keys if MANIFESTS in key], [key for key in keys if MANIFESTS not in key]):
            for start in range(0, len(group), PAGE_KEYS_MAX):
                await self.yield_to_loop()
                with suppress(ObjectLocked):
                    await self.store.delete_many(group[start : start + PAGE_KEYS_MAX])

    async def _check(self) -> None:
        """Verify once that the prefix is this cluster's; on the controller, claim it if it is unused. Raises BucketNotOwned."""
        if self._cluster.image.bucket is None and self._is_controller():
            await self._record(Claim(self._new_uuid(), is_claimed=False))
        if (claim := self._cluster.image.bucket) is None:
            return
        own_key = owner_key(claim.bucket_id)
        url = self.store.url
        if other_owners := [listed.key for listed in await self.store.list(OWNERS) if listed.key != own_key]:
            raise BucketNotOwned(f"another cluster uses {url}, as {other_owners[0]} shows: give each cluster a prefix of its own")
        if not claim.is_claimed:
            await self._claim(claim)
            return
        try:
            await self.store.size(own_key)
        except NoSuchObject:
            raise BucketNotOwned(f"{url} lacks {own_key}, so it is not this cluster's store: check remote_storage_url") from None
        if claim.is_behind or self._seen != claim:
            await self._check_not_behind(claim)
        self._seen = replace(claim, is_behind=False)

    async def barrier(self) -> int:
        """Ask the controller for a metadata index that covers all that was committed before this call. Raises ClusterError."""
        if (claim := self._cluster.image.bucket) is None:
            raise ClusterError(ErrorCode.unsupported_version, "the cluster has no bucket any more")
        unchanged = ClaimBucket(replace(claim, is_claimed=False))  # the controller never takes a claim back
        return (await self._controller.request_with_index(unchanged, timeout_s=self.controller_timeout_s)).index

    async def require_current_metadata(self) -> None:
        """Verify that this node has all metadata that was committed before this call. Raises ClusterError if it does not."""
        if await self.barrier() > self._cluster.image.index:
            raise ClusterError(ErrorCode.request_timed_out, "its metadata is out of date")

    async def _check_not_behind(self, claim: Claim) -> None:
        """Raise BucketNotOwned if the store has a snapshot of the metadata that is newer than the cluster's own.

        The refusal is recorded, because the cluster's index catches up. It lasts until an operator has removed the newer
        metadata.
        """
        saved_indexes = [key.image_index for listed in await self.store.list(METADATA) if (key := parse_metadata_key(listed.key))]
        is_behind = bool(saved_indexes) and (claim.is_behind or max(saved_indexes) > await self.barrier())
        if is_behind != claim.is_behind:
            await self._record(replace(claim, is_behind=is_behind))
        if is_behind:
            raise BucketNotOwned(
                f"{self.store.url} has newer metadata than this cluster, which has lost some or is a copy of another cluster. "
                "Nothing is written or deleted there: see ObjectStoreFails in the runbook"
            )

    async def _claim(self, claim: Claim) -> None:
        """Write the owner object and record the claim, if this node is the controller.

        Raises BucketNotOwned if the prefix is in use.
        """
        is_used = await self.store.folders(TOPICS) or await self.store.folders(BACKUPS) or await self.store.list(METADATA)
        if is_used and self._cluster.image.bucket == claim:
            raise BucketNotOwned(f"{self.store.url} has the records of another cluster: give each cluster a prefix of its own")
        if self._is_controller():
            await self.store.put(owner_key(claim.bucket_id), json.dumps({"cluster_id": self._cluster.image.cluster_id}).encode())
            await self._record(Claim(claim.bucket_id, is_claimed=True))

    async def _record(self, claim: Claim) -> None:
        """Ask the controller to store the claim in the metadata."""
        await self._controller.request(ClaimBucket(claim), timeout_s=CONTROLLER_TIMEOUT_S)


async def map_concurrently[T](
    call: Callable[..., Awaitable[T]], items: Iterable[object], concurrency: int = REQUESTS_AT_ONCE
) -> list[T]:
    """Await `call` for each item, `concurrency` at a time, and return the results in the order of the items.

    If a call fails, its error is raised when the others of its group have ended.
    """
    waiting = list(items)
    results = list[T]()
    for start in range(0, len(waiting), concurrency):
        for result in await asyncio.gather(*map(call, waiting[start : start + concurrency]), return_exceptions=True):
            if isinstance(result, BaseException):
                raise result
            results.append(result)
    return results
