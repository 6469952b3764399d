"""Property tests that compare logs that share a small journal with dictionary models.

The steps of flush rounds and write-backs are interleaved with all other changes.
"""

from collections.abc import Iterable
from contextlib import suppress

import hypothesis.strategies as st
from hypothesis import given, settings

from quorumlog.host.pausable import run_to_end
from quorumlog.host.ports import StorageError
from quorumlog.partitions.partition import begin_deletion
from tests.partitions.compaction.stage import compact, put, records
from tests.sorting import examples

from .stage import LARGE, Killed, Storage

LOGS = 3
RARE = ("large", "roll", "truncate", "truncate", "reset", "retain", "compact", "move", "fail", "kill soon", "crash")
KINDS = (*["commit"] * 8, *["append", "round", "write back", "settle"] * 4, *RARE)
FAILURES = (("sync", "logs"), ("sync", "journal"), ("append", "logs"), ("append", "journal"))


class LogModel:
    """A reference model of one log: the records that it may contain, and the offsets that it must contain."""

    def __init__(self) -> None:
        self.values = {0: b"first"}  # by offset: all that the log may have
        self.needed = {0}  # the offsets that it must have

    def need_only(self, start: int, end: int) -> None:
        self.needed = {offset for offset in self.needed if start <= offset < end}

    def check(self, found: dict[int, bytes]) -> None:
        assert [offset for offset, value in found.items() if self.values.get(offset) != value] == []
        assert self.needed - found.keys() == set()


class JournalSimulation(Storage):
    """Journaled storage that performs random steps, and checks its logs against their models after each crash."""

    settles_at_once = False

    def __init__(self, seed: int) -> None:
        super().__init__(seed, logs=LOGS)
        self.twins = [LogModel() for _ in range(LOGS)]
        self.running = {}  # the round and the write-back
        self.appended = 0

    def play(self, steps: Iterable[tuple[str, int, int]]) -> None:
        for kind, index, number in (*steps, ("crash", 0, 1)):
            try:
                self.perform(kind, index, number)
            except (Killed, StorageError) as error:
                if "is closed" in str(error):
                    raise
                self.restart(number)
            assert self.watch.violation is None

    def perform(self, kind: str, index: int, number: int) -> None:
        log, twin = self.logs[index], self.twins[index]
        match kind:
            case "append" | "large" | "commit":
                self.appended += 1
                value = b"%d " % self.appended + (LARGE if kind == "large" else b"x" * (5, 50, 900, 9000)[number % 4])
                twin.values[log.log_end_offset] = value
                twin.needed.add(put(log, [(b"key", value)]))
                if kind == "commit":
                    self.finish_round()
                    list(self.round())
            case "round" | "write back":
                steps = self.running.setdefault(kind, self.round() if kind == "round" else self.write_back())
                if next(steps, "over"):
                    del self.running[kind]
            case "settle":
                self.settle(log)
            case "roll" if log.log.active.size:
                log.log.roll(1000)
            case "truncate":
                end = max(log.log_start_offset, log.log_end_offset - number % 4)
                twin.need_only(0, end)
                log.follower._truncate(end)
                twin.values = {offset: value for offset, value in twin.values.items() if offset < end}
            case "reset":
                twin.needed.clear()
                log.log.reset(log.log_start_offset if number % 2 else log.log_end_offset + 1)
                log.replica.on_reset(log.log_end_offset)
                twin.values.clear()
            case "retain":
                start = min(log.log_start_offset + number % 8, log.high_watermark)
                twin.need_only(start, log.log_end_offset)
                log.log.raise_start(start)
            case "compact" if log.log.active.size:
                log.log.roll(1000)
                self.finish_round()
                list(self.round())
                twin.need_only(log.log_end_offset - 1, log.log_end_offset)
                compact(log, self)
            case "move":
                self.finish_round()
                twin.needed.clear()
                run_to_end(begin_deletion([log], {log.topic_id}))
                twin.values.clear()
                self.logs[index] = self.open_log(index)
                self.elect(self.logs[index])
            case "fail":
                operation, path = FAILURES[number % 4]
                self.disk.fail_next(operation, path=path)
            case "kill soon":
                self.killed_after = number % 8
            case "crash":
                raise Killed

    def finish_round(self) -> None:
        list(self.running.pop("round", ()))

    def restart(self, number: int) -> None:
        """Crash and restart twice, usually interrupting the first start, and check each log against its model."""
        first_power, second_power = bool(number & 1), bool(number & 2)
        for log, twin in zip(self.logs, self.twins, strict=True):
            written_to = log.log_end_offset if log.log.active.unwritten_from is None else log.log.active.unwritten_from
            twin.need_only(0, log.flushed_offset if first_power or second_power else max(log.flushed_offset, written_to))
        self.running.clear()
        self.crash(power=first_power)
        self.killed_after = number >> 2
        with suppress(Killed):
            assert self.start().torn_tails == {}
            self.create()
        self.crash(power=second_power)
        assert self.start().torn_tails == {}
        self.create()
        for log, twin in zip(self.logs, self.twins, strict=True):
            if log.damage is not None:
                assert (first_power or second_power) and not log.damage.is_certain, log.damage
                assert "journal" not in log.damage.reason
            self.elect(log)
            recovered = {record.offset: record.value for record in records(log)}
            twin.check(recovered)
            deleted = {offset: value for offset, value in twin.values.items() if offset < log.log_start_offset}
            twin.values, twin.needed = deleted | recovered, set(recovered)  # an interrupted move forgets the log start


STEPS = st.lists(st.tuples(st.sampled_from(KINDS), st.integers(0, LOGS - 1), st.integers(0, 99)), min_size=40, max_size=120)


@settings(max_examples=examples(quick=10, rest=100), deadline=None)
@given(seed=st.integers(0, 10_000), steps=STEPS)
def test_no_flushed_record_is_lost_and_no_removed_one_returns(seed: int, steps: list[tuple[str, int, int]]) -> None:
    JournalSimulation(seed).play(steps)
