"""A node whose requests to its object store take 100 ms longer while the file named by `BENCH_STORE_DELAY` exists."""

import asyncio
import os
import runpy
from collections.abc import AsyncIterator
from typing import Any

from quorumlog.host import object_stores

VARIABLE, DELAY_S = "BENCH_STORE_DELAY", 0.1


def _is_delayed() -> bool:
    return os.path.exists(os.environ[VARIABLE])


class Delayed:
    def __init__(self, store: Any) -> None:
        self._store = store
        self.url, self.close = store.url, store.close

    async def list_pages(self, folder: str = "", *, after: str = "") -> AsyncIterator[Any]:
        async for page in self._store.list_pages(folder, after=after):
            if _is_delayed():
                await asyncio.sleep(DELAY_S)
            yield page

    def __getattr__(self, name: str) -> Any:
        async def call(*arguments: Any, **named: Any) -> Any:
            if _is_delayed():
                await asyncio.sleep(DELAY_S)
            return await getattr(self._store, name)(*arguments, **named)

        return call


if __name__ == "__main__":
    _open = object_stores.open_object_store
    # The node of this process gets a slow store: the function is replaced on purpose.
    object_stores.open_object_store = lambda url: Delayed(_open(url))  # type: ignore[assignment,misc]
    runpy.run_module("quorumlog.node", run_name="__main__")
