"""Differential tests of our HTTP/2 against the library h2: both accept the same frames, and they can talk to each other."""

import random
from collections import Counter, defaultdict

import h2.events
import hpack
import pytest
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.exceptions import ProtocolError
from h2.settings import SettingCodes

from quorumlog.host.rpc import frames
from quorumlog.host.rpc.frames import ACK, END_HEADERS, END_STREAM, HAS_PRIORITY, PADDED, UINT31_MAX, Http2Error, frame_head
from quorumlog.host.rpc.http2 import GOAWAY_HEAD, NUMBER, SETTING, Http2

REQUEST = [(":method", "POST"), (":scheme", "http"), (":path", "/a"), (":authority", "a")]
RESPONSE = [(":status", "200")]
TRAILERS = [("grpc-status", "0")]
ODD_FIELDS = [
    *REQUEST,
    *RESPONSE,
    (":unknown", "a"),
    ("Upper", "a"),
    ("with space", "a"),
    ("with:colon", "a"),
    ("name", " a"),
    ("name", "a\t"),
    ("name", "a\r\nb"),
    ("name", "a\0"),
    ("name", b"\xff"),
    ("name", ""),
    ("connection", "close"),
    ("te", "trailers"),
    ("te", "gzip"),
]
UNKNOWN_KIND = 0x55
NUMBERS = [0, 1, 2, 16_383, 16_384, 1 << 24, UINT31_MAX - 65_535, UINT31_MAX]


def frame(kind, flags, stream_id, payload=b""):
    return frame_head(kind, flags, stream_id, len(payload)) + payload


def new_h2(*, is_client):
    connection = H2Connection(H2Configuration(client_side=is_client))
    connection.initiate_connection()
    return connection


def is_refused_by_us(ours, data):
    try:
        ours.receive(memoryview(data))
    except Http2Error:
        return True
    return False


def is_refused_by_h2(theirs, data):
    try:
        theirs.receive_data(data)
    except ProtocolError:
        return True
    replies = frames.Http2FrameReader().receive(memoryview(theirs.data_to_send()))
    return any(reply.kind in (frames.RST_STREAM, frames.GOAWAY) for reply in replies)


def with_one_stream(*, is_client):
    """Return our side and the same side of h2, after a handshake and the headers of a request on stream 1."""
    ours, theirs, other = Http2(is_client=is_client), new_h2(is_client=is_client), Http2(is_client=not is_client)
    if is_client:
        ours.open(dict(REQUEST))
        theirs.send_headers(1, REQUEST)
    else:
        other.open(dict(REQUEST))
    greeting = b"".join(other.take_output())
    theirs.data_to_send()
    assert not is_refused_by_us(ours, greeting) and not is_refused_by_h2(theirs, greeting)
    return ours, theirs


def draw_headers(rng, stream_id, usual_fields):
    fields = list(rng.choice([usual_fields, usual_fields, TRAILERS]))
    if rng.random() < 0.5:
        fields.insert(rng.choice([0, len(fields), len(fields)]), rng.choice(ODD_FIELDS))
    elif rng.random() < 0.2:
        del fields[0]
    block = hpack.Encoder().encode([hpack.NeverIndexedHeaderTuple(*field) for field in fields])
    flags = rng.choice([0, END_STREAM])
    return rng.choice(
        [
            *[frame(frames.HEADERS, flags | END_HEADERS, stream_id, block)] * 4,
            frame(frames.HEADERS, flags | END_HEADERS | PADDED | HAS_PRIORITY, stream_id, b"\2" + bytes(5) + block + bytes(2)),
            frame(frames.HEADERS, flags, stream_id, block[:1]) + frame(frames.CONTINUATION, END_HEADERS, stream_id, block[1:]),
            frame(frames.HEADERS, flags, stream_id, block) + frame(frames.PING, 0, 0, bytes(8)),
            frame(frames.HEADERS, flags | END_HEADERS, stream_id, block + b"\xff"),
        ]
    )


def draw_frame(rng, *, to_client):
    """Return a frame that is usually well-formed, for a stream that may or may not expect it."""
    kind = rng.choice([*range(10), UNKNOWN_KIND, *[frames.HEADERS] * 5, *[frames.DATA] * 3])
    is_of_connection = kind in (frames.SETTINGS, frames.PING, frames.GOAWAY)
    stream_id = rng.choice([0, 0, 0, 1] if is_of_connection else [0, 1, 1, 1, 1, 2, 3, 3])
    if kind == frames.HEADERS:
        return draw_headers(rng, stream_id, RESPONSE if to_client else REQUEST)
    payload = {
        frames.DATA: rng.choice([b"", b"\0data", b"\3ab"]),
        frames.PRIORITY: bytes(5),
        frames.RST_STREAM: NUMBER.pack(8),
        frames.SETTINGS: b"".join(SETTING.pack(rng.choice([1, 2, 3, 4, 5, 6, 99]), rng.choice(NUMBERS)) for _ in range(2)),
        frames.GOAWAY: GOAWAY_HEAD.pack(UINT31_MAX, frames.NO_ERROR),
        frames.WINDOW_UPDATE: NUMBER.pack(rng.choice(NUMBERS)),
    }.get(kind, bytes(8))
    if rng.random() < 0.1:
        payload = rng.choice([b"", payload[:-1], payload + b"\0"])
    return frame(kind, rng.choice([0, 0, 0, ACK, PADDED, 0x40]), stream_id, payload)


def may_differ(ours, data):
    """Return whether h2 deviates from RFC 9113 for this frame, or the RFC allows both reactions."""
    (sent, *_) = frames.Http2FrameReader().receive(memoryview(data))
    has_begun = sent.stream_id % 2 == 1 and sent.stream_id <= ours._last_stream_id
    if sent.kind == frames.RST_STREAM:
        return not has_begun  # section 6.4 demands an error, and h2 ignores the frame
    if sent.kind == frames.SETTINGS:
        return sent.payload[:2] == sent.payload[6:8]  # section 6.5.3 applies both values, and h2 only the last
    return sent.kind in (frames.DATA, frames.HEADERS) and has_begun and sent.stream_id not in ours._streams  # section 5.1


@pytest.mark.extended
@pytest.mark.parametrize("is_client", [False, True])
def test_the_same_frames_are_refused(is_client):
    verdicts = Counter()
    for seed in range(2000):
        rng = random.Random(seed)
        ours, theirs = with_one_stream(is_client=is_client)
        for _ in range(4):
            data = draw_frame(rng, to_client=is_client)
            if may_differ(ours, data):
                continue
            is_refused = is_refused_by_us(ours, data)
            assert is_refused == is_refused_by_h2(theirs, data), f"seed {seed}: {data!r}"
            verdicts[is_refused] += 1
            if is_refused or data[3] == frames.GOAWAY:  # h2 refuses all frames after it, although open streams may continue
                break
    assert min(verdicts[True], verdicts[False]) > 400


@pytest.mark.parametrize("is_client", [False, True])
@pytest.mark.parametrize("seed", range(5))
def test_h2_accepts_what_we_send_while_it_changes_its_settings(is_client, seed):
    rng = random.Random(seed)
    ours, theirs = Http2(is_client=is_client), new_h2(is_client=not is_client)
    sent, received, ended = defaultdict(bytes), defaultdict(bytes), set()

    def exchange():
        ours.receive(memoryview(theirs.data_to_send()))
        for event in theirs.receive_data(b"".join(ours.take_output())):
            if isinstance(event, h2.events.DataReceived):
                received[event.stream_id] += event.data
                theirs.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            elif isinstance(event, h2.events.StreamEnded):
                ended.add(event.stream_id)

    for stream_id in range(1, 20, 2):
        theirs.update_settings(
            {
                SettingCodes.HEADER_TABLE_SIZE: rng.choice([0, 100, 4096]),
                SettingCodes.INITIAL_WINDOW_SIZE: rng.choice([5_000, 65_535, 1 << 20]),
                SettingCodes.MAX_FRAME_SIZE: rng.choice([1 << 14, 1 << 17]),
            }
        )
        exchange()
        if is_client:
            ours.open(dict(REQUEST))
        else:
            theirs.send_headers(stream_id, REQUEST, end_stream=rng.random() < 0.5)
            exchange()
            ours.send_headers(stream_id, dict(RESPONSE))
        sent[stream_id] = rng.randbytes(rng.choice([1, 20_000, 300_000]))
        ours.send_data(stream_id, [sent[stream_id]])
        ours.finish(stream_id, dict(TRAILERS))
        ours.send_data(stream_id, [b"after the end"])
        for _ in range(200):
            exchange()
    assert (received, ended) == (sent, set(sent))
