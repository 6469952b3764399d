"""Runs a limited number of requests at once."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence


async def in_parallel[T, R](items: Sequence[T], work: Callable[[T], Awaitable[R]], at_once: int) -> list[R]:
    """Run `work` for each item, at most `at_once` at a time, and return the results in the order of the items.

    A slow item delays no other one. The first error cancels all work, and is raised.
    """
    results = dict[int, R]()
    remaining = enumerate(items)

    async def run() -> None:
        for index, item in remaining:
            results[index] = await work(item)

    try:
        async with asyncio.TaskGroup() as group:
            for _ in items[:at_once]:
                group.create_task(run())
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None
    return [results[index] for index in range(len(items))]
