"""Tests that giving up a corrupt range keeps the transaction outcome of other records, unless a warning is shown."""

import asyncio

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from quorumlog.host.ports import WriteBatch
from quorumlog.partitions.log.rebuild import rebuild
from quorumlog.wire.batches import read_header
from quorumlog.wire.giving_up import give_up_offset
from tests.fakes.virtual_time import run
from tests.node.cluster import cluster_of
from tests.node.repair.damaged_logs import SETTINGS, corrupt_offsets, delete_records, problem, verify, write
from tests.partitions import transactions
from tests.partitions.stage import send, stored
from tests.sorting import examples

# A step is one batch: data, a COMMIT or an ABORT of a producer, or a plain batch.
STEPS = st.lists(
    st.sampled_from(["d1", "d2", "d3", "d1", "d2", "c1", "c2", "c3", "a1", "a2", "a3", "p0"]), min_size=6, max_size=30
)
RANGES = st.lists(st.tuples(st.integers(0, 20), st.integers(1, 5)), min_size=1, max_size=2)  # first offset, length


def append(partition, steps):
    """Append one batch for each step, writing data instead of a marker if no transaction is open."""
    sequences = dict.fromkeys((1, 2, 3), 0)
    for kind, digit in steps:
        producer_id = int(digit)
        if kind == "p":
            send(partition, [b"plain" * 10])
        elif kind == "d" or producer_id not in partition.log.producers.transactions:
            transactions.write(partition, [b"value" * 10], producer_id=producer_id, sequence=sequences[producer_id])
            sequences[producer_id] += 1
        else:
            transactions.end(partition, producer_id=producer_id, commit=kind == "c")


def outcomes(partition):
    """Return the outcome of each transactional record by offset, derived from the batches as a new replica would."""
    batches = stored(partition)
    ended = transactions.ScannedTransactions.of(batches).ended
    by_offset = {}
    for offset, _, batch in batches:
        header = read_header(batch)
        if header.is_transactional and not header.is_control:
            ends = [end for end in ended if end.producer_id == header.producer_id and end.marker_offset > offset]
            by_offset[offset] = "open" if not ends else "committed" if ends[0].is_commit else "aborted"
            indexed = [aborted.producer_id for aborted in partition.log.aborted.between(offset, offset + 1)]
            assert (header.producer_id in indexed) == (by_offset[offset] == "aborted"), "this replica disagrees with a new one"
    return by_offset


async def give_up(steps, ranges, found_by, *, is_zeroed):
    """Write the batches of `steps`, corrupt the offsets in `ranges`, and give those offsets up.

    Return the outcomes of the remaining records before and after, and whether the preview showed a warning.
    """
    async with cluster_of(1, **SETTINGS) as cluster:
        machine = cluster[1]
        await cluster.create("t", [1], settings={"retention.ms": "-1"})
        log = machine.partition("t").log
        append(machine.partition("t"), steps)
        await write(cluster, [b"in the next segment" * 25])
        await write(cluster, [b"in the next segment" * 25])
        lost = {offset % len(steps) for start, length in ranges for offset in range(start, start + length)}
        before = {offset: outcome for offset, outcome in outcomes(machine.partition("t")).items() if offset not in lost}
        for segment, batch in [next(log.walk_from(offset)) for offset in sorted(lost)]:
            if is_zeroed:
                machine._disk._files[segment.path].live[batch.position : batch.end] = bytes(batch.header.size)
            else:
                machine._disk.corrupt(segment.path, batch.position + 72)
        if found_by == "reader":
            await verify(cluster)
        else:
            await machine.stop()
            forgotten = WriteBatch()
            forgotten.delete_range(log.keys.segment(0), log.keys.end_of(b"s"))
            if found_by == "recovery without snapshots":
                forgotten.delete_range(log.keys.producers(0), log.keys.end_of(b"p"))
            machine._store.write(forgotten)
            if found_by == "rebuild":
                rebuild(machine._disk, machine._store, wall_ms=1000)
            await machine.start()
            await machine.stop()  # the evidence must outlast a recovery
            await machine.start()
            await asyncio.sleep(3)
        has_warned = False
        for _ in lost:
            if corrupt := corrupt_offsets(machine):
                has_warned |= "may abort committed records" in problem(machine)
                assert not await delete_records(machine, give_up_offset(corrupt[0][0]))
                await asyncio.sleep(3)
        assert machine.partition("t").damage is None
        return before, outcomes(machine.partition("t")), has_warned


def result_of(coroutine):
    results = []

    async def main():
        results.append(await coroutine)

    run(main())
    return results[0]


@pytest.mark.slow
@pytest.mark.parametrize("found_by", ["reader", "recovery", "recovery without snapshots", "rebuild"])
@settings(max_examples=examples(quick=5, rest=60), deadline=None)
@given(steps=STEPS, ranges=RANGES, is_zeroed=st.booleans())
@example(steps=["d1", "c1", "d1", "a1"], ranges=[(1, 2)], is_zeroed=True)
@example(steps=["d1", "a1", "d1", "c1"], ranges=[(1, 2)], is_zeroed=True)
@example(steps=["d1", "p0", "p0", "d1", "c1"], ranges=[(1, 2)], is_zeroed=False)
@example(steps=["d2", "d1", "c1", "d2", "c2"], ranges=[(1, 2)], is_zeroed=False)
def test_the_other_records_keep_their_outcomes(found_by, steps, ranges, is_zeroed):
    before, after, has_warned = result_of(give_up(steps, ranges, found_by, is_zeroed=is_zeroed))
    if has_warned:
        assert is_zeroed
        assert found_by not in ("reader", "recovery")
    else:
        assert after == before


def test_a_later_abort_proves_that_the_index_is_complete():
    steps = ["d1", "p0", "p0", "d1", "c1", "d2", "a2"]
    before, after, has_warned = result_of(give_up(steps, [(1, 2)], "recovery without snapshots", is_zeroed=True))
    assert (after, has_warned) == (before, False)


def test_a_transaction_in_doubt_is_aborted_after_a_warning():
    _, after, has_warned = result_of(give_up(["d1", "a1", "d1", "c1"], [(1, 2)], "rebuild", is_zeroed=True))
    assert (after, has_warned) == ({0: "aborted"}, True)
