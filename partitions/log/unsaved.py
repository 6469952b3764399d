"""Collects what the recovery of several logs must make durable, so that they share their syncs."""

from quorumlog.host.ports import Disk, DiskFile, KVStore, WriteBatch


class PendingSyncs:
    """The syncs and store writes that are pending after the recovery of one or more logs.

    The recovered partitions must not be used until `save` has returned.
    """

    def __init__(self, disk: Disk, store: KVStore) -> None:
        self._disk = disk
        self._store = store
        self.files: list[DiskFile] = []
        self.directories: list[str] = []
        self.batch = WriteBatch()

    def save(self) -> None:
        """Sync the collected files and directories, and then write and sync the store's changes. Raises StorageError.

        The files come first: a checkpoint must never describe data that is not on the disk.
        """
        if self.files or self.directories:
            self._disk.sync_all(self.files, list(dict.fromkeys(self.directories)))
        if self.batch:
            self._store.write(self.batch)
            # Sync before anything is appended, so that keys of a lost tail cannot reappear beside the new records.
            self._store.sync()
        self.files = []
        self.directories = []
        self.batch = WriteBatch()
