"""Fills or frees the disk of a node's container, but only a file system that the node has to itself.

    python -m quorumlog.chaos.container.fill check|fill|free DATA_DIRECTORY

`check` prints why the disk must not be filled, or nothing. The filler is allocated and never written, so it takes no time, and no
room of a thinly provisioned device or of a sparse image.
"""

import errno
import os
import sys
from pathlib import Path

from quorumlog.host.mounts import Mount, parse_mounts

FILLER = "chaos-filler"
FILE_SYSTEMS = ("ext4", "xfs")  # others can share their room with other mounts, as btrfs, ZFS, NFS and tmpfs do
MOUNTS = Path("/proc/self/mountinfo")


def obstacle(directory: Path, mounts: list[Mount]) -> str:
    """Return why others may depend on the free space of a data directory, or "" if only its node does."""
    mount = next((mount for mount in reversed(mounts) if mount.point == directory), None)  # a later mount hides an earlier one
    if mount is None or mount.root != Path("/"):
        return "its data directory is only a part of a file system, which others may use"
    if mount.kind not in FILE_SYSTEMS:
        return f"its file system is {mount.kind}, which may share its space with others"
    for path in sorted(directory.iterdir()):
        if path.name != "lost+found" and _is_of_another_user(path):
            return f"its file system has {path.name!r} of another user"
    return ""


def _is_of_another_user(path: Path) -> bool:
    try:
        return path.lstat().st_uid != os.geteuid()
    except FileNotFoundError:  # the node has just removed it
        return False


def fill(directory: Path) -> None:
    """Allocate the free space in the filler, except for the blocks that are reserved for root. Raises OSError."""
    with (directory / FILLER).open("xb") as filler:
        volume = os.statvfs(directory)
        wanted = volume.f_bavail * volume.f_frsize  # measured once, so that the room of a released ballast stays free
        piece = wanted
        while piece >= volume.f_frsize:
            try:
                os.posix_fallocate(filler.fileno(), os.fstat(filler.fileno()).st_size, piece)
            except OSError as error:  # the file's own extents need room, too, and the node is writing
                if error.errno != errno.ENOSPC:
                    raise
                piece //= 2
            piece = min(piece, wanted - os.fstat(filler.fileno()).st_size)


def main(verb: str, directory: Path) -> None:
    if verb == "free":
        (directory / FILLER).unlink(missing_ok=True)
        return
    reason = obstacle(directory, parse_mounts(MOUNTS.read_text(encoding="utf-8")))
    if verb == "check":
        sys.stdout.write(reason)
    elif verb != "fill":
        sys.exit(f"{verb!r} is not check, fill or free")
    elif reason:
        sys.exit(f"the disk is not filled: {reason}")
    else:
        fill(directory)


if __name__ == "__main__":
    try:
        main(sys.argv[1], Path(sys.argv[2]))
    except OSError as error:
        sys.exit(str(error))
