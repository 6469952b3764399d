"""Keeps the files of a data directory readable for the node's user when root runs a tool."""

import os
from collections.abc import Iterator
from contextlib import contextmanager

from quorumlog.partitions.log.directory import LOGS_DIRECTORY

from ..data_directory import STORE_DIRECTORY

ROOT = 0  # user id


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
