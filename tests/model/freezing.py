"""Turns a graph of mutable objects into a value that can be compared, and back into a fresh copy.

It reads all fields of each object, so a new field of a core is part of the model's state without a change here. The search spends
most of its time in this file.
"""

from collections import deque
from collections.abc import Hashable
from dataclasses import fields
from functools import cache
from types import FunctionType
from typing import Any

from msgspec import Struct
from msgspec.structs import astuple


class Frozen:
    """One state of a mutable value. Within a `Freezer`, equal states are the same object."""

    __slots__ = ("kind", "parts", "plain")

    def __init__(self, kind: type, plain: Any, parts: tuple[tuple[Hashable, Frozen | int], ...] = ()) -> None:
        self.kind = kind
        self.plain = plain  # the items of a set or a list; otherwise the fields or entries by name
        self.parts = parts  # the mutable fields. A number refers to an object that was met before, by the order of meeting

    def thaw(self, met: list[object]) -> Any:
        """Return a new copy of the value."""
        kind = self.kind
        if kind is set or kind is list:
            return kind(self.plain)
        value = values = self.plain.copy()
        if kind is not dict:
            value = kind.__new__(kind)
            met.append(value)
        for name, part in self.parts:
            values[name] = met[part] if type(part) is int else part.thaw(met)
        if kind.__dictoffset__:
            value.__dict__ = values
        elif kind is not dict:
            for name, item in values.items():
                setattr(value, name, item)
        return value


class FrozenItems(Frozen):
    """One state of a deque, or of a container inside one. Its items, and the keys of a dictionary, may be mutable."""

    __slots__ = ()

    def thaw(self, met: list[object]) -> Any:
        items = list(self.plain)
        for index, part in self.parts:
            items[index] = met[part] if type(part) is int else part.thaw(met)
        return self.kind(*items) if issubclass(self.kind, Struct) else self.kind(items)


class Freezer:
    """The frozen values of one search. The items of sets and lists must be immutable, except inside a deque."""

    def __init__(self) -> None:
        self._known: dict[tuple[Hashable, ...], Frozen] = {}

    def freeze(self, value: Any, met: dict[int, int]) -> Frozen:
        kind = type(value)
        if kind is set or kind is list:
            key = kind, frozenset(value) if kind is set else tuple(value)
            return self._known.get(key) or self._known.setdefault(key, Frozen(*key))
        if kind is deque:
            return self._freeze_items(value, met)
        if kind is dict:
            entries = dict(sorted(value.items()))
        else:
            met[id(value)] = len(met)
            entries = vars(value) if kind.__dictoffset__ else {name: getattr(value, name) for name in _slots_of(kind)}
        values = list(entries.values())
        names, mutable = _layout(tuple(entries), *map(type, values))
        for index in mutable:
            values[index] = met.get(id(values[index])) or self.freeze(values[index], met)
        key = kind, names, *values
        frozen = self._known.get(key)
        if frozen is None:
            parts = tuple((names[index], values[index]) for index in mutable)
            frozen = self._known[key] = Frozen(kind, dict(zip(names, values, strict=True)), parts)
        return frozen

    def _freeze_items(self, container: Any, met: dict[int, int]) -> Frozen:
        kind = type(container)
        items = list(container.items() if kind is dict else astuple(container) if issubclass(kind, Struct) else container)
        parts = []
        for index, item in enumerate(items):
            if type(item) in (tuple, list, dict) or isinstance(item, Struct):
                parts.append((index, self._freeze_items(item, met)))
            elif _is_mutable(type(item)):
                parts.append((index, met.get(id(item)) or self.freeze(item, met)))
        for index, _ in parts:
            items[index] = None
        key = kind, tuple(items), tuple(parts)
        return self._known.get(key) or self._known.setdefault(key, FrozenItems(*key))


@cache
def _layout(names: tuple[Hashable, ...], *kinds: type) -> tuple[tuple[Hashable, ...], list[int]]:
    """Return the names, so that all keys share one tuple of them, and the indexes of the mutable fields."""
    return names, [index for index, kind in enumerate(kinds) if _is_mutable(kind)]


def _is_mutable(kind: type) -> bool:
    """Return whether values of this type have no hash, or have fields and are hashed by their identity."""
    if kind is FunctionType:
        return False
    return kind.__hash__ is None or (kind.__hash__ is object.__hash__ and kind.__dictoffset__ != 0)


@cache
def _slots_of(kind: type) -> tuple[str, ...]:
    return tuple(field.name for field in fields(kind))
