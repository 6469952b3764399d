"""The base class of immutable values that a node defines by the hundred: requests, replies, records and messages."""

from msgspec import Struct
from msgspec.structs import astuple


class Value(Struct, frozen=True):
    """A base class for immutable values. A subclass is defined 50 times faster than a dataclass, so a node starts sooner.

    Use `replace` and `asdict` of `msgspec.structs`. Those of `dataclasses` fail on it, although mypy accepts them.
    """

    def __hash__(self) -> int:
        return hash(astuple(self))  # msgspec's hash contains the address of the class, so a simulation would not repeat
