"""The event loop that a node runs on."""

import asyncio
from collections.abc import Coroutine
from typing import Any

from quorumlog.host.selector import Selector
from quorumlog.host.support import optional_module

_uvloop = optional_module("uvloop")  # it has no build for Windows


def run[T](main: Coroutine[Any, Any, T]) -> T:
    """Run `main` to completion as `asyncio.run` does, on uvloop if that is installed. Remaining tasks are cancelled."""
    with asyncio.Runner(
        loop_factory=_uvloop.new_event_loop if _uvloop else lambda: asyncio.SelectorEventLoop(Selector())
    ) as runner:
        return runner.run(main)
