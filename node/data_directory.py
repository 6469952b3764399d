"""Opens and checks a data directory on a real machine, with its RocksDB store, for a node and for the tools in `offline/`."""

import glob
import os
import shlex
from collections.abc import Iterator
from contextlib import closing, contextmanager

from quorumlog.host.ballast import Ballast
from quorumlog.host.disk import RealDisk
from quorumlog.host.ports import Disk, KVStore, StorageError
from quorumlog.host.store import RocksStore
from quorumlog.partitions.log.directory import LOGS_DIRECTORY
from quorumlog.raft.errors import StorageRefused
from quorumlog.raft.identity import IDENTITY_KEY, RESTORE_KEY

STORE_DIRECTORY = "store"
READY_DIRECTORY = "rebuild.ready"  # a new store that `quorumlog rebuild` has not finished installing
KAFKA_MARKER = "meta.properties"
EXIT_REFUSED = 1


@contextmanager
def open_storage(data_dir: str, *, create: bool = False) -> Iterator[tuple[RealDisk, RocksStore]]:
    """Open a data directory and its RocksDB store exclusively, yield both, and close them after the block.

    Raises StorageError if the directory is in use, is missing without `create`, has an unfinished rebuild, or is Kafka's.
    """
    store_path = os.path.join(data_dir, STORE_DIRECTORY)
    if not os.path.exists(store_path):
        refuse_kafkas_data(data_dir)
    with closing(RealDisk(data_dir, create=create)) as disk:
        if disk.exists(READY_DIRECTORY):
            raise StorageError(f"the replacement of the store {store_path} was interrupted. {rebuild_advice(data_dir)}")
        Ballast(data_dir).release_if_needed()  # opening the store writes
        with closing(RocksStore(store_path, on_failed_sync=disk.on_failed_store_sync)) as store:
            yield disk, store


def refuse_kafkas_data(data_dir: str) -> None:
    """Raise StorageError if Apache Kafka has used the directory, or one directly below it. Nothing is written before this."""
    directory = glob.escape(data_dir)
    if found := glob.glob(f"{directory}/{KAFKA_MARKER}") or glob.glob(f"{directory}/*/{KAFKA_MARKER}"):
        raise StorageError(
            f"{os.path.dirname(found[0])} has the data of Apache Kafka, which a node cannot read, and has not touched. Give the "
            "node an empty directory or a new volume. To keep the records, start Kafka beside it, and copy them with "
            "`quorumlog mirror`: see docs/features/migration.md"
        )


def has_lost_identity(disk: Disk, store: KVStore) -> bool:
    """Return whether a directory has logs but no identity, although no restore is filling it."""
    return store.get(IDENTITY_KEY) is None and store.get(RESTORE_KEY) is None and bool(disk.list(LOGS_DIRECTORY))


def refuse_lost_identity(disk: Disk, store: KVStore, data_dir: str) -> None:
    """Raise StorageRefused if a directory has logs but no identity. It is not new, and may have the last copy of records."""
    if has_lost_identity(disk, store):
        raise StorageRefused(f"{data_dir} has logs, but its store is missing or has no identity. {rebuild_advice(data_dir)}")


def rebuild_advice(data_dir: str) -> str:
    """Return the remedy for a damaged or missing store."""
    return f"Run `quorumlog rebuild --data-dir {shlex.quote(data_dir)}`. It keeps the records, and says what is lost."
