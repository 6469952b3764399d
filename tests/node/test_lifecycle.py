"""Tests of the list from which a node starts and stops its parts."""

import asyncio
from functools import partial

from quorumlog.node.lifecycle import Part, start_parts, stop_parts
from quorumlog.node.tasks import Tasks
from tests.fakes.virtual_time import run
from tests.node.handlers.stage import NodeHarness


def test_parts_start_before_any_task_runs_and_stop_one_by_one_in_reverse():
    events = []

    async def note_slowly(event):
        await asyncio.sleep(1)
        events.append(event)

    async def note_task():
        events.append(f"run {asyncio.current_task().get_name()}")

    async def script():
        parts = [
            Part("a", start=partial(events.append, "start a"), run=note_task, stop=partial(events.append, "stop a")),
            Part("b", stop=partial(note_slowly, "stop b")),
            Part("c", start=partial(events.append, "start c")),
        ]
        start_parts(parts, Tasks(events.append))
        await stop_parts(parts)

    run(script())
    assert events == ["start a", "start c", "run a", "stop b", "stop a"]


def test_the_list_has_each_method_that_starts_or_stops_a_field_of_the_node():
    """A new part cannot be created and then left out of the list."""

    async def script():
        stage = NodeHarness()
        await stage.start()
        node = stage.node
        steps = [step for part in node._parts() for step in (part.start, part.run, part.stop)]
        listed = [step.func if isinstance(step, partial) else step for step in steps]
        unlisted = {
            f"{field}.{name}"
            for field, value in vars(node).items()
            for name in ("start", "run", "stop", "close")
            if hasattr(value, name) and getattr(value, name) not in listed
        }
        await node.stop()
        assert unlisted == {
            "_cold_reads.run",  # runs one read
            "audit.run",  # the audit log belongs to its feature
            "audit.close",
            "kafka.start",  # the caller opens the ports, when the node is registered
            "quorum_view.start",  # `QuorumMember.start` calls it
        }

    run(script())
