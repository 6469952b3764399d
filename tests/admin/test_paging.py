"""Tests that consecutive pages and searches return each record once, for any timestamps and offset gaps."""

from confluent_kafka import Message
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.admin import TopicPartition
from quorumlog.admin.records import searching
from quorumlog.admin.records.paging import find_page
from quorumlog.admin.records.positions import Span
from quorumlog.admin.records.searching import Search

END = 200
LOGS = st.lists(st.dictionaries(st.integers(0, END - 1), st.integers(1, 9), max_size=30), min_size=1, max_size=4)


class FakeLogReader:
    """A fake reader of partitions, each of which is given as a mapping from offset to timestamp."""

    def __init__(self, logs):
        self.spans = {TopicPartition("t", number): Span(0, END) for number in range(len(logs))}
        self.records = sorted((offset, number, time) for number, log in enumerate(logs) for offset, time in log.items())

    def batches(self, wanted, _quiet_s=None):
        found = [
            Message(topic="t", partition=number, offset=offset, timestamp=(1, time), value=b"")
            for offset, number, time in self.records
            if (span := wanted.get(("t", number))) and span.start <= offset < span.end
        ]
        return (some for at in range(0, len(found), 7) for some in ([], found[at : at + 7]))


@given(LOGS, st.integers(1, 12), st.booleans())
def test_pages_are_a_merge_of_the_partitions(logs, count, is_backward):
    queues = [sorted(log, reverse=is_backward) for log in logs]
    expected = []
    while heads := [(logs[number][queue[0]], number) for number, queue in enumerate(queues) if queue]:
        number = (max if is_backward else min)(heads)[1]
        expected.append((number, queues[number].pop(0)))

    reader = FakeLogReader(logs)
    rest = reader.spans
    for at in range(0, len(expected), count):
        page = find_page(reader, rest, count, is_backward=is_backward)
        assert [(place.partition, offset) for place, offset in page.order] == expected[at : at + count]
        assert sorted((one.partition(), one.offset()) for one in page.read(reader)) == sorted(expected[at : at + count])
        rest = {place: Span(0, span.start) if is_backward else Span(span.end, END) for place, span in page.spans.items()}
    assert not find_page(reader, rest, count, is_backward=is_backward).order


@given(LOGS, st.integers(1, 12), st.sampled_from([Search.forward, Search.backward]), st.sampled_from([1, 4_000]))
def test_searches_that_continue_each_other_find_each_match_once(logs, count, direction, window):
    reader, found, usual = FakeLogReader(logs), [], searching.FIRST_WINDOW
    rest, searching.FIRST_WINDOW = reader.spans, window
    try:
        while any(span.count for span in rest.values()):
            search = Search(reader, rest, lambda one: one.timestamp()[1] % 2, lambda one: (one.offset(), one.partition()))
            some = [one for batch in direction(search, count) for one in batch]
            assert len(some) == count or (len(some) < count and search.done == search.total)
            found, rest = found + some, search.rest
    finally:
        searching.FIRST_WINDOW = usual
    assert sorted(found) == [(offset, number) for offset, number, time in reader.records if time % 2]
