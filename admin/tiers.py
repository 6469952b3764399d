"""What the nodes report about tiered storage. Apache Kafka reports none of it, so the results are empty there."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Self

from quorumlog.admin.node_states import node_states
from quorumlog.wire import reports
from quorumlog.wire.reports import TierReport

from .client import Admin
from .configs import Resource
from .json_values import typed
from .units import age, size_text

ENABLE, STATE, STORE = "remote.storage.enable", reports.TIERS.name, reports.STORE.name


@dataclass(frozen=True, slots=True)
class TopicTiers:
    """The tiered storage of one topic: the bytes summed over its leaders, and the greatest upload lag `lag_ms`."""

    local_bytes: int
    remote_bytes: int
    lag_bytes: int
    lag_ms: int
    error: str | None

    @classmethod
    def of(cls, tiers: Iterable[TierReport]) -> Self | None:
        """Sum up the states of a topic's partitions. Return None if there are none."""
        states = list(tiers)
        if not states:
            return None
        sums = (sum(getattr(tier, name) for tier in states) for name in ("local_bytes", "remote_bytes", "lag_bytes"))
        local_bytes, remote_bytes, lag_bytes = sums
        error = next(filter(None, (tier.error for tier in states)), None)
        return cls(local_bytes, remote_bytes, lag_bytes, max(tier.lag_ms for tier in states), error)


def read_tiers(admin: Admin, topic: str) -> dict[int, TierReport]:
    """Return the tiering state of each partition of a topic, as its leader reports it.

    Partitions whose leader does not respond are missing. Raises AdminError.
    """
    by_node = admin.transport.try_each(
        admin.metadata(()).brokers, lambda node: admin.configs.state(Resource.topic(topic), STATE, node=node)
    )
    leading = (entry for entries in by_node.values() for entry in entries or () if entry["is_leader"])
    return {entry["partition"]: typed(TierReport, entry) for entry in leading}


def lag_text(lag_bytes: int, lag_ms: int) -> str:
    """Format an upload lag as its size and age, or as "none"."""
    return f"{size_text(lag_bytes)}, {age(lag_ms / 1000)}" if lag_bytes else "none"


def store_failures(admin: Admin, nodes: Iterable[int]) -> dict[int, str]:
    """Return the error of each node that says that it cannot use the object store."""
    return {node: report["error"] for node, report in node_states(admin, nodes, STORE).items() if report["error"]}
