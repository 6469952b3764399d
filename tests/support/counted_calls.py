"""Counts the calls of one thread. cProfile would also count others, such as the loop of the test kit's clusters."""

import sys
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import CodeType, FrameType


@contextmanager
def counting_calls() -> Iterator[Counter[CodeType]]:
    """Count the calls of each Python function in this thread, while the `with` block runs."""
    calls: Counter[CodeType] = Counter()

    def note_call(frame: FrameType, event: str, _argument: object) -> None:
        if event == "call":
            calls[frame.f_code] += 1

    with _profiling(note_call):
        yield calls


@contextmanager
def counting_all_calls() -> Iterator[Counter[str]]:
    """Count the calls of Python functions ("call") and of built-in ones ("c_call") in this thread, while the block runs."""
    calls: Counter[str] = Counter()

    def note_call(_frame: FrameType, event: str, _argument: object) -> None:
        if event in ("call", "c_call"):
            calls[event] += 1

    with _profiling(note_call):
        yield calls


@contextmanager
def _profiling(note_event: Callable[[FrameType, str, object], None]) -> Iterator[None]:
    sys.setprofile(note_event)
    try:
        yield
    finally:
        sys.setprofile(None)
