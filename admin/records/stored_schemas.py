"""Reads the state of a schema registry from the records of `_schemas`, without the registry's HTTP interface."""

from collections.abc import Iterable

from quorumlog.admin.client import Admin
from quorumlog.admin.observer import SILENT
from quorumlog.metadata.internal_topics import SCHEMAS_TOPIC
from quorumlog.registry.schema import RegisteredVersion
from quorumlog.registry.state import RegistryState

from .block import Block
from .gapless import TopicReading, stable_spans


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
