"""Runs the background work on a replica, and continues it only while the replica is unchanged.

The work is a generator of `partitions/repair/`. It cannot await, so it cannot get past a change of its replica.
"""

from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from functools import partial
from typing import assert_never, cast

from quorumlog.host.ports import StorageError
from quorumlog.partitions.log.scan import DamagedBatch
from quorumlog.partitions.repair.stamp import Outdated, ReplicaStamp
from quorumlog.partitions.repair.work import Acquire, Call, Work
from quorumlog.wire.ids import Offset


async def run_work[T](work: Work[T], stamp: ReplicaStamp, *, is_wanted: Callable[[], bool] = lambda: True) -> T:
    """Run the work to its end, and return its result. Raises Outdated if the stamp no longer holds, or `is_wanted` is false.

    Both are checked before the work begins, and before and after each wait. No other task runs between the last check and the
    return, so the caller may act on the result or the error, too.
    """

    def stop_if_outdated(needed_from: Offset | None = None) -> None:
        changes = stamp.changes(needed_from)
        if changes or not is_wanted():
            outdated = Outdated(changes)
            with suppress(StopIteration):
                work.throw(outdated)
            raise outdated  # the work has swallowed it

    with ExitStack() as locks, closing(work):
        stop_if_outdated()
        resume: Callable[[], Call | Acquire] = partial(next, work)
        while True:
            try:
                request = resume()
            except StopIteration as end:
                return cast(T, end.value)
            needed_from = request.needed_from if isinstance(request, Call) else None
            stop_if_outdated(needed_from)  # the work may have changed the replica itself
            try:
                resume = partial(work.send, await _perform(request, locks))
            except (StorageError, DamagedBatch) as error:
                if isinstance(request, Call) and request.is_sync:
                    raise
                resume = partial(work.throw, error)  # unless a change has caused it
            stop_if_outdated(needed_from)


async def _perform(request: Call | Acquire, locks: ExitStack) -> object:
    """Wait for what the work has requested. A lock that the work does not release is released with `locks`."""
    match request:
        case Call():
            return await request.start()
        case Acquire():
            await request.lock.acquire()
            held = locks.enter_context(ExitStack())
            held.callback(request.lock.release)
            return held
        case _:
            assert_never(request)
