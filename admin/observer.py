"""How a long operation reports to its caller while it runs."""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass

Advance = Callable[[int], None]


@dataclass(frozen=True, slots=True)
class Observer:
    """The callbacks through which a long operation reports messages and progress.

    `notify` receives sentences. `progress` receives the title and the size of a step, and yields a function that is called with
    the size of each finished part.
    """

    notify: Callable[[str], None] = lambda _text: None
    progress: Callable[[str, int], AbstractContextManager[Advance]] = lambda _title, _total: nullcontext(lambda _count: None)


SILENT = Observer()
