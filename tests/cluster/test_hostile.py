"""Tests that invalid requests and excess connections are rejected as in Kafka, without disturbing other clients.

test_exhaustion.py has the clients that could exhaust a node.
"""

import contextlib
import random
import socket
import struct
from collections.abc import Iterator

import pytest

from quorumlog.testing import Cluster
from quorumlog.wire.errors import ErrorCode
from tests.cluster.bystander import Bystander
from tests.cluster.raw import (
    MEGABYTE,
    RawConnection,
    batch,
    bugs_in,
    create,
    fetch_body,
    framed,
    produce_body,
    produce_values,
    request_frame,
    to_leader,
)
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

SEED = 20_260_101
REQUEST_BYTES_MAX = 8 * MEGABYTE
CONNECTIONS_MAX = 400
SETTINGS = {"request_bytes_max": REQUEST_BYTES_MAX, "connections_max": CONNECTIONS_MAX, "leader_rebalance_interval_s": 0}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=3, settings=SETTINGS) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def bystander(cluster: Cluster) -> Iterator[Bystander]:
    with Bystander(cluster.bootstrap_servers) as bystander:
        yield bystander


@pytest.fixture(autouse=True)
def nobody_notices(cluster: Cluster, bystander: Bystander) -> Iterator[None]:
    """A check after each test that all nodes are ready, none logged a bug, and no ordinary client was disturbed."""
    before = len(bystander.round_trips_s)
    yield
    bystander.wait_round_trips(10)
    cluster.wait_ready(timeout_s=5)
    assert not bugs_in(cluster)
    bystander.assert_undisturbed(since=before)


@pytest.fixture(scope="module")
def topic(cluster: Cluster) -> str:
    create(cluster, "target", partitions=1)
    return "target"


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("acks", [-1, 1, 0])
def test_broken_records_are_refused(cluster: Cluster, acks: int) -> None:
    """Each kind of malformed batch is rejected with its error code, or with acks=0 by closing the connection."""
    topic = f"malformed-{acks}"
    create(cluster, topic)
    good = bytearray(batch(b"one", b"two"))
    cases = {
        "checksum": (flip(good, len(good) - 1), ErrorCode.corrupt_message),
        "magic 0": (put(good, 16, b"\x00"), ErrorCode.invalid_record),
        "magic 1": (put(good, 16, b"\x01"), ErrorCode.invalid_record),
        "magic 3": (put(good, 16, b"\x03"), ErrorCode.corrupt_message),
        "length": (put(good, 8, b"\x7f\xff\xff\xff"), ErrorCode.invalid_record),
        "negative length": (put(good, 8, b"\xff\xff\xff\xff"), ErrorCode.corrupt_message),
        "cut short": (bytes(good[:-1]), ErrorCode.invalid_record),
        "half a header": (bytes(good[:30]), ErrorCode.invalid_record),
        "two batches": (bytes(good * 2), ErrorCode.invalid_record),
        "nothing": (b"", ErrorCode.invalid_record),
        "null": (None, ErrorCode.invalid_record),
    }
    for name, (records, code) in cases.items():
        with to_leader(cluster, topic) as node:
            if acks == 0:
                node.send("produce", 9, answered=False, **produce_body(topic, records, acks=0))
                assert node.is_closed(), name
            else:
                answer = node.ask("produce", 9, **produce_body(topic, records, acks=acks)).responses[0].partition_responses[0]
                assert (answer.error_code, answer.base_offset) == (code, -1), (name, answer)
                assert answer.error_message, name
    with to_leader(cluster, topic) as node:
        assert produce_values(node, topic, b"valid") == 0, "a malformed batch was stored"


def flip(data: bytearray, position: int) -> bytes:
    return bytes(data[:position]) + bytes([data[position] ^ 0x40]) + bytes(data[position + 1 :])


def put(data: bytearray, position: int, piece: bytes) -> bytes:
    return bytes(data[:position]) + piece + bytes(data[position + len(piece) :])


def test_an_oversized_request_is_refused_before_its_body_arrives(cluster: Cluster) -> None:
    """A size prefix above the limit closes the connection; smaller requests are served, even with trailing bytes."""
    with RawConnection(cluster.nodes[0].kafka) as node:
        node.send_bytes(struct.pack(">i", REQUEST_BYTES_MAX + 1))
        assert node.is_closed()
    with RawConnection(cluster.nodes[0].kafka) as node:
        answer = node.ask("produce", 9, **produce_body("never-created", bytes(REQUEST_BYTES_MAX - 1000)))
        assert answer.responses[0].partition_responses[0].error_code == ErrorCode.unknown_topic_or_partition
    with RawConnection(cluster.nodes[0].kafka) as node:
        node.send_bytes(framed(request_frame("metadata", 12, {"topics": []}) + bytes(2 * MEGABYTE)))
        assert node.receive_frame() is not None


def test_more_connections_than_are_allowed(cluster: Cluster) -> None:
    """A connection above `connections_max` is closed, existing ones keep working, and freed slots can be reused."""
    address = cluster.nodes[1].kafka
    open_ones: list[RawConnection] = []
    try:
        for _ in range(CONNECTIONS_MAX + 20):
            open_ones.append(RawConnection(address, timeout_s=5))
        assert open_ones[-1].is_closed()
        assert open_ones[0].ask("api_versions", 0).error_code == ErrorCode.none
    finally:
        for connection in open_ones:
            connection.close()

    def finds_room() -> bool:
        with contextlib.suppress(OSError), RawConnection(address, timeout_s=5) as connection:
            return bool(connection.ask("api_versions", 0).api_keys)
        return False

    assert wait_until(finds_room)


@pytest.mark.extended
def test_connections_that_come_and_go(cluster: Cluster, topic: str) -> None:
    """Nodes stay healthy when a thousand connections are closed or reset in the middle of a request."""
    chance = random.Random(SEED)
    frame = framed(request_frame("fetch", 12, fetch_body(topic, 0, max_wait_ms=5000)))
    for turn in range(1000):
        host, _, port = cluster.nodes[turn % 3].kafka.rpartition(":")
        with socket.create_connection((host, int(port)), timeout=5) as connection:
            if chance.random() < 0.3:  # a reset in place of an end
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            connection.sendall(frame[: chance.randrange(len(frame) + 1)])
