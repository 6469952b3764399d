"""A block of records stored as columns, the unit in which records are copied."""

from collections.abc import Sequence
from dataclasses import dataclass

__all__ = ["Block"]

Headers = Sequence[tuple[str, bytes | None]]


@dataclass(frozen=True, slots=True)
class Block:
    """Records of one partition in the order of their offsets, which may have gaps. All columns have the same length."""

    partition: int
    offsets: Sequence[int]
    times_ms: Sequence[int]
    keys: Sequence[bytes | None]
    values: Sequence[bytes | None]
    headers: Sequence[Headers | None]

    def __len__(self) -> int:
        return len(self.offsets)

    def part(self, start: int, end: int | None = None) -> Block:
        """Return a block with the records from index `start` to before `end`."""
        columns = (self.offsets, self.times_ms, self.keys, self.values, self.headers)
        return Block(self.partition, *(column[start:end] for column in columns))  # type: ignore[arg-type]

    @property
    def largest(self) -> int:
        """The size in bytes of the largest record, counting its key and its value."""
        return max(len(key or b"") + len(value or b"") for key, value in zip(self.keys, self.values, strict=True))
