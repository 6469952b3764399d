"""The simple twin of the index of partitions by node: a search of all partitions."""

from collections import Counter, defaultdict

from quorumlog.metadata.image import Image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.metadata.replica_index import ReplicaIndex


def searched_index(image: Image) -> ReplicaIndex:
    """Return the index that the image must have."""
    partitions = [(name, state) for name, topic in image.topics.items() for state in topic.partitions.values()]
    by_node: defaultdict[int, Counter[str]] = defaultdict(Counter)
    moving = Counter[str]()
    for name, state in partitions:
        for node in state.replicas:
            by_node[node][name] |= 2**state.partition
        if state.is_moving:
            moving[name] |= 2**state.partition
    return ReplicaIndex(
        by_node=PersistentMap({node: PersistentMap(topics) for node, topics in by_node.items()}),
        moving=PersistentMap(moving),
        pairs=PersistentMap(Counter((state.replicas[0], node) for _, state in partitions for node in state.replicas[1:])),
        heirs=PersistentMap(Counter(state.replicas[:2] for _, state in partitions)),
        partition_count=len(partitions),
    )
