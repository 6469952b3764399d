"""Finds the place for the progress of a restore: the backup, or this machine if the backup is read-only."""

import hashlib
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from .blocks import BackupPath
from .catalogue import DiskError, locked, read_document, write_document
from .objects import StoreError


@contextmanager
def locked_if_writable(root: BackupPath) -> Iterator[None]:
    """Lock a backup for a restore, unless its object store refuses that. Raises AdminError if another command uses it.

    Without the lock, a concurrent run can delete a file that the restore needs, but it never changes one.
    """
    with ExitStack() as lock:
        with suppress(StoreError):
            lock.enter_context(locked(root))
        yield


class Progress:
    """The document with the progress of the restores of one backup into one cluster. Its methods raise AdminError."""

    def __init__(self, root: BackupPath, cluster_id: str | None) -> None:
        self._shared = root / "restores" / f"{cluster_id}.json"
        location = self._shared.resolve() if isinstance(self._shared, Path) else self._shared
        base = Path(os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state"))
        self._local = base / "quorumlog" / "restores" / hashlib.sha256(os.fsencode(str(location))).hexdigest() / "progress.json"
        self._is_local = os.path.exists(self._local)  # unlike Path.exists, it accepts a home that the user cannot read

    def load(self) -> dict[str, dict[str, Any]]:
        """Return the saved progress, by topic."""
        path = self._local if self._is_local else self._shared
        return read_document(path) if path.exists() else {}

    @contextmanager
    def writable(self, states: Mapping[str, Any], notify: Callable[[str], None]) -> Iterator[BackupPath]:
        """Yield the path at which the progress can be saved during the `with` block."""
        if not self._is_local:
            try:
                write_document(self._shared, states)
            except DiskError, StoreError:
                self._begin_locally(states)
            else:
                yield self._shared
                return
        notify(f"the backup is read-only, so the progress is in {self._local}; a repeated command needs that file")
        with locked(self._local.parent):
            yield self._local

    def _begin_locally(self, states: Mapping[str, Any]) -> None:
        try:
            write_document(self._local, states)
        except DiskError as error:
            raise DiskError(
                f"cannot save the progress in the backup or in {self._local}: set XDG_STATE_HOME to a writable directory"
            ) from error
