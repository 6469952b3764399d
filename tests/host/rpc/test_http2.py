"""Tests of the HTTP/2 and gRPC framing without I/O: random schedules, corrupted bytes, and limits."""

import random
from collections import defaultdict
from contextlib import suppress

import hpack
import pytest

from quorumlog.host.ports import MESSAGE_BYTES_MAX
from quorumlog.host.rpc import frames, http2
from quorumlog.host.rpc.frames import END_HEADERS, END_STREAM, HAS_PRIORITY, PADDED, Http2Error, frame_head
from quorumlog.host.rpc.http2 import (
    NUMBER,
    PREFACE,
    SETTING,
    WINDOW_BYTES,
    Data,
    Event,
    Headers,
    Http2,
    StreamDrained,
    StreamEnded,
    StreamReset,
)
from quorumlog.host.rpc.messages import PREFIX, GrpcStatus, MessageReader, RpcError, failure_in, framed, metadata_in, trailers

FIELDS = {":method": "POST", ":scheme": "http", ":path": "/a"}
BLOCK = hpack.Encoder().encode(FIELDS.items())
OK = {":status": "200"}
GREETING = PREFACE + frame_head(frames.SETTINGS, 0, 0, 0)


class Side:
    """One endpoint of an in-memory HTTP/2 connection, with its unread input and the messages sent and received."""

    def __init__(self, *, is_client: bool) -> None:
        self.http2 = Http2(is_client=is_client)
        self.under_way = bytearray()
        self.readers: dict[int, MessageReader] = defaultdict(MessageReader)
        self.sent: dict[int, list[bytes]] = defaultdict(list)
        self.received: dict[int, list[bytes]] = defaultdict(list)
        self.events: list[Event] = []

    def send(self, stream_id: int, message: bytes) -> bool:
        self.sent[stream_id].append(message)
        return self.http2.send_data(stream_id, framed([message[:3], b"", memoryview(message)[3:]]))

    def read(self, other: Side, size: int = 1 << 30) -> bool:
        """Process up to `size` bytes that the other endpoint has sent, and return False if there were none.

        The read buffer is overwritten afterwards, as a real connection reuses its buffer.
        """
        self.under_way += b"".join(other.http2.take_output())
        buffer = self.under_way[:size]
        del self.under_way[:size]
        for event in self.http2.receive(memoryview(buffer)):
            if isinstance(event, Data):
                self.received[event.stream_id] += self.readers[event.stream_id].receive(event.piece)
            else:
                self.events.append(event)
        buffer[:] = bytes(len(buffer))
        return bool(buffer)


def connected(streams: int = 1) -> tuple[Side, Side]:
    client, server = Side(is_client=True), Side(is_client=False)
    for _ in range(streams):
        client.http2.open(FIELDS)
    while server.read(client, 7):
        pass
    for request in server.events:
        server.http2.send_headers(request.stream_id, OK)
    return client, server


def settle(client: Side, server: Side, *granted: int) -> None:
    while True:
        for stream_id in granted:
            client.http2.grant(stream_id)
            server.http2.grant(stream_id)
        if not any([server.read(client), client.read(server)]):
            return


def frame(kind: int, flags: int = 0, stream_id: int = 1, payload: bytes = b"") -> bytes:
    return frame_head(kind, flags, stream_id, len(payload)) + payload


def served(*parts: bytes) -> list[Event]:
    return Http2(is_client=False).receive(memoryview(GREETING + b"".join(parts)))


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("seed", range(20))
def test_messages_arrive_whole_and_in_order_under_any_schedule(seed: int) -> None:
    """Messages arrive intact and in order despite partial reads, late window updates, and empty or huge sizes."""
    rng, (client, server), streams = random.Random(seed), connected(2), (1, 3)
    for _ in range(300):
        one, other = rng.sample([client, server], 2)
        match rng.choice(["send", "read", "read", "read", "grant", "ping"]):
            case "send":
                (size,) = rng.choices([0, 1, 100, 70_000, WINDOW_BYTES + 9], weights=[9, 9, 9, 9, 1])
                one.send(rng.choice(streams), (rng.randbytes(251) * (size // 251 + 1))[:size])
            case "read":
                one.read(other, rng.choice([1, 2, 5, 9, 100, 50_000, 3_000_000]))
            case "grant":
                one.http2.grant(rng.choice(streams))
            case "ping":
                one.http2.ping()
    settle(client, server, *streams)
    assert server.received == client.sent
    assert client.received == server.sent


def test_a_stream_without_a_window_waits_and_another_one_does_not() -> None:
    """A stream that has used up its flow-control window holds back its data and trailers, but blocks no other stream."""
    client, server = connected(2)
    assert not server.send(1, bytes(WINDOW_BYTES))
    server.http2.finish(1, {"done": "yes"})
    assert server.send(3, b"small")
    settle(client, server)
    assert (client.received, client.events) == ({1: [], 3: [b"small"]}, [Headers(1, OK), Headers(3, OK)])
    settle(client, server, 1)
    assert client.received == server.sent
    assert (server.events[-1], client.events[2:]) == (StreamDrained(1), [Headers(1, {"done": "yes"}), StreamEnded(1)])


def test_a_connection_carries_more_than_its_largest_window() -> None:
    client, server = connected()
    settle(client, server)
    piece = bytes(WINDOW_BYTES)
    for _ in range((5 << 30) // len(piece)):
        assert client.http2.send_data(1, [piece])
        for buffer in client.http2.take_output():
            server.http2.receive(memoryview(buffer))
        server.http2.grant(1)
        client.read(server)


def test_padding_priority_continuation_and_unknown_frames() -> None:
    assert served(
        frame(frames.HEADERS, PADDED | HAS_PRIORITY, payload=b"\x02" + bytes(5) + BLOCK[:2] + bytes(2)),
        frame(frames.CONTINUATION, END_HEADERS, payload=BLOCK[2:]),
        frame(0x55, payload=b"an extension"),
        frame(frames.DATA, PADDED | END_STREAM, payload=b"\x01ab\x00"),
        frame(frames.RST_STREAM, payload=NUMBER.pack(8)),
        frame(frames.DATA, payload=b"too late"),
    ) == [Headers(1, FIELDS), Data(1, memoryview(b"ab")), StreamEnded(1), StreamReset(1)]


def request_of_length(length: str) -> bytes:
    return frame(frames.HEADERS, END_HEADERS, payload=hpack.Encoder().encode(FIELDS | {"content-length": length}))


OPEN = frame(frames.HEADERS, END_HEADERS, payload=BLOCK)
VIOLATIONS = {
    "its window is": OPEN + frame(frames.DATA, payload=bytes(WINDOW_BYTES // 2 + 1)) * 2,
    "cannot begin after stream 3": frame(frames.HEADERS, END_HEADERS, 3, BLOCK) + OPEN,
    "headers in the wrong order": OPEN + OPEN,
    "data after its end": OPEN + frame(frames.DATA, END_STREAM) + frame(frames.DATA),
    "stream 3 has not begun": frame(frames.RST_STREAM, 0, 3, NUMBER.pack(8)),
    "more data than its content-length": request_of_length("1") + frame(frames.DATA, payload=b"ab"),
    "less data than its content-length": request_of_length("3") + frame(frames.DATA, END_STREAM, payload=b"ab"),
    "'-1' is no number": request_of_length("-1"),
    "server push is 2": frame(frames.SETTINGS, 0, 0, SETTING.pack(http2.ENABLE_PUSH, 2) + SETTING.pack(http2.ENABLE_PUSH, 0)),
    "has 5000000 bytes": frame_head(frames.SETTINGS, 0, 0, 5_000_000),
    "the headers have 18000 bytes": frame(frames.HEADERS) + frame(frames.CONTINUATION, payload=bytes(9000)) * 2,
    "interrupts the headers": frame(frames.HEADERS) + frame(frames.DATA),
    "too short for its padding": frame(frames.HEADERS, PADDED, payload=b"\x09"),
    "the frame size is 0": frame(frames.SETTINGS, 0, 0, SETTING.pack(http2.MAX_FRAME, 0)),
    "type 6 is not valid": frame(frames.PING, 0, 0, b"short"),
    "type 1 is not valid": frame(frames.HEADERS, END_HEADERS, payload=b"\xff\xff"),
    "not allowed here": frame(frames.PUSH_PROMISE),
    "error 11: b'calm'": frame(frames.GOAWAY, 0, 0, bytes(4) + NUMBER.pack(11) + b"calm"),
}


@pytest.mark.parametrize("reason", VIOLATIONS)
def test_a_violation_ends_the_connection(reason: str) -> None:
    with pytest.raises(Http2Error, match=reason):
        served(VIOLATIONS[reason])


def test_streams_beyond_the_limit_are_refused() -> None:
    client, server = connected(http2.STREAMS_MAX + 1)
    settle(client, server)
    assert len(server.events) == http2.STREAMS_MAX
    assert [event for event in client.events if isinstance(event, StreamReset)] == [(2 * http2.STREAMS_MAX + 1,)]


def test_a_connection_must_begin_with_settings() -> None:
    for is_client, preface in ((True, b""), (False, PREFACE)):
        with pytest.raises(Http2Error, match="instead of settings"):
            Http2(is_client=is_client).receive(memoryview(preface + frame(frames.PING, 0, 0, bytes(8))))


def test_a_graceful_goaway_ends_only_the_requests_that_are_not_served() -> None:
    """A proxy sends it when it reloads."""
    client, server = connected(3)
    settle(client, server)
    events = client.http2.receive(memoryview(frame(frames.GOAWAY, 0, 0, http2.GOAWAY_HEAD.pack(1, frames.NO_ERROR))))
    assert [(type(event), event.stream_id) for event in events] == [(StreamReset, 3), (StreamReset, 5)]
    server.send(1, b"still open")
    settle(client, server)
    assert client.received == {1: [b"still open"]}


def test_an_interim_response_is_skipped() -> None:
    client, server = Side(is_client=True), Side(is_client=False)
    client.http2.open(FIELDS)
    server.read(client)
    server.http2.send_headers(1, {":status": "100"})
    server.http2.send_headers(1, OK)
    client.read(server)
    assert client.events == [Headers(1, OK)]


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("seed", range(5))
def test_changed_bytes_raise_nothing_but_the_errors_of_the_protocol(seed: int) -> None:
    rng, client = random.Random(seed), Side(is_client=True)
    for _ in range(3):
        stream_id = client.http2.open(FIELDS | {"name-bin": "YWJj"})
        client.send(stream_id, b"message")
        client.http2.ping()
        client.http2.finish(stream_id, {})
    valid = b"".join(client.http2.take_output())
    for _ in range(1000):
        server = Side(is_client=False)
        server.under_way += valid
        for _ in range(rng.randint(1, 4)):
            server.under_way[rng.randrange(len(PREFACE), len(valid))] = rng.randrange(rng.choice([10, 256]))
        with suppress(Http2Error, RpcError):
            while server.read(client, rng.randint(1, 200)):
                pass
        for event in server.events:
            if isinstance(event, Headers):
                dict(metadata_in(event.fields))


@pytest.mark.parametrize(
    ("prefix", "status"),
    [(PREFIX.pack(0, MESSAGE_BYTES_MAX + 1), GrpcStatus.RESOURCE_EXHAUSTED), (PREFIX.pack(1, 3), GrpcStatus.UNIMPLEMENTED)],
)
def test_a_message_is_refused_by_its_prefix(prefix: bytes, status: GrpcStatus) -> None:
    with pytest.raises(RpcError) as refusal:
        list(MessageReader().receive(memoryview(prefix)))
    assert refusal.value.status is status


def test_a_status_arrives_with_its_reason() -> None:
    assert failure_in(trailers(GrpcStatus.PERMISSION_DENIED, "100 % zürich\n")) == "PERMISSION_DENIED: 100 % zürich\n"
    assert failure_in({"grpc-status": "3"}) == "status 3: "
    assert failure_in(trailers(GrpcStatus.OK, "")) is None


def test_a_response_of_a_proxy_and_trailers_without_a_status_are_failures() -> None:
    assert failure_in({":status": "200", "content-type": "application/grpc+proto"}) is None
    assert "HTTP status '502'" in str(failure_in({":status": "502", "content-type": "application/grpc"}))
    assert "text/html" in str(failure_in({":status": "200", "content-type": "text/html"}))
    assert failure_in({"other": "trailer"}) == "the response ends without a status"


def test_frames_of_the_announced_size_are_taken_in_pieces() -> None:
    """A window-sized padded DATA frame, an unknown frame and request trailers are parsed from 1,000-byte reads."""
    content = random.Random(1).randbytes(WINDOW_BYTES - 3)
    sent = GREETING + frame(frames.HEADERS, END_HEADERS, 1, BLOCK) + frame(0x42, payload=bytes(20_000))
    sent += frame(frames.DATA, PADDED, 1, b"\x02" + content + bytes(2)) + frame(frames.HEADERS, END_HEADERS | END_STREAM)
    server = Http2(is_client=False)
    events = [event for at in range(0, len(sent), 1000) for event in server.receive(memoryview(sent)[at : at + 1000])]
    assert events == [Headers(1, FIELDS), Data(1, memoryview(content)), StreamEnded(1)]


@pytest.mark.parametrize(
    ("sent", "code"),
    [
        (frame(frames.DATA, 0, 0, b"x"), frames.PROTOCOL_ERROR),
        (frame(frames.DATA, 0, 3, b"x"), frames.PROTOCOL_ERROR),
        (frame(frames.PING, 0, 1, bytes(8)), frames.PROTOCOL_ERROR),
        (frame(frames.PING, 0, 0, bytes(7)), frames.FRAME_SIZE_ERROR),
        (frame(frames.RST_STREAM, 0, 1, bytes(3)), frames.FRAME_SIZE_ERROR),
        (frame(frames.SETTINGS, frames.ACK, 0, bytes(6)), frames.FRAME_SIZE_ERROR),
        (frame(frames.SETTINGS, 0, 0, SETTING.pack(http2.INITIAL_WINDOW, 1 << 31)), frames.FLOW_CONTROL_ERROR),
        (frame(frames.WINDOW_UPDATE, 0, 0, NUMBER.pack(0)), frames.PROTOCOL_ERROR),
        (frame(frames.WINDOW_UPDATE, 0, 1, NUMBER.pack(frames.UINT31_MAX)), frames.FLOW_CONTROL_ERROR),
        (frame(frames.HEADERS, END_HEADERS, 3, b"\x80"), frames.COMPRESSION_ERROR),
        (frame_head(frames.DATA, 0, 1, frames.FRAME_BYTES_OWN + 1), frames.FRAME_SIZE_ERROR),
    ],
)
def test_a_violation_has_its_error_code(sent: bytes, code: int) -> None:
    with pytest.raises(Http2Error) as caught:
        served(frame(frames.HEADERS, END_HEADERS, 1, BLOCK), sent)
    assert caught.value.code == code
