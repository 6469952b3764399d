"""A catalogue of malformed and unusual record batches, most of them with a valid checksum.

`kafka_answers.json` holds Apache Kafka's response to each batch, so the timestamps are fixed. `python -m
tests.clients.odd_batches` records the responses.
"""

import gzip
import struct
import zlib
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

import cramjam
import lz4.frame
import zstandard

from quorumlog.wire.batches import HEADER_SIZE, LENGTH_OVERHEAD, BatchHeader
from quorumlog.wire.records.compression import Compression, compress
from quorumlog.wire.records.record import Record, build_batch

from .stage import changed

NOW = 1_700_000_000_000  # November 2023
LATER = 4_000_000_000_000  # 2096: too late for any topic's default bounds
NULL = b"\x01"
RIGHT = 0
NOTHING: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class OddBatch:
    """A test case: the bytes of an unusual batch, and the settings of the topic to which it is produced."""

    records: bytes
    configs: dict[str, str] = field(default_factory=dict)


def as_answer(header: BatchHeader, records: Iterable[Record]) -> list[Any]:
    """Summarize a stored batch as its attributes, its maximum timestamp, and each record's offset and timestamp.

    A log append time is shown as 0.
    """
    if header.is_log_append_time:
        return [header.attributes, 0, [[stored.offset, stored.timestamp - header.max_timestamp] for stored in records]]
    return [header.attributes, header.max_timestamp, [[stored.offset, stored.timestamp] for stored in records]]


def varint(value: int) -> bytes:
    """Encode an integer as a zigzag varint."""
    rest, out = (value << 1) ^ (value >> 63), bytearray()
    while rest > 0x7F:
        out.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes(out) + bytes([rest])


def sized(value: bytes | None) -> bytes:
    return NULL if value is None else varint(len(value)) + value


def record(
    delta: int = 0,
    value: bytes = b"value",
    *,
    time: int = 0,
    key: bytes = NULL,
    attributes: int = 0,
    headers: bytes = b"\x00",
    length: bytes | None = None,
    sized_value: bytes | None = None,
    time_bytes: bytes | None = None,
    delta_bytes: bytes | None = None,
    behind: bytes = b"",
) -> bytes:
    """Encode one record, in which keyword arguments can replace any field with arbitrary bytes."""
    fields = bytes([attributes]) + (time_bytes or varint(time)) + (delta_bytes or varint(delta)) + key
    fields += (sized_value or sized(value)) + headers + behind
    return (length or varint(len(fields))) + fields


def batch(records: Iterable[bytes], *, compression: int = 0, **fields: int) -> bytes:
    """Wrap encoded records in a batch with a matching header, whose values `fields` can override."""
    pieces = list(records)
    payload = compress(Compression(compression), b"".join(pieces)) if pieces else b""
    return with_payload(payload, **{"record_count": len(pieces), "attributes": compression} | fields)


def with_payload(payload: bytes, *, record_count: int = 1, **fields: int) -> bytes:
    head = build_batch([Record(timestamp=NOW, value=b"")])[:HEADER_SIZE]
    fits = {"batch_length": HEADER_SIZE + len(payload) - LENGTH_OVERHEAD, "record_count": record_count}
    fits["last_offset_delta"] = max(0, record_count - 1)
    return changed(head + payload, **fits | fields)


THREE = [record(index, b"v%d" % index * 40, time=index) for index in range(3)]
PLAIN = b"".join(THREE)


def headers() -> dict[str, bytes]:
    """Return batches with an unusual or invalid batch header, keyed by case name."""
    good = batch(THREE)
    fields: dict[str, dict[str, int]] = {
        "nothing odd": {},
        "base offset 5": {"base_offset": 5},
        "base offset -1": {"base_offset": -1},
        "leader epoch 7": {"leader_epoch": 7},
        "compression 5": {"attributes": 5},
        "compression 7": {"attributes": 7},
        "timestamp type LogAppendTime": {"attributes": 0x08},
        "control": {"attributes": 0x20},
        "control, with a producer": {"attributes": 0x20, "producer_id": 5, "producer_epoch": 0, "base_sequence": 0},
        "delete horizon": {"attributes": 0x40},
        "attribute bit 7": {"attributes": 0x80},
        "attribute bit 8": {"attributes": 0x100},
        "attribute bit 15": {"attributes": -0x8000},
        "last offset delta too small": {"last_offset_delta": 1},
        "last offset delta too large": {"last_offset_delta": 3},
        "last offset delta -1": {"last_offset_delta": -1},
        "last offset delta least": {"last_offset_delta": -(2**31)},
        "last offset delta and count too large": {"last_offset_delta": 3, "record_count": 4},
        "last offset delta and count too small": {"last_offset_delta": 1, "record_count": 2},
        "last offset delta and count greatest": {"last_offset_delta": 2**31 - 2, "record_count": 2**31 - 1},
        "count 0": {"record_count": 0},
        "count 0, last offset delta -1": {"record_count": 0, "last_offset_delta": -1},
        "count -1": {"record_count": -1},
        "max timestamp -1": {"max_timestamp": -1},
        "max timestamp -2": {"max_timestamp": -2},
        "max timestamp least": {"max_timestamp": -(2**63)},
        "max timestamp 0": {"max_timestamp": 0},
        "max timestamp too small": {"max_timestamp": NOW + 1},
        "max timestamp too large": {"max_timestamp": NOW + 3},
        "max timestamp a day too large": {"max_timestamp": NOW + 86_400_000},
        "max timestamp later": {"max_timestamp": LATER},
        "max timestamp greatest": {"max_timestamp": 2**63 - 1},
        "base timestamp -1": {"base_timestamp": -1, "max_timestamp": 1},
        "base timestamp -2": {"base_timestamp": -2, "max_timestamp": 0},
        "base timestamp -5": {"base_timestamp": -5, "max_timestamp": -3},
        "base timestamp least": {"base_timestamp": -(2**63)},
        "base timestamp later": {"base_timestamp": LATER},
        "base timestamp greatest": {"base_timestamp": 2**63 - 1},
        "producer without epoch": {"producer_id": 5, "producer_epoch": -1, "base_sequence": 0},
        "producer without sequence": {"producer_id": 5, "producer_epoch": 0, "base_sequence": -1},
        "producer with sequence -2": {"producer_id": 5, "producer_epoch": 0, "base_sequence": -2},
        "producer -2": {"producer_id": -2, "producer_epoch": 0, "base_sequence": 0},
        "epoch and sequence without producer": {"producer_id": -1, "producer_epoch": 3, "base_sequence": 4},
        "sequence that wraps": {"producer_id": 6, "producer_epoch": 0, "base_sequence": 2**31 - 2},
        "magic 0": {"magic": 0},
        "magic 1": {"magic": 1},
        "magic 3": {"magic": 3},
        "magic -1": {"magic": -1},
        "length too small by a byte": {"batch_length": len(good) - LENGTH_OVERHEAD - 1},
        "length too large by a byte": {"batch_length": len(good) - LENGTH_OVERHEAD + 1},
        "length of no batch": {"batch_length": 13},
        "no length": {"batch_length": 0},
        "length negative": {"batch_length": -1},
    }
    cases = {name: changed(good, **overrides) for name, overrides in fields.items()}
    cases["wrong checksum"] = good[:-1] + b"!"
    cases["two batches"] = good + good
    cases["half a batch behind it"] = good + good[:70]
    cases["a byte behind it"] = good + b"\0"
    cases["no records, empty"] = batch([])
    cases["no records, empty, last offset delta -1"] = batch([], last_offset_delta=-1)
    cases["nothing at all"] = b""
    cases["half a header"] = good[:30]
    return cases


def structures() -> dict[str, list[bytes]]:
    """Return lists of unusual or malformed encoded records, one list per batch, keyed by case name."""
    endless, long_zero = b"\xff" * 5 + b"\x0f", b"\x80\x00"
    key = varint(1) + b"k"
    odd: dict[str, bytes] = {
        "length 0": record(length=varint(0)),
        "length -1": record(length=varint(-1)),
        "length too small": record(length=varint(10)),
        "length too large": record(length=varint(12)),
        "length far too large": record(length=varint(2**31 - 1)),
        "length without end": record(length=endless),
        "length in more bytes than it takes": record(length=bytes([22 | 0x80, 0])),
        "attributes 1": record(attributes=1),
        "attributes 255": record(attributes=255),
        "time before the batch's": record(time=-5_000),
        "time before 1970": record(time=-NOW - 5),
        "time -1": record(time=-NOW - 1),
        "time later": record(time=LATER - NOW),
        "time that overflows": record(time_bytes=b"\xfe" + b"\xff" * 8 + b"\x01"),
        "time without end": record(time_bytes=b"\xff" * 10 + b"\x01"),
        "time in more bytes than it takes": record(time_bytes=long_zero),
        "offset delta 1": record(1),
        "offset delta -1": record(-1),
        "offset delta greatest": record(2**31 - 1),
        "offset delta without end": record(delta_bytes=endless),
        "offset delta in more bytes than it takes": record(delta_bytes=long_zero),
        "key length -2": record(key=varint(-2)),
        "key longer than the record": record(key=varint(400)),
        "key length without end": record(key=endless),
        "key that takes the value": record(key=varint(7)),
        "value length -2": record(sized_value=varint(-2)),
        "value longer than the record": record(sized_value=varint(400)),
        "no value": record(sized_value=NULL),
        "header count -1": record(headers=varint(-1)),
        "header count 1, without any": record(headers=varint(1)),
        "header count greatest": record(headers=varint(2**31 - 1)),
        "header": record(headers=varint(1) + key + sized(b"v")),
        "header without a value": record(headers=varint(1) + key + NULL),
        "header with value length -2": record(headers=varint(1) + key + varint(-2)),
        "header with a null key": record(headers=varint(1) + NULL + sized(b"v")),
        "header with key length -2": record(headers=varint(1) + varint(-2) + sized(b"v")),
        "header with an empty key": record(headers=varint(1) + varint(0) + sized(b"v")),
        "header key that is no UTF-8": record(headers=varint(1) + varint(2) + b"\xff\xfe" + sized(b"v")),
        "header longer than the record": record(headers=varint(1) + key + varint(400)),
        "bytes behind the headers": record(behind=b"\0\0"),
        "garbage": b"\xff" * 60,
        "zeros": bytes(60),
    }
    cases = {name: [encoded] for name, encoded in odd.items()}
    cases["offset deltas all zero"] = [record(0), record(0), record(0)]
    cases["offset deltas reversed"] = [record(2), record(1), record(0)]
    cases["offset deltas with a hole"] = [record(0), record(1), record(7)]
    cases["offset deltas from one"] = [record(1), record(2), record(3)]
    cases["times out of order"] = [record(0, time=9), record(1, time=-9), record(2, time=3)]
    cases["last one later"] = [record(0), record(1), record(2, time=LATER - NOW)]
    cases["garbage behind a good one"] = [record(0), b"\xff" * 30]
    return cases


def frames() -> dict[str, bytes]:
    """Return unusual or malformed compressed payloads of valid records, keyed by case name."""
    half, rest = PLAIN[:100], PLAIN[100:]
    gz, raw, zstd = gzip.compress, cramjam.snappy.compress_raw, zstandard.ZstdCompressor().compress
    whole_gz, whole_zstd = gz(PLAIN, mtime=0), zstd(PLAIN)
    independent: dict[str, Any] = {"block_linked": False}
    lz: Callable[..., bytes] = lz4.frame.compress
    whole_lz = lz(PLAIN, **independent)
    blocks = [bytes(raw(PLAIN[start : start + 50])) for start in range(0, len(PLAIN), 50)]
    xerial = b"\x82SNAPPY\0" + struct.pack(">ii", 1, 1)
    stream = b"".join(struct.pack(">i", len(block)) + block for block in blocks)
    skippable = struct.pack("<II", 0x184D2A50, 4) + b"skip"
    unsized = zstandard.ZstdCompressor(write_content_size=False).compress
    lz_two = lz(half, **independent) + lz(rest, **independent)
    sized_lz = bytearray(lz(PLAIN, store_size=True, **independent))
    deflated = zlib.compress(PLAIN)
    return {
        "gzip": whole_gz,
        "gzip of two members": gz(half, mtime=0) + gz(rest, mtime=0),
        "gzip of an empty and another member": gz(b"", mtime=0) + whole_gz,
        "gzip with an empty member behind": whole_gz + gz(b"", mtime=0),
        "gzip with zeros behind": whole_gz + bytes(40),
        "gzip with garbage behind": whole_gz + b"garbage" * 7,
        "gzip with a little garbage behind": whole_gz + b"x",
        "gzip without its trailer": whole_gz[:-8],
        "gzip with a wrong checksum": whole_gz[:-8] + b"\1\2\3\4" + whole_gz[-4:],
        "gzip with a wrong size": whole_gz[:-4] + b"\1\0\0\0",
        "gzip cut short": whole_gz[:-30],
        "gzip that is zlib": deflated,
        "snappy raw": bytes(raw(PLAIN)),
        "snappy in small blocks": xerial + stream,
        "snappy of version 9": b"\x82SNAPPY\0" + struct.pack(">ii", 9, 9) + stream,
        "snappy with garbage behind": xerial + stream + b"garbage",
        "snappy cut short": (xerial + stream)[:-5],
        "snappy without blocks": xerial,
        "snappy framed as by Google": bytes(cramjam.snappy.compress(PLAIN)),
        "lz4": whole_lz,
        "lz4 with checksums of blocks": lz(PLAIN, block_checksum=True, **independent),
        "lz4 with a checksum": lz(PLAIN, content_checksum=True, **independent),
        "lz4 with a wrong checksum": lz(PLAIN, content_checksum=True, **independent)[:-4] + b"\1\2\3\4",
        "lz4 with its size": bytes(sized_lz),
        "lz4 whose header has a wrong checksum": whole_lz[:6] + bytes([whole_lz[6] ^ 1]) + whole_lz[7:],
        "lz4 of two frames": lz_two,
        "lz4 with an empty frame behind": whole_lz + lz(b"", **independent),
        "lz4 with garbage behind": whole_lz + b"garbage",
        "lz4 without an end": whole_lz[:-4],
        "lz4 behind a skippable frame": skippable + whole_lz,
        "zstd": whole_zstd,
        "zstd without its size": unsized(PLAIN),
        "zstd with a checksum": zstandard.ZstdCompressor(write_checksum=True).compress(PLAIN),
        "zstd of two frames": zstd(half) + zstd(rest),
        "zstd behind a skippable frame": skippable + whole_zstd,
        "zstd with a skippable frame behind": whole_zstd + skippable,
        "zstd with garbage behind": whole_zstd + b"garbage",
        "zstd cut short": whole_zstd[:-5],
    }


def compression_of(name: str) -> int:
    return Compression[name.split(maxsplit=1)[0].upper()]


def all_batches() -> dict[str, OddBatch]:
    """Return all unusual-batch test cases, keyed by case name."""
    cases = {f"header: {name}": OddBatch(encoded) for name, encoded in headers().items()}
    for compression in (Compression.NONE, Compression.GZIP, Compression.ZSTD):
        for name, records in structures().items():
            cases[f"{compression.name.lower()}: {name}"] = OddBatch(batch(records, compression=compression))
    for name, payload in frames().items():
        cases[f"frame: {name}"] = OddBatch(with_payload(payload, record_count=3, attributes=compression_of(name)))
    # Several blocks: one alone depends on none, and is written so.
    large = b"".join(record(index, b"%d" % index * 40_000) for index in range(3))
    linked = lz4.frame.compress(large, block_linked=True)
    cases["frame: lz4 with linked blocks"] = OddBatch(with_payload(linked, record_count=3, attributes=3))
    for codec in list(Compression)[1:]:
        kind = codec.name.lower()
        cases[f"frame: {kind}, no bytes for one record"] = OddBatch(with_payload(b"", attributes=codec))
        cases[f"frame: {kind}, garbage"] = OddBatch(with_payload(b"garbage" * 10, attributes=codec))
        cases[f"frame: {kind}, nothing compressed"] = OddBatch(with_payload(PLAIN, record_count=3, attributes=codec))
        cases[f"frame: {kind}, empty"] = OddBatch(with_payload(compress(codec, b""), attributes=codec))
        more = {"record_count": 4, "last_offset_delta": 3}
        less = {"record_count": 2, "last_offset_delta": 1}
        cases[f"frame: {kind}, four records said, three there"] = OddBatch(changed(batch(THREE, compression=codec), **more))
        cases[f"frame: {kind}, two records said, three there"] = OddBatch(changed(batch(THREE, compression=codec), **less))
        cases[f"frame: {kind}, max timestamp -1"] = OddBatch(changed(batch(THREE, compression=codec), max_timestamp=-1))
        cases[f"frame: {kind}, max timestamp later"] = OddBatch(changed(batch(THREE, compression=codec), max_timestamp=LATER))
    return cases | configured()


def configured() -> dict[str, OddBatch]:
    """Return the test cases that need a topic setting: LogAppendTime or a compression type."""
    append_time = {"message.timestamp.type": "LogAppendTime"}
    cases = {
        "LogAppendTime: good": OddBatch(batch(THREE), append_time),
        "LogAppendTime: type set by the producer": OddBatch(batch(THREE, attributes=8), append_time),
        "LogAppendTime: later": OddBatch(batch([record(time=LATER - NOW)]), append_time),
        "LogAppendTime: max timestamp -2": OddBatch(batch(THREE, max_timestamp=-2), append_time),
        "LogAppendTime: max timestamp -1, gzip": OddBatch(batch(THREE, max_timestamp=-1, compression=1), append_time),
        "LogAppendTime: garbage": OddBatch(batch([b"\xff" * 60]), append_time),
    }
    for name in ("gzip", "zstd", "uncompressed", "lz4"):
        for oddity in ("offset deltas reversed", "garbage", "time later", "bytes behind the headers", "attributes 1"):
            for compression in (0, 1):
                encoded = batch(structures()[oddity], compression=compression)
                sent_codec = Compression(compression).name.lower()
                cases[f"to {name}: {sent_codec}, {oddity}"] = OddBatch(encoded, {"compression.type": name})
        wrong = batch(THREE, max_timestamp=-1)
        cases[f"to {name}: max timestamp -1"] = OddBatch(wrong, {"compression.type": name})
        cases[f"to {name}: delete horizon"] = OddBatch(changed(batch(THREE), attributes=0x40), {"compression.type": name})
    return cases
