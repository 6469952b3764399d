"""Reloads values, such as certificates, from files that an operator replaces while the node runs."""

import logging
import os
from collections.abc import Callable, Sequence

logger = logging.getLogger(__name__)


class ReloadedValue[T]:
    """A `value` that is built from files, and rebuilt when they change. Invalid files leave the last valid value in use.

    The owner calls `refresh` periodically, and when an operator requests it.
    """

    def __init__(
        self, name: str, files: Sequence[str], make: Callable[[], T], *, on_new: Callable[[T], None] = lambda _: None
    ) -> None:
        """Build the first value with `make`, whose errors are raised here; `refresh` only logs them. `name` is for the log."""
        self.on_new = on_new
        self._name = name
        self._files = files
        self._make = make
        self._read = self._state()  # state of the files from which `value` was built
        self._failed_state: object = None  # state of the files that were not valid
        self.value = make()

    @property
    def has_refused_files(self) -> bool:
        """Whether the last `refresh` found changed files that are not valid."""
        return self._failed_state is not None

    def refresh(self, check: Callable[[T], None] = lambda _: None) -> None:
        """Rebuild the value if its files have changed. `check` raises ValueError to refuse the new value."""
        state = self._state()
        if state == self._read:
            self._failed_state = None
            return
        try:
            value = self._make()
            check(value)
        except (OSError, ValueError) as error:  # perhaps one file is replaced already, and the other one is not
            if state != self._failed_state:
                logger.warning("%s: the new files are not valid, so the previous ones stay in use: %s", self._name, error)
            self._failed_state = state
            return
        self.value = value
        self._read = state
        self._failed_state = None
        self.on_new(self.value)
        logger.info("%s: new files are in use", self._name)

    def _state(self) -> object:
        return [_identity(file) for file in self._files]


def _identity(file: str) -> object:
    """Return a file's inode, modification time and size, which change when it is replaced; None if it cannot be accessed."""
    try:
        status = os.stat(file)
    except OSError:
        return None
    return status.st_ino, status.st_mtime_ns, status.st_size
