"""Tests of the compression codecs: round trips, size limits, corrupt input and compatibility with clients."""

import time
import zlib

import cramjam
import pytest
from aiokafka import codec as aiokafka_codec
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.wire.batches import BatchError
from quorumlog.wire.records.compression import Compression, compress, decompress
from tests.wire.mutations import peak_bytes

EVERY = list(Compression)
REAL = [compression for compression in Compression if compression is not Compression.NONE]
MEGABYTE = 2**20
payloads = st.one_of(
    st.binary(max_size=300), st.builds(lambda piece, times: piece * times, st.binary(max_size=40), st.integers(0, 5000))
)


@pytest.mark.parametrize("compression", EVERY)
@given(data=payloads)
def test_round_trip(compression: Compression, data: bytes) -> None:
    """Data decompresses unchanged if the size limit equals its length, and is refused if the limit is one byte less."""
    compressed = compress(compression, data)
    assert bytes(decompress(compression, memoryview(compressed), bytes_max=len(data))) == data
    if data:
        with pytest.raises(BatchError):
            decompress(compression, compressed, bytes_max=len(data) - 1)


@pytest.mark.parametrize("compression", REAL)
@pytest.mark.slow
def test_bombs_are_refused(compression: Compression) -> None:
    """A frame that expands to 200 MB is refused at a limit of 1 MB, using less than 6 MB of memory."""
    bomb = compress(compression, bytes(200 * MEGABYTE))

    def refused() -> None:
        with pytest.raises(BatchError):
            decompress(compression, bomb, bytes_max=MEGABYTE)

    assert peak_bytes(refused) < 6 * MEGABYTE


@pytest.mark.parametrize("compression", REAL)
@given(data=st.data())
def test_damage_is_refused_or_read(compression: Compression, data: st.DataObject) -> None:
    """Corrupted compressed data either raises BatchError or decompresses within the size limit."""
    frame = bytearray(compress(compression, b"some records " * 50))
    for _ in range(data.draw(st.integers(1, 3))):
        frame[data.draw(st.integers(0, len(frame) - 1))] = data.draw(st.integers(0, 255))
    try:
        plain = decompress(compression, bytes(frame[: data.draw(st.integers(0, len(frame)))]), bytes_max=1000)
    except BatchError:
        return
    assert len(plain) <= 1000


@pytest.mark.parametrize("compression", REAL)
def test_truncated_data_is_refused(compression: Compression) -> None:
    """Compressed data without its last byte raises BatchError."""
    frame = compress(compression, bytes(range(256)) * 4)
    with pytest.raises(BatchError):
        decompress(compression, frame[:-1], bytes_max=MEGABYTE)


def test_raw_snappy_is_read() -> None:
    """Snappy data without framing, as librdkafka sends it, can be decompressed."""
    data = b"abc" * 100
    assert decompress(Compression.SNAPPY, bytes(cramjam.snappy.compress_raw(data)), bytes_max=300) == data


@pytest.mark.parametrize("compression", [5, 7, -1])
def test_unknown_compressions_are_refused(compression: int) -> None:
    """A compression code outside 0 to 4 raises BatchError."""
    with pytest.raises(BatchError, match=f"compression {compression}, known are 0 to 4"):
        decompress(compression, b"", bytes_max=1)


def test_gzip_may_have_several_members() -> None:
    """A gzip stream of many concatenated members (RFC 1952) decompresses quickly, and a malformed one is refused.

    Writers that compress in parallel, or flush by closing, make such streams.
    """
    members = [compress(Compression.GZIP, b"%d," % number) for number in range(20_000)]
    plain = b"".join(b"%d," % number for number in range(20_000))
    started = time.process_time()
    assert bytes(decompress(Compression.GZIP, b"".join(members), bytes_max=len(plain))) == plain
    assert time.process_time() - started < 5
    with pytest.raises(BatchError):
        decompress(Compression.GZIP, members[0] + members[1][:-1], bytes_max=100)
    with pytest.raises(BatchError):
        decompress(Compression.GZIP, members[0] + b"garbage" * 10, bytes_max=100)
    with pytest.raises(BatchError):
        decompress(Compression.GZIP, zlib.compress(b"a"), bytes_max=10)


def test_agrees_with_aiokafka() -> None:
    """aiokafka and quorumlog can decompress each other's output for all four codecs."""
    data = b"the same line again and again\n" * 5000
    for compression, encode, decode in (
        (Compression.GZIP, aiokafka_codec.gzip_encode, aiokafka_codec.gzip_decode),
        (Compression.SNAPPY, aiokafka_codec.snappy_encode, aiokafka_codec.snappy_decode),
        (Compression.LZ4, aiokafka_codec.lz4_encode, aiokafka_codec.lz4_decode),
        (Compression.ZSTD, aiokafka_codec.zstd_encode, aiokafka_codec.zstd_decode),
    ):
        assert bytes(decode(compress(compression, data))) == data
        assert bytes(decompress(compression, bytes(encode(data)), bytes_max=len(data))) == data


def test_blocks_of_lz4_do_not_depend_on_each_other() -> None:
    """LZ4 frames use independent blocks, because Kafka's Java clients reject dependent ones.

    Their error is "Dependent block stream is unsupported".
    """
    frame = compress(Compression.LZ4, bytes(300_000))
    assert frame[:4] == b"\x04\x22\x4d\x18"
    assert frame[4] & 1 << 5
