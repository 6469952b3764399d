"""Checks that tenants stay within their limits, and that each node isolates them according to its current metadata."""

from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple

from quorumlog.metadata.image import Image
from quorumlog.partitions.partition import Partition
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.ids import TopicPartition
from tests.sim.clients.tenant_plan import PREFIXES

from .sight import ClusterObservation, Violation

Settings = Mapping[str, Mapping[str, str]]  # by tenant


class TenantResponse(NamedTuple):
    """A node's response to a user's request: its timing, and the error code of each topic."""

    user: str
    action: str
    node_id: int
    sent_at: float
    answered_at: float
    codes: Mapping[str, int]  # by topic


class TenantWatch:
    """Checks the isolation and limits of tenants. It parses their settings independently of the product code."""

    def __init__(self) -> None:
        self._sight = ClusterObservation(0.0, {}, {}, ())
        self._images: dict[int, Image] = {}
        self._tenants: dict[int, list[tuple[float, Settings]]] = {}  # that each node had, and since when
        self._accepted = Counter[Partition]()  # bytes, by the replica that was the leader
        self._pseudonym_keys = set[bytes]()

    def look(self, sight: ClusterObservation) -> None:
        self._sight = sight
        for node_id in sight.moved:
            node = sight.nodes.get(node_id)
            if node is not None and (image := node.cluster.image) is not self._images.get(node_id):
                self._images[node_id] = image
                self._tenants.setdefault(node_id, []).append((sight.now, image.access.tenants))
                check_limits(image)
                self._check_pseudonym_key(node_id, image)

    def _check_pseudonym_key(self, node_id: int, image: Image) -> None:
        if image.access.tenants:
            self._pseudonym_keys.add(image.pseudonym_key)
            if len(self._pseudonym_keys) > 1:
                raise Violation("tenants-survive", f"node {node_id} has another key of pseudonyms at index {image.index}")

    def on_answer(self, answered: TenantResponse) -> None:
        """Raise Violation if the response fits none of the tenant settings that the node had during the request."""
        history = self._tenants[answered.node_id]
        ends = [since for since, _ in history[1:]] + [float("inf")]
        meanwhile = [
            settings
            for (since, settings), end in zip(history, ends, strict=True)
            if since <= answered.answered_at and end >= answered.sent_at
        ]
        for topic, code in answered.codes.items():
            is_refused = code == ErrorCode.topic_authorization_failed
            if all(permits(tenants, answered.user, topic) is is_refused for tenants in meanwhile):
                raise Violation("tenants-stay-apart", f"{topic} was {'refused' if is_refused else 'served'}: {answered}")

    def on_stored(self, node_id: int, topic: str, partition: int, size: int) -> None:
        """Count an accepted batch, and check that the node exceeds no tenant's storage limit by more than one batch."""
        node = self._sight.nodes.get(node_id)
        if node is None or (replica := node.replicas.partitions.get(TopicPartition(topic, partition))) is None:
            return
        self._accepted[replica] += size
        for tenant, settings in node.cluster.image.access.tenants.items():
            replicas = (
                tenant_replica
                for tp, tenant_replica in node.replicas.partitions.items()
                if tp.topic.startswith(settings["prefix"])
            )
            accepted = sum(min(self._accepted[tenant_replica], tenant_replica.size) for tenant_replica in replicas)
            if accepted > int(settings["stored.bytes.max"]) + size:
                raise Violation("tenants-keep-limits", f"node {node_id} has accepted {accepted} bytes of {tenant}: {settings}")

    def check_survival(self) -> None:
        for node_id, node in self._sight.nodes.items():
            if (held := set(node.cluster.image.access.tenants)) != set(PREFIXES):
                raise Violation("tenants-survive", f"node {node_id} has the tenants {sorted(held)}")

    # --- for the workload

    def stored(self, tenant: str) -> int:
        replicas = (replica for node in self._sight.nodes.values() for replica in node.replicas.partitions.values())
        return sum(replica.size for replica in replicas if replica.tp.topic.startswith(PREFIXES[tenant]))

    def topics_of(self, tenant: str) -> list[str]:
        return sorted(topic for topic in self._newest().topics if topic.startswith(PREFIXES[tenant]))

    def replicas_of(self, topic: str) -> dict[int, set[int]]:
        """Return the nodes that are assigned to each partition of the topic."""
        return {number: set(state.replicas) for number, state in self._newest().topics[topic].partitions.items()}

    def leader_of(self, topic: str, partition: int) -> int | None:
        state = self._newest().partition(topic, partition)
        return None if state is None or state.leader < 0 else state.leader

    def _newest(self) -> Image:
        return max(self._images.values(), key=lambda image: image.index)


def permits(tenants: Settings, user: str, topic: str) -> bool:
    """Return whether the user and the topic belong to the same tenant, or both to none. ACLs are not considered."""
    member_of = {name for name, settings in tenants.items() if f"user.{user}" in settings}
    return member_of == {name for name, settings in tenants.items() if topic.startswith(settings["prefix"])}


def check_limits(image: Image) -> None:
    users = [key for settings in image.access.tenants.values() for key in settings if key.startswith("user.")]
    if len(set(users)) < len(users):
        raise Violation("tenants-stay-apart", f"a user has two tenants in image {image.index}")
    for tenant, settings in image.access.tenants.items():
        topics = sorted(topic for topic in image.topics if topic.startswith(settings["prefix"]))
        if (count := sum(len(image.topics[topic].partitions) for topic in topics)) > int(settings["partitions.max"]):
            raise Violation("tenants-keep-limits", f"{tenant} has {count} partitions in image {image.index}: {settings}")
        for topic in topics:
            own: Mapping[str, str] = image.topic_configs.get(topic, {})
            times = [int(own.get(key, -1)) for key in ("retention.ms", "segment.ms")]
            if own.get("cleanup.policy") != "delete" or not all(0 <= ms <= int(settings["retention.ms.max"]) for ms in times):
                raise Violation("tenants-keep-limits", f"{topic} has {own} in image {image.index}: {settings}")
