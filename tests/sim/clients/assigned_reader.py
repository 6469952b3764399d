"""A simulated consumer that reads only the partitions that a group member assigns to it."""

from collections.abc import Callable, Iterable
from typing import Any

from quorumlog.checker.history import Operation, Poll

from .client import Client
from .processes import Processes
from .reader import Position, Reader

Key = tuple[str, int]


class AssignedReader(Reader):
    """A reader of explicitly assigned partitions, which reports the offsets that it reads to `on_read`.

    Each assignment change starts a new process in the history, because reading may then resume at any offset.
    """

    def __init__(
        self,
        client: Client,
        processes: Processes,
        record: Callable[[Operation], None],
        on_read: Callable[[Key, list[int]], None],
        **settings: Any,
    ) -> None:
        super().__init__(client, (), processes, self._hear, **settings)
        self._tell = record
        self._on_read = on_read
        self._places: dict[str, Key] = {}

    def take(self, offsets: dict[Key, tuple[int | None, int]]) -> None:
        """Start reading more partitions, each from the given offset, or from the beginning if the offset is None.

        Each offset comes with the leader epoch of the record before it.
        """
        for (topic, partition), (offset, epoch) in offsets.items():
            key = f"{topic}-{partition}"
            self._places[key] = (topic, partition)
            self._positions[key] = Position(topic, partition, key, offset=offset, epoch=epoch)
            self.client.want((topic,))
        self._begin()

    def drop(self, keys: Iterable[Key]) -> None:
        for topic, partition in keys:
            self._positions.pop(f"{topic}-{partition}", None)
        self._begin()

    def _begin(self) -> None:
        self._become_new_process()
        if self._positions:
            self._record_assignment()

    def keys(self) -> list[Key]:
        return [self._places[key] for key in self._positions]

    def position(self, key: Key) -> tuple[int, int] | None:
        """Return the partition's next offset and the previous record's leader epoch, or None if not yet known."""
        position = self._positions.get(f"{key[0]}-{key[1]}")
        return None if position is None or position.offset is None else (position.offset, position.epoch)

    def start_over(self) -> None:
        """Start a new process in the history, keeping the assigned partitions and their positions."""
        self._begin()

    def _take_partitions(self) -> None:
        """Do nothing, because the group member assigns this reader's partitions."""

    def _hear(self, operation: Operation) -> None:
        for step in operation.steps:
            if isinstance(step, Poll):
                self._on_read(self._places[step.key], [offset for offset, _ in step.records])
        self._tell(operation)
