"""Evaluates the fields of JSON values as alternative record keys: how evenly would each one spread the records?"""

import json
import math
import re
import zlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from .heavy import SpaceSaving
from .skew import even_limit

FIELDS_MAX = 50
COUNTERS = 500
SLOTS = 1 << 17  # to estimate the number of different values
CHECKED_MAX = 1000  # values whose form is checked
PROPOSED_MAX = 3
REPEATS_MIN = 1.2  # records of each value: a field that differs in every record groups nothing
# A measurement, a time or a text is no identity: records that belong together do not share it.
UNFIT = re.compile(r"[-+]?\d+[.,]\d+|\d{4}-\d\d-\d\d.*|\S+(\s+\S+){2,}")
IDENTITY = re.compile(
    r".*(ID|Id|UUID|Uuid|No|Nr|Number|Key)|(.*[_.-])?(id|uuid|no|nr|number|key)"
    r"|(?i:customer|user|account|client|order|invoice|session|device|tenant)"
)
CODE = re.compile(r".*(Code|Ref|Sku|SKU)|(.*[_.-])?(code|ref|sku)")


@dataclass(frozen=True, slots=True)
class Candidate:
    """The distribution that a topic would have if one JSON field were its key. Shares are fractions of all sampled records."""

    field: str
    values: int  # the estimated number of distinct values
    heaviest: str
    heaviest_share: float  # at least
    empty_share: float  # these records would have no key, and go to any partition
    largest_partition: float
    is_key: bool  # the records have this key now
    is_fit: bool  # it could identify what a record is about


@dataclass(slots=True)
class _Field:
    """The running statistics of one JSON field: its values, and the partitions that they would select."""

    partitions: list[int]
    values: SpaceSaving[str] = field(default_factory=lambda: SpaceSaving(COUNTERS))
    slots: bytearray = field(default_factory=lambda: bytearray(SLOTS))
    keys: int = 0  # records whose key is this value
    unfit: int = 0
    checked: int = 0

    def add(self, text: str, key: bytes | None) -> None:
        encoded = text.encode(errors="replace")
        self.keys += encoded == key
        if not text:
            return
        checksum = zlib.crc32(encoded)
        self.partitions[checksum % len(self.partitions)] += 1
        self.slots[(checksum >> 7) % SLOTS] = 1  # other bits than those that select the partition
        self.values.add(text)
        if self.checked < CHECKED_MAX:
            self.checked += 1
            self.unfit += UNFIT.fullmatch(text) is not None

    def distinct(self) -> int:
        """Estimate the number of distinct values from the slots that are still free (linear counting; Whang et al., 1990)."""
        free = self.slots.count(0)
        return round(-SLOTS * math.log(max(free, 1) / SLOTS))


class Fields:
    """A collector of statistics on the top-level JSON fields of sampled records, to compare the fields as keys."""

    def __init__(self, partition_count: int) -> None:
        self._partition_count = partition_count
        self._fields: dict[str, _Field] = {}
        self.records = 0
        self.objects = 0

    def add(self, key: bytes | None, value: bytes | None) -> None:
        """Count one record and, if its value is a JSON object, the values of its fields."""
        self.records += 1
        try:
            document = json.loads(value or b"null")
        except ValueError, RecursionError:
            return
        if isinstance(document, dict):
            self.objects += 1
            self._add(document, key)

    def _add(self, document: Mapping[str, object], key: bytes | None) -> None:
        for name, content in document.items():
            statistics = self._fields.get(name)
            if statistics is None:
                if len(self._fields) == FIELDS_MAX:
                    continue
                statistics = self._fields[name] = _Field([0] * self._partition_count)
            if isinstance(content, str | int | float):
                statistics.add(str(content), key)

    def candidates(self) -> list[Candidate]:
        """Return each field's evaluation as a key, the one that spreads the records most evenly first."""
        candidates = [
            _candidate(name, statistics, self.records, self.objects)
            for name, statistics in self._fields.items()
            if statistics.values.total
        ]
        return sorted(candidates, key=lambda candidate: candidate.largest_partition)


def _candidate(name: str, statistics: _Field, records: int, objects: int) -> Candidate:
    (heaviest,) = statistics.values.certainly_heaviest(1)
    empty = records - statistics.values.total
    return Candidate(
        field=name,
        values=min(statistics.distinct(), statistics.values.total),
        heaviest=heaviest.item,
        heaviest_share=heaviest.certain_count / records,
        empty_share=empty / records,
        largest_partition=(max(statistics.partitions) + empty / len(statistics.partitions)) / records,
        is_key=statistics.keys == objects,
        is_fit=2 * statistics.unfit < statistics.checked and statistics.values.total >= REPEATS_MIN * statistics.distinct(),
    )


def proposed(candidates: Sequence[Candidate], partition_count: int) -> list[str]:
    """Return the names of up to three fields that would be better keys: they spread records evenly, and look like identifiers."""
    if partition_count == 1:
        return []
    even = [
        candidate
        for candidate in candidates
        if candidate.is_fit and not candidate.is_key and candidate.largest_partition <= even_limit(partition_count)
    ]
    best = min((_rank(candidate.field) for candidate in even), default=0)
    return [candidate.field for candidate in even if _rank(candidate.field) == best][:PROPOSED_MAX]


def _rank(name: str) -> int:
    """Rank a field by how much its name suggests a key: 0 for an id, 1 for a code, 2 for anything else."""
    if IDENTITY.fullmatch(name):
        return 0
    return 1 if CODE.fullmatch(name) else 2
