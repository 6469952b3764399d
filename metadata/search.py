"""`Search` visits many partitions over several decisions, so that no single decision takes long."""

from collections.abc import Collection, Iterable, Iterator
from itertools import islice

from quorumlog.wire.ids import NodeId

from .image import Image, PartitionState


class Search:
    """One pass over partitions in a fixed order, which continues where it has stopped.

    It visits those that were on `node_ids` when it began, or all if that is None. It yields their newest states.
    """

    def __init__(self, image: Image, node_ids: Collection[NodeId] | None = None) -> None:
        self.is_done = False
        self._topics = _all_partitions(image) if node_ids is None else image.replica_index.on_nodes(node_ids)
        self._topic = ""
        self._numbers: Iterator[int] = iter(())  # those that are left of that topic

    def next_partitions(self, image: Image, count_max: int | None) -> Iterator[tuple[str, PartitionState]]:
        """Iterate over the topic name and state of up to `count_max` more partitions. The caller may stop sooner."""
        return islice(self._remaining(image), count_max)

    def _remaining(self, image: Image) -> Iterator[tuple[str, PartitionState]]:
        while True:
            name = self._topic
            if (topic := image.topics.get(name)) is not None:
                for state in map(topic.partitions.get, self._numbers):
                    if state is not None:
                        yield name, state
            following = next(self._topics, None)
            if following is None:
                self.is_done = True
                return
            self._topic = following[0]
            self._numbers = iter(following[1])


def _all_partitions(image: Image) -> Iterator[tuple[str, Iterable[int]]]:
    for name in sorted(image.topics):
        yield name, sorted(image.topics[name].partitions)
