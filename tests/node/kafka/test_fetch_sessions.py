"""Tests of incremental fetch sessions: response contents, fairness between partitions, limits and eviction."""

import asyncio
import random
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock
from uuid import UUID

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.metadata.image import Image
from quorumlog.node.handlers import fetch
from quorumlog.node.handlers.fetch import READS_AT_ONCE_MAX, handle_fetch
from quorumlog.node.kafka.api import Call
from quorumlog.node.kafka.fetch_sessions import EPOCH_MAX, FetchSession, FetchSessions, requested_partitions
from quorumlog.node.kafka.large_requests import STRUCTS_AT_ONCE_MAX, LargeRequests
from quorumlog.node.kafka.memory.responses import ResponseMemory
from quorumlog.node.kafka.memory.waiting_fetches import WaitingFetches
from quorumlog.node.kafka.throttling import Throttling
from quorumlog.node.measures.traffic import TrafficCounters
from quorumlog.node.replication.waits import ReadWaits
from quorumlog.partitions.results import ReadResult
from quorumlog.security.client import Client
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.fetch import FetchedPartition, FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic
from quorumlog.wire.ids import NO_TOPIC_ID, TopicPartition
from quorumlog.wire.records.record import Record, build_batch
from tests.fakes.virtual_time import InlineWorker, LoopClock, count_served, run
from tests.node.asking import UNCHECKED

RECORD = build_batch([Record(value=b"value")])
ROOM = 100 * len(RECORD)
TOPIC_ID = UUID(int=7)


@dataclass
class FakePartition:
    """A fake partition of committed single-record batches, which counts its reads."""

    topic_id: UUID = TOPIC_ID
    end: int = 0
    start: int = 0
    error: ErrorCode | None = None
    reads: int = 0
    leader_epoch: int = 1

    @property
    def log_end_offset(self) -> int:
        return self.end

    @property
    def reader(self) -> FakePartition:
        return self

    def read(self, offset: int, *, max_bytes: int, **_: Any) -> ReadResult:
        self.reads += 1
        if self.error is not None or not self.start <= offset <= self.end:
            raise ClusterError(self.error or ErrorCode.offset_out_of_range, "as the test wants it")
        count = min(self.end - offset, max(1, max_bytes // len(RECORD))) if max_bytes > 0 else 0
        return ReadResult([RECORD] * count, count * len(RECORD), offset + count, self.end, self.end, self.start)

    def read_tail(self, offset: int, *, max_bytes: int, **_: Any) -> ReadResult | None:
        """Read as a log whose last two batches are in memory."""
        is_in_memory = max(self.start, self.end - 2) <= offset <= self.end
        fits = (self.end - offset) * len(RECORD) <= max_bytes
        return self.read(offset, max_bytes=max_bytes) if self.error is None and is_in_memory and fits else None


@dataclass
class FetchSessionHarness:
    """A harness that calls the Fetch handler on fake partitions, as a client with one fetch session."""

    count: int = 3
    version: int = 12
    sessions_max: int = 10
    partitions: dict[int, FakePartition] = field(default_factory=dict)
    session_id: int = 0
    epoch: int = 0

    def __post_init__(self) -> None:
        self.partitions = {index: FakePartition() for index in range(self.count)}
        self.reads = ReadWaits()
        self.responses = ResponseMemory(-(-8 * ROOM // 3))  # a fetch gets half of three quarters
        self.names = {TOPIC_ID: "t"}
        replicas = SimpleNamespace(get=self._get, reads=self.reads, effects=SimpleNamespace(perform=lambda _: None))
        replicas.partitions = SimpleNamespace(get=lambda tp: self.partitions.get(tp.partition) if tp.topic else None)
        self.sessions = FetchSessions(self.reads, random.Random(1).randint, sessions_max=self.sessions_max)
        self.services: Any = SimpleNamespace(
            authorizer=UNCHECKED,
            writes=SimpleNamespace(traffic=TrafficCounters()),
            replicas=replicas,
            session=SimpleNamespace(is_fresh=True),
            fetch_sessions=self.sessions,
            image=Image("c", topic_names=self.names),
            config=SimpleNamespace(fetch_bytes_max=ROOM),
            throttling=Throttling(LoopClock()),
            clock=SimpleNamespace(now=lambda: 0.0),
            responses=self.responses,
            waiting_fetches=WaitingFetches(1 << 30),
            large_requests=LargeRequests(InlineWorker(), LoopClock().now),
        )

    def _get(self, tp: TopicPartition, _image: Any) -> FakePartition:
        if tp.partition not in self.partitions:
            raise ClusterError(ErrorCode.unknown_topic_or_partition, f"no {tp}")
        return self.partitions[tp.partition]

    def change(self, index: int, **changes: Any) -> None:
        for name, value in changes.items():
            setattr(self.partitions[index], name, value)
        self.reads.wake(TopicPartition("t", index))

    def send(
        self, offsets: dict[int, int], *, forget: tuple[int, ...] = (), max_bytes: int = ROOM, wait_ms: int = 0, **how: Any
    ) -> Any:
        """Pass the session's next Fetch request to the handler, and return the response or an awaitable of it."""
        name, topic_id = (None, TOPIC_ID) if self.version >= 13 else ("t", NO_TOPIC_ID)
        wanted = tuple(FetchPartition(index, offset, how.pop("each", ROOM)) for index, offset in offsets.items())
        request = FetchRequest(
            replica_id=-1,
            replica_epoch=-1,
            max_wait_ms=wait_ms,
            min_bytes=1,
            max_bytes=max_bytes,
            isolation_level=how.get("isolation_level", 0),
            session_id=how.get("session_id", self.session_id),
            session_epoch=how.get("epoch", self.epoch),
            topics=(FetchTopic(name, topic_id, wanted),) if wanted else (),
            forgotten_topics=(ForgottenTopic(name, topic_id, forget),) if forget else (),
            rack_id="",
            cluster_id=None,
        )
        return handle_fetch(self.services, Call(how.get("version", self.version), request, None, Client("10.0.0.1")))

    def ask(self, offsets: dict[int, int], **how: Any) -> dict[int, FetchedPartition]:
        """Send a Fetch that completes immediately, and return its results by partition index."""
        return self.take(self.send(offsets, **how))

    def take(self, answer: FetchResponse) -> dict[int, FetchedPartition]:
        assert answer.error_code == ErrorCode.none, answer
        self.session_id, self.epoch = answer.session_id, self.epoch + 1
        return {one.partition: one for topic in answer.topics for one in topic.partitions}


def test_an_incremental_fetch_returns_only_changes() -> None:
    """After its first response, a session lists only partitions with records, a new log start, errors, or a cleared error."""
    stage = FetchSessionHarness()
    assert sorted(stage.ask({0: 0, 1: 0, 2: 0})) == [0, 1, 2]
    assert stage.session_id > 0
    assert stage.ask({}) == {}
    stage.change(1, end=2)
    assert stage.ask({})[1].records == [RECORD] * 2
    assert stage.ask({}).keys() == {1}, "it was not asked for the next offset: the client has not got it"
    assert stage.ask({1: 2}) == {}
    stage.change(1, start=1)
    assert stage.ask({})[1].log_start_offset == 1
    assert stage.ask({}) == {}
    stage.change(2, start=0, error=ErrorCode.kafka_storage_error)
    assert [stage.ask({})[2].error_code for _ in range(2)] == [ErrorCode.kafka_storage_error] * 2
    stage.change(2, error=None)
    assert stage.ask({})[2].error_code == ErrorCode.none, "the end of an error is a change too"
    assert stage.ask({}) == {}


def test_an_unchanged_partition_is_not_read() -> None:
    """An incremental fetch of a thousand partitions reads and returns only the partition that changed."""
    stage = FetchSessionHarness(count=1000)

    async def begin() -> None:
        stage.take(await stage.send(dict.fromkeys(range(1000), 0)))
        stage.take(await stage.send({}))

    run(begin())
    before = sum(partition.reads for partition in stage.partitions.values())
    stage.change(500, end=1)
    assert stage.ask({}).keys() == {500}
    assert sum(partition.reads for partition in stage.partitions.values()) == before + 1


def test_an_incremental_fetch_adds_and_forgets_partitions() -> None:
    """An incremental fetch can add and forget partitions, and forgetting the last partition closes the session."""
    stage = FetchSessionHarness()
    stage.ask({0: 0})
    assert stage.ask({1: 0}).keys() == {1}
    stage.change(0, end=1)
    assert stage.ask({}, forget=(0,)) == {}
    assert stage.sessions.partition_count == 1
    answer = stage.send({}, forget=(1,))
    assert (answer.session_id, answer.topics, len(stage.sessions)) == (0, (), 0)
    assert stage.reads.callbacks == {}, "nobody is called for it any more"


def test_invalid_session_requests_get_specific_error_codes() -> None:
    """An unknown session id, a wrong epoch, and a switch to topic ids each get an error and leave the session intact."""
    stage = FetchSessionHarness()
    stage.ask({0: 0})
    assert stage.send({}, session_id=stage.session_id + 1).error_code == ErrorCode.fetch_session_id_not_found
    assert stage.send({}, epoch=5).error_code == ErrorCode.invalid_fetch_session_epoch
    assert stage.send({}, version=13).error_code == ErrorCode.fetch_session_topic_id_error
    assert stage.ask({}) == {}, "the session is as it was"


@pytest.mark.parametrize(("epoch", "has_session"), [(0, True), (-1, False)])
def test_a_full_fetch_ends_the_session_before(epoch: int, has_session: bool) -> None:
    """A full fetch closes the client's old session, and opens a new one with epoch 0 but not with epoch -1."""
    stage = FetchSessionHarness()
    stage.ask({0: 0})
    before = stage.session_id
    stage.epoch = epoch
    stage.ask({0: 0})
    assert (stage.session_id not in (0, before)) is has_session
    assert len(stage.sessions) == has_session


def test_a_session_reports_unknown_and_inconsistent_topic_ids() -> None:
    """A session reports UNKNOWN_TOPIC_ID until the id is known, and INCONSISTENT_TOPIC_ID if the topic is replaced."""
    stage = FetchSessionHarness(version=13)
    del stage.names[TOPIC_ID]
    assert stage.ask({0: 0})[0].error_code == ErrorCode.unknown_topic_id
    stage.names[TOPIC_ID] = "t"
    assert stage.ask({})[0].error_code == ErrorCode.none
    stage.change(0, end=1)
    assert stage.ask({})[0].records == [RECORD]
    stage.change(0, topic_id=UUID(int=8))
    assert stage.ask({})[0].error_code == ErrorCode.inconsistent_topic_id


def test_no_partition_of_a_session_starves() -> None:
    """If a response has room for only one partition, a session serves its busy partitions in rotation."""
    stage = FetchSessionHarness(count=5)
    offsets = dict.fromkeys(range(5), 0)
    stage.ask(offsets, max_bytes=len(RECORD))
    for index in range(5):
        stage.change(index, end=100)
    served = []
    for _ in range(10):
        got = [index for index, one in stage.ask(offsets, max_bytes=len(RECORD)).items() if one.records]
        served += got
        for index in got:
            offsets[index] += 1
    assert {index: served.count(index) for index in range(5)} == dict.fromkeys(range(5), 2)


def test_an_incremental_fetch_waits_for_records() -> None:
    """A waiting incremental fetch wakes when a partition gets records, and reads only that partition."""

    async def main() -> None:
        stage = FetchSessionHarness(count=1000)
        stage.take(await stage.send(dict.fromkeys(range(1000), 0)))
        stage.take(await stage.send({}))
        before = sum(partition.reads for partition in stage.partitions.values())
        waiting = asyncio.ensure_future(stage.send({}, wait_ms=500))
        await asyncio.sleep(0.1)
        stage.change(7, end=1)
        assert stage.take(await waiting).keys() == {7}
        assert sum(partition.reads for partition in stage.partitions.values()) == before + 1
        assert stage.take(await stage.send({7: 1}, wait_ms=50)) == {}, "the time is over"

    run(main())


@pytest.mark.parametrize("epoch", [-1, 0])
def test_a_fetch_of_very_many_partitions_lets_others_in_between(epoch: int) -> None:
    """A fetch of very many partitions yields to other tasks, and otherwise responds and waits like a small fetch."""

    async def main() -> None:
        stage = FetchSessionHarness(count=3 * STRUCTS_AT_ONCE_MAX, epoch=epoch)
        stage.services.clock = LoopClock()
        everywhere = dict.fromkeys(stage.partitions, 0)
        others = asyncio.ensure_future(count_served())
        answer = await stage.send(everywhere)
        others.cancel()
        assert await others >= 2
        assert sorted(stage.take(answer)) == sorted(stage.partitions)
        assert (stage.session_id > 0) is (epoch == 0)
        stage.session_id, stage.epoch = 0, -1
        waiting = asyncio.ensure_future(stage.send(everywhere, wait_ms=500))
        await asyncio.sleep(0.1)
        assert not waiting.done()
        stage.change(7, end=1)
        assert stage.take(await waiting)[7].records == [RECORD]
        stage.change(7, end=0)
        stage.session_id, stage.epoch = 0, -1
        assert not any(one.records for one in stage.take(await stage.send(everywhere, wait_ms=500)).values()), "the time is over"

    run(main())


@pytest.mark.parametrize(
    ("ending", "code"),
    [("another request", ErrorCode.invalid_fetch_session_epoch), ("eviction", ErrorCode.fetch_session_id_not_found)],
)
def test_a_waiting_fetch_ends_with_its_session(ending: str, code: ErrorCode) -> None:
    """A waiting fetch fails immediately if its session is evicted or advanced by another request."""

    async def main() -> None:
        stage = FetchSessionHarness()
        stage.ask({0: 0})
        waiting = asyncio.ensure_future(stage.send({}, wait_ms=500_000))
        await asyncio.sleep(0.1)
        if ending == "eviction":
            stage.sessions.close(stage.session_id)
        else:
            stage.send({}, epoch=stage.epoch + 1)
        async with asyncio.timeout(1.0):
            answer = await waiting
        assert (answer.error_code, answer.topics) == (code, ())

    run(main())


@given(st.data())
def test_incremental_responses_add_up_to_a_full_fetch(data: st.DataObject) -> None:
    """After random changes, the state built from incremental responses equals the response to a full fetch."""
    stage = FetchSessionHarness(count=3)
    view = {index: _seen(one) for index, one in stage.ask({0: 0, 1: 0, 2: 0}).items()}
    offsets = {0: 0, 1: 0, 2: 0}
    for _ in range(data.draw(st.integers(1, 12))):
        _change_something(data, stage)
        named = {index: data.draw(st.integers(0, 6)) for index in data.draw(st.sets(st.integers(0, 2)))}
        offsets |= named
        isolation = data.draw(st.integers(0, 1))
        told = stage.ask(named, isolation_level=isolation)
        view = {index: _seen(told[index]) if index in told else (*seen[:3], 0) for index, seen in view.items()}
        session = stage.session_id, stage.epoch
        full = stage.send(offsets, session_id=0, epoch=-1)
        stage.session_id, stage.epoch = session
        assert view == {one.partition: _seen(one) for topic in full.topics for one in topic.partitions}


def _seen(one: FetchedPartition) -> tuple[Any, ...]:
    if one.error_code:
        return (one.error_code,)
    return one.high_watermark, one.last_stable_offset, one.log_start_offset, len(one.records)


def _change_something(data: st.DataObject, stage: FetchSessionHarness) -> None:
    index = data.draw(st.integers(0, 2))
    partition = stage.partitions[index]
    match data.draw(st.sampled_from(["append", "delete", "break", "nothing"])):
        case "append":
            stage.change(index, end=partition.end + data.draw(st.integers(1, 3)))
        case "delete":
            stage.change(index, start=min(partition.end, partition.start + 1))
        case "break":
            stage.change(index, error=None if partition.error else ErrorCode.not_leader_or_follower)


# --- how many there may be


def a_request(count: int, *, session_id: int = 0, epoch: int = 0, offset: int = 0) -> FetchRequest:
    wanted = tuple(FetchPartition(index, offset, 1000) for index in range(count))
    topics = (FetchTopic("t", NO_TOPIC_ID, wanted),)
    return FetchRequest(-1, -1, 0, 1, 1000, 0, session_id, epoch, topics, (), "", None)


def some_sessions(**bounds: Any) -> FetchSessions:
    return FetchSessions(ReadWaits(), random.Random(1).randint, **bounds)


def begin(sessions: FetchSessions, count: int, now: float) -> FetchSession | None:
    items = requested_partitions(a_request(count).topics)
    return sessions.open(items, isolation_level=0, uses_topic_ids=False, now=now)


def lives(sessions: FetchSessions, session: FetchSession, now: float) -> bool:
    request = a_request(1, session_id=session.id, epoch=session.epoch)
    try:
        return sessions.apply_incremental(request, uses_topic_ids=False, now=now) is session
    except ClusterError as error:
        assert error.code is ErrorCode.fetch_session_id_not_found
        return False


@pytest.mark.parametrize("bounds", [{"sessions_max": 4}, {"partitions_max": 40}])
def test_a_tenant_gets_half_of_the_sessions(bounds) -> None:
    sessions = some_sessions(**bounds)
    items = requested_partitions(a_request(10).topics)
    opened = [sessions.open(items, isolation_level=0, uses_topic_ids=False, now=0, tenant=tenant) for tenant in "aaab"]
    assert [session is not None for session in opened] == [True, True, False, True]
    assert sessions.open(items, isolation_level=0, uses_topic_ids=False, now=121, tenant="a") is not None


def test_the_longest_idle_session_is_evicted() -> None:
    """As in Kafka, a full cache evicts its least recently used session once that was idle for two minutes."""
    sessions = some_sessions(sessions_max=2)
    first, second = begin(sessions, 1, now=0.0), begin(sessions, 1, now=0.0)
    assert first is not None and second is not None
    assert begin(sessions, 9, now=119.0) is None
    assert lives(sessions, first, now=120.0)
    third = begin(sessions, 1, now=121.0)
    assert third is not None
    assert lives(sessions, first, now=121.0) and not lives(sessions, second, now=121.0)


def test_the_smallest_old_session_is_evicted_for_a_larger_one() -> None:
    """An active session older than two minutes is evicted only for a new session with at least as many partitions."""
    sessions = some_sessions(sessions_max=2)
    large, small = begin(sessions, 5, now=0.0), begin(sessions, 3, now=0.0)
    assert large is not None and small is not None
    assert lives(sessions, large, now=119.0) and lives(sessions, small, now=119.0)
    assert begin(sessions, 2, now=121.0) is None
    assert begin(sessions, 3, now=121.0) is not None
    assert lives(sessions, large, now=121.0) and not lives(sessions, small, now=121.0)
    assert sessions.partition_count == 8


def test_partitions_of_all_sessions_are_bounded() -> None:
    """A session that would exceed the total partition limit is not opened, and one that grows past it is closed."""
    sessions = some_sessions(partitions_max=10)
    session = begin(sessions, 6, now=0.0)
    assert session is not None
    assert begin(sessions, 5, now=0.0) is None
    with pytest.raises(ClusterError) as refused:
        sessions.apply_incremental(a_request(11, session_id=session.id, epoch=1), uses_topic_ids=False, now=0.0)
    assert refused.value.code is ErrorCode.fetch_session_id_not_found
    assert (len(sessions), sessions.partition_count) == (0, 0)


def test_a_limit_of_zero_disables_sessions() -> None:
    """With a session limit of 0, a full fetch is served with the session id 0."""
    stage = FetchSessionHarness(sessions_max=0)
    assert stage.ask({0: 0}).keys() == {0}
    assert stage.session_id == 0


def test_the_session_epoch_wraps_around_to_one() -> None:
    """The session epoch wraps from its maximum to 1, as in Kafka, because 0 means a full fetch."""
    sessions = some_sessions()
    session = begin(sessions, 1, now=0.0)
    assert session is not None
    session.epoch = EPOCH_MAX
    assert lives(sessions, session, now=0.0)
    assert session.epoch == 1


def test_a_change_during_the_pauses_of_an_attempt_is_not_lost() -> None:
    async def main() -> None:
        stage = FetchSessionHarness(count=READS_AT_ONCE_MAX + 1)
        for index in stage.partitions:
            stage.change(index, end=5)
        stage.take(await stage.send(dict.fromkeys(stage.partitions, 5)))
        for index in stage.partitions:
            stage.change(index, start=1, reads=0)
        reading = asyncio.create_task(stage.send({}))
        await asyncio.sleep(0)
        assert (stage.partitions[0].reads, stage.partitions[READS_AT_ONCE_MAX].reads) == (1, 0)
        stage.change(0, end=6)
        assert not stage.take(await reading)[0].records
        assert stage.take(await stage.send({}))[0].records == [RECORD]

    asyncio.run(main())


def test_paused_attempts_share_the_memory_for_responses() -> None:
    async def main() -> None:
        stage = FetchSessionHarness(count=READS_AT_ONCE_MAX + 1)
        for index in stage.partitions:
            stage.change(index, end=1)
        fetches = [asyncio.create_task(stage.send(dict.fromkeys(stage.partitions, 0), epoch=-1)) for _ in range(10)]
        await asyncio.sleep(0)
        assert stage.responses.room(Client("10.0.0.1")) == 0
        fetches.pop(0).cancel()
        counts = [sum(len(part.records) for part in answer.topics[0].partitions) for answer in await asyncio.gather(*fetches)]
        assert min(counts) == 1
        assert sum(counts) <= ROOM // len(RECORD) + len(fetches)
        assert stage.responses.room(Client("10.0.0.1")) == ROOM

    run(main())


def test_a_full_response_of_a_session_ends_its_attempt() -> None:
    async def main() -> None:
        stage = FetchSessionHarness(count=READS_AT_ONCE_MAX + 1)
        stage.take(await stage.send(dict.fromkeys(stage.partitions, 0)))
        for index in stage.partitions:
            stage.change(index, end=1)
        await asyncio.sleep(1)  # the turn of the first request ends
        fetch = asyncio.create_task(stage.send({}, max_bytes=len(RECORD)))
        await asyncio.sleep(0)
        assert fetch.done(), "it has paused"
        assert len(stage.take(fetch.result())) == 1

    run(main())


@pytest.mark.parametrize("is_freed", [True, False])
def test_a_large_response_waits_while_the_memory_is_full(monkeypatch, is_freed: bool) -> None:
    """It gets its records when there is room, and none after the timeout."""

    async def main() -> None:
        stage = FetchSessionHarness()
        stage.change(0, end=1)
        reader = Mock(client=Client("10.0.0.2"))
        stage.responses.hold(reader, stage.responses.bytes_max)
        assert stage.ask({0: 0}, epoch=-1)[0].records == [RECORD], "a small response does not wait"
        monkeypatch.setattr(fetch, "SMALL_BYTES", 0)
        waiting = asyncio.create_task(stage.send({0: 0}, epoch=-1))
        await asyncio.sleep(1)
        assert not waiting.done()
        if is_freed:
            stage.responses.hold(reader, 0)
        assert list(stage.take(await waiting)[0].records) == [RECORD] * is_freed

    run(main())
