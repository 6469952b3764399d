"""A minimal Kafka client for tests of single requests and responses, in any API and version.

with RawConnection(cluster.nodes[0].kafka) as node:
    answer = node.ask("metadata", 12, topics=[{"name": "orders"}])
"""

import contextlib
import itertools
import socket
import ssl
import struct
import time
from collections.abc import Iterator, Sequence
from types import TracebackType
from typing import Any, Self

from quorumlog.testing import LocalCluster
from quorumlog.wire.batches import read_header
from quorumlog.wire.catalogue import api_name, known_apis
from quorumlog.wire.codec import Struct, decode_response, encode_request
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.headers import RequestHeader, encode_request_header, read_response_header
from quorumlog.wire.ids import NO_TOPIC_ID
from quorumlog.wire.records.record import Record, build_batch, iterate_records
from tests.support.waiting import wait_until

KEYS = {api_name(key): key for key in known_apis()}
SIZE = struct.Struct(">i")
TIMEOUT_S = 20.0
ALL, LEADER, NONE = -1, 1, 0
MEGABYTE = 1 << 20


class RawConnection:
    """A socket to one node that sends Kafka requests and decodes the responses.

    `ask` sends one request and waits. `send` and `receive` allow pipelining; responses arrive in order.
    """

    def __init__(
        self,
        address: str,
        *,
        timeout_s: float = TIMEOUT_S,
        receive_buffer_bytes: int | None = None,
        tls: ssl.SSLContext | None = None,
        source: str = "",
    ) -> None:
        """Connect to the node at `address`. `source` is the local IP address to connect from."""
        host, _, port = address.rpartition(":")
        self.socket = socket.socket()
        self.socket.bind((source, 0))
        if receive_buffer_bytes is not None:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer_bytes)
        self.socket.settimeout(timeout_s)
        self.socket.connect((host, int(port)))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls is not None:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self._correlation_ids = itertools.count(1)
        self._expected: list[tuple[int, int, int]] = []  # API key, version, correlation id

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None, /) -> None:
        self.close()

    def close(self) -> None:
        self.socket.close()

    def ask(self, api: str, version: int, **body: Any) -> Struct:
        """Send a request, and return its response. No earlier response may be outstanding."""
        self.send(api, version, **body)
        return self.receive()

    def send(self, api: str, version: int, *, answered: bool = True, **body: Any) -> None:
        correlation_id = next(self._correlation_ids)
        self.socket.sendall(framed(request_frame(api, version, body, correlation_id)))
        if answered:
            self._expected.append((KEYS[api], version, correlation_id))

    def receive(self) -> Struct:
        """Return the response to the oldest outstanding request. Raises ConnectionError if the node disconnects."""
        key, version, correlation_id = self._expected.pop(0)
        frame = self.receive_frame()
        if frame is None:
            raise ConnectionError(f"closed instead of answering {api_name(key)} v{version}")
        seen, position = read_response_header(frame, key, version)
        assert seen == correlation_id, f"answer {seen} came where {correlation_id} was due"
        return decode_response(key, version, frame, position)

    def send_bytes(self, data: bytes) -> None:
        self.socket.sendall(data)

    def receive_frame(self) -> bytes | None:
        """Return the next frame without its size prefix, or None if the node has closed the connection."""
        head = self._receive_exactly(SIZE.size)
        return None if head is None else self._receive_exactly(SIZE.unpack(head)[0])

    def is_closed(self) -> bool:
        """Discard incoming bytes until the node closes the connection, and return True. Raises on a timeout."""
        with contextlib.suppress(ConnectionError):
            while self.socket.recv(65536):
                pass
        return True

    def _receive_exactly(self, size: int) -> bytes | None:
        data = bytearray()
        while len(data) < size:
            try:
                piece = self.socket.recv(min(MEGABYTE, size - len(data)))
            except ConnectionError:
                return None
            if not piece:
                return None
            data += piece
        return bytes(data)


def request_frame(api: str, version: int, body: dict[str, Any], correlation_id: int = 1) -> bytes:
    """Encode a request's header and body, without the size prefix."""
    key = KEYS[api]
    return encode_request_header(RequestHeader(key, version, correlation_id, "raw")) + encode_request(key, version, body)


def framed(frame: bytes) -> bytes:
    return SIZE.pack(len(frame)) + frame


# --- the cluster, seen by raw requests


def create(cluster: LocalCluster, name: str, *, partitions: int = 1, replicas: int = 3, **configs: str) -> Any:
    """Create a topic, and wait until every node has it in its metadata. In `configs`, write `_` for `.`."""
    given = [{"name": key.replace("_", "."), "value": value} for key, value in configs.items()]
    topic = {"name": name, "num_partitions": partitions, "replication_factor": replicas, "configs": given}
    with RawConnection(cluster.nodes[0].kafka) as node:
        response = node.ask("create_topics", 7, topics=[topic], timeout_ms=20_000)
    assert response.topics[0].error_code == ErrorCode.none, response.topics[0].error_message
    for member in cluster.nodes:
        address = member.kafka
        wait_until(lambda address=address: describe(address, name).error_code == ErrorCode.none)  # type: ignore[misc]
    return response.topics[0]


def describe(address: str, topic: str) -> Any:
    """Return the topic's entry in a Metadata response from the node at `address`."""
    with RawConnection(address) as node:
        return node.ask("metadata", 12, topics=[{"name": topic}], allow_auto_topic_creation=False).topics[0]


def address_of(cluster: LocalCluster, node_id: int) -> str:
    return next(node.kafka for node in cluster.nodes if node.node_id == node_id)


def leader_of(cluster: LocalCluster, topic: str, partition: int = 0) -> int:
    """Wait until a node reports itself as the partition's leader, and return its id."""

    def leader() -> int | None:
        for node in cluster.nodes:
            reported = _reported_leader(node.kafka, topic, partition)
            if reported is not None and _reported_leader(address_of(cluster, reported), topic, partition) == reported:
                return reported
        return None

    return wait_until(leader)


def _reported_leader(address: str, topic: str, partition: int) -> int | None:
    """Return the partition's leader according to one node, or None if that node is down or knows no leader."""
    with contextlib.suppress(OSError):
        for state in describe(address, topic).partitions:
            if state.partition_index == partition and state.leader_id >= 0:
                return int(state.leader_id)
    return None


def other_than(cluster: LocalCluster, *node_ids: int) -> int:
    return next(node.node_id for node in cluster.nodes if node.node_id not in node_ids)


@contextlib.contextmanager
def to_leader(cluster: LocalCluster, topic: str, partition: int = 0) -> Iterator[RawConnection]:
    with RawConnection(address_of(cluster, leader_of(cluster, topic, partition))) as node:
        yield node


# --- records


def batch(*values: bytes, **how: Any) -> bytes:
    """Build a record batch with these values. `how` is passed to `build_batch`."""
    now_ms = int(time.time() * 1000)
    return build_batch([Record(offset=index, timestamp=now_ms, value=value) for index, value in enumerate(values)], **how)


def produce_body(
    topic: str, records: bytes | None, *, partition: int = 0, acks: int = ALL, timeout_ms: int = 10_000
) -> dict[str, Any]:
    topics = [{"name": topic, "partition_data": [{"index": partition, "records": records}]}]
    return {"acks": acks, "timeout_ms": timeout_ms, "topic_data": topics}


def produce(node: RawConnection, topic: str, records: bytes, *, version: int = 9, **how: Any) -> Any:
    """Send a Produce request for one partition, and return that partition's response."""
    return node.ask("produce", version, **produce_body(topic, records, **how)).responses[0].partition_responses[0]


def produce_values(node: RawConnection, topic: str, *values: bytes, partition: int = 0) -> int:
    """Produce the values as one batch, assert success, and return the base offset."""
    answer = produce(node, topic, batch(*values), partition=partition)
    assert answer.error_code == ErrorCode.none, answer.error_message
    return int(answer.base_offset)


def fetch_body(topic: str, offset: int, *, partition: int = 0, topic_id: Any = NO_TOPIC_ID, **how: Any) -> dict[str, Any]:
    """Build the body of a Fetch request for one partition. `how` overrides request fields and partition fields."""
    of_partition = ("current_leader_epoch", "last_fetched_epoch", "partition_max_bytes", "log_start_offset")
    wanted = {"partition": partition, "fetch_offset": offset, "partition_max_bytes": MEGABYTE, "current_leader_epoch": -1}
    wanted |= {"last_fetched_epoch": -1, "log_start_offset": -1} | {name: how.pop(name) for name in of_partition if name in how}
    request = {"replica_id": -1, "max_wait_ms": 0, "min_bytes": 1, "max_bytes": 50 * MEGABYTE, "isolation_level": 0}
    topics = [{"topic": topic, "topic_id": topic_id, "partitions": [wanted]}]
    return request | {"session_id": 0, "session_epoch": -1, "rack_id": "", "topics": topics} | how


def fetch(node: RawConnection, topic: str, offset: int, *, version: int = 12, **how: Any) -> Any:
    """Send a Fetch request for one partition, and return that partition's response."""
    return node.ask("fetch", version, **fetch_body(topic, offset, **how)).responses[0].partitions[0]


def values_of(records: bytes | None) -> list[tuple[int, bytes | None]]:
    """Decode complete batches, and return the (offset, value) of each record."""
    values: list[tuple[int, bytes | None]] = []
    position = 0
    while records and position < len(records):
        header = read_header(records, position)
        raw = records[position : position + header.size]
        values += [(record.offset, record.value) for record in iterate_records(raw, header, decompressed_bytes_max=64 * MEGABYTE)]
        position += header.size
    return values


def bugs_in(cluster: LocalCluster) -> Sequence[str]:
    """Return the lines of the nodes' logs that indicate a bug, such as tracebacks."""
    signs = ("a bug", "Traceback", "cannot go on", "never retrieved", "was never awaited", "Unhandled", "failed on a")
    return [
        f"node {node.node_id}: {line}"
        for node in cluster.nodes
        for line in cluster.log(node.node_id).splitlines()
        if any(sign in line for sign in signs)
    ]
