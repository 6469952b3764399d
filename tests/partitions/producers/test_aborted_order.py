"""Tests that a fetch response orders aborted transactions correctly for clients that pop only one per record."""

from hypothesis import example, given
from hypothesis import strategies as st

from quorumlog.partitions.producers.aborted import AbortedTransaction, in_order_of_records
from quorumlog.wire.batches import read_header
from quorumlog.wire.records import Record, build_batch
from quorumlog.wire.records.rewriting import emptied

STEPS = st.lists(st.tuples(st.integers(0, 2), st.sampled_from(["record", "record", "emptied", "abort", "commit"])), max_size=20)


def aborted_in(steps):
    begun, aborted = {}, []
    for offset, (producer, kind) in enumerate(steps):
        if kind in ("record", "emptied"):
            begun.setdefault(producer, offset)
        elif (first := begun.pop(producer, None)) is not None and kind == "abort":
            aborted.append(AbortedTransaction(producer, first, offset, -1))
    return aborted


def batch_of(offset, producer, kind):
    batch = build_batch([Record(offset)], producer_id=producer, is_transactional=True, is_control=kind in ("abort", "commit"))
    return emptied(read_header(batch)) if kind == "emptied" else batch


@given(STEPS, st.integers(0, 5), st.integers(1, 20))
@example([(0, "record"), (1, "record"), (0, "abort"), (1, "abort")], 1, 20)
@example([(0, "record"), (1, "record"), (1, "abort"), (0, "abort")], 0, 20)
@example([(0, "record"), (1, "record"), (0, "emptied"), (0, "abort"), (1, "abort"), (0, "record")], 2, 20)
def test_a_client_that_takes_one_transaction_at_each_record_omits_exactly_the_aborted_ones(steps, start, count):
    read = list(enumerate(steps))[start : start + count]
    aborted = [one for one in aborted_in(steps) if one.last_offset >= start and one.first_offset < start + count]
    listed = list(in_order_of_records(aborted, [batch_of(offset, *step) for offset, step in read]))
    omitted_producers = set()
    for offset, (producer, kind) in read:
        if kind != "emptied" and listed and listed[0].first_offset <= offset:
            omitted_producers.add(listed.pop(0).producer_id)
        if kind == "abort":
            omitted_producers.discard(producer)
        elif kind == "record":
            is_aborted = any(one.producer_id == producer and one.first_offset <= offset < one.last_offset for one in aborted)
            assert (producer in omitted_producers) == is_aborted, offset
