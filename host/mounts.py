"""Parses Linux's list of the mounts of a process, /proc/PID/mountinfo."""

import re
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class Mount:
    """One line of mountinfo."""

    root: Path  # the directory of the file system that is mounted; "/" if it is the whole
    point: Path
    kind: str  # of the file system, such as "ext4"
    options: list[str]  # of the file system


def parse_mounts(mountinfo: str) -> list[Mount]:
    mounts = []
    for line in mountinfo.splitlines():
        mount, _, source = (part.split(" ") for part in line.partition(" - "))
        if source[0]:
            mounts.append(Mount(_unescaped(mount[3]), _unescaped(mount[4]), source[0], source[-1].split(",")))
    return mounts


def _unescaped(path: str) -> Path:
    return Path(re.sub(r"\\([0-7]{3})", lambda octal: chr(int(octal[1], 8)), path))
