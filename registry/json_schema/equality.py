"""Structural equality of shapes. Most parts of two versions of a schema are equal, and need no further comparison."""

from collections import defaultdict

from ..parsed import Effort
from .shapes import Shape, direct

Pair = tuple[Shape, Shape]


class Equality:
    """A cached test of whether two shapes are equal, keyword by keyword.

    It serves one comparison of two schemas. Each pair of shapes is visited once, and without recursion.
    """

    def __init__(self, effort: Effort) -> None:
        self._effort = effort
        self._known: dict[Pair, bool] = {}

    def holds(self, one: Shape, other: Shape) -> bool:
        """Return whether the two shapes have the same keywords with equal values and subschemas. Raises TooMuchWork."""
        pair = direct(one), direct(other)
        if pair not in self._known:
            self._explore(pair)
        return self._known[pair]

    def _explore(self, start: Pair) -> None:
        """Compare a pair of shapes and all pairs within it, and cache the results.

        Shapes can contain themselves. So each pair counts as equal until a difference is found, which then spreads to the pairs
        that contain it.
        """
        users = defaultdict[Pair, list[Pair]](list)
        self._known[start] = True
        left, different = [start], list[Pair]()
        while left:
            pair = one, other = left.pop()
            self._effort.spend(2)
            if one is other:
                continue
            if not _is_alike(one, other):
                self._known[pair] = False
                different.append(pair)
                continue
            for key, shapes in one.inner.items():
                self._effort.spend(len(shapes))
                for name, shape in shapes.items():
                    inner = direct(shape), direct(other.inner[key][name])
                    users[inner].append(pair)
                    if inner not in self._known:
                        self._known[inner] = True
                        left.append(inner)
                    elif not self._known[inner]:
                        different.append(inner)
        while different:
            for user in users.pop(different.pop(), ()):
                self._known[user] = False
                different.append(user)


def _is_alike(one: Shape, other: Shape) -> bool:
    """Return whether two shapes are equal at the top level, without comparing their subschemas."""
    if one.values != other.values or one.inner.keys() != other.inner.keys():
        return False
    return all(shapes.keys() == other.inner[key].keys() for key, shapes in one.inner.items())
