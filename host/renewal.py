"""Values that are made of files which an operator replaces while the node runs: certificates."""

import logging
import os
from collections.abc import Callable, Sequence
from typing import Generic, TypeVar

T = TypeVar("T")

logger = logging.getLogger(__name__)


class Renewed(Generic[T]):
    """`value` is made of the last valid files. The owner calls `refresh` now and then, and when an operator requests it."""

    def __init__(
        self, name: str, files: Sequence[str], make: Callable[[], T], *, on_new: Callable[[T], None] = lambda _: None
    ) -> None:
        """`name` is for the log. Raises what `make` raises; later that is logged, and the old value stays."""
        self.on_new = on_new
        self._name = name
        self._files = files
        self._make = make
        self._read = self._state()
        self._failed: object = None  # state of the files that were not valid
        self.value = make()

    @property
    def has_refused_files(self) -> bool:
        return self._failed is not None

    def refresh(self, check: Callable[[T], None] = lambda _: None) -> None:
        """Read the files again if they are not those in use. `check` raises ValueError to refuse the new value."""
        state = self._state()
        if state == self._read:
            self._failed = None
            return
        try:
            value = self._make()
            check(value)
        except (OSError, ValueError) as error:  # perhaps one file is replaced already, and the other one is not
            if state != self._failed:
                logger.warning("%s: the new files are not valid, so the previous ones stay in use: %s", self._name, error)
            self._failed = state
            return
        self.value, self._read, self._failed = value, state, None
        self.on_new(self.value)
        logger.info("%s: new files are in use", self._name)

    def _state(self) -> object:
        return [_identity(file) for file in self._files]


def _identity(file: str) -> object:
    try:
        found = os.stat(file)
    except OSError:
        return None
    return found.st_ino, found.st_mtime_ns, found.st_size
