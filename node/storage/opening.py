"""A node's storage on a real machine: the data directory, and the RocksDB store inside it."""

import glob
import os
import shlex
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import NoReturn

import click

from quorumlog.host.ballast import Ballast
from quorumlog.host.disk import RealDisk
from quorumlog.host.ports import StorageError
from quorumlog.host.store import RocksStore
from quorumlog.partitions.log.directory import LOGS_DIRECTORY

STORE_DIRECTORY = "store"
READY_DIRECTORY = "rebuild.ready"  # a new store that `quorumlog rebuild` has not finished installing
KAFKA_MARKER = "meta.properties"
EXIT_REFUSED = 1
ROOT = 0  # user id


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


@contextmanager
def keeping_owner(data_dir: str) -> Iterator[None]:
    """Give the files that root creates in a data directory during the block to the node's user, who could not read them."""
    parts = [path for name in (STORE_DIRECTORY, LOGS_DIRECTORY) if os.path.isdir(path := os.path.join(data_dir, name))]
    owner = os.stat(parts[0]) if parts else None
    if owner is None or os.geteuid() != ROOT or owner.st_uid == ROOT:
        yield
        return
    earlier = {path for path, _ in _files_of_root(data_dir)}
    try:
        yield
    finally:
        for path, directory_fd in _files_of_root(data_dir):
            if path not in earlier:
                os.chown(os.path.basename(path), owner.st_uid, owner.st_gid, dir_fd=directory_fd, follow_symlinks=False)


def _files_of_root(data_dir: str) -> Iterator[tuple[str, int]]:
    """Yield the path and the parent's descriptor of all that root owns in a data directory, except for hard links."""
    for parent, directories, files, directory_fd in os.fwalk(os.path.realpath(data_dir)):
        for name in (*directories, *files):
            try:
                status = os.stat(name, dir_fd=directory_fd, follow_symlinks=False)
            except FileNotFoundError:  # the node runs
                continue
            if status.st_uid == ROOT and (name in directories or status.st_nlink == 1):
                yield os.path.join(parent, name), directory_fd


def rebuild_advice(data_dir: str) -> str:
    """Return the remedy for a damaged or missing store."""
    return f"Run `quorumlog rebuild --data-dir {shlex.quote(data_dir)}`. It keeps the records, and says what is lost."


def refuse(message: str) -> NoReturn:
    """Print an error message, and exit the command with status 1."""
    click.echo(f"error: {message}", err=True)
    sys.exit(EXIT_REFUSED)
