"""The objects of a partition that has uploaded one record a minute. A year has 100 MB."""

import os
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import count

from quorumlog.metadata.image import RemoteLog
from quorumlog.node.offline.bucket_restore.batches import with_offset_and_epoch
from quorumlog.partitions.remote.layout import Stamp, manifest_name
from quorumlog.partitions.remote.manifest import PAGE_ENTRIES, Manifest
from quorumlog.partitions.remote.segment_object import pack
from quorumlog.wire.records.record import Record, build_batch

TOPIC = "audit"
MINUTE_MS, WEEK, YEAR = 60_000, 10_080, 525_600
VALUE = os.urandom(120)


@dataclass(frozen=True, slots=True)
class AgedLog:
    """No object depends on its directory, so many partitions can share these."""

    summary: RemoteLog
    names: Sequence[str]  # sorted
    contents: Sequence[bytes]


def aged_log(minutes: int, *, minutes_in_object: int = 1) -> AgedLog:
    first_ms, stamps = int(time.time() * 1000) - minutes * MINUTE_MS, (Stamp(0, sequence) for sequence in count())
    manifest, objects = Manifest(TOPIC), {}
    for base in range(0, minutes, minutes_in_object):
        offsets = range(base, min(base + minutes_in_object, minutes))
        packed = pack(base, list(_batches(offsets, first_ms)), (), stamp=next(stamps), wall_ms=first_ms + offsets[-1] * MINUTE_MS)
        manifest, objects[packed.segment.name] = manifest.with_segment(packed.segment, packed.epochs), packed.data
        if len(manifest.segments) == PAGE_ENTRIES:
            manifest, page = manifest.with_page(next(stamps), PAGE_ENTRIES)
            objects[manifest.pages[-1].name] = page
    manifest = replace(manifest, stamp=next(stamps))
    objects[manifest_name(manifest.stamp)] = manifest.encode()
    names = tuple(sorted(objects))
    return AgedLog(manifest.summary(), names, tuple(map(objects.__getitem__, names)))


def _batches(offsets: range, first_ms: int) -> Iterator[bytes]:
    return (
        with_offset_and_epoch(build_batch([Record(value=VALUE, timestamp=first_ms + one * MINUTE_MS)]), one, 0) for one in offsets
    )
