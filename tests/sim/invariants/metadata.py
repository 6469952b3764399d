"""The invariants of the metadata image and the controller."""

from quorumlog.metadata.image import Image
from quorumlog.metadata.replica_index import ReplicaIndex
from quorumlog.wire.ids import TopicIdPartition
from tests.metadata.searched import searched_index

from .model import ClusterModel
from .sight import ClusterChanges, Invariant, NodeIncarnation


class ImagesAgree(Invariant):
    """Checks that nodes that have applied the metadata log up to the same index have equal images."""

    name = "images-agree"

    def __init__(self, model: ClusterModel) -> None:
        self._images: dict[
            int, tuple[NodeIncarnation, Image]
        ] = {}  # by index, as the first node had it; they share most of what they hold

    def look(self, news: ClusterChanges) -> None:
        for life, _, image in news.images:
            first, expected = self._images.setdefault(image.index, (life, image))
            if expected is not image and expected != image:
                fields = [name for name in Image.__slots__ if getattr(expected, name) != getattr(image, name)]
                raise self.broken(f"{life} and {first} differ at index {image.index} in {', '.join(fields)}")


class IndexEqualsSearch(Invariant):
    """Checks that the index of partitions by node, in each image of each node, equals a search of all partitions."""

    name = "index-equals-search"

    def __init__(self, model: ClusterModel) -> None:
        self._searched: dict[int, ReplicaIndex] = {}  # by the index of the image, which `images-agree` makes enough

    def look(self, news: ClusterChanges) -> None:
        for life, _, image in news.images:
            if image.index not in self._searched:
                self._searched[image.index] = searched_index(image)
            if image.replica_index != (expected := self._searched[image.index]):
                raise self.broken(f"{life} has {image.replica_index} at index {image.index}, and a search finds {expected}")


class ImagesGoForward(Invariant):
    """Checks that a process never returns to an older metadata image, format level, leader epoch or partition epoch."""

    name = "images-go-forward"

    def __init__(self, model: ClusterModel) -> None:
        pass

    def look(self, news: ClusterChanges) -> None:
        for life, old, image in news.images:
            if image.index < old.index:
                raise self.broken(f"{life} went from index {old.index} back to {image.index}")
            if image.level < old.level:
                raise self.broken(f"{life} went from level {old.level} back to {image.level}")
        for copy in news.copies:
            before, stand = copy.before, copy.stand
            if before is None:
                continue
            if stand.leader_epoch < before.leader_epoch or stand.partition_epoch < before.partition_epoch:
                raise self.broken(
                    f"{copy} went from leader epoch {before.leader_epoch}, partition epoch {before.partition_epoch} "
                    f"to {stand.leader_epoch}, {stand.partition_epoch}"
                )


class EpochsRise(Invariant):
    """Checks that each committed partition change raises the partition epoch, and each new leader the leader epoch."""

    name = "epochs-rise"

    def __init__(self, model: ClusterModel) -> None:
        pass

    def look(self, news: ClusterChanges) -> None:
        for before, state in news.states:
            if before is None:
                continue
            is_led_anew = state.leader != before.leader
            if state.partition_epoch <= before.partition_epoch or state.leader_epoch < before.leader_epoch + is_led_anew:
                raise self.broken(f"{before} became {state}")


class ReplicasStay(Invariant):
    """Checks that a partition never has fewer replicas than at its creation. No simulated move requests fewer."""

    name = "replicas-stay"

    def __init__(self, model: ClusterModel) -> None:
        self._counts: dict[TopicIdPartition, int] = {}

    def look(self, news: ClusterChanges) -> None:
        for _, state in news.states:
            created_with = self._counts.setdefault((state.topic_id, state.partition), len(state.original))
            if len(state.target) < created_with or len(state.original) < created_with:
                raise self.broken(f"created with {created_with} replicas: {state}")


class OneControllerPerTerm(Invariant):
    """Checks that at most one process is the active controller in each Raft term."""

    name = "one-controller-a-term"

    def __init__(self, model: ClusterModel) -> None:
        self._active: dict[int, NodeIncarnation] = {}

    def look(self, news: ClusterChanges) -> None:
        for life, term in news.controllers:
            first = self._active.setdefault(term, life)
            if first != life:
                raise self.broken(f"{life} is the active controller in term {term}, and so was {first}")
