"""Tests of refresh hints, the retriable errors that make clients reload metadata after a silent node failure."""

import asyncio
import logging
from unittest.mock import patch

import pytest

from quorumlog.metadata.image import Image
from quorumlog.node.kafka.connection import KafkaConnection
from quorumlog.node.refresh_hints.plan import (
    FAILURES_MAX,
    FAILURES_WINDOW_S,
    PAUSE_S,
    PERIOD_S,
    TURN_S,
    FailureLimit,
    fenced_leaders,
)
from quorumlog.node.refresh_hints.sender import PROBE_S, QUIET_WAIT_MAX_S
from quorumlog.node.refresh_hints.software import limits_of
from quorumlog.wire.codec import decode_response, encode_request
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.headers import RequestHeader, encode_request_header, read_response_header
from quorumlog.wire.records.record import Record, build_batch
from tests.fakes.virtual_time import run
from tests.node.cluster import cluster_of, on_nodes
from tests.node.kafka.listener_harness import FakeTransport

pytestmark = pytest.mark.slow

LIBRDKAFKA, JAVA = ("librdkafka", "2.16.0"), ("apache-kafka-java", "4.3.1")
HINT = ErrorCode.not_leader_or_follower


class ClientSocket(FakeTransport):
    """A fake client connection to one node, which produces to and fetches from that node's partition of `t`."""

    def __init__(self, machine, software=LIBRDKAFKA):
        super().__init__()
        node = machine.node
        self._partition = machine.node_id - 1
        self._sent = []
        self.has_ended = False
        listener = node.config.listeners[0]
        self.protocol = KafkaConnection(node.config, listener, node.dispatcher, node.clients, on_fatal=machine.fatal.append)
        self.protocol.connection_made(self)
        self.protocol.client.software = software

    def can_write_eof(self):
        return True

    def write_eof(self):
        self.has_ended = True

    def send(self, key, version, body):
        frame = encode_request_header(RequestHeader(key, version, 7, "client")) + encode_request(key, version, body)
        self._sent.append((key, version))
        self.protocol.data_received(len(frame).to_bytes(4, "big") + frame)

    async def responses(self):
        """Wait briefly, and return the decoded responses that have arrived since the previous call."""
        await asyncio.sleep(0.02)
        responses = []
        for frame in self.answers:
            key, version = self._sent.pop(0)
            responses.append(decode_response(key, version, frame, read_response_header(frame, key, version)[1]))
        self.written.clear()
        return responses

    async def produce(self, *numbers, is_idempotent=False, acks=-1):
        """Pipeline one Produce request for each number, and return the error codes of the responses received."""
        for number in numbers:
            producer = {"producer_id": 7, "producer_epoch": 0, "base_sequence": number} if is_idempotent else {}
            data = {"index": self._partition, "records": build_batch([Record(value=b"%d" % number)], **producer)}
            self.send(
                ApiKey.PRODUCE, 10, {"acks": acks, "timeout_ms": 9_000, "topic_data": [{"name": "t", "partition_data": [data]}]}
            )
        return [response.responses[0].partition_responses[0].error_code for response in await self.responses()]

    async def fetch(self, **fields):
        """Send a Fetch, and return its top-level error code, or else the partition's."""
        topics = [{"topic": "t", "partitions": [{"partition": self._partition, "partition_max_bytes": 1000}]}]
        self.send(ApiKey.FETCH, 12, {"replica_id": -1, "session_epoch": -1, "topics": topics} | fields)
        (response,) = await self.responses()
        self.session_id = response.session_id
        return response.error_code or response.responses[0].partitions[0].error_code


async def create_topic(cluster):
    await cluster.create("t", [1, 2], [2, 1], [3, 1], settings={"retention.ms": "-1"})


async def wait_for_fence(cluster, node_id=3):
    assert await cluster[1].node.cluster.wait_until(lambda image: not image.is_live(node_id), timeout_s=10)
    await asyncio.sleep(PROBE_S + 0.01)


async def fail_silently(cluster, node_id=3):
    if cluster[1].node.cluster.image.topic("t") is None:
        await create_topic(cluster)
    for other in cluster.keys() - {node_id}:
        cluster.network.cut_both(node_id, other)
    await wait_for_fence(cluster, node_id)


@pytest.mark.parametrize(
    ("name", "version", "limits"),
    [
        ("librdkafka", "2.10.0", (1, 1, False)),
        ("librdkafka", "2.11.1", (1, 1, True)),
        ("librdkafka", "2.9.0-RC1", (1, 0, False)),
        ("librdkafka", "unknown", (1, 0, False)),
        ("confluent-kafka-python", "2.16.1-rdkafka-2.16.0", (1, 1, True)),
        ("confluent-kafka-python", "2.16.1-rdkafka-2.0.2", (1, 0, False)),
        (*JAVA, (3, 0, False)),
        ("another", "2.16.0", (0, 0, False)),
        ("", "", (0, 0, False)),
    ],
)
def test_only_listed_software_gets_hints(name, version, limits):
    assert limits_of(name, version) == limits


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("stored", [0, 2], ids=["first batch of a producer", "later batch"])
def test_batches_behind_a_hint_are_refused_and_then_stored_in_order(stored, caplog):
    async def main():
        async with cluster_of(3) as cluster:
            await create_topic(cluster)
            socket = ClientSocket(cluster[1])
            await socket.produce(*range(stored), is_idempotent=True)
            await fail_silently(cluster)
            assert set(await socket.produce(*range(stored, 5), is_idempotent=True)) == {HINT}
            await asyncio.sleep(PAUSE_S)
            assert set(await socket.produce(*range(stored, 5), is_idempotent=True)) == {0}
            assert cluster[1].values("t") == [b"0", b"1", b"2", b"3", b"4"]
            assert not socket.has_ended
            assert cluster[1].node.hint_sender.hint_count == 1

    with caplog.at_level(logging.INFO):
        run(main())
    assert caplog.text.count("node 3 has failed silently") == 1


@on_nodes(3)
async def test_no_batch_without_a_sequence_overtakes_a_refused_one(cluster):
    socket = ClientSocket(cluster[1])
    await fail_silently(cluster)
    assert await socket.produce(0, 1) == [HINT, HINT]
    assert await socket.produce(2) == [HINT]
    assert not socket.has_ended, "the client still sends"
    await asyncio.sleep(0.07)
    assert socket.has_ended
    assert not socket.closed, "a reset could discard responses"
    assert await socket.produce(3) == []
    assert await ClientSocket(cluster[1]).produce(0, 1, 2, 3) == [0] * 4
    assert cluster[1].values("t") == [b"0", b"1", b"2", b"3"]
    await asyncio.sleep(PERIOD_S)
    assert socket.closed


@on_nodes(3)
async def test_a_connection_ends_only_after_its_last_acknowledgment(cluster):
    socket = ClientSocket(cluster[1])
    await fail_silently(cluster)
    await asyncio.sleep(2 * TURN_S - 0.1)  # until just before this node's next turn
    cluster.network.cut_both(1, 2)
    assert await socket.produce(0) == []
    await asyncio.sleep(0.1)
    assert await socket.produce(1) == []
    await asyncio.sleep(2 * QUIET_WAIT_MAX_S)
    assert not socket.has_ended
    cluster.network.heal()
    await asyncio.sleep(3)
    assert await socket.produce() == [0, HINT]
    assert socket.has_ended


@on_nodes(3)
async def test_a_client_that_never_pauses_is_closed_too(cluster):
    socket = ClientSocket(cluster[1])
    await fail_silently(cluster)
    for number in range(20):
        await socket.produce(number)
    assert socket.has_ended
    assert cluster[1].values("t") == []


@on_nodes(3)
async def test_nodes_close_producer_connections_one_node_at_a_time(cluster):
    first, second = ClientSocket(cluster[1]), ClientSocket(cluster[2])
    await fail_silently(cluster)
    assert await second.produce(0) == [0]
    await asyncio.sleep(TURN_S)
    assert await first.produce(0) == [0]
    assert await second.produce(1) == [HINT]


@on_nodes(3)
async def test_clients_that_a_hint_would_harm_get_none(cluster):
    java, locking, unanswered, in_rack = (
        ClientSocket(cluster[1], JAVA),
        ClientSocket(cluster[1]),
        ClientSocket(cluster[1]),
        ClientSocket(cluster[1]),
    )
    cluster[1].node.clients.needs_connection = lambda client: client is locking.protocol.client
    await fail_silently(cluster)
    assert await java.produce(0, is_idempotent=True) == [0]
    assert await locking.produce(1) == [0]
    await unanswered.produce(2, acks=0)
    assert await unanswered.produce(3) == [0]
    assert await in_rack.fetch(rack_id="a") == 0
    assert cluster[1].values("t") == [b"0", b"1", b"2", b"3"]


@on_nodes(3)
async def test_a_fetch_session_ends_before_the_hint(cluster):
    await create_topic(cluster)
    socket = ClientSocket(cluster[1], JAVA)
    await socket.fetch(session_epoch=0)
    await fail_silently(cluster)
    assert await socket.fetch(session_id=socket.session_id, session_epoch=1, topics=[]) == ErrorCode.fetch_session_id_not_found
    assert await socket.fetch(session_epoch=0) == HINT
    assert await socket.fetch(session_epoch=0) == 0
    assert len(cluster[1].node.services.fetch_sessions) == 1


@pytest.mark.extended
@on_nodes(3)
async def test_hints_are_bounded_and_leave_no_wrapper(cluster):
    table = cluster[1].node.dispatcher._table
    deaf, refreshing, late = (ClientSocket(cluster[1], JAVA) for _ in range(3))
    await fail_silently(cluster)
    refreshing.send(ApiKey.METADATA, 12, {"topics": [{"name": "t"}]})
    for expected in (HINT, HINT, HINT, 0):
        assert [await deaf.fetch(), await deaf.fetch()] == [expected, 0]
        await asyncio.sleep(PAUSE_S)
    await refreshing.responses()
    assert await refreshing.fetch() == 0
    await asyncio.sleep(PERIOD_S)
    assert await late.fetch() == 0
    assert cluster[1].node.dispatcher._table == table


@on_nodes(3)
async def test_a_second_failure_gives_new_hints_and_the_last_node_closes_nothing(cluster):
    consumer, producer = ClientSocket(cluster[1]), ClientSocket(cluster[1])
    for node_id in (3, 2):
        await fail_silently(cluster, node_id)
        assert await consumer.fetch() == HINT
    assert await producer.produce(0) == [0]


@on_nodes(3)
async def test_hints_end_when_the_node_returns(cluster):
    socket = ClientSocket(cluster[1])
    await fail_silently(cluster)
    cluster.network.heal()
    assert await cluster[1].node.cluster.wait_until(lambda image: image.is_live(3), timeout_s=10)
    assert await socket.fetch() == 0


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("event", ["stop", "kill", "failure of a follower", "setting is off"])
def test_hints_need_the_setting_and_a_silent_failure_of_a_leader(event):
    async def main():
        async with cluster_of(3, refresh_hints=str(event != "setting is off").lower()) as cluster:
            await cluster.create("t", [1, 2], [1, 3] if event == "failure of a follower" else [3, 1])
            socket = ClientSocket(cluster[1])
            if event == "stop":
                await cluster[3].stop()
            elif event == "kill":
                cluster.network.kill(3)
            else:
                await fail_silently(cluster)
            await wait_for_fence(cluster)
            assert await socket.fetch() == 0

    run(main())


@on_nodes(3)
async def test_a_resent_batch_gets_its_offset_and_an_older_producer_keeps_its_connection(cluster):
    await create_topic(cluster)
    resending, older = ClientSocket(cluster[1]), ClientSocket(cluster[1], ("librdkafka", "2.11.0"))
    await resending.produce(0, 1, is_idempotent=True)
    await fail_silently(cluster)
    assert await resending.produce(0, 1, 2, is_idempotent=True) == [0, 0, HINT]
    assert await older.produce(9) == [0]


@on_nodes(3)
async def test_a_node_that_dies_on_probation_counts_although_it_leads_nothing(cluster):
    await cluster.create("t", [1, 2])
    before = cluster[1].node.cluster.image
    await fail_silently(cluster)
    after = cluster[1].node.cluster.image
    assert fenced_leaders(before, after) == []
    with patch.object(Image, "is_on_probation", return_value=True):
        assert fenced_leaders(before, after) == [3]


def test_a_flapping_node_causes_hints_only_a_few_times():
    limit = FailureLimit()
    assert [limit.try_count(3, now) for now in range(FAILURES_MAX + 1)] == [True] * FAILURES_MAX + [False]
    assert limit.try_count(2, FAILURES_MAX)
    assert limit.try_count(3, FAILURES_WINDOW_S)
