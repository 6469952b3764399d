"""Builders of metadata images, broker records and partition states for tests."""

from collections.abc import Iterable
from uuid import UUID

from quorumlog.metadata.image import Endpoint, Image, PartitionState
from quorumlog.metadata.records import BrokerRecord, ConfigRecord, PartitionRecord, Record, ResourceKind, TopicRecord
from quorumlog.metadata.replay import replay_all
from quorumlog.metadata.requests import AlterConfigs, ConfigChange, ConfigOperation, ResourceChanges
from quorumlog.wire.levels import SUPPORTED

TOPIC_ID = UUID(int=0x70)
COUNT = 10


def uuid(number: int) -> UUID:
    return UUID(int=number)


def broker_record(
    node_id: int, epoch: int, *, fenced: bool = False, rack: str | None = None, host: str | None = None, disk: int = 0
) -> BrokerRecord:
    """Build a broker record with incarnation id `node_id * 100 + epoch`, and storage id `disk` or else `node_id`."""
    return BrokerRecord(
        node_id=node_id,
        broker_epoch=epoch,
        incarnation_id=uuid(node_id * 100 + epoch),
        storage_id=uuid(disk or node_id),
        kafka=Endpoint(f"kafka{node_id}", 9092),
        peer=Endpoint(f"peer{node_id}", 9192),
        rack=rack,
        fenced=fenced,
        in_shutdown=False,
        host=host,
    )


def state(
    replicas: tuple[int, ...],
    isr: tuple[int, ...] | None = None,
    *,
    leader: int | None = None,
    elr: tuple[int, ...] = (),
    partition: int = 0,
    topic_id: UUID = TOPIC_ID,
    leader_epoch: int = 0,
    partition_epoch: int = 0,
) -> PartitionState:
    """Build a partition state. By default the first replica leads, and all replicas are in sync."""
    isr = tuple(sorted(replicas)) if isr is None else isr
    return PartitionState(
        topic_id=topic_id,
        partition=partition,
        replicas=replicas,
        isr=isr,
        elr=elr,
        leader=replicas[0] if leader is None else leader,
        leader_epoch=leader_epoch,
        partition_epoch=partition_epoch,
    )


def image_of(
    brokers: Iterable[int | BrokerRecord] = (1, 2, 3),
    partitions: Iterable[PartitionState] = (),
    *,
    min_isr: int | None = None,
    topic_configs: dict[str, str] | None = None,
    broker_configs: dict[str, str] | None = None,
) -> Image:
    """Build a metadata image with the given brokers, and a topic "events" with the given partitions.

    Brokers given by id are live, with epochs 1, 2, ... `min_isr` sets the cluster default.
    """
    records: list[Record] = []
    for epoch, broker in enumerate(brokers, start=1):
        records.append(broker_record(broker, epoch) if isinstance(broker, int) else broker)
    defaults = dict(broker_configs or {}) | ({} if min_isr is None else {"min.insync.replicas": str(min_isr)})
    records += [ConfigRecord(ResourceKind.BROKER, "", key, value) for key, value in defaults.items()]
    partitions = list(partitions)
    if partitions:
        records.append(TopicRecord("events", TOPIC_ID))
        records += [ConfigRecord(ResourceKind.TOPIC, "events", key, value) for key, value in (topic_configs or {}).items()]
        records += [PartitionRecord(partition) for partition in partitions]
    return replay_all(Image(cluster_id="test", level=SUPPORTED.least), records, index=1)


def alteration(topic: str, configs: dict[str, str]) -> AlterConfigs:
    changes = tuple(ConfigChange(key, ConfigOperation.SET, value) for key, value in configs.items())
    return AlterConfigs((ResourceChanges(ResourceKind.TOPIC, topic, changes),))


def wide(replicas: int = 3, *, min_isr: int = 2) -> Image:
    """Build an image with `COUNT` partitions whose leaders rotate over three brokers."""
    states = [state(tuple((number + step) % 3 + 1 for step in range(replicas)), partition=number) for number in range(COUNT)]
    return image_of(partitions=states, min_isr=min_isr)
