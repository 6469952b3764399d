"""Collects what the recovery of several logs must make durable, so that they share their syncs."""

from quorumlog.host.ports import Disk, DiskFile, KVStore, WriteBatch


class Unsaved:
    """Lives for the opening of some partitions. Nothing may use them until `save` has returned."""

    def __init__(self, disk: Disk, store: KVStore) -> None:
        self._disk = disk
        self._store = store
        self.files: list[DiskFile] = []
        self.directories: list[str] = []
        self.batch = WriteBatch()

    def save(self) -> None:
        """The files first: a checkpoint must never claim what the disk does not hold. Raises StorageError."""
        if self.files or self.directories:
            self._disk.sync_all(self.files, list(dict.fromkeys(self.directories)))
        if self.batch:
            self._store.write(self.batch)
            # Synced before anything is appended: entries of a lost tail must not come back beside the new one.
            self._store.sync()
        self.files, self.directories, self.batch = [], [], WriteBatch()
