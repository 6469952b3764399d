"""Tests of clients that could exhaust a node's memory or CPU.

The nodes are processes, because each test checks their resident size, and some tests need all their ports.
"""

import asyncio
import contextlib
import http.client
import random
import socket
import struct
import threading
import time
from collections import Counter
from collections.abc import Iterator
from functools import partial
from typing import Any
from uuid import UUID

import psutil
import pytest

from quorumlog.node.api_table import API_TABLE
from quorumlog.testing import LocalCluster
from quorumlog.wire.catalogue import api_name, known_apis
from quorumlog.wire.codec import decode_response, encode_request
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.headers import RequestHeader, encode_request_header, read_response_header
from tests.cluster.bystander import Bystander
from tests.cluster.leaders import metric
from tests.cluster.odd import odd_body, odd_records, odd_requests
from tests.cluster.raw import (
    MEGABYTE,
    RawConnection,
    address_of,
    batch,
    bugs_in,
    create,
    fetch_body,
    framed,
    leader_of,
    other_than,
    produce,
    produce_body,
    produce_values,
    request_frame,
    to_leader,
)
from tests.support.waiting import wait_until
from tests.wire.mutations import HOSTILE_LENGTHS, mutate

pytestmark = [pytest.mark.process, pytest.mark.slow]

SEED = 20_260_101
MALFORMED = 10_000
ODD = 1_500
AT_ONCE = 40
REQUEST_BYTES_MAX = 8 * MEGABYTE
HELD_BYTES_MAX = 64 * MEGABYTE  # requests, and answers
# What may be held, and what malloc keeps of it: the nodes ask it to give memory back late (host/malloc.py).
GROWTH_BYTES_MAX = 2 * HELD_BYTES_MAX + 256 * MEGABYTE
SETTINGS = {
    "request_bytes_max": REQUEST_BYTES_MAX,
    "request_bytes_total_max": HELD_BYTES_MAX,
    "response_bytes_total_max": HELD_BYTES_MAX,
    "connection_idle_max_ms": 60_000,
    "leader_rebalance_interval_s": 0,
}


class MemoryMonitor:
    """A background thread that tracks the peak resident memory of each node process."""

    def __init__(self, cluster: LocalCluster) -> None:
        self._nodes = {node.node_id: psutil.Process(cluster.pid(node.node_id)) for node in cluster.nodes}
        self.pids = {node_id: process.pid for node_id, process in self._nodes.items()}
        self._start = {node_id: process.memory_info().rss for node_id, process in self._nodes.items()}
        self._growth = dict.fromkeys(self._nodes, 0)
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._watch, name="memory")
        self._thread.start()

    def close(self) -> None:
        self._stop.set()
        self._thread.join()

    def growth(self) -> int:
        """Return the largest increase in any node's resident memory since monitoring began, in bytes."""
        return max(self._growth.values())

    def _watch(self) -> None:
        while not self._stop.wait(0.05):
            for node_id, process in self._nodes.items():
                with contextlib.suppress(psutil.Error):
                    grown = process.memory_info().rss - self._start[node_id]
                    self._growth[node_id] = max(self._growth[node_id], grown)


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=3, settings=SETTINGS) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def bystander(cluster: LocalCluster) -> Iterator[Bystander]:
    with Bystander(cluster.bootstrap_servers) as bystander:
        yield bystander


@pytest.fixture(scope="module")
def memory(cluster: LocalCluster, bystander: Bystander) -> Iterator[MemoryMonitor]:
    bystander.wait_round_trips(20)
    memory = MemoryMonitor(cluster)
    yield memory
    memory.close()


@pytest.fixture(autouse=True)
def nobody_notices(cluster: LocalCluster, bystander: Bystander, memory: MemoryMonitor) -> Iterator[None]:
    """A check after each test that no node restarted, grew too much or logged a bug, and that no client was disturbed."""
    before = len(bystander.round_trips_s)
    yield
    bystander.wait_round_trips(10)
    assert {node.node_id: cluster.pid(node.node_id) for node in cluster.nodes} == memory.pids
    cluster.wait_ready(timeout_s=5)  # a single probe gives up after a second
    assert not bugs_in(cluster)
    bystander.assert_undisturbed(since=before)
    assert memory.growth() < GROWTH_BYTES_MAX, f"{memory.growth() >> 20} MiB more"


@pytest.fixture(scope="module")
def topics(cluster: LocalCluster) -> dict[str, UUID]:
    """The names and ids of two topics that random requests may refer to, or even delete."""
    return {name: create(cluster, name, partitions=3).topic_id for name in ("odd", "odd-too")}


@pytest.fixture(scope="module")
def topic(cluster: LocalCluster) -> str:
    """The name of a single-partition topic that the tests of this module produce to."""
    create(cluster, "target", partitions=1)
    return "target"


# --- ten thousand


async def exchange(host: str, port: int, data: bytes, *, closes: bool) -> str | bytes:
    """Send bytes on a new connection, and return the first response frame, "closed", or "silent" on a timeout.

    With `closes`, the sending side of the connection is shut down after the bytes.
    """
    reader, writer = await asyncio.open_connection(host, port)
    try:
        writer.write(data)
        if closes:
            writer.write_eof()
        async with asyncio.timeout(2.0):
            size = struct.unpack(">i", await reader.readexactly(4))[0]
            return await reader.readexactly(size)
    except TimeoutError:
        return "silent"
    except asyncio.IncompleteReadError, ConnectionError:
        return "closed"
    finally:
        writer.close()
        with contextlib.suppress(ConnectionError):
            await writer.wait_closed()


def malformed(chance: random.Random, topics: dict[str, UUID]) -> tuple[str, bytes]:
    """Generate a random malformed request, and return the kind of its defect and the bytes to send."""
    key = chance.choice(sorted(API_TABLE))
    version = chance.choice(API_TABLE[key].versions)
    header = encode_request_header(RequestHeader(key, version, 7, chance.choice((None, "c", "ä"))))
    frame = header + encode_request(key, version, odd_body(chance, key, version, topics))
    match chance.randrange(9):
        case 0:
            return "random bytes", chance.randbytes(chance.randrange(1, 200))
        case 1:
            return "random frame", framed(chance.randbytes(chance.randrange(200)))
        case 2:
            return "truncated", framed(frame)[: chance.randrange(1, len(frame) + 4)]
        case 3:
            return "frame size", chance.choice(HOSTILE_LENGTHS)[:4] + frame
        case 4:
            return "wrong version", framed(struct.pack(">hh", key, chance.choice((-1, 99, 2**15 - 1, -(2**15)))) + frame[4:])
        case 5:
            unknown = chance.choice([one for one in (*known_apis(), 900, -1, 2**15 - 1) if one not in API_TABLE])
            return "unknown API", framed(struct.pack(">h", unknown) + frame[2:])
        case 6:
            return "broken records", framed(request_frame("produce", 9, produce_body("odd", odd_records(chance)), 7))
        case 7:
            return "cut short inside", framed(frame[: chance.randrange(len(header), len(frame) + 1)])
        case _:
            return "mutated", framed(mutate(chance, frame))


def is_valid_response(sent: bytes, answer: bytes) -> bool:
    """Return whether a response has the request's correlation id. Raise if it does not decode in the request's version."""
    key, version, correlation_id = struct.unpack_from(">hhi", sent, 4)
    if key == 18 and version not in API_TABLE[18].versions:
        version = 0  # Kafka's rule for clients that are newer than the broker
    seen, position = read_response_header(answer, key, version)
    decoded = decode_response(key, version, answer, position)
    return seen == correlation_id and decoded is not None


@pytest.mark.extended
def test_ten_thousand_malformed_requests(cluster: LocalCluster, topics: dict[str, UUID]) -> None:
    """A malformed request gets a valid response or a closed connection, and fewer than 2% get neither."""
    outcomes: Counter[tuple[str, str]] = Counter()

    async def worker(number: int) -> None:
        chance = random.Random(f"{SEED}-{number}")
        for turn in range(MALFORMED // AT_ONCE):
            node = cluster.nodes[turn % 3]
            host, _, port = node.kafka.rpartition(":")
            kind, data = malformed(chance, topics)
            closes = kind in ("random bytes", "truncated", "frame size")
            outcome = await exchange(host, int(port), data, closes=closes)
            if isinstance(outcome, bytes):
                assert is_valid_response(data, outcome), (kind, data, outcome)
            outcomes[kind, outcome if isinstance(outcome, str) else "answered"] += 1

    async def all_workers() -> None:
        async with asyncio.TaskGroup() as group:
            for number in range(AT_ONCE):
                group.create_task(worker(number))

    asyncio.run(all_workers())
    assert sum(outcomes.values()) == MALFORMED
    for kind in ("random bytes", "truncated", "frame size", "random frame", "unknown API"):
        assert outcomes[kind, "answered"] <= outcomes[kind, "closed"] // 50, (kind, outcomes)
    assert outcomes["wrong version", "closed"] > 10 * outcomes["wrong version", "answered"] > 0  # ApiVersions answers
    # A request gets no response if it is incomplete, has acks=0 by mutation, or waits for records.
    assert sum(count for (_, outcome), count in outcomes.items() if outcome == "silent") < MALFORMED // 50, outcomes


@pytest.mark.extended
def test_well_formed_nonsense_is_answered(cluster: LocalCluster, topics: dict[str, UUID]) -> None:
    """A well-formed request with extreme field values always gets a response, in every API and version."""
    chance = random.Random(SEED)
    nodes = [RawConnection(node.kafka) for node in cluster.nodes]
    codes: Counter[str] = Counter()
    for index, (key, version, body) in enumerate(odd_requests(chance, ODD, topics)):
        node = nodes[index % 3]
        try:
            answer = node.ask(api_name(key), version, **body)
        except ConnectionError as error:
            raise AssertionError(f"{api_name(key)} v{version} was not answered: {body}") from error
        codes.update(error_names(answer.as_dict()))
    for node in nodes:
        node.close()
    assert len(codes) > 15, codes


def error_names(answer: Any) -> Iterator[str]:
    """Yield the names of all error codes in a decoded response."""
    if isinstance(answer, dict):
        for name, value in answer.items():
            if name == "error_code":
                yield ErrorCode(value).name
            else:
                yield from error_names(value)
    elif isinstance(answer, list):
        for value in answer:
            yield from error_names(value)


# --- sizes and counts


ANSWERED_WITHIN_S = 60  # 18,000 decisions of the controller take some seconds
MANY = 18_000  # items: far more than are dealt with at once
HUGE: dict[str, tuple[int, dict[str, Any]]] = {
    "metadata": (12, {"topics": [{"name": f"n{index}"} for index in range(MANY)], "allow_auto_topic_creation": False}),
    "metadata again": (8, {"topics": [{"name": "target"}] * MANY}),
    "metadata to create": (8, {"topics": [{"name": f"/{index}"} for index in range(MANY)]}),
    "create_topics": (7, {"topics": [{"name": f"n{index}", "num_partitions": 0} for index in range(MANY)]}),
    "create_topics of one": (7, {"topics": [{"name": "many", "num_partitions": 2**31 - 1, "replication_factor": 3}]}),
    "create_partitions": (3, {"topics": [{"name": f"n{index}", "count": 3, "assignments": None} for index in range(MANY)]}),
    "delete_topics": (6, {"topics": [{"name": f"n{index}"} for index in range(MANY)]}),
    "describe_configs": (4, {"resources": [{"resource_type": 2, "resource_name": "target"}] * MANY}),
    "describe_configs of none": (4, {"resources": [{"resource_type": 2, "resource_name": f"n{i}"} for i in range(MANY)]}),
    "incremental_alter_configs": (1, {"resources": [{"resource_type": 2, "resource_name": f"n{i}"} for i in range(MANY)]}),
    "list_offsets": (7, {"topics": [{"name": "target", "partitions": [{"partition_index": 0, "timestamp": 5}] * MANY}]}),
    "offset_for_leader_epoch": (4, {"topics": [{"topic": "target", "partitions": [{"partition": 0}] * MANY}]}),
    "delete_records": (2, {"topics": [{"name": "target", "partitions": [{"partition_index": 0, "offset": 0}] * MANY}]}),
    "fetch": (12, {"max_bytes": MEGABYTE, "topics": [{"topic": "target", "partitions": [{"partition": 0}] * MANY}]}),
    "produce": (9, {"acks": 1, "topic_data": [{"name": "target", "partition_data": [{"index": 0, "records": b""}] * MANY}]}),
}


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize("case", HUGE)
def test_enormous_arrays(cluster: LocalCluster, topic: str, case: str) -> None:
    """A node responds to a request with thousands of items, and serves other clients meanwhile."""
    version, body = HUGE[case]
    api = case.partition(" ")[0]
    frame = framed(request_frame(api, version, body))
    for node in cluster.nodes:
        with RawConnection(node.kafka, timeout_s=ANSWERED_WITHIN_S) as connection:
            connection.send_bytes(frame)
            assert connection.receive_frame() is not None


@pytest.mark.extended
def test_claims_of_enormous_arrays(cluster: LocalCluster) -> None:
    """A node closes the connection, without allocating memory, if an array's length exceeds the request's size."""
    counts = {
        "metadata": (8, b"\x7f\xff\xff\xff"),
        "create_topics": (7, b"\xff\xff\xff\xff\x0f"),
        "fetch": (4, b"\x7f\xff\xff\xff"),
    }
    for api, (version, count) in counts.items():
        fixed = struct.pack(">iiiib", -1, 0, 0, 0, 0) if api == "fetch" else b""
        header = request_frame(api, version, {})[
            : len(request_frame(api, version, {})) - len(encode_request(key_of(api), version, {}))
        ]
        with RawConnection(cluster.nodes[0].kafka) as connection:
            connection.send_bytes(framed(header + fixed + count + b"\x00" * 50))
            assert connection.is_closed()


def key_of(api: str) -> int:
    return next(key for key in API_TABLE if api_name(key) == api)


# --- memory


def test_incomplete_frames_above_the_memory_limit_close_connections(cluster: LocalCluster) -> None:
    """A node closes connections when their incomplete request frames together exceed its memory limit."""
    address = cluster.nodes[0].kafka
    large = [RawConnection(address) for _ in range(12)]
    small = [RawConnection(address) for _ in range(150)]
    for connection in small:
        connection.send_bytes(struct.pack(">i", 100_000) + b"\x00")
    for connection in large:
        with contextlib.suppress(OSError):
            connection.send_bytes(struct.pack(">i", REQUEST_BYTES_MAX) + bytes(REQUEST_BYTES_MAX - 1))
    for _ in range(5):
        for connection in (*small, *large):
            with contextlib.suppress(OSError):
                connection.socket.send(b"")
        time.sleep(0.05)
    closed = sum(is_closed_now(connection) for connection in large)
    assert closed >= len(large) - HELD_BYTES_MAX // REQUEST_BYTES_MAX
    for connection in (*small, *large):
        connection.close()


def is_closed_now(connection: RawConnection) -> bool:
    connection.socket.settimeout(0.5)
    try:
        return connection.socket.recv(1) == b""
    except TimeoutError:
        return False
    except OSError:
        return True


@pytest.fixture(scope="module")
def big(cluster: LocalCluster) -> str:
    """A topic of 60 MB in large batches."""
    create(cluster, "big")
    with to_leader(cluster, "big") as node:
        large = batch(random.Random(1).randbytes(1_000_000))
        for _ in range(60):
            assert produce(node, "big", large).error_code == ErrorCode.none
    return "big"


def test_clients_that_never_read(cluster: LocalCluster, big: str) -> None:
    """Responses for clients that never read stay within the memory limit, and a normal consumer still gets records."""
    leader = leader_of(cluster, big)
    address = address_of(cluster, leader)
    http_address = next(node.http for node in cluster.nodes if node.node_id == leader)
    held_bytes = partial(metric, http_address, "quorumlog_answers_held_bytes")
    stuck = [RawConnection(address, receive_buffer_bytes=4096) for _ in range(60)]
    frame = framed(request_frame("fetch", 12, fetch_body(big, 0, partition_max_bytes=60_000_000, max_bytes=60_000_000)))
    for connection in stuck:
        with contextlib.suppress(OSError):
            connection.send_bytes(frame * 3)
    # The memory is short now. Later it may not be, because the node closes these connections while others wait.
    wait_until(lambda: HELD_BYTES_MAX // 2 < held_bytes() <= HELD_BYTES_MAX)
    with RawConnection(address) as reader:
        for _ in range(3):
            answer = reader.ask("fetch", 12, **fetch_body(big, 0, max_bytes=5_000_000, partition_max_bytes=5_000_000))
            assert len(answer.responses[0].partitions[0].records) >= 1_000_000
    assert held_bytes() <= HELD_BYTES_MAX
    for connection in stuck:
        connection.close()


def test_produce_requests_that_wait_for_replication_do_not_stay_in_memory(cluster: LocalCluster, topic: str) -> None:
    """Large pipelined Produce requests are not kept in memory while they wait for a paused follower."""
    paused = other_than(cluster, leader_of(cluster, topic))
    body = produce_body(topic, batch(b"waits"), timeout_ms=3000)
    body["topic_data"].append({"name": "nowhere", "partition_data": [{"index": 0, "records": bytes(6 * MEGABYTE)}]})
    with to_leader(cluster, topic) as node:
        frame = framed(request_frame("produce", 9, body))
        cluster.pause(paused)
        try:
            for _ in range(60):
                node.send_bytes(frame)
            time.sleep(0.2)
        finally:
            cluster.resume(paused)
        for _ in range(60):
            assert node.receive_frame() is not None
    cluster.wait_ready()


# --- floods


@pytest.mark.extended
def test_pipelined_floods(cluster: LocalCluster) -> None:
    """Nodes stay healthy when many connections each send thousands of requests without reading a response."""
    small = framed(request_frame("api_versions", 0, {}))
    listing = framed(request_frame("metadata", 1, {"topics": None}))
    connections = [RawConnection(node.kafka) for node in cluster.nodes for _ in range(6)]
    for connection in connections:
        connection.socket.setblocking(False)
    deadline = time.monotonic() + 3
    while time.monotonic() < deadline:
        for index, connection in enumerate(connections):
            with contextlib.suppress(BlockingIOError, ConnectionError):
                connection.socket.send((small if index % 2 else listing) * 2000)
        time.sleep(0.01)
    for connection in connections:
        connection.close()


# --- the other ports


@pytest.mark.extended
def test_noise_at_the_port_of_the_peers(cluster: LocalCluster) -> None:
    """Nodes stay healthy when their peer port receives random bytes, HTTP, Kafka requests or a partial TLS hello."""
    chance = random.Random(SEED)
    noises = [
        b"GET / HTTP/1.1\r\n\r\n",
        framed(request_frame("api_versions", 0, {})),
        b"\x16\x03\x01\x02\x00\x01\x00",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + chance.randbytes(200),
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\x00\x00\x00\x04\x00\x00\x00\x00\x00" + b"\xff\xff\xff\x01\x05\x00\x00\x00\x01",
    ]
    staying = []
    for turn in range(300):
        host, _, port = cluster.nodes[turn % 3].peer.rpartition(":")
        connection = socket.create_connection((host, int(port)), timeout=5)
        with contextlib.suppress(OSError):
            connection.sendall(noises[turn % 5] if turn % 2 else chance.randbytes(chance.randrange(1, 2000)))
        staying.append(connection)
        if turn % 3:
            connection.close()
    for connection in staying:
        connection.close()


@pytest.mark.extended
def test_noise_at_the_http_port(cluster: LocalCluster) -> None:
    """The HTTP port serves health checks and metrics while other connections send garbage or unfinished requests."""
    chance = random.Random(SEED)
    host, _, port = cluster.nodes[0].http.rpartition(":")
    staying = []
    for turn in range(90):
        connection = socket.create_connection((host, int(port)), timeout=5)
        noise = (b"GET /healthz HTTP/1.1\r\nX: ", chance.randbytes(500), b"GET /" + b"x" * 100_000)[turn % 3]
        with contextlib.suppress(OSError):
            connection.sendall(noise)
        staying.append(connection)
    for path, status in (("/healthz", 200), ("/readyz", 200), ("/metrics", 200), ("/nowhere", 404)):
        asker = http.client.HTTPConnection(host, int(port), timeout=5)
        asker.request("GET", path)
        assert asker.getresponse().status == status
        asker.close()
    for connection in staying:
        connection.close()


@pytest.mark.extended
def test_acks_none_floods_are_not_answered(cluster: LocalCluster) -> None:
    """Ten thousand Produce requests with acks=0 are stored without a response, and the connection remains usable."""
    topic = "flooded"
    create(cluster, topic)
    with to_leader(cluster, topic) as node:
        node.socket.settimeout(ANSWERED_WITHIN_S)  # the last request waits behind all others
        first_offset = produce_values(node, topic, b"before") + 1
        frame = framed(request_frame("produce", 9, produce_body(topic, batch(b"x"), acks=0)))
        for _ in range(100):
            node.send_bytes(frame * 100)
        assert node.ask("api_versions", 0).error_code == ErrorCode.none
        assert produce_values(node, topic, b"after") == first_offset + 10_000
