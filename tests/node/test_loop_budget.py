"""Tests of `LoopBudget`, which spreads a burst of work over several iterations of the event loop.

Each step of work advances a fake clock.
"""

import asyncio
from collections import Counter

import pytest

from quorumlog.host import loop
from quorumlog.node.kafka.dispatch import EncodedResponse
from quorumlog.node.loop_budget import TURN_S, Budgeted, LoopBudget
from tests.fakes import virtual_time
from tests.fakes.virtual_time import turns
from tests.node.kafka.listener_harness import ListenerHarness, request

CROWD, STEPS_IN_BUDGET = 200, 8
STEPS_IN_TURN_MAX = 3 * (STEPS_IN_BUDGET + 1)  # new steps before and after the deferred ones
on_each_loop = pytest.mark.parametrize("run", [loop.run, virtual_time.run], ids=["production", "asyncio"])


class Work:
    """A fake workload that records the order of its steps and how many ran in each event loop iteration."""

    def __init__(self):
        self.done = []
        self.by_turn = Counter()
        self.budget = LoopBudget(self.now)
        self._turn = 0

    def now(self):
        return len(self.done) * TURN_S / STEPS_IN_BUDGET

    def step(self, name):
        self.done.append(name)
        self.by_turn[self._turn] += 1

    async def finish(self):
        for _ in range(CROWD):
            self._turn += 1
            await asyncio.sleep(0)

    def after(self, event, name):
        async def wait():
            try:
                await event.wait()
            finally:
                assert asyncio.current_task() is task
                self.step(name)

        task = asyncio.create_task(Budgeted(wait(), self.budget))
        return task


@on_each_loop
@pytest.mark.parametrize("cause", ["event", "cancellation", "cancellation while deferred"])
def test_tasks_that_wake_together_run_a_few_in_each_turn(run, cause):
    async def main():
        work, event = Work(), asyncio.Event()
        tasks = [work.after(event, number) for number in range(CROWD)]
        await turns()
        if cause != "cancellation":
            event.set()
            await turns(1)
        cancelled = [task for task in tasks if cause != "event" and task.cancel()]
        await work.finish()
        assert (work.done if cause == "event" else sorted(work.done)) == list(range(CROWD))
        assert max(work.by_turn.values()) <= STEPS_IN_TURN_MAX
        assert [task for task in tasks if task.cancelled()] == cancelled

    run(main())


@on_each_loop
def test_a_new_step_does_not_wait_behind_deferred_steps(run):
    async def main():
        work = Work()
        for _ in range(CROWD):
            work.budget.run(lambda: work.step("crowd"))
        await turns(2)
        work.budget.run(lambda: work.step("bystander"))
        assert work.done[-1] == "bystander" and len(work.done) < CROWD / 2
        await work.finish()
        assert len(work.done) == CROWD + 1

    run(main())


@on_each_loop
def test_lone_steps_are_never_deferred(run):
    async def main():
        work = Work()
        for count in range(1, CROWD):
            work.budget.run(lambda: work.step("lone"))
            assert len(work.done) == count
            await turns(1)

    run(main())


def test_a_deferred_step_that_fails_does_not_strand_the_others():
    async def main():
        work, errors = Work(), []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context["exception"]))
        work.budget.defer(lambda: 1 / 0)
        work.budget.defer(lambda: work.step("next"))
        await turns()
        assert (work.done, len(errors)) == (["next"], 1)

    virtual_time.run(main())


@pytest.mark.parametrize("waits", [False, True])
def test_the_requests_of_all_connections_share_the_budget(waits):
    """The requests of all connections share one time budget per event loop iteration.

    This includes an API that was quick the last time, and the work after an `await`.
    """

    async def main():
        work = Work()

        def answer():
            work.step("request")
            return EncodedResponse((b"answer",))

        async def answer_later():
            await asyncio.sleep(0)
            return answer()

        scene = ListenerHarness(lambda _: answer_later() if waits else answer(), now=work.now)
        clients = [scene.connect() for _ in range(CROWD)]
        for connection, _ in clients:
            connection.data_received(request())
            await turns(4)
        work.by_turn.clear()
        for connection, _ in clients:
            connection.data_received(request())
        await work.finish()
        assert {len(transport.answers) for _, transport in clients} == {2}
        assert max(work.by_turn.values()) <= STEPS_IN_TURN_MAX

    virtual_time.run(main())


def test_a_limit_of_steps_defers_work_while_time_stands_still():
    async def main():
        work, event = Work(), asyncio.Event()
        work.budget = LoopBudget(lambda: 0.0)
        work.budget.steps_max = 2
        event.set()
        tasks = [work.after(event, number) for number in range(10)]
        await work.finish()
        assert work.done == list(range(len(tasks)))
        assert list(work.by_turn.values()) == [2] * 5

    virtual_time.run(main())
