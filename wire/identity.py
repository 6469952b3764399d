"""The identity of a cluster, which a mirror or a backup pins so that it never follows another cluster. No I/O.

A cluster id proves nothing: it is configured, so a cluster that has lost all disks comes back with it. From level 5 on, a cluster
also has a random *incarnation*. For Apache Kafka and lower levels, the proof is a topic that still has its random id.

    if reason := why_another_cluster(pinned, seen):
        stop, and change nothing
    store(updated_pin(pinned, seen))
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from uuid import UUID

import msgspec

from .ids import NO_TOPIC_ID
from .wording import join_limited

PINNED_TOPICS_MAX = 32
INCARNATION_HEADER = "Quorumlog-Incarnation"  # in the response of a schema registry to `GET /`
# The first word of an incarnation says how it began. A cluster from before level 5 gets it with its upgrade.
FORMATTED, RESTORED, UPGRADED = "formatted", "restored", "upgraded"


@dataclass(frozen=True, slots=True)
class ClusterIdentity:
    """The facts that distinguish a cluster from a later one at its address. An empty field is not known."""

    cluster_id: str = ""
    incarnation: str = ""
    topic_ids: Mapping[str, UUID] = field(default_factory=dict)  # of visible topics; NO_TOPIC_ID before Kafka 2.8

    @property
    def is_distinctive(self) -> bool:
        """Whether it has something that a newly formatted cluster with the same configuration cannot have."""
        return bool(self.incarnation) or any(topic_id != NO_TOPIC_ID for topic_id in self.topic_ids.values())

    def as_text(self) -> str:
        """Return the identity as JSON, which `parse_identity` reads."""
        return msgspec.json.encode(self, order="deterministic").decode()


def parse_identity(text: str) -> ClusterIdentity:
    """Parse the result of `ClusterIdentity.as_text`. Raises ValueError."""
    try:
        return msgspec.json.decode(text, type=ClusterIdentity)
    except msgspec.DecodeError as error:
        raise ValueError(f"not the identity of a cluster: {error}") from error


def why_another_cluster(pinned: ClusterIdentity, seen: ClusterIdentity) -> str | None:
    """Return why the cluster that is `seen` cannot be taken for the pinned one, or None if it can.

    `seen` must have those of the pinned topics that exist. Without an incarnation, a cluster that has deleted all pinned topics
    looks like a new one, so the caller must let an operator accept it.
    """
    if pinned.cluster_id and seen.cluster_id and pinned.cluster_id != seen.cluster_id:
        return f"its cluster id is {seen.cluster_id!r}, and was {pinned.cluster_id!r}"
    if pinned.incarnation:
        if seen.incarnation == pinned.incarnation:
            return None
        if seen.incarnation.startswith(FORMATTED):
            return "it was formatted again"
        if seen.incarnation.startswith(RESTORED):
            return "it was restored from a bucket, and has an older state"
    evidence = _evidence(pinned)
    if evidence and not any(_has_topic(seen, name, topic_id) for name, topic_id in evidence.items()):
        return f"each of its known topics is gone, hidden or created again: {join_limited(sorted(evidence))}"
    return None


def updated_pin(pinned: ClusterIdentity, seen: ClusterIdentity) -> ClusterIdentity:
    """Return the identity to store after `seen` was accepted. For the first pin, pass an empty `pinned`.

    It keeps the topics that are likely to last: the internal ones, and then those that are pinned already.
    """
    names = sorted(seen.topic_ids, key=lambda name: (not name.startswith("__"), name not in pinned.topic_ids, name))
    return replace(seen, topic_ids={name: seen.topic_ids[name] for name in sorted(names[:PINNED_TOPICS_MAX])})


def _evidence(pinned: ClusterIdentity) -> dict[str, UUID]:
    """Return the pinned topics that identify the cluster. Without ids, names must do, except those that each cluster has."""
    with_ids = {name: topic_id for name, topic_id in pinned.topic_ids.items() if topic_id != NO_TOPIC_ID}
    return with_ids or {name: NO_TOPIC_ID for name in pinned.topic_ids if not name.startswith("__")}


def _has_topic(seen: ClusterIdentity, name: str, topic_id: UUID) -> bool:
    """Return whether the cluster has this topic. During the upgrade to Kafka 2.8, only some brokers report its id."""
    seen_id = seen.topic_ids.get(name)
    return seen_id is not None and (seen_id == topic_id or NO_TOPIC_ID in (seen_id, topic_id))
