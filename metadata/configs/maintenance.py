"""The nodes that an administrator takes out of service: two settings of all brokers, each with a list of node ids.

drained          The node leads no partition that another in-sync replica can lead. New replicas go elsewhere if possible.
decommissioned   The node is drained, and its replicas move to other nodes (`replicas/evacuation.py`).
"""

from collections.abc import Iterator
from functools import lru_cache

from quorumlog.wire.ids import NodeId

from ..image import CLUSTER_DEFAULT, Image
from ..records import ConfigRecord, ResourceKind
from .setting import split_list

DRAINED_NODES = "quorumlog.drained.nodes"
DECOMMISSIONED_NODES = "quorumlog.decommissioned.nodes"
NODE_LISTS = (DRAINED_NODES, DECOMMISSIONED_NODES)


def drained_nodes(image: Image) -> frozenset[NodeId]:
    """Return the nodes that should lead no partition: the drained and the decommissioned ones."""
    drained, decommissioned = _listed(image, DRAINED_NODES), _listed(image, DECOMMISSIONED_NODES)
    return drained | decommissioned if decommissioned else drained


def decommissioned_nodes(image: Image) -> frozenset[NodeId]:
    """Return the nodes whose replicas should all move to other nodes."""
    return _listed(image, DECOMMISSIONED_NODES)


def without_node(image: Image, node_id: NodeId) -> Iterator[ConfigRecord]:
    """Yield the records that remove a node from the drained and decommissioned lists, so that its id can be used again."""
    for key in NODE_LISTS:
        if node_id in (listed := _listed(image, key)):
            remaining = ",".join(str(listed_id) for listed_id in sorted(listed - {node_id}))
            yield ConfigRecord(ResourceKind.BROKER, CLUSTER_DEFAULT, key, remaining or None)


def _listed(image: Image, key: str) -> frozenset[NodeId]:
    """Return the node ids in the cluster-wide list setting `key`."""
    cluster_values = image.broker_configs.get(CLUSTER_DEFAULT)
    text = cluster_values.get(key) if cluster_values is not None else None
    return _node_ids(text) if text else frozenset()


@lru_cache(maxsize=64)
def _node_ids(text: str) -> frozenset[NodeId]:
    return frozenset(map(int, split_list(text)))
