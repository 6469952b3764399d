"""Tests that shielded work outlives its caller, and that its error reaches only callers that still wait."""

import asyncio
import gc

import pytest

from quorumlog.host.shield import shielded


@pytest.mark.parametrize("waiting", [0, 1])
def test_an_error_after_the_caller_has_gone_is_not_logged(waiting):
    async def main():
        loop, logged = asyncio.get_running_loop(), []
        loop.set_exception_handler(lambda _, context: logged.append(context))
        work = loop.create_future()
        gone, *others = [asyncio.create_task(shielded(work)) for _ in range(1 + waiting)]
        await asyncio.sleep(0)
        gone.cancel()
        await asyncio.wait({gone})
        work.set_exception(refusal := ValueError("refused"))
        assert await asyncio.gather(*others, return_exceptions=True) == [refusal] * waiting
        await asyncio.sleep(0)
        work = gone = None
        gc.collect()
        return logged

    assert asyncio.run(main()) == []
