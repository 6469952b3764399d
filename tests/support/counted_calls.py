"""Counts the Python calls of one thread. cProfile would also count others, such as the loop of the test kit's clusters."""

import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from types import CodeType, FrameType


@contextmanager
def counting_calls() -> Iterator[Counter[CodeType]]:
    """Count the calls of each Python function in this thread, while the `with` block runs."""
    calls: Counter[CodeType] = Counter()

    def note_call(frame: FrameType, event: str, _argument: object) -> None:
        if event == "call":
            calls[frame.f_code] += 1

    sys.setprofile(note_call)
    try:
        yield calls
    finally:
        sys.setprofile(None)
