"""How a long operation reports to its caller while it runs."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass

Advance = Callable[[int], None]


@dataclass(frozen=True, slots=True)
class Observer:
    """`notify` gets sentences. `progress` gets the title and the size of a step; what it yields gets each part that is done."""

    notify: Callable[[str], None] = lambda _text: None
    progress: Callable[[str, int], AbstractContextManager[Advance]] = lambda _title, _total: nullcontext(lambda _count: None)


SILENT = Observer()
