"""docker-compose.yml with a small ext4 file system for each node. Needs root."""

import json
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.chaos.disks import allocate_all
from tests.cluster.images import Images
from tests.compose.stack import NODES, Stack, compose_command

PROJECT = "quorumlog-full-disks"
DISK_BYTES = 400 << 20
NODE_USER = 10001


class Volumes:
    """The file systems of the nodes, as the host sees them."""

    def __init__(self, directory: Path) -> None:
        self.points = {node: directory / f"node-{node}" for node in NODES}

    def free_bytes(self, node: int) -> int:
        return shutil.disk_usage(self.points[node]).free

    def bytes_of(self, node: int, name: str) -> int:
        """Return the room that a file or a folder of a data directory takes."""
        top = self.points[node] / name
        return sum(path.stat().st_blocks * 512 for path in (top, *top.rglob("*")) if path.is_file())

    def fill(self, name: str) -> None:
        """Take all free space of each disk for a file, as another program would."""
        for point in self.points.values():
            with (point / name).open("ab") as file:
                allocate_all(file.fileno(), point)

    def remove(self, name: str) -> None:
        for point in self.points.values():
            (point / name).unlink()


@contextmanager
def small_stack(directory: Path) -> Iterator[tuple[Stack, Volumes]]:
    """Mount the file systems, and yield a stack that has them as its volumes and is not started yet."""
    volumes = Volumes(directory)
    binds = {
        f"node-{node}": {"driver_opts": {"type": "none", "o": "bind", "device": str(point)}}
        for node, point in volumes.points.items()
    }
    overrides = directory / "volumes.yml"
    overrides.write_text(json.dumps({"volumes": binds}))
    with Images(directory, volumes.points.values(), image_bytes=DISK_BYTES):
        for point in volumes.points.values():
            os.chown(point, NODE_USER, NODE_USER)
        yield Stack(compose_command(), project=PROJECT, overrides=overrides), volumes
