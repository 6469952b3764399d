"""Validation of bytes against an Avro schema. The data are only skipped: no values are built.

Why no library: those in C read a list of a billion nulls from five bytes, and records within records until the stack overflows.
Here, the time is limited by `Effort`, and the depth by Python.

A schema becomes a function that returns the position behind its data:

    record   its fields, one after the other
    union    the number of the branch, its data
    array    blocks: the number of items (negative: with a size in bytes behind it), the items; a block of 0 items ends it
    map      the same, with a string before each item
"""

from collections.abc import Callable

from ..parsed import Effort
from .types import AvroType

Read = Callable[[bytes, int, Effort], int]
SIZES = {"float": 4, "double": 8}


class AvroMismatch(ValueError):
    """The data do not fit the schema. `field_path` has the names of the fields around the error, the innermost first."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.field_path: list[str] = []

    def __str__(self) -> str:
        reason = str(self.args[0])
        return f"{'.'.join(reversed(self.field_path))}: {reason}" if self.field_path else reason


def reader_of(schema: AvroType) -> Read:
    """Compile a schema into a function that skips one value and returns the position after it.

    That function raises AvroMismatch, IndexError or RecursionError for data that do not fit, and TooMuchWork.
    """
    return _Compiler().read(schema)


class _Compiler:
    def __init__(self) -> None:
        self._records: dict[int, Read] = {}  # a record can contain itself

    def read(self, schema: AvroType) -> Read:
        match schema.kind:
            case "null":
                return _nothing
            case "boolean":
                return _boolean
            case "int":
                return _int
            case "long":
                return _long
            case "float" | "double":
                return _sized(SIZES[schema.kind])
            case "fixed":
                return _sized(schema.size)
            case "bytes":
                return _bytes
            case "string":
                return _string
            case "enum":
                return _enum(len(schema.symbols))
            case "union":
                return _union([self.read(branch) for branch in schema.inner])
            case "array" | "map":
                item = schema.inner[0]
                return _blocks(self.read(item), has_keys=schema.kind == "map", is_empty=_is_empty(item, set()))
        return self._record(schema)

    def _record(self, schema: AvroType) -> Read:
        if id(schema) not in self._records:
            fields: list[tuple[str, Read]] = []
            self._records[id(schema)] = _record(fields)
            fields += [(field.name, self.read(field.type)) for field in schema.fields if not _is_empty(field.type, set())]
        return self._records[id(schema)]


def _is_empty(schema: AvroType, seen: set[int]) -> bool:
    """Return whether values of this type take no bytes. A record that must contain itself has no values at all."""
    if schema.is_record:
        is_new = id(schema) not in seen
        seen.add(id(schema))
        return is_new and all(_is_empty(field.type, seen) for field in schema.fields)
    return schema.kind == "null" or (schema.kind == "fixed" and schema.size == 0)


def _nothing(_data: bytes, position: int, _effort: Effort) -> int:
    return position


def _boolean(data: bytes, position: int, _effort: Effort) -> int:
    if data[position] > 1:
        raise AvroMismatch(f"{data[position]} is no boolean")
    return position + 1


def _int(data: bytes, position: int, _effort: Effort) -> int:
    value, position = _number(data, position)
    if not -(1 << 31) <= value < 1 << 31:
        raise AvroMismatch(f"{value} is no int")
    return position


def _long(data: bytes, position: int, _effort: Effort) -> int:
    return _number(data, position)[1]


def _number(data: bytes, position: int) -> tuple[int, int]:
    """Read a zigzag varint of at most 64 bits, and return it with the position after it."""
    value = data[position]
    position += 1
    if value > 0x7F:
        value &= 0x7F
        shift = 7
        while True:
            byte = data[position]
            position += 1
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                break
            shift += 7
            if shift > 63:
                raise AvroMismatch("a number has more than 64 bits")
    return (value >> 1) ^ -(value & 1), position


def _sized(size: int) -> Read:
    """Return a reader that skips a fixed number of bytes."""

    def read(data: bytes, position: int, _effort: Effort) -> int:
        return _within(data, position + size)

    return read


def _bytes(data: bytes, position: int, _effort: Effort) -> int:
    size, position = _number(data, position)
    if size < 0:
        raise AvroMismatch(f"the length {size} is negative")
    return _within(data, position + size)


def _string(data: bytes, position: int, _effort: Effort) -> int:
    size, position = _number(data, position)
    end = position + size
    if size < 0:
        raise AvroMismatch(f"the length {size} is negative")
    if end > len(data):
        raise IndexError(end)
    try:
        data[position:end].decode()
    except UnicodeDecodeError:
        raise AvroMismatch("a string is not UTF-8") from None
    return end


def _within(data: bytes, end: int) -> int:
    """Return the position `end`. Raises IndexError if it is beyond the data."""
    if end > len(data):
        raise IndexError(end)
    return end


def _enum(count: int) -> Read:
    def read(data: bytes, position: int, _effort: Effort) -> int:
        index, position = _number(data, position)
        if not 0 <= index < count:
            raise AvroMismatch(f"an enum with {count} symbols has no symbol {index}")
        return position

    return read


def _union(branches: list[Read]) -> Read:
    def read(data: bytes, position: int, effort: Effort) -> int:
        index, position = _number(data, position)
        if not 0 <= index < len(branches):
            raise AvroMismatch(f"a union with {len(branches)} branches has no branch {index}")
        return branches[index](data, position, effort)

    return read


def _record(fields: list[tuple[str, Read]]) -> Read:
    def read(data: bytes, position: int, effort: Effort) -> int:
        effort.spend(1 + len(fields) // 4)
        name = ""
        try:
            for name, read_field in fields:  # noqa: B007 - it is named below
                position = read_field(data, position, effort)
        except AvroMismatch as error:
            error.field_path.append(name)
            raise
        return position

    return read


def _blocks(read_item: Read, *, has_keys: bool, is_empty: bool) -> Read:
    """Return a reader for an array, or for a map if `has_keys`. `is_empty` says that the items take no bytes."""

    def read(data: bytes, position: int, effort: Effort) -> int:
        while True:
            effort.spend(1)
            count, position = _number(data, position)
            if count == 0:
                return position
            if count < 0:
                count = -count
                position = _long(data, position, effort)
            if is_empty and not has_keys:
                effort.pass_over(count)
                continue
            if count > len(data) - position:
                raise IndexError(count)
            effort.spend(count // 4)
            for _ in range(count):
                if has_keys:
                    position = _string(data, position, effort)
                position = read_item(data, position, effort)

    return read
