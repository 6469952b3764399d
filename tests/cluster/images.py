"""File systems whose power can be cut: ext4 in image files on loop devices. Needs root.

FS_IOC_SHUTDOWN without a log flush drops whatever was not synced, and lets every later write fail with EIO; after the next
mount only synced bytes are there, as after a real power cut.
"""

import fcntl
import os
import struct
import subprocess
import time
from collections.abc import Iterable
from pathlib import Path
from types import TracebackType
from typing import Self

from tests.support.waiting import wait_until

FS_IOC_SHUTDOWN = 0x8004587D
NO_LOG_FLUSH = struct.pack("I", 2)
IMAGE_BYTES = 256 << 20
RELEASE_TIMEOUT_S = 20.0


class Images:
    """A set of ext4 images, one per directory, that are mounted during a `with` block.

    All files in the directories must be closed before the block ends.
    """

    def __init__(self, directory: Path, mount_points: Iterable[Path], *, image_bytes: int = IMAGE_BYTES) -> None:
        self._image_bytes = image_bytes
        self._images = {point: directory / f"{point.name}.ext4" for point in mount_points}
        self._mounted: list[Path] = []

    def __enter__(self) -> Self:
        try:
            for point, image in self._images.items():
                point.mkdir(parents=True, exist_ok=True)
                with image.open("wb") as file:
                    file.truncate(self._image_bytes)
                _run("mkfs.ext4", "-q", "-E", "lazy_itable_init=1,lazy_journal_init=1", "-m", "0", str(image))
                self._mount(point)
        except BaseException:
            self._unmount_all()
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None, /) -> None:
        self._unmount_all()

    def cut_power(self, *points: Path) -> None:
        """Simulate a power cut on the given file systems, or on all if none is given."""
        descriptors = [os.open(point, os.O_RDONLY | os.O_DIRECTORY) for point in points or self._images]
        try:
            for descriptor in descriptors:
                fcntl.ioctl(descriptor, FS_IOC_SHUTDOWN, NO_LOG_FLUSH)
        finally:
            for descriptor in descriptors:
                os.close(descriptor)

    def mount_again(self, *points: Path) -> None:
        """Remount the file systems after a power cut, so that only synced data remains. No file may be open."""
        for point in points or tuple(self._images):
            self._unmount(point)
            self._wait_released(self._images[point])
            self._mount(point)

    def _mount(self, point: Path) -> None:
        _run("mount", "-o", "loop", str(self._images[point]), str(point))
        self._mounted.append(point)

    def _unmount(self, point: Path) -> None:
        self._unmount_with_retries(point)
        self._mounted.remove(point)

    def _unmount_with_retries(self, point: Path) -> None:
        """Unmount the file system, and retry while it is busy: the kernel may still be closing a killed process's files."""
        deadline = time.monotonic() + RELEASE_TIMEOUT_S
        while True:
            try:
                _run("umount", str(point))
                return
            except OSError as error:
                if "busy" not in str(error) or time.monotonic() > deadline:
                    raise
            time.sleep(0.05)

    def _wait_released(self, image: Path) -> None:
        """Wait until no loop device uses the image.

        A process in a new mount namespace, such as a container, may briefly hold a copy of the mount. Mounting the image during
        that time would yield the same file system, still shut down.
        """
        wait_until(
            lambda: not _run("losetup", "--associated", str(image)),
            f"the unmounted {image} is released",
            timeout_s=RELEASE_TIMEOUT_S,
            raises=OSError,
        )

    def _unmount_all(self) -> None:
        for point in list(self._mounted):
            self._unmount(point)


def _run(*command: str) -> str:
    done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=60)
    if done.returncode != 0:
        raise OSError(f"{' '.join(command)}: {done.stderr.strip()}")
    return done.stdout
