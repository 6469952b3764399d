"""A client that sends each request once, to one node, so that a test sees exactly what that node does."""

import select
import socket
import time
from typing import Any, Self

from kafka.record.default_records import DefaultRecordBatchBuilder

from quorumlog.testing import Controls
from quorumlog.wire.codec import Struct, decode_response, encode_request
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.frames import SIZE
from quorumlog.wire.headers import RequestHeader, encode_request_header, read_response_header

PRODUCE, FETCH, API_VERSIONS = (0, 9), (1, 12), (18, 0)


class Client:
    """A blocking Kafka connection to one node that never retries a request."""

    def __init__(self, cluster: Controls, node_id: int, client_id: str = "test") -> None:
        host, _, port = cluster.nodes[node_id - 1].kafka.rpartition(":")
        self.socket = socket.create_connection((host, int(port)), timeout=60)
        self.stream = self.socket.makefile("rb")
        self._client_id = client_id

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stream.close()
        self.socket.close()

    @property
    def has_response(self) -> bool:
        return bool(select.select([self.socket], [], [], 0)[0])

    def send(self, api: tuple[int, int], **body: Any) -> Self:
        frame = encode_request_header(RequestHeader(*api, 0, self._client_id)) + encode_request(*api, body)
        self.socket.sendall(SIZE.pack(len(frame)) + frame)
        self._api = api
        return self

    def response(self) -> Struct:
        frame = self.stream.read(*SIZE.unpack(self.stream.read(SIZE.size)))
        return decode_response(*self._api, frame, read_response_header(frame, *self._api)[1])

    def produce(self, value: bytes, *topics: str, acks: int = -1) -> Self:
        batch = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 20)
        batch.append(0, int(time.time() * 1000), None, value, [])
        partitions = [{"index": 0, "records": bytes(batch.build())}]
        data = [{"name": topic, "partition_data": partitions} for topic in topics or ["orders"]]
        return self.send(PRODUCE, acks=acks, timeout_ms=3_000_000, topic_data=data)

    def errors(self) -> dict[str, str]:
        """Read the Produce response, and return the name of the error code for each topic."""
        return {topic.name: ErrorCode(topic.partition_responses[0].error_code).name for topic in self.response().responses}


def produced(cluster: Controls, node_id: int, value: bytes, *, acks: int = -1) -> str:
    """Produce one record to `orders` through the given node, and return the name of the response's error code."""
    with Client(cluster, node_id) as client:
        return client.produce(value, acks=acks).errors()["orders"]


def values(cluster: Controls, topic: str = "orders") -> list[bytes | None]:
    return [record.value for record in cluster.records(topic)]
