"""An append-only text file that is rotated: at its maximum size it is renamed, and a new one begins.

audit.log  ->  audit.log.1  ->  audit.log.2  ->  ...  ->  deleted
"""

import os
import stat
from contextlib import suppress

from quorumlog.host.files import replace_file


class RotatedFile:
    """A log file that is rotated by size. It is opened for each write, so that other programs may rename or delete it, too."""

    def __init__(self, path: str, *, bytes_max: int, old_files: int, mode: int = 0o600) -> None:
        """Create the file if it is missing, and apply `mode` to it and its rotated files.

        Raises OSError if it is not writable.
        """
        self._path = path
        self._bytes_max = bytes_max
        self._old_files = old_files
        self._mode = mode
        self.append(b"")
        for old_path in filter(os.path.isfile, (f"{path}.{number}" for number in range(1, old_files + 1))):
            with suppress(OSError):
                os.chmod(old_path, mode)

    def append(self, lines: bytes) -> None:
        """Append the lines, after rotating the file if they would exceed its maximum size. Blocking. Raises OSError."""
        if os.path.exists(self._path) and os.path.getsize(self._path) + len(lines) > self._bytes_max:
            self._rotate()
        is_new = not (lines and os.path.exists(self._path))
        fd = os.open(self._path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, self._mode)
        with open(fd, "ab", buffering=0) as file:
            if is_new and stat.S_ISREG(os.fstat(fd).st_mode):  # not /dev/stdout
                with suppress(PermissionError):  # another user's file
                    os.chmod(fd if os.chmod in os.supports_fd else self._path, self._mode)  # whatever the umask is
            unwritten = memoryview(lines)
            while unwritten:
                unwritten = unwritten[file.write(unwritten) :]

    def _rotate(self) -> None:
        for number in range(self._old_files, 0, -1):
            source = self._path if number == 1 else f"{self._path}.{number - 1}"
            if os.path.exists(source):
                replace_file(source, f"{self._path}.{number}")
        if self._old_files == 0:
            os.unlink(self._path)
