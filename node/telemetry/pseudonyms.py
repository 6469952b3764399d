"""Hides the names of topics, groups, tenants and mirrors in metrics that anybody can read.

The series stay, with the same pseudonyms on all nodes, so alerts still fire.
"""

from collections.abc import Iterable, Iterator
from functools import cache
from hashlib import blake2b

from quorumlog.metadata.image import Image
from quorumlog.metadata.internal_topics import is_internal
from quorumlog.metadata.machine import pseudonym_key_of

from ..measures.metrics import Observation
from .metrics import MetricValues

NAMING_LABELS = frozenset({"topic", "group", "tenant", "mirror"})  # their values are names that users have chosen


def with_pseudonyms(readings: Iterable[MetricValues], image: Image) -> Iterator[MetricValues]:
    """Yield the readings with the names that users have chosen replaced by keyed hashes."""
    key = pseudonym_key_of(image)

    @cache
    def shown(label: str, name: str) -> str:
        is_hidden = label in NAMING_LABELS and not (label == "topic" and is_internal(name))
        return f"hidden-{blake2b(ascii(name).encode(), key=key, digest_size=8).hexdigest()}" if is_hidden else name

    for reading in readings:
        numbers = [
            Observation(value, {label: shown(label, str(name)) for label, name in (labels or {}).items()})
            for value, labels in reading.numbers
        ]
        yield reading._replace(numbers=numbers)
