"""Turns a graph of mutable objects into a value that can be compared, and back into a fresh copy.

It reads all fields of each object, so a new field of a core is part of the model's state without a change here. The search spends
most of its time in this file.
"""

from collections import deque
from collections.abc import Hashable
from functools import cache
from itertools import chain
from types import FunctionType, MethodType
from typing import Any

from msgspec import Struct
from msgspec.structs import astuple

_CONTAINERS = frozenset((dict, list, set, deque, tuple))


class Frozen:
    """One state of a mutable value. Within a `Freezer`, equal states are the same object."""

    __slots__ = ("items", "kind", "mutable", "names")

    def __init__(self, kind: type, names: tuple[str, ...], items: list[Any], mutable: tuple[int, ...]) -> None:
        self.kind = kind
        self.names = names  # of an object's fields
        self.items = items  # the values of these fields, or the items of a container; of a dictionary, keys and values in turn
        self.mutable = mutable  # the indexes of the items that are frozen themselves

    def thaw(self, met: list[object]) -> Any:
        """Return a new copy of the value. `met` has the objects that were copied so far."""
        kind = self.kind
        if self.names:
            value = kind.__new__(kind)
            met.append(value)
        items = self.items.copy()
        for index in self.mutable:
            items[index] = items[index].thaw(met)
        if kind is dict:
            return dict(zip(items[::2], items[1::2], strict=True)) if items else {}
        if not self.names:
            return kind(items) if kind in _CONTAINERS else kind(*items)
        if kind.__dictoffset__:
            value.__dict__ = dict(zip(self.names, items, strict=True))
        else:
            for name, item in zip(self.names, items, strict=True):
                setattr(value, name, item)
        return value


class _Reference:
    """An object that was met before, by the order of meeting."""

    __slots__ = ("index",)

    def __init__(self, index: int) -> None:
        self.index = index

    def thaw(self, met: list[object]) -> Any:
        return met[self.index]


_REFERENCES = [_Reference(index) for index in range(200)]
_EMPTY = {kind: Frozen(kind, (), [], ()) for kind in _CONTAINERS}


class Freezer:
    """The frozen values of one search.

    Objects may be shared, but containers and structs may not. The items of a set, and of a tuple that is a field, must be
    immutable.
    """

    def __init__(self) -> None:
        self._known: dict[tuple[Hashable, ...], Frozen] = {}

    def freeze(self, value: Any, met: dict[int, _Reference]) -> Frozen:
        """Return the state of a mutable value. `met` has the objects that were read so far, by their ids."""
        kind = type(value)
        names = ()
        if kind is dict:
            items = list(chain.from_iterable(sorted(value.items()) if type(next(iter(value))) is int else value.items()))
        elif kind in _CONTAINERS:
            items = sorted(value) if kind is set else list(value)
        elif kind is MethodType:
            items = [value.__func__, value.__self__]
        elif isinstance(value, Struct):
            items = list(astuple(value))
        else:
            met[id(value)] = _REFERENCES[len(met)]
            if kind.__dictoffset__:
                fields = vars(value)
                names, items = tuple(fields), list(fields.values())
            else:
                names = _slots_of(kind)
                items = [getattr(value, name) for name in names]
        names, mutable, containers = _layout(names, *map(type, items))
        for index in mutable:
            item = items[index]
            if index in containers:
                items[index] = self.freeze(item, met) if item else _EMPTY[type(item)]
            else:
                items[index] = met.get(id(item)) or self.freeze(item, met)
        key = kind, names, *items
        frozen = self._known.get(key)
        if frozen is None:
            frozen = self._known[key] = Frozen(kind, names, items, mutable)
        return frozen


@cache
def _layout(names: tuple[str, ...], *kinds: type) -> tuple[tuple[str, ...], tuple[int, ...], frozenset[int]]:
    """Return the names, so that all keys share one tuple, and the indexes of the mutable items and of the containers in them."""
    mutable = tuple(index for index, kind in enumerate(kinds) if _is_mutable(kind) or (kind is tuple and not names))
    return names, mutable, frozenset(index for index in mutable if kinds[index] in _CONTAINERS)


def _is_mutable(kind: type) -> bool:
    """Return whether values of this type have no hash, are bound methods, or have fields and are hashed by their identity."""
    if kind is FunctionType:
        return False
    if issubclass(kind, Struct):
        return not kind.__struct_config__.frozen
    has_fields = kind.__dictoffset__ != 0 or bool(_slots_of(kind))
    return kind.__hash__ is None or kind is MethodType or (kind.__hash__ is object.__hash__ and has_fields)


@cache
def _slots_of(kind: type) -> tuple[str, ...]:
    return tuple(getattr(kind, "__slots__", ()))
