"""Measures how much of its disk each file of a data directory occupies."""

import os
from collections.abc import Iterator
from contextlib import suppress

from quorumlog.host.files import allocated_bytes


def occupied_by_path(root: str) -> Iterator[tuple[str, int]]:
    """Yield the relative path and the occupied bytes of each file and directory under `root`. Blocking.

    Files that are deleted meanwhile, or cannot be read, are left out.
    """
    for parent, directories, files in os.walk(root):
        prefix = "" if parent == root else os.path.relpath(parent, root) + "/"
        for name in (*directories, *files):
            with suppress(OSError):
                yield prefix + name, allocated_bytes(os.lstat(os.path.join(parent, name)))
