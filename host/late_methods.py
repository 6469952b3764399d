"""Lets dataclasses compile their methods at the first use, instead of at the import.

Up to Python 3.12, `dataclasses` compiles the source text of each method by itself: six for a frozen class. For the 300 classes
of a node this takes a third of the time of its imports. The text of each method stays the same, and so does its speed.

This replaces the private function `dataclasses._create_fn` for a while. Python 3.11 and 3.12 get only security fixes, so that
function does not change any more. Later versions compile all methods of a class at once, and are left alone.
"""

import dataclasses
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from types import FunctionType
from typing import Any


@contextmanager
def late_methods() -> Iterator[None]:
    """Applies to the classes that are defined within the block. Only for the node's own process, before it has threads."""
    if sys.version_info >= (3, 13):
        yield
        return
    names = vars(dataclasses)
    create = names["_create_fn"]

    def create_late(name: str, *text: Any, **options: Any) -> object:
        return _LateMethod(name, partial(create, name, *text, **options))

    names["_create_fn"] = create_late
    try:
        yield
    finally:
        names["_create_fn"] = create


class _LateMethod:
    """Stands in a class until it is used, and then puts the real method there. Two threads may both do so."""

    def __init__(self, name: str, create: Callable[[], FunctionType]) -> None:
        self.__name__ = name
        self._create = create
        self._function: FunctionType | None = None

    def __get__(self, instance: object, owner: type) -> Any:
        function = self._compiled()
        for base in owner.__mro__:
            if vars(base).get(self.__name__) is self:
                function.__qualname__ = f"{base.__qualname__}.{self.__name__}"
                setattr(base, self.__name__, function)
        return function.__get__(instance, owner)

    def __call__(self, instance: object) -> Any:
        """For `__repr__`, which `dataclasses` wraps in a guard against recursion."""
        return self._compiled()(instance)

    def _compiled(self) -> FunctionType:
        if self._function is None:
            self._function = self._create()
        return self._function
