"""A decoded message, or a struct inside one."""

import dataclasses
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any


class Struct:
    """A decoded Kafka message, or a struct inside one, with immutable named fields.

    It has the fields of every version of its message, so that one handler serves all versions. Fields that the decoded version
    lacks hold their defaults. Arrays are tuples; times and durations are milliseconds.
    """

    __slots__ = ()

    if TYPE_CHECKING:

        def __init__(self, *values: Any) -> None: ...

    def __getattr__(self, name: str) -> Any:
        """Raise AttributeError for a field that no version has. Declaring this makes type checkers accept the real fields."""
        raise AttributeError(f"{type(self).__name__} has no field {name!r}")

    def __eq__(self, other: object) -> bool:
        return isinstance(other, type(self)) and self._values() == other._values()

    def __hash__(self) -> int:
        return hash(self._values())

    def __repr__(self) -> str:
        names: tuple[str, ...] = self.__slots__
        return f"{type(self).__name__}({', '.join(f'{name}={getattr(self, name)!r}' for name in names)})"

    def _values(self) -> tuple[Any, ...]:
        names: tuple[str, ...] = self.__slots__
        return tuple(getattr(self, name) for name in names)

    def as_dict(self) -> dict[str, Any]:
        """Return the fields as nested dictionaries and lists, the form that the encoder takes."""
        names: tuple[str, ...] = self.__slots__
        return {name: _plain(getattr(self, name)) for name in names}


def struct_type(name: str, fields: Iterable[str]) -> type[Struct]:
    """Create a subclass of `Struct` with these fields, in this order.

    It inherits as many methods as possible, because generating them would slow down each command.
    """
    namespace = {"__doc__": name}
    return dataclasses.make_dataclass(
        name, fields, bases=(Struct,), namespace=namespace, frozen=True, slots=True, repr=False, eq=False
    )


def _plain(value: Any) -> Any:
    if isinstance(value, Struct):
        return value.as_dict()
    if isinstance(value, tuple):
        return [_plain(item) for item in value]
    return value
