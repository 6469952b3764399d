"""How programs that run for long are stopped."""

from typing import Protocol


class Stop(Protocol):
    """A stop signal that a long-running program can check or wait for, such as a `threading.Event`."""

    def is_set(self) -> bool: ...
    def wait(self, seconds: float, /) -> object: ...
