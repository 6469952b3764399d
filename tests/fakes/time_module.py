"""Virtual time for code that runs in threads and calls the module `time`."""

from types import ModuleType

import pytest


class VirtualTime:
    """A fake `time` module that is patched into the given modules. Only `sleep` advances it, and returns at once."""

    WALL_START_S = 1_700_000_000.0

    def __init__(self, monkeypatch: pytest.MonkeyPatch, *modules: ModuleType) -> None:
        self.elapsed_s = 0.0
        for module in modules:
            monkeypatch.setattr(module, "time", self)

    def monotonic(self) -> float:
        return 1_000 + self.elapsed_s

    def time(self) -> float:
        return self.WALL_START_S + self.elapsed_s

    def sleep(self, seconds: float) -> None:
        self.elapsed_s += seconds
