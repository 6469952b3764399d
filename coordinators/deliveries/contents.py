"""Parses a batch for order by key, for expiry, and for partial delivery. Most groups need none of these, and parse nothing."""

from array import array
from bisect import bisect_left
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from functools import cached_property

from crc32c import crc32c

from quorumlog.metadata.configs.share import ShareConfig
from quorumlog.wire.batches import CRC_START, HEADER_SIZE, BatchError, BatchHeader, Buffer
from quorumlog.wire.ids import Offset
from quorumlog.wire.records.compression import decompress
from quorumlog.wire.records.record import Record, iterate_records, walk_records
from quorumlog.wire.records.rewriting import excerpt

from .keys import KEY_BYTES_MAX, shortened
from .ranges import INFINITY, Span

BATCH_MEMORY_BYTES, OFFSET_MEMORY_BYTES, OBJECT_MEMORY_BYTES = 1_000, 16, 70
TIME_CHARACTERS_MAX = 40


@dataclass(eq=False)
class BatchContents:
    """A parsed record batch, with the key, byte position and expiry time of each record.

    `keys`, `starts` and `expiries_ms` are indexed by offset minus `base`.
    """

    header: BatchHeader
    batch: bytes
    base: Offset
    end: Offset
    records: Buffer  # decompressed
    starts: Sequence[int]  # byte positions in `records`, plus the end of the last record; empty if the offsets do not ascend
    keys: Sequence[bytes | None]  # long keys are shortened
    holes: frozenset[Offset]  # offsets without a record, as compaction leaves them
    expiries_ms: list[int]  # empty if the group has no expiry
    first_expiry_ms: int  # the earliest of them, or INFINITY

    @cached_property
    def memory_bytes(self) -> int:
        """An estimate of the memory that this object uses."""
        decompressed = len(self.records) if self.header.compression else 0
        objects = len(self.keys) - self.keys.count(None) + len(self.holes) + len(self.expiries_ms)
        lists = OFFSET_MEMORY_BYTES * len(self.keys) + OBJECT_MEMORY_BYTES * objects
        return BATCH_MEMORY_BYTES + len(self.batch) + decompressed + lists

    def expired(self, offsets: Iterable[Offset], wall_ms: int) -> list[Offset]:
        """Return those of the offsets whose records have expired at `wall_ms`."""
        return (
            [offset for offset in offsets if self.expiries_ms[offset - self.base] <= wall_ms]
            if self.first_expiry_ms <= wall_ms
            else []
        )

    def only(self, spans: Sequence[Span]) -> bytes:
        """Return a batch with just the records in `spans`, or the original batch if that is no larger.

        The spans must not include holes. The original batch is also returned if its offsets do not ascend.
        """
        base = self.base
        starts = self.starts
        records = self.records
        count = sum([end - first for first, end in spans])
        if not starts or count == self.header.record_count:
            return self.batch
        chosen = b"".join([records[starts[first - base] : starts[end - base]] for first, end in spans])
        return excerpt(self.header, chosen, count) if HEADER_SIZE + len(chosen) < len(self.batch) else self.batch


def contents_of(batch: Buffer, header: BatchHeader, config: ShareConfig, decompressed_bytes_max: int) -> BatchContents:
    """Verify, decompress and parse a batch, which must have at least one record. Raises BatchError."""
    whole = bytes(batch[: header.size])
    base = header.base_offset
    size = header.last_offset_delta + 1
    if crc32c(memoryview(whole)[CRC_START:]) != header.crc:  # an excerpt gets a new CRC, which would hide the damage
        raise BatchError(f"the batch at offset {base} does not match its CRC")
    payload = memoryview(whole)[HEADER_SIZE:]
    data = bytes(decompress(header.compression, payload, bytes_max=decompressed_bytes_max))
    deltas, keys, starts = zip(
        *[(record.offset_delta, record.key, record.start) for record in walk_records(data, header)], strict=True
    )
    starts = (*starts, len(data))
    holes = frozenset[Offset]()
    if deltas != tuple(range(size)):
        keys_by_delta = dict(zip(deltas, keys, strict=True))
        keys = tuple(map(keys_by_delta.get, range(size)))
        holes = frozenset(base + delta for delta in range(size) if delta not in keys_by_delta)
        starts = (
            tuple([starts[bisect_left(deltas, delta)] for delta in range(size + 1)])
            if tuple(sorted(keys_by_delta)) == deltas
            else ()
        )
    if max(map(len, filter(None, keys)), default=0) >= KEY_BYTES_MAX:
        keys = tuple([key if key is None or len(key) < KEY_BYTES_MAX else shortened(key) for key in keys])
    expiries_ms = [INFINITY] * size if config.has_expiry else []
    for record in iterate_records(whole, header, decompressed_bytes_max=decompressed_bytes_max) if config.has_expiry else ():
        expiries_ms[record.offset - base] = _expiry_ms(record, config)
    records = data if header.compression else payload
    return BatchContents(
        header,
        whole,
        base,
        base + size,
        records,
        array("q", starts),
        keys,
        holes,
        expiries_ms,
        min(expiries_ms, default=INFINITY),
    )


def _expiry_ms(record: Record, config: ShareConfig) -> int:
    """Return when a record expires: by its age or by its expiry header, whichever is earlier. INFINITY means never."""
    has_age = config.share_record_expiry_ms >= 0 and record.timestamp >= 0
    by_age = record.timestamp + config.share_record_expiry_ms if has_age else INFINITY
    header = dict(record.headers).get(config.share_record_expiry_header) if config.share_record_expiry_header else None
    return by_age if header is None else min(by_age, _time_ms(header))


def _time_ms(value: bytes) -> int:
    """Parse an expiry header into ms since 1970. It has either that number, or an ISO 8601 time with a time zone.

    Return INFINITY for anything else, because a late delivery does less harm than a lost record.
    """
    text = value.strip() if len(value) <= TIME_CHARACTERS_MAX else b""
    if text.isdigit():
        return int(text) if len(text) > 11 else INFINITY  # a shorter one is seconds or a duration, by mistake
    try:
        time = datetime.fromisoformat(text.decode("ascii"))
    except ValueError:
        return INFINITY
    return INFINITY if time.tzinfo is None else round(time.timestamp() * 1000)
