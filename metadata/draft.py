"""An unfinished decision of the controller: the records so far, and the image that results from them."""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import BrokerEpoch, NodeId
from quorumlog.wire.levels import SUPPORTED, Levels
from quorumlog.wire.values import Value

from .configs.maintenance import drained_nodes
from .configs.topic import effective_min_isr, unclean_election_allowed
from .features.conflicts import check_features
from .image import Broker, Image, PartitionState
from .records import Record
from .replay import replay, replay_all
from .requests import Reply

VISITS_PER_CHANGE = 10  # a change of a partition takes about as long as a look at so many


@dataclass(frozen=True, slots=True, kw_only=True)
class ControllerConfig:
    """The timeouts and limits of the controller, from the static configuration of its node."""

    session_timeout_s: float = 2.0  # a broker that is silent for longer is fenced
    leader_rebalance_interval_s: float = 300.0  # between two rounds of moving leadership to preferred replicas; 0 is never
    leader_moves_max: int = 100  # in one round
    leader_moves_pause_s: float = 1.0  # between rounds while more than that many are to be moved
    evacuation_moves_max: int = 10  # moves away from decommissioned nodes at the same time
    moves_pause_s: float = 0.5  # between searches for replicas to move while some are moving; the end of a move cuts it short
    moves_idle_s: float = 5.0  # the same while none is, for example because too few nodes are live
    changes_at_once_max: int = 1_000  # of partitions, in one part of a failover: see sweep.py
    partitions_per_request_max: int = 10_000
    partitions_max: int = 100_000  # in the cluster
    broker_defaults: Mapping[str, str] = field(default_factory=dict)  # static settings under Kafka's names
    levels: Levels = SUPPORTED

    @property
    def rebalances_leaders(self) -> bool:
        return 0 < self.leader_rebalance_interval_s < math.inf

    @property
    def visits_at_once_max(self) -> int:
        """The number of partitions after which a search or a plan pauses, so that other work can run."""
        return VISITS_PER_CHANGE * self.changes_at_once_max


class ControllerResult(Value, frozen=True):
    """The result of one step of the controller: records for the metadata log, and the reply to the request.

    The reply may be sent once these records, and all records of earlier decisions, are committed.
    """

    records: tuple[Record, ...]
    reply: Reply


@dataclass(slots=True)
class Leftovers:
    """The partitions in which a decision has left changes to a sweep (`sweep.py`), as when it has reached its limit."""

    failing: set[NodeId] = field(default_factory=set)  # those on these nodes may need another leader or a smaller ISR
    is_anywhere: bool = False  # any partition may need that, or may be able to end its move
    returning: set[NodeId] = field(default_factory=set)  # these nodes may be able to lead their preferred partitions again


class Draft:
    """A working copy of the image that collects the records of one decision.

    At the end the controller adopts its image and records, or drops it.
    """

    def __init__(self, image: Image, config: ControllerConfig) -> None:
        self.image = image
        self.config = config
        self.records: list[Record] = []
        self.leftovers = Leftovers()

    def add(self, record: Record) -> None:
        """Append a record to the decision, and apply it to the draft's image."""
        self.image = replay(self.image, record)
        self.records.append(record)

    def add_all(self, records: Sequence[Record]) -> None:
        """Append records to the decision and apply them to the draft's image, faster than `add` for each."""
        self.image = replay_all(self.image, records, self.image.index, self.image.time_ms)
        self.records += records

    def decide_item[T](self, item: Callable[[], T], *, keep: bool = True) -> T | ClusterError:
        """Call `item` to decide one item of a request, and return its result or the ClusterError that it raised.

        The item's records are rolled back after an error, or if `keep` is False.
        """
        image = self.image
        record_count = len(self.records)
        result: T | ClusterError
        try:
            result = item()
        except ClusterError as error:
            result = error
        if isinstance(result, ClusterError) or not keep:
            self.image = image
            del self.records[record_count:]
        return result

    def check_features(self, before: Image, topics: Iterable[str]) -> None:
        """Raise INVALID_CONFIG if the changes since `before` give one of these topics a feature that it cannot have."""
        check_features(before, self.image, topics, self.config.broker_defaults)

    # --- reading

    def require_broker(self, node_id: NodeId, broker_epoch: BrokerEpoch) -> Broker:
        """Return the broker if it is registered with this epoch. Raises BROKER_ID_NOT_REGISTERED or STALE_BROKER_EPOCH."""
        broker = self.image.brokers.get(node_id)
        if broker is None:
            raise ClusterError(ErrorCode.broker_id_not_registered, f"broker {node_id} is not registered")
        if broker.broker_epoch != broker_epoch:
            raise ClusterError(
                ErrorCode.stale_broker_epoch,
                f"broker {node_id} sent epoch {broker_epoch}, but is registered with epoch {broker.broker_epoch}",
            )
        return broker

    def is_active_broker(self, node_id: NodeId) -> bool:
        """Return whether the broker is registered, not fenced and not shutting down."""
        broker = self.image.brokers.get(node_id)
        return broker is not None and not broker.fenced and not broker.in_shutdown

    def is_drained(self, node_id: NodeId) -> bool:
        """Return whether the broker is drained: it leads only partitions that no other in-sync replica can lead."""
        return node_id in drained_nodes(self.image)

    def partitions(self, topic: str | None = None) -> Iterator[tuple[str, PartitionState]]:
        """Yield the topic name and state of all partitions, or those of one topic, in a fixed order.

        Records that are added during the iteration do not affect it.
        """
        topics = self.image.topics
        for name, listed_topic in sorted(topics.items()) if topic is None else [(topic, topics[topic])]:
            for number in sorted(listed_topic.partitions):
                yield name, listed_topic.partitions[number]

    def partitions_on(self, *node_ids: NodeId) -> Iterator[tuple[str, PartitionState]]:
        """Iterate like `partitions`, but only over those with a replica on one of these nodes. The others cost nothing."""
        return _states(self.image, self.image.replica_index.on_nodes(node_ids))

    def moving_partitions(self) -> Iterator[tuple[str, PartitionState]]:
        """Iterate like `partitions`, but only over those with a reassignment in progress. The others cost nothing."""
        return _states(self.image, self.image.replica_index.in_motion())

    def min_isr(self, topic: str, state: PartitionState) -> int:
        """Return the partition's effective `min.insync.replicas`, which is at most its number of replicas.

        Replicas that a reassignment adds do not count, so that commits do not wait for them.
        """
        return effective_min_isr(self.image, topic, len(state.original), self.config.broker_defaults)

    def unclean_election_allowed(self, topic: str) -> bool:
        return unclean_election_allowed(self.image, topic, self.config.broker_defaults)


def _states(image: Image, topics: Iterable[tuple[str, list[int]]]) -> Iterator[tuple[str, PartitionState]]:
    for name, numbers in topics:
        partitions = image.topics[name].partitions
        for number in numbers:
            yield name, partitions[number]
