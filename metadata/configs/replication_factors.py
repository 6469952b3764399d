"""The default replication factors, which follow the size of the cluster unless a node's settings name a number."""

from collections.abc import Mapping

from ..image import Image
from ..internal_topics import OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC
from .maintenance import decommissioned_nodes
from .setting import split_list

AUTOMATIC = "0"  # in a node's static settings; clients see the present number instead
AUTOMATIC_MAX = 3

DEFAULT_FACTOR = "default.replication.factor"
OFFSETS_FACTOR = "offsets.topic.replication.factor"
TRANSACTIONS_FACTOR = "transaction.state.log.replication.factor"
FACTOR_OF_TOPIC = {OFFSETS_TOPIC: OFFSETS_FACTOR, SCHEMAS_TOPIC: OFFSETS_FACTOR, TRANSACTIONS_TOPIC: TRANSACTIONS_FACTOR}


def automatic_factor(image: Image, broker_defaults: Mapping[str, str]) -> int:
    """Return three if the cluster has three hosts, and otherwise the number of configured voters, up to three.

    The voters count before they have registered, so that the first topics of a new cluster get all their replicas. A second host
    raises nothing, because `min.insync.replicas=2` would then stop all writes while either host is down.
    """
    leaving = decommissioned_nodes(image)
    hosts = {broker.host or node for node, broker in image.brokers.items() if node not in leaving}
    voters = split_list(broker_defaults.get("controller.quorum.voters", ""))
    return AUTOMATIC_MAX if len(hosts) >= AUTOMATIC_MAX else min(AUTOMATIC_MAX, max(len(voters), 1))


def with_present_factors(image: Image, broker_defaults: Mapping[str, str]) -> Mapping[str, str]:
    """Return a node's static settings with the present number for each replication factor that is automatic."""
    names = [name for name in (DEFAULT_FACTOR, OFFSETS_FACTOR, TRANSACTIONS_FACTOR) if broker_defaults.get(name) == AUTOMATIC]
    return {**broker_defaults, **dict.fromkeys(names, str(automatic_factor(image, broker_defaults)))}


def follows_cluster(topic: str, broker_defaults: Mapping[str, str]) -> bool:
    """Return whether the topic stores state of the cluster, and the controller chooses the number of its replicas."""
    return topic in FACTOR_OF_TOPIC and broker_defaults.get(FACTOR_OF_TOPIC[topic]) == AUTOMATIC
