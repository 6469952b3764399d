"""Writes a new store beside a damaged one, and exchanges them so that an interruption at any point can be resumed.

    rebuild.tmp/         copies of the old store, and the new one while it is written; the next run deletes it
    rebuild.ready/       the complete new store, and the new raft/ if that changes, in new/; the next run installs them
    damaged-store-N/     the same folder after the exchange: the old store/ and raft/, and REPORT

A node does not start while `rebuild.ready/` exists, so it never sees the new store beside the old snapshot.
"""

import os
from collections.abc import Callable
from contextlib import closing
from functools import partial
from itertools import count
from typing import assert_never
from uuid import UUID

from quorumlog.host.disk import RealDisk
from quorumlog.host.ports import Disk, KVStore, WriteBatch
from quorumlog.host.store import RocksStore
from quorumlog.host.store_salvage import SalvagedStore
from quorumlog.metadata.machine import dump_image
from quorumlog.partitions.keys import LOG_START, Keys, put_torn_tail
from quorumlog.partitions.log.directory import LOGS_DIRECTORY, parse_directory_name
from quorumlog.partitions.log.rebuild import Rebuilt, rebuild
from quorumlog.partitions.log.segment import base_offset_of
from quorumlog.raft.identity import StorageIdentity, format_quorum
from quorumlog.raft.snapshots import RaftSnapshot, SnapshotStore
from quorumlog.raft.voter_configuration import VoterConfiguration
from quorumlog.wire.ids import LeaderEpoch

from ...controller import first_users, ignored_rules, voter_addresses
from ...data_directory import READY_DIRECTORY, STORE_DIRECTORY
from .lone_metadata import as_after_a_stop
from .replacement_plan import LoneNode, NewDisk, ReplacementPlan, SameDisk

WORK_DIRECTORY = "rebuild.tmp"
REPORT = "REPORT"
_STAGED = f"{WORK_DIRECTORY}/staged"
_NEW = "new"
_RAFT_DIRECTORY = "raft"
_KEYS_OF_NODE = (
    first_users.KEY,
    ignored_rules.LAST_START_KEY,
    voter_addresses.KEPT_KEY,
    voter_addresses.MOVED_KEY,
)


def prepare_store(
    disk: RealDisk, salvaged: SalvagedStore, plan: ReplacementPlan, *, wall_ms: int, progress: Callable[[Rebuilt], None]
) -> list[Rebuilt]:
    """Write the new store of a plan from the segments and the salvaged keys, and publish it as `rebuild.ready/`."""
    staged_path = os.path.join(disk.root, _STAGED, _NEW)
    with (
        closing(RealDisk(staged_path, create=True)) as staged,
        closing(RocksStore(os.path.join(staged_path, STORE_DIRECTORY))) as store,
    ):
        store.write(_salvaged_keys(disk, salvaged))
        match plan:
            case SameDisk():
                # Before the scan: the identity says whether a journal must exist.
                store.write(WriteBatch([("put", key, value) for key, value in plan.quorum_state]))
                results = rebuild(disk, store, wall_ms=wall_ms, progress=progress)
                _mark_torn_tails(store, results)
            case NewDisk():
                results = rebuild(disk, store, wall_ms=wall_ms, progress=progress)
                _format(store, plan.identity)
                staged.make_directory(_RAFT_DIRECTORY)  # without the old snapshot, like any new disk
            case LoneNode():
                results = rebuild(disk, store, wall_ms=wall_ms, progress=progress)
                _begin_metadata_log(staged, store, plan, wall_ms)
            case _:
                assert_never(plan)
        store.sync()
    disk.sync_directory(f"{_STAGED}/{_NEW}")
    disk.write_atomic(f"{_STAGED}/{REPORT}", "".join(f"{note}\n" for note in plan.notes).encode())
    disk.rename(_STAGED, READY_DIRECTORY)
    return results


def install_store(disk: Disk) -> str:
    """Exchange the folders in `rebuild.ready/` for the node's own, and return the folder that keeps the old ones."""
    new = f"{READY_DIRECTORY}/{_NEW}"
    for name in (_RAFT_DIRECTORY, STORE_DIRECTORY):
        if disk.exists(f"{new}/{name}"):
            if disk.exists(name):
                disk.rename(name, f"{READY_DIRECTORY}/{name}")
            disk.rename(f"{new}/{name}", name)
    disk.delete(new)
    kept = next(name for number in count(1) if not disk.exists(name := f"damaged-store-{number}"))
    disk.rename(READY_DIRECTORY, kept)
    return kept


def _salvaged_keys(disk: Disk, salvaged: SalvagedStore) -> WriteBatch:
    """Return the keys outside the quorum that the segments cannot supply, as far as they are readable and safe to use."""
    values = {key: salvaged.get(key) for key in _KEYS_OF_NODE}
    for name in disk.list(LOGS_DIRECTORY):
        if (owner := parse_directory_name(name)) is None:
            continue
        tp, topic_id = owner
        keys = Keys(topic_id, tp.partition)
        values |= {key: salvaged.get(key) for key in keys.of_past_damage()}
        values[keys.swap] = salvaged.get_exact(keys.swap)  # an outdated one would delete segments
        values[keys.log_start] = salvaged.get_exact(keys.log_start) or _harmless_start(disk, name, salvaged.get(keys.log_start))
    return WriteBatch([("put", key, value) for key, value in values.items() if value is not None])


def _harmless_start(disk: Disk, name: str, stored: bytes | None) -> bytes | None:
    """Return a stored log start that may be outdated, unless it would delete a segment of the log directory `name`."""
    bases = [base for file in disk.list(f"{LOGS_DIRECTORY}/{name}") if (base := base_offset_of(file)) is not None]
    if stored is not None and len(bases) > 1 and LOG_START.unpack(stored)[1] >= bases[1]:
        return None
    return stored


def _mark_torn_tails(store: KVStore, results: list[Rebuilt]) -> None:
    """Give each log a torn tail, so that it does not lead while another complete replica may have more records."""
    batch = WriteBatch()
    for rebuilt in results:
        put_torn_tail(batch, Keys(rebuilt.topic_id, rebuilt.partition), "the store that recorded its end was damaged")
    store.write(batch)


def _begin_metadata_log(staged: Disk, store: KVStore, plan: LoneNode, wall_ms: int) -> None:
    """Save the plan's metadata as a snapshot, and format the store for a quorum of this node alone."""
    identity = plan.identity
    image = as_after_a_stop(
        plan.image, identity.node_id, UUID(identity.storage_id), last_epoch_of=partial(_last_epoch, store), wall_ms=wall_ms
    )
    storages = {identity.node_id: identity.storage_id}
    SnapshotStore(staged).save(RaftSnapshot(image.index, 0, dump_image(image), VoterConfiguration.of(storages)))
    _format(store, identity, storages)


def _last_epoch(store: KVStore, topic_id: UUID, partition: int) -> LeaderEpoch:
    keys = Keys(topic_id, partition)
    last = store.floor(keys.end_of(b"e"), keys.epoch(0))
    return 0 if last is None else keys.number_of(last[0])


def _format(store: KVStore, identity: StorageIdentity, storages: dict[int, str] | None = None) -> None:
    format_quorum(
        store,
        cluster_id=identity.cluster_id,
        node_id=identity.node_id,
        storage_id=identity.storage_id,
        voters=identity.voters,
        storages=storages,
        generation=identity.generation,
    )
