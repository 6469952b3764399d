"""Reassignments of partitions, their throttles, and elections of leaders: `Admin.moves`.

A throttle has the settings of kafka-reassign-partitions, so either tool can continue where the other stopped.
"""

import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.ids import TopicPartition

from .configs import ALL_BROKERS, Change, Changes, Configs, Operation, Resource, Settings
from .errors import AdminError, NotFound, PartialFailure, Refused, checked, error_in
from .logs import Logs
from .metadata import Partition, Topic, by_place, by_topic, with_fields
from .observer import SILENT, Observer
from .pins import TopicPins
from .retry import poll
from .topics import TIMEOUT_MS, Topics
from .transport import Node, Transport
from .waiting import STALLED_S, Stalled, Standstill

__all__ = ["Copy", "Move", "Moves"]

LISTS = ("leader.replication.throttled.replicas", "follower.replication.throttled.replicas")
RATES = ("leader.replication.throttled.rate", "follower.replication.throttled.rate")
CHECK_S = 0.5
METADATA_LAG_S = 5.0
STEPS = 1000  # of the progress

Assignment = Mapping[TopicPartition, Sequence[int]]  # the replicas of each partition; the first one is the preferred leader


@dataclass(frozen=True, slots=True)
class Move:
    """A reassignment in progress, from the replicas `origin` to the replicas `to`."""

    to: Sequence[int]
    adding: Sequence[int]
    origin: Sequence[int] = ()


@dataclass(frozen=True, slots=True)
class Copy:
    """The progress of a move: the bytes of the smallest new replica, and the share of all bytes that is copied."""

    move: Move
    size: int
    share: float


def read_moves(transport: Transport) -> dict[TopicPartition, Move]:
    """Request the moves in progress, and return them by partition and in order."""
    body = {"timeout_ms": TIMEOUT_MS, "topics": None}
    entries = by_place(transport.request(ApiKey.LIST_PARTITION_REASSIGNMENTS, body).topics)
    return {
        partition: Move(
            to=[node for node in entry.replicas if node not in entry.removing_replicas],
            adding=list(entry.adding_replicas),
            origin=[node for node in entry.replicas if node not in entry.adding_replicas],
        )
        for partition, entry in sorted(entries.items())
    }


def final_replicas(topics: Iterable[Topic], moves: Mapping[TopicPartition, Move]) -> dict[TopicPartition, Sequence[int]]:
    """Return the replicas that each partition of these topics will have when the moves have ended."""
    return {
        place: moves[place].to if place in moves else partition.replicas
        for topic in topics
        for place, partition in zip(topic.places(), topic.partitions, strict=True)
    }


class Moves:
    """Reassigns partitions, throttles their copying, and elects leaders.

    Each method raises AdminError; those about several partitions raise PartialFailure.
    """

    def __init__(self, transport: Transport, topics: Topics, configs: Configs, logs: Logs) -> None:
        self._transport = transport
        self._topics = topics
        self._configs = configs
        self._logs = logs

    def all(self) -> dict[TopicPartition, Move]:
        """Return the moves in progress, by partition and in order."""
        return read_moves(self._transport)

    def copies(self, places: Collection[TopicPartition] | None = None) -> dict[TopicPartition, Copy]:
        """Return the progress of the moves of these partitions, or of all."""
        moves = {partition: move for partition, move in self.all().items() if places is None or partition in places}
        sizes = self._logs.sizes(moves) if moves else {}
        return {partition: copy_of(move, sizes[partition]) for partition, move in moves.items()}

    def start(self, wanted: Assignment, *, bytes_per_s: int | None = None, validate_only: bool = False) -> None:
        """Begin to move partitions to nodes that are in service. A throttle applies until `lift_throttles`."""
        metadata = self._topics.metadata(by_topic(wanted))
        if missing := [node for nodes in wanted.values() for node in nodes if node not in metadata.brokers]:
            raise NotFound(f"broker {missing[0]} is not in service; in service are {', '.join(map(str, metadata.brokers))}")
        if validate_only:
            return
        if bytes_per_s is not None:
            current = {partition: state.replicas for partition, state in self._partitions(wanted).items()}
            listed = self._configs.describe_all(map(Resource.topic, by_topic(wanted)), LISTS)
            rates = _rates(current, wanted, bytes_per_s, metadata.brokers)
            self._configs.alter_all(rates | _appending(_throttled_replicas(current, wanted), listed))
        self.reassign(wanted)

    def cancel(self, places: Collection[TopicPartition], *, validate_only: bool = False) -> list[TopicPartition]:
        """Cancel the moves of these partitions, and lift their throttles. Return the partitions that were moving."""
        moving = [partition for partition in self.all() if partition in places]
        if moving and not validate_only:
            self.reassign(dict.fromkeys(moving))
            self.lift_throttles(by_topic(moving), ended=moving)
        return moving

    def wait(
        self, wanted: Assignment, observer: Observer = SILENT, stalled_s: float | None = STALLED_S
    ) -> dict[TopicPartition, Partition]:
        """Wait until these partitions have finished moving, and return their metadata.

        The replicas can differ from `wanted` if another client has changed a move. Raises Stalled if nothing is copied for
        `stalled_s`.
        """
        standstill = Standstill(stalled_s)
        done = 0
        with observer.progress(f"moving {', '.join(by_topic(wanted))}", STEPS) as advance:
            while copies := self.copies(wanted):
                if standstill.is_over({partition: copy.size for partition, copy in copies.items()}):
                    topic, number = next(iter(copies))
                    raise Stalled(
                        f"nothing was copied for {stalled_s:g} s. The moves continue when they can, and a throttle stays. "
                        f"`quorumlog cluster explain {topic}-{number}` shows the cause"
                    )
                share = 1 - sum(1 - copy.share for copy in copies.values()) / len(wanted)
                advance(step := max(0, int(STEPS * share) - done))
                done += step
                time.sleep(CHECK_S)
        # The broker that responds may learn the result late.
        return poll(
            lambda: self._partitions(wanted),
            lambda current: not astray(wanted, current),
            timeout_s=METADATA_LAG_S,
            pause_s=CHECK_S / 10,
        )

    def elect(
        self, places: Iterable[TopicPartition] | None = None, *, unclean: bool = False
    ) -> dict[TopicPartition, Refused | None]:
        """Make the preferred replicas the leaders. Return None for each elected partition, or the reason for no election.

        With `unclean`, any live replica is elected for a partition without a leader: records can be lost.
        """
        named = None if places is None else [{"topic": name, "partitions": numbers} for name, numbers in by_topic(places).items()]
        body = {"election_type": int(unclean), "topic_partitions": named, "timeout_ms": TIMEOUT_MS}
        response = self._transport.request(ApiKey.ELECT_LEADERS, body, versions=range(int(unclean), 100))
        results = {
            TopicPartition(topic.topic, result.partition_id): error_in(result)
            for topic in response.replica_election_results
            for result in topic.partition_result
        }
        if refusals := [error for error in results.values() if error is not None and error.is_not_permitted]:
            raise refusals[0]
        return dict(sorted(results.items()))

    def throttle(self, topics: Iterable[str], bytes_per_s: int | None) -> None:
        """Limit how fast each node copies any replica of these topics. None ends the limit."""
        rate, replicas = (None, None) if bytes_per_s is None else (str(bytes_per_s), "*")
        lists = {Resource.topic(name): dict.fromkeys(LISTS, replicas) for name in topics}
        self._alter_existing({ALL_BROKERS: dict.fromkeys(RATES, rate)} | lists)

    def lift_throttles(self, topics: Iterable[str], ended: Collection[TopicPartition] = ()) -> None:
        """Remove the throttle of those topics that do not move. The rates of the nodes stay until no topic moves.

        The moves of `ended` are over, even if the broker that responds does not know it yet.
        """
        moving = {partition.topic for partition in self.all() if partition not in ended}
        lifted: dict[Resource, Changes] = {Resource.topic(name): dict.fromkeys(LISTS) for name in topics if name not in moving}
        if not moving:
            lifted |= {Resource.broker(node): dict.fromkeys(RATES) for node in self._topics.metadata(()).brokers}
        self._alter_existing(lifted)

    def reassign(self, wanted: Mapping[TopicPartition, Sequence[int] | None]) -> None:
        """Begin moves, also to nodes that are out of service. None cancels a move. No throttle changes."""

        def send(_: Node, pending: list[TopicPartition]) -> dict[TopicPartition, AdminError | None]:
            topics = with_fields(pending, lambda partition: {"replicas": wanted[partition]})
            body = {"timeout_ms": TIMEOUT_MS, "allow_replication_factor_change": True, "topics": topics}
            response = checked(self._transport.send(ApiKey.ALTER_PARTITION_REASSIGNMENTS, body))
            return {partition: error_in(result, str(partition)) for partition, result in by_place(response.responses).items()}

        pins = TopicPins(self._transport)

        def locate(pending: list[TopicPartition]) -> dict[TopicPartition, Node | AdminError]:
            replaced = pins.replaced(partition.topic for partition in pending)
            return {partition: replaced.get(partition.topic) for partition in pending}

        self._transport.scatter(wanted, send, locate)

    def _alter_existing(self, changes: Mapping[Resource, Changes]) -> None:
        """Change the settings of several resources, ignoring topics that were deleted meanwhile."""
        try:
            self._configs.alter_all(changes)
        except PartialFailure as failure:
            errors = {
                resource: error
                for resource, error in failure.errors.items()
                if error.code is not ErrorCode.unknown_topic_or_partition
            }
            if errors:
                raise PartialFailure(failure.results, errors) from None

    def _partitions(self, partitions: Iterable[TopicPartition]) -> dict[TopicPartition, Partition]:
        """Read the current metadata of these partitions."""
        topics = [(self._topics.describe(name), numbers) for name, numbers in by_topic(partitions).items()]
        return {
            topic_partition: topic.partitions[topic_partition.partition]
            for topic, numbers in topics
            for topic_partition in topic.places(numbers)
        }


def spread(nodes: Sequence[int], places: Sequence[TopicPartition]) -> dict[TopicPartition, list[int]]:
    """Assign these nodes as the replicas of each partition, rotated so that not one node leads all partitions."""
    firsts = {topic_partition: topic_partition.partition % len(nodes) if len(places) > 1 else 0 for topic_partition in places}
    return {partition: [*nodes[first:], *nodes[:first]] for partition, first in firsts.items()}


def astray(wanted: Assignment, found: Mapping[TopicPartition, Partition]) -> list[TopicPartition]:
    """Return the partitions whose replicas differ from the wanted assignment."""
    return [partition for partition, nodes in wanted.items() if list(found[partition].replicas) != list(nodes)]


def copy_of(move: Move, sizes: Mapping[int, int]) -> Copy:
    """Compute the progress of a move.

    `sizes` are those of the partition, by node. The largest replica shows how much is to be copied.
    """
    copied = [sizes.get(node, 0) for node in move.adding]
    whole = max(sizes.values(), default=0) * len(move.adding)
    return Copy(move, min(copied, default=0), sum(copied) / whole if whole else 0.0)


def _rates(held: Assignment, wanted: Assignment, bytes_per_s: int, in_service: Collection[int]) -> dict[Resource, Changes]:
    """Return both rates for each node in service that has an old or a new replica."""
    nodes = {node for assignment in (held, wanted) for replicas in assignment.values() for node in replicas if node in in_service}
    return {Resource.broker(node): dict.fromkeys(RATES, str(bytes_per_s)) for node in sorted(nodes)}


def _throttled_replicas(held: Assignment, wanted: Assignment) -> dict[Resource, dict[str, str]]:
    """Return each topic's lists of the replicas to throttle: the old ones as leaders, and the new ones as followers."""
    new = {partition: [node for node in replicas if node not in held[partition]] for partition, replicas in wanted.items()}
    return {
        Resource.topic(name): {
            key: ",".join(f"{number}:{node}" for number in numbers for node in side[TopicPartition(name, number)])
            for key, side in zip(LISTS, (held, new), strict=True)
        }
        for name, numbers in by_topic(wanted).items()
    }


def _appending(lists: Mapping[Resource, Mapping[str, str]], listed: Mapping[Resource, Settings]) -> dict[Resource, Changes]:
    """Return the changes that append `lists` to the topics' current ones in `listed`, so that earlier moves stay throttled."""
    changes: dict[Resource, Changes] = {}
    for topic, pairs_by_key in lists.items():
        settings = listed[topic]
        additions = []
        for key, pairs in pairs_by_key.items():
            lists_all = key in settings and (settings[key].value or "").strip() == "*"  # Kafka refuses pairs beside it
            if pairs and not lists_all:
                additions.append(Change(key, Operation.APPEND, pairs))
        if additions:
            changes[topic] = additions
    return changes
