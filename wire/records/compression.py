"""The four compression codecs of record batches, with a limit on the decompressed size.

A frame of 6 KB can expand to 200 MB, and the size that a frame declares is not trusted. The output buffer grows step by step, and
never beyond the limit.
"""

import mmap
import struct
import zlib
from enum import IntEnum

import cramjam

from quorumlog.wire.batches import BatchError, Buffer

GZIP_WINDOW = 31  # zlib's name for "with gzip header"
XERIAL_MAGIC = b"\x82SNAPPY\x00"
XERIAL_START = struct.Struct(">8sii")  # magic, version, oldest version that can read it
XERIAL_BLOCK_BYTES = 32 * 1024
SNAPPY_EXPANSION_MAX = 32  # 3 bytes make 64 at most
INT32 = struct.Struct(">i")
LZ4_HEADER_BYTES, LZ4_FLAGS = 7, 4
LZ4_INDEPENDENT, LZ4_BLOCK_CHECKSUMS, LZ4_CONTENT_SIZE, LZ4_CONTENT_CHECKSUM = 1 << 5, 1 << 4, 1 << 3, 1 << 2
LZ4_SIZE, LZ4_SIZE_MASK = struct.Struct("<I"), 0x7FFFFFFF  # the highest bit says that the block is stored as it was
ROOM_BYTES_MIN = 64 * 1024
ROOM_BYTES_EASY = 2 << 20
ROOM_BYTES_MAPPED = 1 << 20
ROOM_GROWTH = 4


class Compression(IntEnum):
    """A compression codec, with its number in bits 0-2 of a batch's attributes."""

    NONE = 0
    GZIP = 1
    SNAPPY = 2
    LZ4 = 3
    ZSTD = 4


def decompress(compression: int, data: Buffer, *, bytes_max: int) -> Buffer:
    """Decompress the records of a batch. Raises BatchError if they are damaged, exceed `bytes_max`, or the codec is unknown."""
    match compression:
        case Compression.NONE:
            return _within(data, bytes_max)
        case Compression.GZIP:
            return _unframe("gzip", data, bytes_max)
        case Compression.SNAPPY:
            return _unsnappy(memoryview(data), bytes_max)
        case Compression.LZ4:
            return _unframe("lz4", data, bytes_max)
        case Compression.ZSTD:
            return _unframe("zstd", data, bytes_max)
        case _:
            raise BatchError(f"unknown compression {compression}, known are 0 to {max(Compression)}")


def compress(compression: Compression, data: bytes, *, level: int | None = None) -> bytes:
    """Compress records in the format of Kafka's Java client, which frames snappy as xerial does.

    If `level` is None, the codec's default applies.
    """
    match compression:
        case Compression.NONE:
            return data
        case Compression.GZIP:
            compressor = zlib.compressobj(zlib.Z_DEFAULT_COMPRESSION if level is None else level, wbits=GZIP_WINDOW)
            return compressor.compress(data) + compressor.flush()
        case Compression.SNAPPY:
            return _snappy_xerial(data)
        case Compression.LZ4:
            # Java's decoder reads no frame whose blocks depend on each other.
            lz4 = cramjam.lz4.Compressor(level=level, content_checksum=False, block_linked=False)
            lz4.compress(data)
            return bytes(lz4.finish())
        case Compression.ZSTD:
            return bytes(cramjam.zstd.compress(data, level=level))


def check_lz4_frame(data: memoryview) -> None:
    """Check that the data is exactly one LZ4 frame with independent blocks, as Java's decoder requires. Raises BatchError.

    Only the sizes of the blocks are read, not their contents.
    """
    if len(data) < LZ4_HEADER_BYTES:
        raise BatchError(f"{len(data)} bytes are no lz4 frame")
    flags = data[LZ4_FLAGS]
    if not flags & LZ4_INDEPENDENT:
        raise BatchError("the blocks of the lz4 frame depend on each other, which consumers of Apache Kafka cannot read")
    position = LZ4_HEADER_BYTES + (8 if flags & LZ4_CONTENT_SIZE else 0)
    checksum_bytes = 4 if flags & LZ4_BLOCK_CHECKSUMS else 0
    while position + LZ4_SIZE.size <= len(data):
        size = LZ4_SIZE.unpack_from(data, position)[0] & LZ4_SIZE_MASK
        position += LZ4_SIZE.size
        if not size:
            position += 4 if flags & LZ4_CONTENT_CHECKSUM else 0
            break
        position += size + checksum_bytes
    else:
        raise BatchError("the lz4 frame lacks its end mark")
    if position != len(data):
        raise BatchError(f"the lz4 frame ends at byte {position}, but the data has {len(data)} bytes")


def _within(data: Buffer, bytes_max: int) -> Buffer:
    if len(data) > bytes_max:
        raise BatchError(f"the batch has {len(data)} bytes of records, allowed are {bytes_max}")
    return data


def _unframe(name: str, data: Buffer, bytes_max: int) -> Buffer:
    """Decompress gzip (one member or several), lz4 or zstd, up to `bytes_max`.

    cramjam's decoders fail if their output buffer is full, so this retries with larger buffers until it succeeds or reaches the
    limit.
    """
    decompress_into = getattr(cramjam, name).decompress_into
    # Text is often compressed to a tenth: a buffer that is too small costs a second try, and a large one must be zeroed.
    output_bytes = min(max(ROOM_BYTES_MIN, min(16 * len(data), ROOM_BYTES_EASY), ROOM_GROWTH * len(data)), bytes_max)
    while True:
        output = _room(output_bytes)
        try:
            return memoryview(output)[: decompress_into(data, output)]
        except cramjam.DecompressionError as error:
            # Only the error's text distinguishes a full buffer from damage, so a damaged frame is retried a few times too.
            if output_bytes == bytes_max:
                raise BatchError(f"the {name} data is damaged or expands to more than {bytes_max} bytes: {error}") from None
        output_bytes = min(output_bytes * ROOM_GROWTH, bytes_max)


def _room(size: int) -> bytearray | mmap.mmap:
    """Allocate an output buffer. A large one is mapped, because zeroing it here would stop all threads for milliseconds."""
    return bytearray(size) if size < ROOM_BYTES_MAPPED else mmap.mmap(-1, size)


def _unsnappy(data: memoryview, bytes_max: int) -> Buffer:
    """Decompress snappy, either raw, as librdkafka may send it, or in xerial's framing.

    That framing is a header, followed by raw blocks with an int32 size each.
    """
    if data[: len(XERIAL_MAGIC)] != XERIAL_MAGIC:
        return _unsnappy_block(data, bytes_max)
    plain = bytearray()
    position = XERIAL_START.size
    while position < len(data):
        start = position + INT32.size
        size = INT32.unpack_from(data, position)[0] if start <= len(data) else -1
        if not 0 <= size <= len(data) - start:
            raise BatchError(f"damaged snappy: block of {size} bytes at {position}, {len(data)} bytes in all")
        plain += _unsnappy_block(data[start : start + size], bytes_max - len(plain))
        position = start + size
    return plain


def _unsnappy_block(block: memoryview, bytes_max: int) -> memoryview:
    try:
        size = cramjam.snappy.decompress_raw_len(block)
        allowed = min(bytes_max, SNAPPY_EXPANSION_MAX * len(block))
        if size > allowed:
            raise BatchError(f"snappy claims {size} bytes, allowed are {allowed}")
        return memoryview(cramjam.snappy.decompress_raw(block))
    except cramjam.DecompressionError as error:
        raise BatchError(f"damaged snappy: {error}") from None


def _snappy_xerial(data: bytes) -> bytes:
    pieces = [XERIAL_START.pack(XERIAL_MAGIC, 1, 1)]
    for start in range(0, len(data), XERIAL_BLOCK_BYTES):
        block = bytes(cramjam.snappy.compress_raw(data[start : start + XERIAL_BLOCK_BYTES]))
        pieces += (INT32.pack(len(block)), block)
    return b"".join(pieces)
