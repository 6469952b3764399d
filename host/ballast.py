"""A file without content that keeps some room for the time when the disk is completely full.

A node cannot open its store, form a quorum or delete a topic without writing. It gets the room for that by emptying this file.
"""

import logging
import os
import shutil
from contextlib import suppress

from quorumlog.host.files import allocated_bytes

logger = logging.getLogger(__name__)

BALLAST = "ballast"
HAS_BALLAST = hasattr(os, "posix_fallocate")  # macOS does not


class Ballast:
    """The ballast file of a data directory. Only the process that has locked the directory may use it."""

    def __init__(self, data_dir: str) -> None:
        self._data_dir = data_dir
        self._path = os.path.join(data_dir, BALLAST)
        self.size = 0  # the bytes that `release` frees
        with suppress(FileNotFoundError):
            status = os.stat(self._path)
            self.size = min(status.st_size, allocated_bytes(status))  # a copy of the directory may have a hole instead

    def resize(self, size: int) -> None:
        """Let the file occupy `size` bytes, which must be more than 0. Raises OSError, and is then empty."""
        fd = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            os.ftruncate(fd, size)
            os.posix_fallocate(fd, 0, size)
        except OSError:
            self.release()
            raise
        finally:
            os.close(fd)
        self.size = size

    def release(self) -> None:
        """Empty the file. Raises OSError."""
        os.truncate(self._path, 0)
        self.size = 0

    def is_needed(self, free_bytes: int) -> bool:
        """Return whether the disk has so little free space that the ballast must be released."""
        return 2 * free_bytes < self.size

    def release_if_needed(self) -> None:
        """Measure the free space, and release the ballast if there is too little. Raises OSError."""
        if self.is_needed(shutil.disk_usage(self._data_dir).free):
            logger.error("the disk is full: releasing the ballast of %d MiB", self.size >> 20)
            self.release()
