"""What the nodes report about tiered storage. Apache Kafka reports none of it, so the results are empty there."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Self

from .client import Admin
from .configs import Resource
from .errors import AdminError
from .plain import typed
from .units import age, size_text

ENABLE, STATE, STORE = "remote.storage.enable", "quorumlog.remote.state", "quorumlog.remote.store"
TIMEOUT_S = 2.0


@dataclass(frozen=True, slots=True)
class Tier:
    """One partition on its leader. The lag is what waits for the upload; `lag_ms` is the age of the oldest of it."""

    partition: int
    local_start_offset: int
    remote_end_offset: int  # -1: nothing is uploaded
    local_bytes: int
    remote_bytes: int
    lag_bytes: int
    lag_ms: int
    error: str | None

    @property
    def total_bytes(self) -> int:
        """Each offset counts once."""
        return self.remote_bytes + self.lag_bytes


@dataclass(frozen=True, slots=True)
class TopicTiers:
    """The sums over a topic's leaders, and the greatest `lag_ms`."""

    local_bytes: int
    remote_bytes: int
    lag_bytes: int
    lag_ms: int
    error: str | None

    @classmethod
    def of(cls, tiers: Iterable[Tier]) -> Self | None:
        if not (ones := list(tiers)):
            return None
        sums = (sum(getattr(one, name) for one in ones) for name in ("local_bytes", "remote_bytes", "lag_bytes"))
        local_bytes, remote_bytes, lag_bytes = sums
        error = next(filter(None, (one.error for one in ones)), None)
        return cls(local_bytes, remote_bytes, lag_bytes, max(one.lag_ms for one in ones), error)


def read_tiers(admin: Admin, topic: str) -> dict[int, Tier]:
    """By partition, for a tiered topic; those whose leader does not respond are missing. Raises AdminError."""
    found = admin.transport.try_each(
        admin.metadata(()).brokers, lambda node: admin.configs.state(Resource.topic(topic), STATE, node=node)
    )
    leading = (one for ones in found.values() for one in ones or () if one["is_leader"])
    return {one["partition"]: typed(Tier, one) for one in leading}


def lag_text(lag_bytes: int, lag_ms: int) -> str:
    return f"{size_text(lag_bytes)}, {age(lag_ms / 1000)}" if lag_bytes else "none"


def store_failures(admin: Admin, nodes: Iterable[int]) -> dict[int, str]:
    """The nodes that cannot use the object store, with their errors. Empty if the user may not describe their settings."""
    try:
        found = admin.transport.try_each(
            nodes, lambda node: admin.configs.state(Resource.broker(node), STORE, node=node, timeout_s=TIMEOUT_S)
        )
    except AdminError:
        return {}
    return {node: one["error"] or one["state"] for node, one in found.items() if one and one["state"] in ("failing", "refused")}
