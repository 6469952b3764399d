"""Builds clusters with many partitions, and counts the work of a controller in them."""

import sys
from collections.abc import Callable
from typing import Any

from quorumlog.metadata.controller import Controller, ControllerConfig
from quorumlog.metadata.image import Image, PartitionState
from quorumlog.metadata.records import PartitionRecord, Record, ResourceKind, TopicRecord
from quorumlog.metadata.replay import replay_all
from quorumlog.metadata.replicas.requests import ReportLoads, TopicLoads
from quorumlog.metadata.requests import AlterConfigs, AlterIsr, ConfigChange, ConfigOperation, IsrProposal, ResourceChanges

from .given import image_of, state, uuid

PER_TOPIC = 20


def cluster(nodes: int, *groups: tuple[int, tuple[int, ...]]) -> Image:
    """Build an image. Each group is a number of partitions, and the nodes over which they rotate."""
    records: list[Record] = []
    for group, (count, members) in enumerate(groups):
        for number in range(count):
            topic_id = uuid(group << 32 | number // PER_TOPIC + 1)
            if number % PER_TOPIC == 0:
                records.append(TopicRecord(f"group{group}.{number // PER_TOPIC:05}", topic_id))
            replicas = tuple(members[(number + step) % len(members)] for step in range(3))
            records.append(PartitionRecord(state(replicas, partition=number % PER_TOPIC, topic_id=topic_id)))
    return replay_all(image_of(range(1, nodes + 1), min_isr=2), records, 2)


def settled(image: Image, **config: Any) -> Controller:
    """Return a controller at time 0 that has finished its first search."""
    controller = Controller(
        image, now=0.0, config=ControllerConfig(session_timeout_s=1e9, **config), new_uuid=lambda: uuid(1 << 100)
    )
    while controller.next_deadline() <= 0.0:
        controller.tick(0.0)
    return controller


def counted[T](call: Callable[..., T], *arguments: Any) -> tuple[int, T]:
    """Return the number of functions that a call has run, built-in ones included, and its result."""
    events: list[str] = []
    sys.setprofile(lambda _frame, event, _argument: events.append(event))  # cProfile would also count other threads
    try:
        result = call(*arguments)
    finally:
        sys.setprofile(None)
    return events.count("call") + events.count("c_call"), result


def all_states(image: Image) -> list[PartitionState]:
    return [held for _, topic in sorted(image.topics.items()) for _, held in sorted(topic.partitions.items())]


def moving_states(image: Image) -> list[PartitionState]:
    return [image.topics[name].partitions[number] for name, numbers in image.replica_index.in_motion() for number in numbers]


def setting(key: str, value: str | None) -> AlterConfigs:
    change = ConfigChange(key, ConfigOperation.DELETE if value is None else ConfigOperation.SET, value)
    return AlterConfigs((ResourceChanges(ResourceKind.BROKER, "", (change,)),))


def isr_change(image: Image, held: PartitionState, isr: tuple[int, ...]) -> AlterIsr:
    proposal = IsrProposal(held.topic_id, held.partition, held.leader_epoch, held.partition_epoch, isr)
    return AlterIsr(held.leader, image.brokers[held.leader].broker_epoch, (proposal,))


def report_loads(controller: Controller, rate_of: Callable[[PartitionState], int] = lambda _: 1000) -> None:
    """Let each node report a gigabyte, and this traffic, for each partition that it leads."""
    states = all_states(controller.image)
    for node, broker in controller.image.brokers.items():
        led = [TopicLoads(held.topic_id, (held.partition,), (10**9,), (rate_of(held),)) for held in states if held.leader == node]
        controller.decide(ReportLoads(node, broker.broker_epoch, tuple(led)), 0.0)
