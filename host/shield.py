"""Waits for work that must continue if its caller is cancelled."""

import asyncio


async def shielded[T](work: asyncio.Future[T]) -> T:
    """Await `work` without cancelling it if the caller is cancelled.

    This replaces `asyncio.shield`, which from Python 3.14 on logs an ordinary refusal as an unhandled error if the caller has
    gone.
    """
    try:
        if not work.done():
            await asyncio.wait({work})
    except asyncio.CancelledError:
        work.add_done_callback(lambda _: work.cancelled() or work.exception())  # marks the error as retrieved
        raise
    return work.result()
