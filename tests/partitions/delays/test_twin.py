"""Property tests that compare delayed delivery with a dictionary model.

The random steps include transactions, crashes, deletions, compactions and failovers.
"""

from dataclasses import dataclass
from unittest.mock import patch

from hypothesis import given, settings
from hypothesis import strategies as st

from quorumlog.host.ports import WriteBatch
from quorumlog.partitions.delays import table
from quorumlog.partitions.delays.schedule import Schedule
from tests.partitions.compaction.stage import close_segment, compact
from tests.partitions.delays.stage import DelaysHarness, record
from tests.sorting import examples

NAMES = st.sampled_from("abc")
REQUESTS = st.one_of(
    st.just(("plain",)),
    st.tuples(st.just("delay"), NAMES, st.sampled_from([0, 5, 20, 10_000])),
    st.tuples(st.just("delay"), NAMES, st.just(10_000)),
    st.tuples(st.just("cancel"), NAMES),
)
SENDS = st.tuples(st.just("send"), st.lists(REQUESTS, min_size=1, max_size=4), st.sampled_from([None, None, 7, 8]))
STEPS = st.one_of(
    SENDS,
    SENDS,
    st.tuples(st.just("end"), st.sampled_from([7, 8]), st.booleans()),
    st.tuples(st.just("wait"), st.sampled_from([1, 6, 30])),
    st.tuples(st.sampled_from(["kill", "power", "delete", "compact", "lose the table", "half a send", "half a delivery"])),
)


@dataclass
class Waiting:
    name: str
    due_ms: int
    value: bytes
    transaction: int | None


class DelaysModel:
    """A reference model of the delayed records that are waiting, and of pending transactional cancellations."""

    def __init__(self):
        self.waiting, self.cancels = {}, {}

    def cancel(self, name, before):
        self.waiting = {origin: delayed for origin, delayed in self.waiting.items() if delayed.name != name or origin > before}

    def end(self, transaction, commit):
        for name, before in self.cancels.pop(transaction):
            if commit:
                self.cancel(name, before)
        for origin, delayed in list(self.waiting.items()):
            if delayed.transaction == transaction:
                delayed.transaction = None
                if not commit:
                    del self.waiting[origin]

    def deliver(self, now_ms):
        due = sorted(
            (delayed.due_ms, origin)
            for origin, delayed in self.waiting.items()
            if delayed.due_ms <= now_ms and not delayed.transaction
        )
        return [self.waiting.pop(origin).value for _, origin in due]


def send(stage, twin, requests, transaction):
    first = stage.partition.log_end_offset
    values = [b"%d.%d" % (first, number) + b" " * 100 for number in range(len(requests))]
    headers = {"plain": (), "delay": ("deliver_id", "deliver_after_ms"), "cancel": ("deliver_cancel",)}
    records = [
        record(value, **dict(zip(headers[kind], rest, strict=True)))
        for value, (kind, *rest) in zip(values, requests, strict=True)
    ]
    offset = stage.send(records, transaction=transaction)
    assert [one.value for one in stage.shown(first)] == [
        value for value, one in zip(values, requests, strict=True) if one == ("plain",)
    ]
    cancels = twin.cancels.setdefault(transaction, []) if transaction else None
    for origin, (value, (kind, *rest)) in enumerate(zip(values, requests, strict=True), offset):
        if kind == "delay":
            twin.waiting[origin] = Waiting(rest[0], stage.now_ms + 1 + rest[1], value, transaction)
        elif kind == "cancel" and transaction:
            cancels.append((rest[0], origin))
        elif kind == "cancel":
            twin.cancel(rest[0], origin)


def play(stage, twin, step):
    """Apply one step to the harness and the model, and return the records that the step delivered."""
    match step:
        case ("send", requests, transaction):
            send(stage, twin, requests, transaction)
        case ("end", transaction, commit) if transaction in twin.cancels:
            stage.end(transaction, commit=commit)
            twin.end(transaction, commit)
        case ("wait", ms):
            stage.now_ms += ms
        case ("kill" | "power" as how,):
            stage.restart(power=how == "power")
        case ("delete",) if not twin.cancels:
            return stage.delete_records()
        case ("compact",):
            close_segment(stage.partition, stage.host, wall_ms=stage.now_ms)
            stage.run(is_compaction_requested=True)
            compact(stage.partition, stage.host, wall_ms=stage.now_ms)
        case ("lose the table",):
            batch, prefix = WriteBatch(), stage.partition.log.keys.prefix
            batch.delete_range(prefix + b"y", prefix + b"z")
            stage.host.store.write(batch)
            stage.schedule = Schedule(stage.partition)
        case ("half a send",):
            stage.send([record(b"lost", deliver_after_ms=0), record(b"", deliver_cancel="a")])
            assert stage.table.count
            stage.lose_last_batch()
        case ("half a delivery",):
            stage.now_ms += 30
            if (decision := stage.schedule.decide(stage.now_ms)) is not None:
                stage.partition.appender.append_entry(*decision, now=0.0, wall_ms=stage.now_ms)
                assert stage.table.count < len(twin.waiting)
                stage.lose_last_batch()
    return []


@settings(max_examples=examples(quick=20, rest=140), deadline=None)
@given(st.lists(STEPS, min_size=8, max_size=40))
def test_a_leader_delivers_what_a_dictionary_would(steps):
    stage, twin = DelaysHarness(cleanup_policy="compact,delete", delete_retention_ms=0), DelaysModel()
    with patch.object(table, "CANCELLED_AT_ONCE_MAX", 2):
        for step in [*steps, ("end", 7, True), ("end", 8, False), ("wait", 20_000)]:
            delivered = play(stage, twin, step) + stage.run()
            assert [one.value for one in delivered] == twin.deliver(stage.now_ms)
            assert sorted(stage.waiting()) == sorted(twin.waiting)
            assert stage.table.count == len(twin.waiting)
    prefix = stage.partition.log.keys.prefix
    assert [key[len(prefix) :] for key, _ in stage.host.store.scan(prefix + b"y", prefix + b"z")] in ([], [b"ys"])
