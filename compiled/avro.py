"""Checks bytes against an Avro type. The data are only skipped: no values are built.

Why no library: those in C read a list of a billion nulls from five bytes, and records within records until the stack overflows.
Here, `Data` limits the time and the depth. `registry/avro/decoding.py` builds these types from a schema:

    record   its fields, one after the other
    union    the number of the branch, its data
    array    blocks: the number of items (negative: with a size in bytes behind it), the items; a block of 0 items ends it
    map      the same, with a string before each item
"""

from typing import Final, Protocol, final

from mypy_extensions import i64, mypyc_attr

from .errors import AvroMismatch, BatchError
from .walk import Reader

DEPTH_MAX: Final = 900  # of types within each other, below Python's own limit; a compiled call does not check the stack
TOO_SHORT: Final = "the data end too early"


class Effort(Protocol):
    """The budget for the work, as in `registry/parsed.py`. Its methods raise if it is used up."""

    def spend(self, units: int) -> None: ...

    def pass_over(self, count: int) -> None: ...


@final
@mypyc_attr(acyclic=True)
class Data:
    """The bytes of one value while they are checked. Its methods raise AvroMismatch."""

    def __init__(self, data: bytes, effort: Effort) -> None:
        self._reader: Final = Reader(data, 0, len(data))
        self.effort: Final = effort
        self.depth: i64 = 0

    @property
    def bytes_left(self) -> i64:
        return self._reader.end - self._reader.position

    def descend(self) -> None:
        """Count one more level, which the caller subtracts when it returns. Raises RecursionError."""
        self.depth += 1
        if self.depth > DEPTH_MAX:
            raise RecursionError

    def number(self) -> i64:
        try:
            return self._reader.varint()
        except BatchError:
            raise AvroMismatch("a number has more than 64 bits" if self.bytes_left else TOO_SHORT) from None

    def take(self, size: i64) -> bytes:
        self.skip(size)
        return self._reader.last_field(size) or b""

    def skip(self, size: i64) -> None:
        if size < 0:
            raise AvroMismatch(f"the length {size} is negative")
        if size > self.bytes_left:
            raise AvroMismatch(TOO_SHORT)
        self._reader.skip(size)


class Type:
    """An Avro type. This one is `null`."""

    def skip(self, data: Data) -> None:
        """Pass one value. Raises AvroMismatch."""


@final
class Boolean(Type):
    def skip(self, data: Data) -> None:
        byte = data.take(1)[0]
        if byte > 1:
            raise AvroMismatch(f"{byte} is no boolean")


@final
class Int(Type):
    def skip(self, data: Data) -> None:
        value = data.number()
        if not -(2**31) <= value < 2**31:
            raise AvroMismatch(f"{value} is no int")


@final
class Long(Type):
    def skip(self, data: Data) -> None:
        data.number()


@final
class Fixed(Type):
    """A type whose values all have the same size, as `float` and `double` do."""

    def __init__(self, size: i64) -> None:
        self._size: Final = size

    def skip(self, data: Data) -> None:
        data.skip(self._size)


@final
class Bytes(Type):
    def skip(self, data: Data) -> None:
        data.skip(data.number())


@final
class String(Type):
    def skip(self, data: Data) -> None:
        try:
            data.take(data.number()).decode()
        except UnicodeDecodeError:
            raise AvroMismatch("a string is not UTF-8") from None


@final
class Enum(Type):
    def __init__(self, count: i64) -> None:
        self._count: Final = count

    def skip(self, data: Data) -> None:
        index = data.number()
        if not 0 <= index < self._count:
            raise AvroMismatch(f"an enum with {self._count} symbols has no symbol {index}")


@final
class Union(Type):
    def __init__(self, branches: list[Type]) -> None:
        self._branches: Final = branches

    def skip(self, data: Data) -> None:
        index = data.number()
        if not 0 <= index < len(self._branches):
            raise AvroMismatch(f"a union with {len(self._branches)} branches has no branch {index}")
        data.descend()
        self._branches[index].skip(data)
        data.depth -= 1


@final
class Record(Type):
    """A record. Its fields are added later, because it can contain itself."""

    def __init__(self) -> None:
        self.fields: list[tuple[str, Type]] = []

    def skip(self, data: Data) -> None:
        data.effort.spend(1 + len(self.fields) // 4)
        data.descend()
        for name, field_type in self.fields:
            try:
                field_type.skip(data)
            except AvroMismatch as error:
                error.field_path.append(name)
                raise
        data.depth -= 1


@final
class Blocks(Type):
    """An array, or a map unless `keys` is null. `is_empty` says that the items take no bytes, with their keys."""

    def __init__(self, keys: Type, items: Type, is_empty: bool) -> None:
        self._keys: Final = keys
        self._items: Final = items
        self._is_empty: Final = is_empty

    def skip(self, data: Data) -> None:
        data.descend()
        while count := self._next_count(data):
            if self._is_empty:
                data.effort.pass_over(count)
                continue
            if count > data.bytes_left:
                raise AvroMismatch(TOO_SHORT)
            data.effort.spend(count // 4)
            for _ in range(count):
                self._keys.skip(data)
                self._items.skip(data)
        data.depth -= 1

    def _next_count(self, data: Data) -> int:
        data.effort.spend(1)
        count = int(data.number())
        if count < 0:
            data.number()
        return abs(count)
