"""The runner continues work only while its replica is unchanged: each part of the stamp changes at each wait."""

import ast
import asyncio
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorumlog.host.ports import StorageError
from quorumlog.node.repair.runner import run_work
from quorumlog.partitions.repair.stamp import IGNORABLE, Change, Outdated, ReplicaStamp
from quorumlog.partitions.repair.work import acquire, call, call_in_thread, sync_in_thread
from quorumlog.partitions.results import Damage, ReplicaRole
from tests.fakes.virtual_time import run
from tests.partitions.stage import Host, send

STEPS = Path(__file__).resolve().parents[3] / "partitions" / "repair"
WAITS = ("lock", "read", "failed read", "call")
CHANGES = {
    "retirement": (Change.RETIREMENT, lambda partition: setattr(partition.status, "is_retired", True)),
    "truncation": (Change.TRUNCATION, lambda partition: partition.log.truncate(partition.log_end_offset - 1)),
    "swap": (Change.SWAP, lambda partition: partition.log.restore_file(partition.log.active)),
    "deletion": (Change.DELETION, lambda partition: partition.log.raise_start(partition.log.segments[1].base_offset)),
    "damage": (Change.DAMAGE, lambda partition: partition.status.note_damage(Damage(1, "found meanwhile"))),
    "role": (Change.LEADER, lambda partition: setattr(partition.status, "role", ReplicaRole.FOLLOWER)),
    "epoch": (Change.LEADER, lambda partition: setattr(partition.replica, "leader_epoch", partition.leader_epoch + 1)),
}


class Scene:
    """A replica with several segments, and work that waits in each possible way. `change` happens during the wait `at`."""

    def __init__(self, change=None, at=None):
        host = Host()
        self.partition = host.leader()
        for number in range(60):
            send(self.partition, [b"value %d" % number])
        host.flush(self.partition)
        self.stamp = ReplicaStamp.of(self.partition, self.partition.log.segments[0])
        self.change = change
        self.at = at
        self.passed = []  # the waits after which the work has continued
        self.holders = 0

    async def wait(self, name):
        await asyncio.sleep(0)
        if name == self.at:
            self.change(self.partition)
        if name == "failed read":
            raise StorageError("the file is gone")

    async def acquire(self):
        await self.wait("lock")
        self.holders += 1

    def release(self):
        self.holders -= 1

    async def in_thread(self, blocking):
        await self.wait(blocking())
        return blocking()

    def work(self):
        with (yield from acquire(self)):
            self.passed.append("lock")
            yield from call_in_thread(self.in_thread, lambda: "read")
            self.passed.append("read")
            with suppress(StorageError):
                yield from call_in_thread(self.in_thread, lambda: "failed read")
            self.passed.append("failed read")
            yield from call(self.wait, "call")
            self.passed.append("call")
        return "result"

    def outdated_by(self, work, **options):
        """Run work that must be stopped, and return the changes that have stopped it."""
        with pytest.raises(Outdated) as raised:
            run(run_work(work, self.stamp, **options))
        assert self.holders == 0
        return raised.value.changes


def result_of(work, stamp):
    results = []

    async def main():
        results.append(await run_work(work, stamp))

    run(main())
    return results[0]


def test_each_part_of_the_stamp_is_tested():
    assert {part for part, _ in CHANGES.values()} == set(Change)


@pytest.mark.parametrize("at", WAITS)
@pytest.mark.parametrize("name", CHANGES)
def test_work_does_not_continue_after_a_change(name, at):
    part, change = CHANGES[name]
    scene = Scene(change, at)
    scene.stamp = scene.stamp.ignoring(IGNORABLE & ~part)
    assert scene.outdated_by(scene.work()) == part
    assert scene.passed == list(WAITS[: WAITS.index(at)])


@pytest.mark.parametrize("name", CHANGES)
def test_work_with_an_old_stamp_does_not_begin(name):
    part, change = CHANGES[name]
    scene = Scene()

    def work():
        scene.passed.append("start")
        yield from scene.work()

    change(scene.partition)
    assert (scene.outdated_by(work()), scene.passed) == (part, [])


@pytest.mark.parametrize("name", [name for name, (part, _) in CHANGES.items() if part in IGNORABLE])
def test_work_continues_after_a_change_that_it_ignores(name):
    part, change = CHANGES[name]
    scene = Scene(change, "read")
    assert (result_of(scene.work(), scene.stamp.ignoring(part)), scene.holders) == ("result", 0)


@pytest.mark.parametrize("at", WAITS)
def test_appends_and_a_later_start_within_the_segment_do_not_stop_work(at):
    def go_on(partition):
        send(partition, [b"x" * 2000])
        partition.log.roll(0)
        partition.log.raise_start(1)

    scene = Scene(go_on, at)
    assert result_of(scene.work(), scene.stamp) == "result"


@pytest.mark.parametrize("at", WAITS)
def test_work_that_is_no_longer_wanted_stops(at):
    cancellations = []
    scene = Scene(cancellations.append, at)
    assert scene.outdated_by(scene.work(), is_wanted=lambda: not cancellations) == Change.NONE
    assert at not in scene.passed


def test_a_read_counts_only_if_its_records_still_exist():
    scene = Scene(lambda partition: partition.log.raise_start(2), "read")
    assert result_of(call_in_thread(scene.in_thread, lambda: "read", needed_from=2), scene.stamp) == "read"
    scene.change = lambda partition: partition.log.raise_start(3)
    assert scene.outdated_by(call_in_thread(scene.in_thread, lambda: "read", needed_from=2)) == Change.DELETION


def test_nothing_is_started_for_work_that_has_changed_its_replica():
    scene = Scene(lambda _: pytest.fail("the call was started"), "call")

    def work():
        scene.partition.log.truncate(59)
        yield from call(scene.wait, "call")

    assert scene.outdated_by(work()) == Change.TRUNCATION


@pytest.mark.parametrize("waits_again", [False, True])
def test_work_cannot_swallow_the_change(waits_again):
    scene = Scene(CHANGES["damage"][1], "call")

    def work():
        with suppress(Outdated):
            yield from call(scene.wait, "call")
        if waits_again:
            yield from scene.work()

    assert (scene.outdated_by(work()), scene.passed) == (Change.DAMAGE, [])


def test_a_cancelled_run_releases_its_lock():
    scene = Scene(lambda _: asyncio.current_task().cancel(), "read")

    async def main():
        task = asyncio.create_task(run_work(scene.work(), scene.stamp))
        await asyncio.wait({task})
        assert (task.cancelled(), scene.passed, scene.holders) == (True, ["lock", "read"], 0)

    run(main())


def test_no_step_awaits_or_is_called_without_yield_from():
    """Such a call would do nothing, and mypy does not notice that."""
    nodes = [node for path in STEPS.glob("*.py") for node in ast.walk(ast.parse(path.read_text()))]
    functions = [node for node in nodes if isinstance(node, ast.FunctionDef) and node.returns is not None]
    names = {function.name for function in functions if ast.unparse(function.returns).startswith("Work[")} | {"secure"}
    run_calls = {node.value for node in nodes if isinstance(node, ast.YieldFrom)}
    other_calls = [node for node in nodes if isinstance(node, ast.Call) and node not in run_calls]
    assert {ast.unparse(node.func).rpartition(".")[2] for node in other_calls} & names == set()
    assert not any(isinstance(node, ast.Await) for node in nodes)


def test_a_failed_sync_is_raised_although_the_work_is_outdated():
    scene = Scene(CHANGES["epoch"][1], at="failed read")
    file = SimpleNamespace(sync=lambda: "failed read")
    with pytest.raises(StorageError):
        run(run_work(sync_in_thread(scene.in_thread, file), scene.stamp))
