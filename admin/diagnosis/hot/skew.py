"""Decides whether a partition is hot, and explains the result in plain words."""

from collections.abc import Sequence
from dataclasses import dataclass

RECORDS_MIN = 100  # for a verdict
HEAVY = 0.5  # of a hot partition: one key with so much of it is the cause


@dataclass(frozen=True, slots=True)
class Load:
    """One partition's fractions of a topic's records and bytes."""

    partition: int
    records: float
    bytes: float


@dataclass(frozen=True, slots=True)
class HeavyKey:
    """One of the heaviest record keys, with its partition and the share of the sample that it has at least."""

    key: str
    partition: int
    share: float
    hex: str | None = None  # of a key that is no text


def hot_limit(partition_count: int) -> float:
    """Return the share of a topic above which a partition is hot: twice the fair share, or less with few partitions."""
    fair = 1 / partition_count
    return min(2 * fair, fair + (1 - fair) / 4)


def even_limit(partition_count: int) -> float:
    """Return the largest share of a partition that still counts as even: halfway between the fair share and the hot limit."""
    return (1 / partition_count + hot_limit(partition_count)) / 2


def verdict(loads: Sequence[Load], keys: Sequence[HeavyKey], sampled: int) -> list[str]:
    """Return sentences that say whether a partition is hot, and why. `keys` are the heaviest by records, descending."""
    if len(loads) == 1:
        return ["The topic has one partition: keys make no difference."]
    if sampled < RECORDS_MIN:
        return [f"Too few records for a verdict: {sampled}."]
    fair = 1 / len(loads)
    limit = hot_limit(len(loads))
    by_records = max(loads, key=lambda load: load.records)
    by_bytes = max(loads, key=lambda load: load.bytes)
    if by_records.records > limit:
        times = by_records.records / fair
        return [
            f"Partition {by_records.partition} is hot: it has {by_records.records:.1%} of the records, {times:.1f} times its "
            f"fair share of {fair:.1%}.",
            _cause(by_records, keys),
        ]
    if by_bytes.bytes > limit:
        return [
            f"Partition {by_bytes.partition} is hot: it has {by_bytes.bytes:.1%} of the bytes, but {by_bytes.records:.1%} of the "
            "records. Its records are larger than others; see --by bytes."
        ]
    return [f"The partitions are even: the largest one has {by_records.records:.1%} of the records, a fair share is {fair:.1%}."]


def _cause(hot: Load, keys: Sequence[HeavyKey]) -> str:
    """Return a sentence that blames a hot partition on one key, on a few keys, or on the producer."""
    here = [key for key in keys if key.partition == hot.partition]
    if here and here[0].share >= HEAVY * hot.records:
        return (
            f"The key {here[0].hex or repr(here[0].key)} alone makes up {here[0].share:.1%} of the sample. "
            "All records of a key go to one partition, so more partitions do not help: the records need another key."
        )
    if sum(key.share for key in here) >= HEAVY * hot.records:
        return f"No single key has half of its records, but {len(here)} keys together do. Guess: there are too few busy keys."
    return "No single key has half of its records, nor do the heaviest keys together. Guess: the producer selects the partition."
