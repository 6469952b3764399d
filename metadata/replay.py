"""Applies metadata records to the image. Every node builds its images with this code, so all get the same result.

Replaying cannot fail: the controller replays each decision onto its own image before it has the records logged. A record that
does not fit means that the log or the code is wrong, and raises CorruptRecord, on which the node stops.
"""

from collections.abc import Iterable
from dataclasses import fields, replace
from functools import lru_cache, reduce
from itertools import groupby
from operator import attrgetter
from typing import assert_never, cast
from uuid import UUID

from quorumlog.wire.ids import BrokerEpoch, NodeId
from quorumlog.wire.levels import FIRST

from .access.records import AclRecord, CredentialRecord, QuotaRecord, TokenRecord, replay_access
from .image import NO_LEADER, Broker, Image, PartitionState, RemoteLog, Topic, collision_key
from .links.broken import LinksRecord
from .old_levels import with_level
from .persistent import PersistentMap
from .receipts import ReceiptRecord
from .records import (
    BrokerChange,
    BrokerRecord,
    BucketRecord,
    ConfigRecord,
    CopiedRecord,
    CorruptRecord,
    LevelRecord,
    LineageRecord,
    MirroredRecord,
    PartitionChange,
    PartitionRecord,
    ProbationRecord,
    ProducerIds,
    Record,
    RemoteRecord,
    RemoveTopic,
    ResourceKind,
    StandbyRecord,
    TopicRecord,
    TruncationRecord,
    UnregisterBroker,
)
from .replica_index import IndexUpdate

Nodes = tuple[NodeId, ...]

_POSITIONS = {field.name: position for position, field in enumerate(fields(Image))}
_values_of = attrgetter(*_POSITIONS)
_topic_of_change = attrgetter("topic_id")
_topic_of_record = attrgetter("state.topic_id")


def replay_all(image: Image, records: Iterable[Record], index: int, time_ms: int = 0) -> Image:
    """Return the image after the log entry at `index`, which has these records and the time `time_ms`. Raises CorruptRecord."""
    update = IndexUpdate(image.replica_index)
    for kind, run in groupby(records, type):
        if kind is PartitionChange:
            image = _change_partitions(image, cast(Iterable[PartitionChange], run), update)
        elif kind is PartitionRecord:
            image = _add_partitions(image, cast(Iterable[PartitionRecord], run), update)
        elif kind is RemoveTopic:
            for record in run:
                image = _remove_topic(image, cast(RemoveTopic, record), update)
        else:
            image = reduce(replay, run, image)
    return _with(image, index=index, time_ms=time_ms, replica_index=update.result())


def replay(image: Image, record: Record) -> Image:
    """Return the image with one more record applied, and the same index. Raises CorruptRecord."""
    match record:
        case BrokerRecord():
            return _register_broker(image, record)
        case BrokerChange():
            return _change_broker(image, record)
        case UnregisterBroker(node_id=node_id, broker_epoch=broker_epoch):
            _registered(image, node_id, broker_epoch)
            return replace(image, brokers=image.brokers.delete(node_id))
        case ProbationRecord(node_id=node_id, broker_epoch=broker_epoch, evidence=evidence):
            broker = replace(_registered(image, node_id, broker_epoch), probation=evidence)
            return replace(image, brokers=image.brokers.set(node_id, broker))
        case TopicRecord():
            return _add_topic(image, record)
        case RemoveTopic() | PartitionRecord() | PartitionChange():
            return replay_all(image, [record], image.index, image.time_ms)
        case ConfigRecord():
            return _change_config(image, record)
        case ProducerIds(next_producer_id=next_producer_id):
            _demand(next_producer_id > image.next_producer_id, record, f"next producer id is {image.next_producer_id} already")
            return replace(image, next_producer_id=next_producer_id)
        case LevelRecord(level=level):
            _demand(level >= FIRST, record, "no such level")
            return with_level(image, level)
        case BucketRecord(bucket=bucket):
            return replace(image, bucket=bucket)
        case RemoteRecord():
            return _change_remote(image, record)
        case MirroredRecord(topic_id=topic_id, mirrored=mirrored):
            name = _topic(image, topic_id).name
            _demand(mirrored is not None or name in image.mirrored, record, "the topic is not mirrored")
            return replace(image, mirrored=image.mirrored.put(name, mirrored))
        case LineageRecord(topic_id=topic_id, forks=forks):
            return _with(image, lineages=image.lineages.put(_topic(image, topic_id).name, forks or None))
        case CopiedRecord(key=key, mirror=mirror):
            return _with(image, copied=image.copied.put(key, mirror))
        case StandbyRecord(standby_id=standby_id, standby=standby):
            return _with(image, standbys=image.standbys.put(standby_id, standby))
        case TruncationRecord(topic_id=topic_id, truncation=truncation):
            return _with(image, truncations=image.truncations.set(_topic(image, topic_id).name, truncation))
        case LinksRecord(links=links):
            return replace(image, links=links)
        case ReceiptRecord():
            return _with(image, receipts=image.receipts.with_receipt(record))
        case AclRecord() | CredentialRecord() | QuotaRecord() | TokenRecord():
            return replace(image, access=replay_access(image.access, record))
        case _:
            assert_never(record)


def check_partition(state: PartitionState) -> None:
    """Raise CorruptRecord if a partition's state breaks an invariant, for example if the leader is not in the ISR."""
    if state.elr or state.adding or state.removing or not _is_valid_isr(state.isr, state.replicas):
        flaw = _flaw_of_members(state.replicas, state.isr, state.elr, state.adding, state.removing)
        _demand(flaw is None, state, str(flaw))
    if state.leader not in state.isr and state.leader != NO_LEADER:
        raise CorruptRecord(f"the leader is not in the isr: {state}")
    if state.leader_epoch < 0 or state.partition_epoch < 0 or state.partition < 0:
        raise CorruptRecord(f"a number is negative: {state}")
    if state.torn_tails:
        torn_replicas = [torn_tail.node_id for torn_tail in state.torn_tails]
        _demand(torn_replicas == sorted(set(torn_replicas)), state, "torn tails are not sorted")
        _demand({*state.isr, *state.elr}.issuperset(torn_replicas), state, "a torn tail of a replica that is not complete anyway")
        _demand(state.leader == NO_LEADER, state, "a torn tail beside a leader")


@lru_cache(maxsize=1024)  # thousands of partitions have the same few combinations
def _is_valid_isr(isr: Nodes, replicas: Nodes) -> bool:
    """Return whether `_flaw_of_members` accepts these two lists alone, in a third of its time."""
    nodes = set(replicas)
    return len(nodes) == len(replicas) > 0 and isr == tuple(sorted(nodes.intersection(isr)))


def _flaw_of_members(replicas: Nodes, isr: Nodes, elr: Nodes, adding: Nodes, removing: Nodes) -> str | None:
    """Return a description of the first inconsistency in a partition's lists of nodes, or None."""
    nodes = set(replicas)
    if not len(nodes) == len(replicas) > 0:
        return "replicas are missing or repeated"
    for name, members in (("isr", isr), ("elr", elr), ("adding", adding), ("removing", removing)):
        if members != tuple(sorted(set(members))):
            return f"{name} is not sorted"
        if not nodes.issuperset(members):
            return f"{name} has members that are no replicas"
    if set(isr) & set(elr):
        return "isr and elr overlap"
    if len(replicas) in (len(adding), len(removing)):
        return "a reassignment from nowhere or to nowhere"
    return "adding and removing overlap" if set(adding) & set(removing) else None


def _with(image: Image, **changes: object) -> Image:
    """Return a copy of the image with some fields changed, in half the time of `dataclasses.replace`."""
    values = list(_values_of(image))
    for name, value in changes.items():
        values[_POSITIONS[name]] = value
    return Image(*values)


def _demand(condition: bool, subject: object, message: str) -> None:
    """Raise CorruptRecord with this message and object unless the condition holds."""
    if not condition:
        raise CorruptRecord(f"{message}: {subject}")


# --- brokers


def _register_broker(image: Image, record: BrokerRecord) -> Image:
    _demand(record.broker_epoch >= image.next_broker_epoch, record, f"the next broker epoch is {image.next_broker_epoch}")
    return replace(
        image,
        brokers=image.brokers.set(record.node_id, broker_of(record)),
        next_broker_epoch=record.broker_epoch + 1,
    )


def broker_of(record: BrokerRecord) -> Broker:
    return Broker(**{name: getattr(record, name) for name in Broker.__slots__})


def _registered(image: Image, node_id: NodeId, broker_epoch: BrokerEpoch) -> Broker:
    broker = image.brokers.get(node_id)
    if broker is None or broker.broker_epoch != broker_epoch:
        raise CorruptRecord(f"broker {node_id} with epoch {broker_epoch} is not registered; held: {broker}")
    return broker


def _change_broker(image: Image, record: BrokerChange) -> Image:
    broker = _registered(image, record.node_id, record.broker_epoch)
    host = broker.host if record.host is None else record.host
    probation = None if record.fenced else broker.probation
    changed = replace(broker, fenced=record.fenced, in_shutdown=record.in_shutdown, host=host, probation=probation)
    return replace(image, brokers=image.brokers.set(record.node_id, changed))


# --- topics


def _add_topic(image: Image, record: TopicRecord) -> Image:
    _demand(record.name not in image.topics and record.topic_id not in image.topic_names, record, "the topic exists")
    return _with(
        image,
        topics=image.topics.set(record.name, Topic(record.name, record.topic_id)),
        topic_names=image.topic_names.set(record.topic_id, record.name),
        dotted_names=image.dotted_names.set(collision_key(record.name), record.name)
        if "." in record.name
        else image.dotted_names,
    )


def _topic(image: Image, topic_id: UUID) -> Topic:
    name = image.topic_names.get(topic_id)
    if name is None:
        raise CorruptRecord(f"unknown topic: {topic_id}")
    return image.topics[name]


def _remove_topic(image: Image, record: RemoveTopic, update: IndexUpdate) -> Image:
    topic = _topic(image, record.topic_id)
    name = topic.name
    update.remove(name, topic.partitions.values())
    return _with(
        image,
        topics=image.topics.delete(name),
        topic_names=image.topic_names.delete(record.topic_id),
        topic_configs=image.topic_configs.discard(name),
        remotes=image.remotes.discard(record.topic_id),
        mirrored=image.mirrored.discard(name),
        lineages=image.lineages.discard(name),
        truncations=image.truncations.discard(name),
        dotted_names=image.dotted_names.discard(collision_key(name)),
    )


def _change_remote(image: Image, record: RemoteRecord) -> Image:
    _demand(record.partition in _topic(image, record.topic_id).partitions, record, "unknown partition")
    remotes = image.remotes.get(record.topic_id, PersistentMap[int, RemoteLog]())
    _demand(record.remote is not None or record.partition in remotes, record, "there is no remote log")
    remotes = remotes.put(record.partition, record.remote)
    return replace(image, remotes=image.remotes.put(record.topic_id, remotes or None))


def _add_partitions(image: Image, records: Iterable[PartitionRecord], update: IndexUpdate) -> Image:
    for topic_id, run in groupby(records, _topic_of_record):
        topic = _topic(image, topic_id)
        added: dict[int, PartitionState] = {}
        existing = topic.partitions or ()  # a new topic has none, and a tuple answers sooner
        for record in run:
            state = record.state
            _demand(state.partition not in added and state.partition not in existing, state, "the partition exists")
            check_partition(state)
            added[state.partition] = state
        update.add(topic.name, added.values())
        image = _with(image, topics=image.topics.set(topic.name, Topic(topic.name, topic_id, topic.partitions.update(added))))
    return image


def _change_partitions(image: Image, records: Iterable[PartitionChange], update: IndexUpdate) -> Image:
    """Apply changes of partitions, and build a single new image for all of them: a failover has thousands."""
    topics: dict[str, Topic] = {}
    for topic_id, run in groupby(records, _topic_of_change):
        topic = _topic(image, topic_id)
        name = topic.name
        existing = topics.get(name, topic).partitions
        changed: dict[int, PartitionState] = {}
        for record in run:
            number = record.partition
            old = changed.get(number) or existing.get(number)
            if old is None:
                raise CorruptRecord(f"unknown partition: {record}")
            new = changed[number] = _changed(old, record)
            check_partition(new)
            if new.replicas is not old.replicas or new.adding is not old.adding or new.removing is not old.removing:
                update.remove(name, [old])
                update.add(name, [new])
        topics[name] = Topic(name, topic_id, existing.update(changed))
    return _with(image, topics=image.topics.update(topics))


def _changed(old: PartitionState, record: PartitionChange) -> PartitionState:
    """Return a partition's state after a change record. Raises CorruptRecord for a wrong epoch."""
    leader_epoch = old.leader_epoch if record.leader_epoch is None else record.leader_epoch
    new = PartitionState(  # keywords would make a failover slower by a tenth
        old.topic_id,
        old.partition,
        old.replicas if record.replicas is None else record.replicas,
        old.isr if record.isr is None else record.isr,
        old.elr if record.elr is None else record.elr,
        old.leader if record.leader is None else record.leader,
        leader_epoch,
        record.partition_epoch,
        old.adding if record.adding is None else record.adding,
        old.removing if record.removing is None else record.removing,
        old.torn_tails if record.torn_tails is None else record.torn_tails,
        leader_epoch if record.is_unclean else old.unclean_epoch,
    )
    if new.partition_epoch <= old.partition_epoch:
        raise CorruptRecord(f"the record does not raise the partition epoch above {old.partition_epoch}: {record}")
    if new.leader_epoch < old.leader_epoch:
        raise CorruptRecord(f"the record lowers the leader epoch from {old.leader_epoch}: {record}")
    if new.leader != old.leader and new.leader_epoch == old.leader_epoch:
        raise CorruptRecord(f"the record changes the leader without raising the leader epoch {old.leader_epoch}: {record}")
    return new


# --- settings


def _change_config(image: Image, record: ConfigRecord) -> Image:
    match record.kind:
        case ResourceKind.TOPIC:
            _demand(record.name in image.topics, record, "unknown topic")
            return replace(image, topic_configs=_with_config(image.topic_configs, record))
        case ResourceKind.BROKER:
            return replace(image, broker_configs=_with_config(image.broker_configs, record))
        case ResourceKind.GROUP:
            return replace(image, group_configs=_with_config(image.group_configs, record))
        case ResourceKind.CLIENT_METRICS:
            return replace(image, client_metrics_configs=_with_config(image.client_metrics_configs, record))
        case ResourceKind.MIRROR:
            return replace(image, mirror_configs=_with_config(image.mirror_configs, record))
        case ResourceKind.SUBSCRIPTION:
            return replace(image, subscription_configs=_with_config(image.subscription_configs, record))
        case ResourceKind.TENANT:
            return replace(image, access=replace(image.access, tenants=_with_config(image.access.tenants, record)))
        case _:
            assert_never(record.kind)


def _with_config(
    configs: PersistentMap[str, PersistentMap[str, str]], record: ConfigRecord
) -> PersistentMap[str, PersistentMap[str, str]]:
    settings = configs.get(record.name, PersistentMap[str, str]()).put(record.key, record.value)
    return configs.put(record.name, settings or None)
