"""Tests of how the controller drains and decommissions nodes."""

from dataclasses import replace

from msgspec import structs

from quorumlog.metadata.configs.maintenance import DECOMMISSIONED_NODES, DRAINED_NODES, drained_nodes
from quorumlog.metadata.controller import Controller
from quorumlog.metadata.image import NO_LEADER, Image, PartitionState
from quorumlog.metadata.records import BrokerRecord
from quorumlog.metadata.replicas.placement import Placer
from quorumlog.metadata.requests import (
    AlterIsr,
    AlterIsrReply,
    ConfigOperation,
    ElectLeaders,
    IsrProposal,
    UnregisterBroker,
)
from quorumlog.wire.errors import ErrorCode

from .conftest import ControllerOf
from .given import TOPIC_ID, broker_record, image_of, state
from .node_lists import ADD, REMOVE, change


def states(image: Image) -> list[PartitionState]:
    return [held for _, held in sorted(image.topics["events"].partitions.items())]


def leaders(controller: Controller) -> list[int]:
    return [held.leader for held in states(controller.image)]


def report_all_in_sync(controller: Controller, held: PartitionState) -> None:
    """Send the leader's AlterIsr request that puts all replicas of the partition in the ISR."""
    proposal = IsrProposal(TOPIC_ID, held.partition, held.leader_epoch, held.partition_epoch, held.replicas)
    epoch = controller.image.brokers[held.leader].broker_epoch
    reply = controller.decide(AlterIsr(held.leader, epoch, (proposal,)), 0.1).reply
    assert isinstance(reply, AlterIsrReply) and reply.partitions[0].error_code is ErrorCode.none, reply


def test_a_drained_node_leads_only_what_no_other_can(controller_of: ControllerOf) -> None:
    """A drained node gives up each leadership once another replica is in sync, and regains it when the drain ends."""
    alone = state((1, 3), (1,), partition=1)
    controller = controller_of(image_of([1, 2, 3], [state((1, 2)), alone, state((2, 1), partition=2)], min_isr=1))
    assert change(controller, DRAINED_NODES, ADD, "1") is ErrorCode.none
    assert leaders(controller) == [2, 1, 2]
    controller.decide(ElectLeaders(preferred=True), 0.1)
    assert leaders(controller) == [2, 1, 2], "nobody can give them back"
    report_all_in_sync(controller, states(controller.image)[1])
    assert leaders(controller) == [2, 3, 2]
    assert change(controller, DRAINED_NODES, REMOVE, "1") is ErrorCode.none
    assert leaders(controller) == [1, 1, 2]
    assert DRAINED_NODES not in controller.image.broker_configs[""], "an empty list is none"


def test_new_topics_avoid_drained_nodes() -> None:
    """A drained node gets replicas of a new topic only if there are too few other nodes, and leads none."""
    placer = Placer(image_of([1, 2, 3], broker_configs={DRAINED_NODES: "1"}))
    assert {node for replicas in placer.place((), 6, 2) for node in replicas} == {2, 3}
    assert all(replicas[2] == 1 for replicas in placer.place((), 6, 3))


def test_replicas_leave_a_decommissioned_node_a_few_at_a_time(controller_of: ControllerOf) -> None:
    """A decommission moves a few partitions at a time, never shrinks their ISRs, and survives controller failovers."""
    image = image_of([1, 2, 3, 4], [state((1, 2, 3), partition=number) for number in range(5)], min_isr=2)
    controller = controller_of(image, evacuation_moves_max=2)
    assert change(controller, DECOMMISSIONED_NODES, ADD, "1") is ErrorCode.none
    now = 0.1
    for _ in range(20):
        now = max(now, controller.next_deadline())
        controller.tick(now)
        moving = [held for held in states(controller.image) if held.is_moving]
        assert len(moving) <= 2 and all(held.target == (4, 2, 3) and len(held.isr) == 3 for held in moving)
        if not moving:
            break
        report_all_in_sync(controller, moving[0])
        controller = controller_of(controller.image, evacuation_moves_max=2)
        now = 0.0
    assert [held.replicas for held in states(controller.image)] == [(4, 2, 3)] * 5


def test_a_new_replica_stands_on_another_rack_if_there_is_one(controller_of: ControllerOf) -> None:
    """A decommission prefers a replacement in an unused rack to the least loaded node."""
    racks = {1: "a", 2: "b", 3: "b", 4: "a"}
    brokers = [broker_record(node, node, rack=rack) for node, rack in racks.items()]
    controller = controller_of(image_of(brokers, [state((2, 1)), state((4, 2), partition=1), state((4, 2), partition=2)]))
    change(controller, DECOMMISSIONED_NODES, ADD, "1")
    controller.tick(0.2)
    assert states(controller.image)[0].target == (2, 4)


def test_a_decommission_works_although_other_replicas_are_unavailable(controller_of: ControllerOf) -> None:
    """A decommission moves a replica even if the other replicas are on stopping or unregistered nodes."""
    leaving = structs.replace(broker_record(2, 2), in_shutdown=True)
    image = image_of([1, leaving, 3, 4], [state((1, 2, 9), (1,))], min_isr=1, broker_configs={DECOMMISSIONED_NODES: "1"})
    controller = controller_of(image)
    controller.tick(0.1)
    assert states(controller.image)[0].target == (3, 2, 9)


def test_moves_that_wait_for_a_dead_node_do_not_delay_others(controller_of: ControllerOf) -> None:
    """Leaderless partitions and moves to a dead node do not count towards the limit of concurrent moves."""
    waits = replace(state((4, 2, 1), (2,), leader=2), adding=(4,), removing=(1,))
    leaderless = state((1,), (1,), leader=NO_LEADER, partition=1)
    can_move = state((1, 2), (2,), leader=2, partition=2)
    brokers: list[int | BrokerRecord] = [broker_record(1, 1, fenced=True), 2, 3, broker_record(4, 4, fenced=True)]
    image = image_of(brokers, [waits, leaderless, can_move], min_isr=1, broker_configs={DECOMMISSIONED_NODES: "1"})
    controller = controller_of(image, evacuation_moves_max=1)
    controller.tick(0.1)
    assert [held.target for held in states(controller.image)] == [(4, 2), (1,), (3, 2)]


def test_lists_of_nodes_are_checked(controller_of: ControllerOf) -> None:
    """The controller refuses a drain of an unknown node, a per-broker drain list, and an impossible decommission."""
    controller = controller_of(image_of([1, 2, 3], [state((1, 2, 3))]))
    assert change(controller, DRAINED_NODES, ADD, "7") is ErrorCode.invalid_request
    assert change(controller, DRAINED_NODES, ADD, "one") is ErrorCode.invalid_request
    assert change(controller, DRAINED_NODES, ConfigOperation.SET, "1", broker="1") is ErrorCode.invalid_config
    assert change(controller, DECOMMISSIONED_NODES, ADD, "1") is ErrorCode.policy_violation
    assert not drained_nodes(controller.image)


def test_an_unregistered_node_leaves_the_lists(controller_of: ControllerOf) -> None:
    """Unregistering a node removes it from the drained and decommissioned lists, so its id can be reused."""
    image = image_of([1, 2, 3], broker_configs={DECOMMISSIONED_NODES: "1", DRAINED_NODES: "1,2"})
    controller = controller_of(image)
    controller.decide(UnregisterBroker(1), 0.1)
    assert dict(controller.image.broker_configs[""]) == {DRAINED_NODES: "2"}
