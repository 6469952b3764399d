"""The controller's decisions to create topics, add partitions to them, and delete them."""

import re
from collections import Counter
from collections.abc import Callable, Iterable
from functools import partial
from uuid import UUID

from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import NO_TOPIC_ID, NodeId
from quorumlog.wire.levels import CONTENT_ALWAYS_COMPARED
from quorumlog.wire.wording import counted

from .configs.alter import normalize_value
from .configs.broker import broker_value
from .configs.growth import check_count, check_growth
from .configs.protection import check_settings_are_safe, check_unprotected, holds_state
from .configs.removed import is_always_so
from .configs.replication_factors import DEFAULT_FACTOR, FACTOR_OF_TOPIC, with_present_factors
from .configs.setting import setting_named
from .configs.topic import TOPIC_SETTINGS, check_topic_config
from .draft import Draft
from .features.compaction import CLEANUP_POLICY
from .features.delays import CANCEL_BY_KEY, DELAY_ENABLE
from .features.restore import original_replicas
from .image import Image, PartitionState, Topic, collision_key
from .records import ConfigRecord, PartitionRecord, RemoveTopic, ResourceKind, TopicRecord
from .remote_logs import on_topic_settings
from .replicas.placement import Placer, Replicas
from .requests import (
    ConfigEntry,
    CreatedTopic,
    CreatePartitions,
    CreatePartitionsReply,
    CreateTopics,
    CreateTopicsReply,
    DeletedTopic,
    DeleteTopics,
    DeleteTopicsReply,
    NewPartitions,
    NewTopic,
    PartitionAssignment,
    TopicReference,
    TopicResult,
)
from .tenants import PartitionCounts, default_number, enforce_tenant_policy

NAME_LENGTH_MAX = 249  # so that "<name>-<partition>" fits a file name
NAME = re.compile(r"[a-zA-Z0-9._-]+")
VOTER = re.compile(r"(?P<id>\d+)@(?P<host>[^,]+):\d+")
USE_DEFAULT = -1
METADATA_TOPIC = "__cluster_metadata"  # Kafka's tools know the quorum by this name


# --- names


def check_name(name: str) -> None:
    """Raise INVALID_TOPIC_EXCEPTION unless Kafka would accept this topic name."""
    if name in ("", ".", "..") or len(name) > NAME_LENGTH_MAX or not NAME.fullmatch(name):
        raise ClusterError(
            ErrorCode.invalid_topic_exception,
            f"invalid topic name {name[:NAME_LENGTH_MAX]!r} (length {len(name)}); allowed are 1 to {NAME_LENGTH_MAX} "
            "of a-z A-Z 0-9 . _ -, but not '.' and not '..'",
        )


class TakenNames:
    """The topic names that are taken, in the image or by one request. It detects duplicates and collisions."""

    def __init__(self, image: Image) -> None:
        self._image = image
        self._taken: dict[str, str] = {}

    def check_free(self, name: str) -> None:
        """Raise TOPIC_ALREADY_EXISTS if the name is taken, or INVALID_TOPIC_EXCEPTION if it is except for '.' and '_'."""
        key = collision_key(name)
        holder = key if key in self._image.topics else self._image.dotted_names.get(key, self._taken.get(key))
        if holder == name:
            raise ClusterError(ErrorCode.topic_already_exists, f"topic {name!r} already exists")
        if holder is not None:
            raise ClusterError(
                ErrorCode.invalid_topic_exception, f"topic name {name!r} differs from {holder!r} only in '.' and '_'"
            )

    def take(self, name: str) -> None:
        self._taken[collision_key(name)] = name


# --- creating


class Partitions:
    """A helper that places and creates the new partitions of one request, and enforces the limits on their number."""

    def __init__(self, draft: Draft) -> None:
        self._draft = draft
        self._placer = Placer(draft.image)
        self._requested = 0  # includes topics that are refused later, because it limits the work of one request
        self._tenant_counts = PartitionCounts(draft.image)
        self._in_cluster = draft.image.replica_index.partition_count  # of this request, only the accepted partitions count

    def count(self, topic: str, count: int) -> None:
        """Count new partitions towards the limit of the request. Only `add` counts them for the tenant and the cluster.

        Raises POLICY_VIOLATION, and counts nothing, if they are too many for the tenant, the request or the cluster.
        """
        self._tenant_counts.check(topic, count)
        config = self._draft.config
        if self._requested + count > config.partitions_per_request_max:
            raise ClusterError(
                ErrorCode.policy_violation,
                f"{self._requested + count} partitions in one request; at most {config.partitions_per_request_max} are allowed",
            )
        if self._in_cluster + count > config.partitions_max:
            raise ClusterError(
                ErrorCode.policy_violation,
                f"the cluster has {self._in_cluster} partitions; {count} more would exceed its limit of {config.partitions_max}. "
                "Delete topics, or raise the setting partitions_max on all voters",
            )
        self._requested += count

    def assign_replicas(self, topic: str, existing: Iterable[Replicas], count: int, replication_factor: int) -> list[Replicas]:
        """Choose and return the replicas of `count` new partitions of a topic, and check them against the limits.

        Raises INVALID_REPLICATION_FACTOR if there are too few brokers, none is live, or a voter's host has yet to join.
        """
        if not 1 <= replication_factor <= self._placer.broker_count:
            available = self._placer.broker_count
            remedy = f"Choose a factor of {'1' if available == 1 else f'1 to {available}'}, or add nodes"
            raise ClusterError(
                ErrorCode.invalid_replication_factor,
                f"replication factor {replication_factor} is too high: {counted(available, 'broker')} can take replicas. "
                + (remedy if available else "Start a node, or wait until one is in service"),
            )
        if replication_factor > self._placer.host_count and (voter := _voter_of_absent_host(self._draft)):
            raise ClusterError(
                ErrorCode.invalid_replication_factor,
                f"replication factor {replication_factor}; replicas would share a host, because voter {voter} is not registered. "
                "Start it, or remove it from the setting voters",
            )
        self.count(topic, count)
        return self._placer.place(existing, count, replication_factor)

    def intended_factor(self, topic: Topic) -> int:
        """Return the number of replicas for further partitions of a topic: the most that one of its partitions has.

        If a restore has reduced the topic, it is the number before that, as far as there are brokers.
        """
        before_restore = min(original_replicas(self._draft.image, topic.name), self._placer.broker_count)
        return max(before_restore, *(len(state.target) for state in topic.partitions.values()))

    def add(self, topic_id: UUID, first: int, assignments: list[Replicas]) -> None:
        """Add the records that create partitions with these replicas, numbered from `first`.

        All live replicas start in sync, because the logs are empty. The first live one that is not drained leads.
        """
        records = []
        cases: dict[Replicas, tuple[Replicas, NodeId]] = {}  # thousands of partitions have the same few replicas
        for partition, replicas in enumerate(assignments, start=first):
            if replicas not in cases:
                cases[replicas] = self._isr_and_leader(partition, replicas)
            isr, leader = cases[replicas]
            state = PartitionState(
                topic_id=topic_id,
                partition=partition,
                replicas=replicas,
                isr=isr,
                elr=(),
                leader=leader,
                leader_epoch=0,
                partition_epoch=0,
            )
            records.append(PartitionRecord(state))
        self._tenant_counts.add(self._draft.image.topic_names[topic_id], len(assignments), len(assignments[0]))
        self._draft.add_all(records)
        self._in_cluster += len(assignments)

    def _isr_and_leader(self, partition: int, replicas: Replicas) -> tuple[Replicas, NodeId]:
        live = [node for node in replicas if self._draft.is_active_broker(node)]
        if not live:
            raise _bad_assignment(partition, replicas, "none of them is live")
        return tuple(sorted(live)), next((node for node in live if not self._draft.is_drained(node)), live[0])


def _voter_of_absent_host(draft: Draft) -> str | None:
    """Return a configured voter whose machine has no registered node yet, or None.

    In a new cluster, all nodes of one machine can register before any other node.
    """
    brokers = draft.image.brokers
    present = {broker.peer.host for broker in brokers.values()}
    for voter in VOTER.finditer(draft.config.broker_defaults.get("controller.quorum.voters", "")):
        if int(voter["id"]) not in brokers and voter["host"].strip("[]") not in present:
            return voter[0]
    return None


def create_topics(draft: Draft, request: CreateTopics, new_uuid: Callable[[], UUID]) -> CreateTopicsReply:
    """Create the requested topics, and return a result for each. With `validate_only`, only the results are computed."""
    name_counts = Counter(topic.name for topic in request.topics)
    names = TakenNames(draft.image)
    partitions = Partitions(draft)
    results = []
    for new in _each_once(request.topics):
        create = partial(_create, draft, new, name_counts[new.name], names, partitions, new_uuid)
        outcome = draft.decide_item(create, keep=not request.validate_only)
        results.append(_created(new, outcome, request.validate_only))
        if not isinstance(outcome, ClusterError):
            names.take(new.name)
    return CreateTopicsReply(tuple(results))


def _created(new: NewTopic, outcome: Topic | ClusterError, validate_only: bool) -> CreatedTopic:
    """Build the reply entry for one topic from the created topic or the error."""
    if isinstance(outcome, ClusterError):
        return CreatedTopic(new.name, NO_TOPIC_ID, outcome.code, outcome.message, -1, -1)
    topic_id = NO_TOPIC_ID if validate_only else outcome.topic_id
    replicas = len(outcome.partitions[0].replicas)
    return CreatedTopic(new.name, topic_id, ErrorCode.none, None, len(outcome.partitions), replicas)


def _create(
    draft: Draft, new: NewTopic, times_named: int, names: TakenNames, partitions: Partitions, new_uuid: Callable[[], UUID]
) -> Topic:
    if times_named > 1:
        raise ClusterError(ErrorCode.invalid_request, f"topic {new.name[:NAME_LENGTH_MAX]!r} is named {times_named} times")
    check_name(new.name)
    if new.name == METADATA_TOPIC:
        raise ClusterError(ErrorCode.invalid_request, f"{METADATA_TOPIC} is reserved for the quorum's metadata log")
    names.check_free(new.name)
    configs = _checked_configs(new.configs)
    if draft.image.level < CONTENT_ALWAYS_COMPARED:
        configs |= {entry.key: "true" for entry in new.configs if is_always_so(entry.key, entry.value)}
    if holds_state(new.name):
        configs.setdefault(CLEANUP_POLICY, "compact")  # also if a client creates it, or its first use does
    assignments = _assignments(draft, new, partitions)
    topic_id = new_uuid()
    before = draft.image
    draft.add(TopicRecord(new.name, topic_id))
    for key, value in configs.items():
        draft.add(ConfigRecord(ResourceKind.TOPIC, new.name, key, value))
    enforce_tenant_policy(draft, None, new.name)
    draft.check_features(before, [new.name])
    check_topic_config(draft.image, new.name, draft.config.broker_defaults)
    check_growth(None, draft.image, new.name)
    on_topic_settings(draft, None, new.name)
    check_settings_are_safe(None, draft.image, new.name, draft.config.broker_defaults)
    partitions.add(topic_id, 0, assignments)
    return draft.image.topics[new.name]


def _checked_configs(entries: Iterable[ConfigEntry]) -> dict[str, str]:
    """Validate the settings of a new topic, and return them by key. Raises INVALID_CONFIG."""
    return {
        entry.key: normalize_value(setting_named(TOPIC_SETTINGS, entry.key, kind=ResourceKind.TOPIC), entry.value)
        for entry in entries
        if not is_always_so(entry.key, entry.value)
    }


def _assignments(draft: Draft, new: NewTopic, partitions: Partitions) -> list[Replicas]:
    """Return the replicas of each partition of a new topic: as the request gives them, or else newly placed."""
    if new.assignments is not None:
        return _given_assignments(draft, new, new.assignments, partitions)
    if new.replication_factor == 0 or new.replication_factor < USE_DEFAULT:
        raise ClusterError(
            ErrorCode.invalid_replication_factor,
            f"the replication factor is {new.replication_factor}; it must be at least 1, or -1 for the default",
        )
    if new.num_partitions == 0 or new.num_partitions < USE_DEFAULT:
        raise ClusterError(
            ErrorCode.invalid_partitions,
            f"the number of partitions is {new.num_partitions}; it must be at least 1, or -1 for the default",
        )
    count = _or_default(draft, new.name, new.num_partitions, "num.partitions")
    factor = _or_default(draft, new.name, new.replication_factor, FACTOR_OF_TOPIC.get(new.name, DEFAULT_FACTOR))
    return partitions.assign_replicas(new.name, (), count, factor)


def _or_default(draft: Draft, topic: str, number: int, name: str) -> int:
    if number != USE_DEFAULT:
        return number
    of_cluster = broker_value(draft.image, name, with_present_factors(draft.image, draft.config.broker_defaults))
    return default_number(draft.image, topic, name, int(of_cluster))


def _given_assignments(
    draft: Draft, new: NewTopic, given: tuple[PartitionAssignment, ...], partitions: Partitions
) -> list[Replicas]:
    if (new.num_partitions, new.replication_factor) != (USE_DEFAULT, USE_DEFAULT):
        raise ClusterError(
            ErrorCode.invalid_request, "with assignments, the number of partitions and the replication factor must be -1"
        )
    by_partition = {assignment.partition: assignment.replicas for assignment in given}
    if not given or sorted(assignment.partition for assignment in given) != list(range(len(given))):
        raise ClusterError(
            ErrorCode.invalid_replica_assignment, "assignments must name each partition from 0 on, without gap or repeat"
        )
    partitions.count(new.name, len(given))
    replicas = [by_partition[partition] for partition in range(len(given))]
    _check_assignments(draft, replicas, replication_factor=len(replicas[0]), first=0)
    return replicas


def _check_assignments(draft: Draft, assignments: list[Replicas], *, replication_factor: int, first: int) -> None:
    """Raise INVALID_REPLICA_ASSIGNMENT unless each partition has `replication_factor` distinct, registered brokers."""
    for partition, replicas in enumerate(assignments, start=first):
        if len(replicas) != replication_factor or not replicas:
            raise _bad_assignment(partition, replicas, f"expected {counted(max(1, replication_factor), 'replica')}")
        if len(set(replicas)) < len(replicas):
            raise _bad_assignment(partition, replicas, "a broker is named twice")
        unknown = [node for node in replicas if node not in draft.image.brokers]
        if unknown:
            raise _bad_assignment(partition, replicas, f"broker {unknown[0]} is not registered")


def _bad_assignment(partition: int, replicas: Replicas, why: str) -> ClusterError:
    return ClusterError(ErrorCode.invalid_replica_assignment, f"partition {partition} on brokers {list(replicas)}: {why}")


def _each_once[New: (NewTopic, NewPartitions)](topics: Iterable[New]) -> Iterable[New]:
    """Return one entry per topic name. As in Kafka, a topic that is named twice gets a single result, which is an error."""
    return {topic.name: topic for topic in topics}.values()


# --- growing


def create_partitions(draft: Draft, request: CreatePartitions) -> CreatePartitionsReply:
    """Add partitions to the requested topics, and return a result for each topic."""
    name_counts = Counter(topic.name for topic in request.topics)
    partitions = Partitions(draft)
    results = []
    for new in _each_once(request.topics):
        outcome = draft.decide_item(partial(_grow, draft, new, name_counts[new.name], partitions), keep=not request.validate_only)
        code, message = (ErrorCode.none, None) if outcome is None else (outcome.code, outcome.message)
        results.append(TopicResult(new.name, code, message))
    return CreatePartitionsReply(tuple(results))


def _grow(draft: Draft, new: NewPartitions, times_named: int, partitions: Partitions) -> None:
    if times_named > 1:
        raise ClusterError(ErrorCode.invalid_request, f"topic {new.name[:NAME_LENGTH_MAX]!r} is named {times_named} times")
    topic = draft.image.topics.get(new.name)
    if topic is None:
        raise ClusterError(ErrorCode.unknown_topic_or_partition, f"there is no topic {new.name[:NAME_LENGTH_MAX]!r}")
    current_count = len(topic.partitions)
    if new.count <= current_count:
        raise ClusterError(
            ErrorCode.invalid_partitions,
            f"topic {new.name!r} has {counted(current_count, 'partition')}; the new count must be higher, but is {new.count}",
        )
    if (mirrored := draft.image.mirrored.get(new.name)) is not None:
        raise ClusterError(ErrorCode.policy_violation, f"topic {new.name} gets its partitions from mirror {mirrored.mirror}")
    check_count(draft.image, new.name, new.count)
    if holds_state(new.name):
        danger = "with more partitions, the nodes would search for its records in the wrong ones"
        check_unprotected(draft.image, new.name, draft.config.broker_defaults, danger)
    existing = [state.target for _, state in sorted(topic.partitions.items())]
    replication_factor = partitions.intended_factor(topic)
    if new.assignments is None:
        assignments = partitions.assign_replicas(new.name, existing, new.count - current_count, replication_factor)
    else:
        assignments = list(new.assignments)
        if len(assignments) != new.count - current_count:
            raise ClusterError(
                ErrorCode.invalid_replica_assignment,
                f"{counted(len(assignments), 'assignment')} for {counted(new.count - current_count, 'new partition')}",
            )
        partitions.count(new.name, len(assignments))
        _check_assignments(draft, assignments, replication_factor=replication_factor, first=current_count)
    may_have_delays = DELAY_ENABLE in draft.image.topic_configs.get(new.name, {})  # records can also wait if it is false
    if may_have_delays:
        draft.add(ConfigRecord(ResourceKind.TOPIC, new.name, CANCEL_BY_KEY, "true"))
    partitions.add(topic.topic_id, current_count, assignments)


# --- deleting


def delete_topics(draft: Draft, request: DeleteTopics) -> DeleteTopicsReply:
    """Delete the requested topics, and return a result for each."""
    return DeleteTopicsReply(tuple(_deleted(draft, reference) for reference in request.topics))


def _deleted(draft: Draft, reference: TopicReference) -> DeletedTopic:
    """Try to delete one topic, and return its entry for the reply."""
    outcome = draft.decide_item(lambda: _delete(draft, reference))
    if isinstance(outcome, ClusterError):
        return DeletedTopic(reference.name, reference.topic_id, outcome.code, outcome.message)
    return DeletedTopic(outcome.name, outcome.topic_id, ErrorCode.none, None)


def _delete(draft: Draft, reference: TopicReference) -> Topic:
    if broker_value(draft.image, "delete.topic.enable", draft.config.broker_defaults) != "true":
        raise ClusterError(ErrorCode.topic_deletion_disabled, "topics cannot be deleted: delete.topic.enable is false")
    topic = _referenced(draft, reference)
    check_unprotected(draft.image, topic.name, draft.config.broker_defaults, "all of that is lost if it is deleted")
    draft.add(RemoveTopic(topic.topic_id))
    return topic


def _referenced(draft: Draft, reference: TopicReference) -> Topic:
    """Return the topic with the given name or id. Raises UNKNOWN_TOPIC_OR_PARTITION for a name, UNKNOWN_TOPIC_ID for an id."""
    if reference.name is not None:
        topic = draft.image.topics.get(reference.name)
        if topic is None:
            raise ClusterError(ErrorCode.unknown_topic_or_partition, f"there is no topic {reference.name[:NAME_LENGTH_MAX]!r}")
        return topic
    if reference.topic_id is None or reference.topic_id not in draft.image.topic_names:
        raise ClusterError(ErrorCode.unknown_topic_id, f"there is no topic with id {reference.topic_id}")
    return draft.image.topics[draft.image.topic_names[reference.topic_id]]
