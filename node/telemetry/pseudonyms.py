"""Hides the names of tenants, and of their topics and groups, in metrics that anybody can read.

Tenants need the same port for the registry. The series stay, with the same pseudonyms on all nodes, so alerts still fire.
"""

from collections.abc import Iterable, Iterator
from functools import cache
from hashlib import blake2b

from quorumlog.metadata.configs.tenant import tenants_of
from quorumlog.metadata.image import Image
from quorumlog.metadata.machine import pseudonym_key_of

from ..measures.metrics import Observation
from .metrics import MetricValues

PSEUDONYMIZED_LABELS = frozenset({"tenant", "topic", "group"})  # the labels whose values may be hidden


def with_pseudonyms(readings: Iterable[MetricValues], image: Image) -> Iterator[MetricValues]:
    """Yield the readings with the names of tenants, and of their topics and groups, replaced by keyed hashes."""
    tenants = tenants_of(image)
    if not tenants.by_name:
        yield from readings
        return
    key = pseudonym_key_of(image)

    @cache
    def shown(label: str, name: str) -> str:
        is_hidden = label == "tenant" or (label in PSEUDONYMIZED_LABELS and tenants.owner(name) is not None)
        return f"hidden-{blake2b(ascii(name).encode(), key=key, digest_size=8).hexdigest()}" if is_hidden else name

    for reading in readings:
        numbers = [
            Observation(value, {label: shown(label, str(name)) for label, name in (labels or {}).items()})
            for value, labels in reading.numbers
        ]
        yield reading._replace(numbers=numbers)
