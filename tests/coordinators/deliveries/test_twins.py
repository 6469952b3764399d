"""Property tests that compare `RangeMap` and the share group delivery state with simple reference models."""

from dataclasses import dataclass
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumlog.coordinators.deliveries.acknowledgments import AcknowledgeType
from quorumlog.coordinators.deliveries.acquiring import AcquisitionBudget, Walk
from quorumlog.coordinators.deliveries.contents import contents_of
from quorumlog.coordinators.deliveries.deliveries import DeliveryState
from quorumlog.coordinators.deliveries.loading import deliveries_of, queue_by_keys, restore_key_heads
from quorumlog.coordinators.deliveries.progress import ClockReading, apply_changes
from quorumlog.coordinators.deliveries.ranges import INFINITY, RangeMap, spans_of
from quorumlog.coordinators.deliveries.states import DeadLetterCause, DeadLetterPending, Pause
from quorumlog.coordinators.deliveries.storing import StoredVersions
from quorumlog.metadata.configs.share import ShareConfig
from quorumlog.proto import shares_pb2 as pb
from quorumlog.wire.batches import read_header
from quorumlog.wire.errors import ClusterError
from quorumlog.wire.records.record import Record, build_batch
from tests.sorting import examples

offsets = st.integers(0, 30)


def spread(ranges):
    return {offset: value for first, end, value in ranges for offset in range(first, end)}


@given(st.lists(st.tuples(offsets, offsets, st.none() | st.integers(0, 1))))
def test_a_range_map_behaves_like_a_dictionary_of_offsets(steps):
    ranges, twin = RangeMap(), {}
    for first, end, value in steps:
        expected = {offset: twin.pop(offset) for offset in range(first, end) if offset in twin}
        assert spread(ranges.within(first, end)) == expected == spread(ranges.take(first, end))
        if value is not None and first < end:
            ranges.add(first, end, value)
            twin |= dict.fromkeys(range(first, end), value)
        assert (spread(ranges), ranges.size) == (twin, len(twin))
        assert ranges.first_from(first) == min((offset for offset in twin if offset >= first), default=None)
        assert len(ranges.firsts) == sum(twin.get(offset - 1, "none") != value for offset, value in twin.items())


@given(st.sets(offsets), st.sets(offsets), offsets, st.integers(1, 9))
def test_many_ranges_are_added_and_taken_at_once(some, more, first, count):
    ranges = RangeMap()
    for chosen in (some, more - some):
        ranges.add_all(spans_of(sorted(chosen)), 0)
    assert ([one[:2] for one in ranges], ranges.size) == (spans_of(sorted(some | more)), len(some | more))
    assert ranges.take_first(first, 25, count) == spans_of(sorted(one for one in some | more if first <= one < 25)[:count])


@given(st.sets(offsets))
def test_spans_are_their_offsets(chosen):
    spans = spans_of(sorted(chosen))
    assert [offset for span in spans for offset in range(*span)] == sorted(chosen)
    assert len(spans) == sum(offset - 1 not in chosen for offset in chosen)


@dataclass
class ModelRecord:
    key: bytes | None
    state: str = "available"  # or locked, archiving, finished
    count: int = 0
    member: str = ""
    until: float = 0.0


class DeliveryModel:
    """A reference model of share group deliveries that keeps one state per record.

    Its delivery limit is 2, at which no record is isolated.
    """

    def __init__(self, keys, config):
        self.records, self.config = [ModelRecord(key) for key in keys], config

    def acquire(self, member, room, now):
        got, busy = {}, set()
        for offset, record in enumerate(self.records):
            is_free = self.config.share_ordering == "none" or record.key is None or record.key not in busy
            if record.state == "available" and record.until <= now and is_free and len(got) < room:
                record.state, record.member, record.until = "locked", member, now + 30
                record.count = got[offset] = min(record.count + 1, 2)
            if record.state != "finished":
                busy.add(record.key)
        return got

    def end(self, record, kind, now, pause=0.0):
        if kind is AcknowledgeType.RENEW:
            record.until = now + 30
        elif kind is AcknowledgeType.ACCEPT:
            record.state = "finished"
        elif kind is AcknowledgeType.REJECT or record.count == 2:
            record.state = "archiving" if self.config.errors_deadletterqueue_topic_name else "finished"
        else:
            record.state, record.until = "available", now + pause

    def locked(self, test):
        return [record for record in self.records if record.state == "locked" and test(record)]


def batch_of(base, keys):
    batch = build_batch([Record(offset, key=key) for offset, key in enumerate(keys, base)])
    return contents_of(batch, read_header(batch), ShareConfig(), 1 << 20)


def acquire(deliveries, batches, member, room, now):
    walk = Walk(deliveries, AcquisitionBudget(member, room, is_exact=True), now=now, wall_ms=0)
    for contents in batches:
        walk.acquire(contents.base, contents.end, contents)
    return spread(walk.acquired)


members = st.sampled_from("ab")
steps = st.one_of(
    st.tuples(st.just("acquire"), members, st.integers(1, 8)),
    st.tuples(st.just("acknowledge"), members, st.integers(0, 9), st.integers(1, 3), st.sampled_from(list(AcknowledgeType)[1:])),
    st.tuples(st.just("accept"), members),
    st.tuples(st.just("close"), members),
    st.tuples(st.just("wait"), st.sampled_from((1, 5, 30))),
    st.tuples(st.sampled_from(("archive", "reload"))),
)
configs = st.builds(
    ShareConfig,
    share_delivery_count_limit=st.just(2),
    share_partition_max_waiting_records=st.sampled_from((100, 10_000)),  # with the first, a key's queue has one record
    share_ordering=st.sampled_from(("none", "key")),
    share_backoff_ms=st.sampled_from((0, 5_000)),
    errors_deadletterqueue_topic_name=st.sampled_from(("", "dlq")),
)


@patch("quorumlog.coordinators.deliveries.deliveries.QUEUE_MIN", 1)
@patch("quorumlog.coordinators.deliveries.storing.SMALL_RANGES_MAX", 0)
@settings(max_examples=examples(quick=30, rest=840))
@given(
    configs,
    st.lists(st.lists(st.sampled_from((b"x", b"x", b"y", b"z", None)), min_size=1, max_size=5), max_size=4),
    st.lists(steps, min_size=10),
)
def test_delivery_state_matches_a_model_with_one_state_per_record(config, keys, steps):
    batches = [batch_of(sum(map(len, keys[:at])), of_batch) for at, of_batch in enumerate(keys)]
    storing, stored = StoredVersions(), pb.Progress()
    deliveries, twin, now = DeliveryState(config, 0), DeliveryModel([key for of_batch in keys for key in of_batch], config), 0.0
    for step in steps:
        match step:
            case "acquire", member, room:
                assert acquire(deliveries, batches, member, room, now) == twin.acquire(member, room, now)
            case "acknowledge", member, first, length, kind:
                _acknowledge(deliveries, twin, member, range(first, first + length), kind, now)
            case "accept", member:
                deliveries.acknowledge(member, [(*one[:2], AcknowledgeType.ACCEPT) for one in deliveries.locked.of(member)], now)
                for record in twin.locked(lambda one, member=member: one.member == member):
                    twin.end(record, AcknowledgeType.ACCEPT, now)
            case "close", member:
                deliveries.release_all(member, now)
                for record in twin.locked(lambda one, member=member: one.member == member):
                    twin.end(record, AcknowledgeType.RELEASE, now)
            case "wait", seconds:
                now += seconds
                if now >= deliveries.next_deadline:
                    deliveries.tick(now)
                for record in twin.locked(lambda one, now=now: one.until <= now):
                    twin.end(record, AcknowledgeType.RELEASE, now)
            case ("archive",):
                deliveries.on_archived(0, INFINITY)
                for record in twin.records:
                    record.state = "finished" if record.state == "archiving" else record.state
            case ("reload",):
                deliveries, storing = _load(stored, config, batches, now), StoredVersions()
                for record in twin.locked(bool):
                    record.state, record.until = "available", now
        unfinished = [offset for offset, record in enumerate(twin.records) if record.state != "finished"]
        stored = _store(deliveries, storing, stored, now)
        for one in (deliveries, _load(stored, config, batches, now)):
            held = [offset for first, end, _ in one for offset in range(first, end)]
            held += [offset for offset, record in enumerate(twin.records) if one.backlogs.has(record.key, offset)]
            assert sorted(held) + list(range(one.end_offset, len(twin.records))) == unfinished
            assert one.unfinished == stored.unfinished == len(held)
            first = min(unfinished, default=len(twin.records))
            assert one.start_offset == min([first, *(backlog.first for backlog in one.backlogs.by_key.values())])


def _store(deliveries, storing, stored, now):
    storing.fill(request := pb.PositionRequests.Request(), deliveries, ClockReading(now, round(now * 1000)))
    storing.stored_version = request.version
    return (
        request.progress if request.HasField("progress") else apply_changes(stored, [request.change] * request.HasField("change"))
    )


def _load(stored, config, batches, now):
    deliveries = deliveries_of(stored, config, now=now, wall_ms=round(now * 1000))
    for learn in (restore_key_heads, queue_by_keys) if deliveries.order else ():
        for contents in batches:
            learn(deliveries, contents)
    deliveries.tick(now)
    return deliveries


def _acknowledge(deliveries, twin, member, offsets, kind, now):
    start = min((offset for offset, one in enumerate(twin.records) if one.state != "finished"), default=len(twin.records))
    records = [twin.records[offset] if offset < len(twin.records) else ModelRecord(None) for offset in offsets if offset >= start]
    if all(record.state == "locked" and record.member == member for record in records):
        deliveries.acknowledge(member, [(offsets.start, offsets.stop, kind)], now)
        for record in records:
            twin.end(record, kind, now, twin.config.share_backoff_ms / 1000)
    else:
        with pytest.raises(ClusterError):
            deliveries.acknowledge(member, [(offsets.start, offsets.stop, kind)], now)


def test_an_expired_record_does_not_take_the_key_of_one_that_backs_off():
    config, contents = ShareConfig(share_ordering="key"), batch_of(0, [b"k"] * 3)
    deliveries = DeliveryState(config, 2)
    deliveries.archiving.add(0, 1, DeadLetterPending(0, DeadLetterCause.EXPIRED))
    deliveries.pause(1, 2, Pause(1, 60.0))
    restore_key_heads(deliveries, contents)
    deliveries.on_archived(0, 1)
    assert acquire(deliveries, [contents], "a", 5, 0.0) == {}
