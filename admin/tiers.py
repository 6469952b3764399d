"""What the nodes report about tiered storage. Apache Kafka reports none of it, so the results are empty there."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Self

from quorumlog.admin.node_states import node_states
from quorumlog.wire import reports
from quorumlog.wire.reports import TierReport

from .client import Admin
from .configs import Resource
from .json_values import typed
from .units import age, size_text
from .wording import join_limited

ENABLE, STATE, STORE = "remote.storage.enable", reports.TIERS.name, reports.STORE.name
UNUSED = {  # no failures: a cluster passes through these states while its nodes are restarted one by one
    "off": "it has no remote_storage_url",
    "starting": "it is starting; if this lasts, check that the controller has remote_storage_url",
}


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


def store_problems(admin: Admin, nodes: Iterable[int]) -> tuple[dict[int, str], dict[int, str]]:
    """Return the errors of the nodes that cannot use the object store, and warnings about those that do not use it yet.

    Both are empty if the user may not describe the nodes' settings.
    """
    return problems_in(node_states(admin, nodes, STORE))


def problems_in(states: Mapping[int, reports.ObjectStoreReport]) -> tuple[dict[int, str], dict[int, str]]:
    """Extract the errors, and the warnings about an unused object store, from the nodes' reports. Both are by node."""
    failures = {node: report["error"] for node, report in states.items() if report["error"]}
    if all(report["state"] == "off" for report in states.values()):
        return failures, {}
    return failures, {
        node: UNUSED[report["state"]] for node, report in states.items() if report["state"] in UNUSED and not report["error"]
    }


def store_failures(admin: Admin, nodes: Iterable[int]) -> dict[int, str]:
    """Return the error of each node that cannot use the object store."""
    return store_problems(admin, nodes)[0]


def lost_replica_warnings(admin: Admin, nodes: Iterable[int]) -> list[str]:
    """Return a warning about the topics that lost replicas in a restore to too few nodes, if there are any.

    One node is asked, because each knows them all.
    """
    by_node = node_states(admin, sorted(nodes)[:1], reports.LOST_REPLICAS.name).values()
    names = [f"{topic} (it had {count})" for report in by_node for topic, count in report.items()]
    names.sort(key=lambda name: name.startswith("_"))
    advice = "Reassign their partitions, or delete their setting quorumlog.original.replicas to accept this"
    return [f"topics have lost replicas in a restore: {join_limited(names)}. {advice}"] if names else []
