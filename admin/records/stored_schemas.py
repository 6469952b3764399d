"""Reads the state of a schema registry from the records of `_schemas`, without the registry's HTTP interface."""

from collections.abc import Iterable, Iterator

from quorumlog.admin.client import Admin
from quorumlog.admin.observer import SILENT
from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC
from quorumlog.registry.schema import RegisteredVersion
from quorumlog.registry.state import RegistryState

from .block import Block
from .gapless import TopicReading, stable_spans

SAMPLED = 100  # records at each end of a partition that show which schemas it needs


def read_registry(admin: Admin) -> RegistryState:
    """Read the state of a cluster's registry. It is empty if the cluster has no such topic. Raises AdminError."""
    if admin.topics.find(SCHEMAS_TOPIC) is None:
        return RegistryState()
    spans = stable_spans(admin, SCHEMAS_TOPIC, SILENT.notify)
    return registry_after(TopicReading(admin, SCHEMAS_TOPIC, spans, SILENT.notify).blocks())


def registry_after(blocks: Iterable[Block]) -> RegistryState:
    """Return the state of a registry that has replayed these records."""
    state = RegistryState()
    for block in blocks:
        for key, value in zip(block.keys, block.values, strict=True):
            state = state.replay(key or b"", value)
    return state


def all_versions(state: RegistryState) -> list[RegisteredVersion]:
    """Return the versions of all subjects, including the deleted ones."""
    return [version for subject in sorted(state.subjects) for version in state.versions(subject, with_deleted=True)]


def schema_ids_in(contents: Iterable[bytes | None]) -> Iterator[int]:
    """Yield what may be schema ids in these keys and values: a positive number in the four bytes after a zero."""
    framed = (content for content in contents if content and len(content) >= 5 and not content[0])
    return filter(None, (int.from_bytes(content[1:5]) for content in framed))
