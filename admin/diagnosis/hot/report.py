"""Samples a topic's records, and reports how they are spread over partitions and keys."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from quorumlog.admin.client import Admin
from quorumlog.admin.records.decoding import is_text
from quorumlog.admin.records.positions import EARLIEST, Goal, spans
from quorumlog.admin.records.reading import SKIPS_DELETED, Reader

from .fields import Candidate, Fields, proposed
from .heavy import SpaceSaving
from .sample import pieces
from .skew import HeavyKey, Load, hot_limit, verdict

__all__ = ["Report", "Share", "examine"]

KEYS_SHOWN = 10
COUNTERS = 2000
SAMPLE = 50_000
EMPTY_MENTIONED = 0.001  # share of the records
SETTINGS = SKIPS_DELETED | {"queued.min.messages": 1000}  # by default, 100,000 records would be fetched ahead of each piece


@dataclass(frozen=True, slots=True)
class Share:
    """One partition's share of a topic's records and bytes, and whether that makes it hot."""

    partition: int
    records: int
    share: float
    bytes_share: float
    is_hot: bool


@dataclass(frozen=True, slots=True)
class Report:
    """The distribution of a topic's records over partitions and keys, with a verdict on hot partitions.

    `fields` and `proposed` are None unless fields were compared. `without_key` is a fraction of the sample.
    """

    topic: str
    records: int
    sampled: int
    partitions: Sequence[Share]
    keys: Sequence[HeavyKey]
    without_key: float
    verdict: Sequence[str]
    fields: Sequence[Candidate] | None = None
    proposed: Sequence[str] | None = None


@dataclass(slots=True)
class _Tally:
    """The running counts of the sampled records, by partition, key and JSON field."""

    keys_by_bytes: SpaceSaving[tuple[bytes, int]] | None
    fields: Fields | None
    records: Counter[int] = field(default_factory=Counter)
    sizes: Counter[int] = field(default_factory=Counter)
    keys: SpaceSaving[tuple[bytes, int]] = field(default_factory=lambda: SpaceSaving(COUNTERS))
    without_key: int = 0

    def add(self, partition: int, key: bytes | None, value: bytes | None) -> None:
        size = len(key or b"") + len(value or b"")
        self.records[partition] += 1
        self.sizes[partition] += size
        if key is None:
            self.without_key += 1
        else:
            self.keys.add((key, partition), 1)
            if self.keys_by_bytes is not None:
                self.keys_by_bytes.add((key, partition), size)
        if self.fields is not None:
            self.fields.add(key, value)


def examine(
    admin: Admin, topic: str, since: Goal = EARLIEST, *, sample: int = SAMPLE, by_bytes: bool = False, by_field: bool = False
) -> Report:
    """Sample a topic, and report its hot partitions and heaviest keys.

    About `sample` records are read, and no offset is committed. With `by_bytes`, keys are weighted by the size of their records.
    With `by_field`, the fields of JSON values are compared as alternative keys.
    """
    partition_spans = spans(admin, admin.topics.describe(topic).places(), since)
    tally = _Tally(SpaceSaving(COUNTERS) if by_bytes else None, Fields(len(partition_spans)) if by_field else None)
    with Reader(admin.servers, SETTINGS) as reader:
        for piece in pieces(partition_spans, sample):
            for message in reader.read(piece):
                tally.add(message.partition() or 0, message.key(), message.value())
    return _report(topic, {tp.partition: span.count for tp, span in partition_spans.items()}, tally)


def proposal(report: Report) -> list[str]:
    """Return sentences that suggest a better key, to be printed after the verdict."""
    is_hot = any(share.is_hot for share in report.partitions)
    if not report.sampled:
        return []
    if report.proposed is None:
        return ["If the values are JSON, --by-field compares other keys."] if is_hot else []
    if not report.fields:
        return ["The values are no JSON objects: there are no fields to compare."]
    if not report.proposed:
        return ["No field of the values would be a better key."] if is_hot else []
    shares = {candidate.field: candidate.empty_share for candidate in report.fields}
    empty = [
        f"{name} is empty in {shares[name]:.1%} of the records: send these without a key."
        for name in report.proposed
        if shares[name] >= EMPTY_MENTIONED
    ]
    return [f"Keys that spread the records evenly: {' or '.join(report.proposed)}.", *empty]


def _report(topic: str, counts: Mapping[int, int], tally: _Tally) -> Report:
    loads = _loads(counts, tally)
    sampled = tally.records.total()
    limit = hot_limit(len(loads))
    keys_by_records = _heaviest(tally.keys, sampled)
    keys = keys_by_records if tally.keys_by_bytes is None else _heaviest(tally.keys_by_bytes, tally.sizes.total())
    candidates = None if tally.fields is None else tally.fields.candidates()
    return Report(
        topic=topic,
        records=sum(counts.values()),
        sampled=sampled,
        partitions=[
            Share(load.partition, counts[load.partition], load.records, load.bytes, max(load.records, load.bytes) > limit)
            for load in loads
        ],
        keys=keys,
        without_key=_share(tally.without_key, sampled),
        verdict=verdict(loads, keys_by_records, sampled),
        fields=candidates,
        proposed=None if candidates is None else proposed(candidates, len(loads)),
    )


def _heaviest(keys: SpaceSaving[tuple[bytes, int]], total: int) -> list[HeavyKey]:
    """Return the heaviest keys with the shares that they have at least. A key whose count is mostly error is left out."""
    proven = [heavy for heavy in keys.certainly_heaviest(KEYS_SHOWN) if heavy.certain_count > heavy.error]
    return [_heavy_key(*heavy.item, _share(heavy.certain_count, total)) for heavy in proven]


def _heavy_key(key: bytes, partition: int, share: float) -> HeavyKey:
    return HeavyKey(key.decode(errors="backslashreplace"), partition, share, None if is_text(key) else f"0x{key.hex()}")


def _loads(counts: Mapping[int, int], tally: _Tally) -> list[Load]:
    """Return each partition's share of the records and bytes. The bytes are extrapolated from the sample."""
    sizes = {number: count * _share(tally.sizes[number], tally.records[number]) for number, count in counts.items()}
    records = sum(counts.values())
    size = sum(sizes.values())
    return [Load(number, _share(count, records), _share(sizes[number], size)) for number, count in sorted(counts.items())]


def _share(part: float, whole: float) -> float:
    return part / whole if whole else 0.0
