"""A node's storage on a real machine: the data directory, and the RocksDB store inside it."""

import os
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import NoReturn

import click

from quorumlog.host.disk import RealDisk
from quorumlog.host.store import RocksStore

STORE_DIRECTORY = "store"
EXIT_REFUSED = 1


@contextmanager
def open_storage(data_dir: str, *, create: bool = False) -> Iterator[tuple[RealDisk, RocksStore]]:
    """Open a data directory and its RocksDB store exclusively, yield both, and close them after the block.

    Raises StorageError if the directory is in use, or is missing without `create`.
    """
    store_path = os.path.join(data_dir, STORE_DIRECTORY)
    with closing(RealDisk(data_dir, create=create)) as disk, closing(RocksStore(store_path)) as store:
        yield disk, store


def refuse(message: str) -> NoReturn:
    """Print an error message, and exit the command with status 1."""
    click.echo(f"error: {message}", err=True)
    sys.exit(EXIT_REFUSED)
