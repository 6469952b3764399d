"""Tests of splitting a byte stream into size-prefixed frames, with limits on size and memory."""

import time
import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.wire.frames import FrameError, FrameReader, framed, split_buffers


def stream_of(frames: list[bytes]) -> bytes:
    return b"".join(bytes(part) for frame in frames for part in framed([frame]))


@given(st.lists(st.binary(max_size=40)), st.lists(st.integers(min_value=0, max_value=50)))
def test_any_cut_gives_the_same_frames(frames: list[bytes], cuts: list[int]) -> None:
    """The reader returns the same frames however the byte stream is split into chunks."""
    stream, reader, seen = stream_of(frames), FrameReader(40), []
    for cut in cuts:
        piece, stream = stream[:cut], stream[cut:]
        seen += reader.receive(piece)
    seen += reader.receive(stream)
    assert [bytes(frame) for frame in seen] == frames
    assert reader.unfinished_bytes == 0


def test_frames_can_arrive_byte_by_byte() -> None:
    """The reader reassembles frames that arrive one byte at a time."""
    reader, seen = FrameReader(10), []
    for byte in stream_of([b"abc", b"", b"0123456789"]):
        seen += reader.receive(bytes([byte]))
    assert [bytes(frame) for frame in seen] == [b"abc", b"", b"0123456789"]


@pytest.mark.parametrize("size", [-1, -(2**31), 11, 2**31 - 1])
@pytest.mark.parametrize("cut", [1, 4])
def test_hostile_sizes_are_refused(size: int, cut: int) -> None:
    """A negative or excessive frame size raises FrameError, even if the size prefix arrives in pieces."""
    prefix = size.to_bytes(4, "big", signed=True)
    with pytest.raises(FrameError, match=f"the frame has {size} bytes, allowed are 0 to 10"):
        reader = FrameReader(10)
        reader.receive(prefix[:cut])
        reader.receive(prefix[cut:])


def test_a_claimed_size_reserves_nothing() -> None:
    """A frame that announces 1 GiB uses memory only for the bytes that have arrived."""
    reader = FrameReader(2**30)
    tracemalloc.start()
    reader.receive((2**30).to_bytes(4, "big") + b"0123456789")
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert reader.unfinished_bytes == 14
    assert peak < 10_000


def test_a_big_frame_in_small_pieces_is_linear() -> None:
    """A 16 MiB frame that arrives in 64 KiB chunks is assembled in under half a second of CPU time."""
    reader, piece, count = FrameReader(2**24), bytes(2**16), 2**8
    started = time.process_time()
    reader.receive((2**24).to_bytes(4, "big"))
    frames = [frame for _ in range(count) for frame in reader.receive(piece)]
    assert [len(frame) for frame in frames] == [2**24]
    assert time.process_time() - started < 0.5


def test_a_frame_owns_its_memory() -> None:
    """A returned frame is read-only, and later input does not change it."""
    reader = FrameReader(10)
    (first,) = reader.receive(stream_of([b"first"]) + b"\x00\x00")
    (second,) = reader.receive(b"\x00\x06second")
    reader.receive(stream_of([b"xxxxxx"]))
    assert (bytes(first), bytes(second)) == (b"first", b"second")
    assert first.readonly
    assert second.readonly


def test_framed_copies_nothing() -> None:
    """`framed` puts a size prefix before the buffers without copying them."""
    records = memoryview(b"records")
    parts = framed([b"head", records])
    assert parts == [b"\x00\x00\x00\x0b", b"head", records]
    assert parts[2] is records


@given(st.lists(st.binary(max_size=20)), st.integers(min_value=1, max_value=30))
def test_divided_parts_have_the_same_bytes(parts: list[bytes], bytes_max: int) -> None:
    """`split_buffers` keeps all bytes in order, and fills every piece except the last to `bytes_max`."""
    pieces = [b"".join(piece) for piece in split_buffers(parts, bytes_max)]
    assert b"".join(pieces) == b"".join(parts)
    assert all(len(piece) == bytes_max for piece in pieces[:-1])
    assert len(pieces[-1]) <= bytes_max
