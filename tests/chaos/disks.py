"""A separate file system for each node, for full-disk and power-loss faults. Requires root."""

import os
from collections.abc import Mapping
from pathlib import Path

from tests.cluster.images import Images

IMAGE_BYTES = 2 << 30  # sparse: only what is written takes room on this machine
SMALLEST_PIECE_BYTES = 4096


class LocalDisks:
    """An implementation of `targets.Disks` with one disk image per node, mounted until `close`."""

    def __init__(self, directory: Path, points: Mapping[int, Path]) -> None:
        """Create and mount a disk image at each mount point.

        Raises OSError, and leaves nothing behind, if mounting is not permitted.
        """
        self._points = dict(points)
        self._images = Images(directory, self._points.values(), image_bytes=IMAGE_BYTES)
        self._images.__enter__()

    def fill(self, node: int) -> None:
        """Fill the node's disk by allocating a file without writing it, which is fast and uses no space on the host."""
        descriptor = os.open(self._filler(node), os.O_CREAT | os.O_WRONLY, 0o600)
        try:
            allocate_all(descriptor, self._points[node])
        finally:
            os.close(descriptor)

    def free(self, node: int) -> None:
        self._filler(node).unlink(missing_ok=True)

    def cut_power(self, *nodes: int) -> None:
        self._images.cut_power(*(self._points[node] for node in nodes))

    def mount_again(self, *nodes: int) -> None:
        self._images.mount_again(*(self._points[node] for node in nodes))

    def close(self) -> None:
        self._images.__exit__(None, None, None)

    def _filler(self, node: int) -> Path:
        return self._points[node] / "lost+found" / "filler"


def allocate_all(descriptor: int, point: Path) -> None:
    piece = IMAGE_BYTES
    while piece >= SMALLEST_PIECE_BYTES:
        end = os.fstat(descriptor).st_size
        try:
            os.posix_fallocate(descriptor, end, piece)
        except OSError:
            left = os.statvfs(point)
            piece = min(piece // 2, max(left.f_bfree * left.f_frsize, SMALLEST_PIECE_BYTES // 2))
