"""Finds the partitions that have fewer replicas than the others of their topic, and the topics with a single copy."""

from collections.abc import Iterator

from quorumlog.admin.client import Admin
from quorumlog.admin.configs import Resource, values_of
from quorumlog.admin.moves import final_replicas
from quorumlog.admin.wording import about_partitions, amount, join_limited

from .state import State

DEFAULT_FACTOR = "default.replication.factor"
REMEDY = "`quorumlog topics reassign TOPIC --to NODES` adds replicas"


def missing_copy_warnings(admin: Admin, state: State) -> Iterator[str]:
    """Yield warnings about partitions that have fewer replicas than they should. Raises AdminError."""
    counts = {place: len(replicas) for place, replicas in final_replicas(state.topics.values(), state.moves).items()}
    factors: dict[str, int] = {}
    for place, count in counts.items():
        factors[place.topic] = max(count, factors.get(place.topic, 0))

    fewer = sorted(place for place, count in counts.items() if count < factors[place.topic])
    for text in about_partitions(fewer, "with fewer replicas than others of the same topic"):
        yield f"{text}; {REMEDY}"

    single = sorted(topic for topic, factor in factors.items() if factor == 1)
    if single and len(state.up) > 1 and (usual := _default_factor(admin, min(state.up))) > 1:
        topics = amount(len(single), "topic has", "topics have")
        yield f"{topics} one replica, although new topics get {usual}: {join_limited(single)}; {REMEDY}"


def _default_factor(admin: Admin, node: int) -> int:
    """Return the number of replicas that a new topic gets. Raises AdminError."""
    settings = admin.configs.describe(Resource.broker(node), [DEFAULT_FACTOR])
    return int(values_of(settings).get(DEFAULT_FACTOR) or 0)
