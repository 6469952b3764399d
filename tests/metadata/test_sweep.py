"""Tests of failovers that are too large for one controller decision, and are split into parts."""

import pytest

from quorumlog.metadata.controller import Controller
from quorumlog.metadata.image import NO_LEADER
from quorumlog.metadata.records import BrokerRecord, PartitionChange, Record
from quorumlog.metadata.requests import (
    NOT_YET,
    BrokerHeartbeat,
    DeleteTopics,
    RegisterBroker,
    RegisterBrokerReply,
    TopicReference,
)

from .broker_requests import beat, fenced, registration
from .conftest import ControllerOf
from .given import COUNT, wide


def heartbeat(controller: Controller, node_id: int) -> BrokerHeartbeat:
    epoch = controller.image.brokers[node_id].broker_epoch
    return BrokerHeartbeat(node_id, epoch, caught_up=True, want_shutdown=False)


def restart(disk: int = 1) -> RegisterBroker:
    return registration(1, 999, disk=disk)


def remaining_parts(controller: Controller) -> list[tuple[Record, ...]]:
    return list(iter(lambda: controller.continue_sweep().records, ()))


def in_sync(controller: Controller, node_id: int) -> list[int]:
    return [number for number, one in sorted(controller.image.topics["events"].partitions.items()) if node_id in one.isr]


@pytest.mark.parametrize("limit", [1, 3, COUNT])
@pytest.mark.parametrize(("replicas", "min_isr"), [(3, 2), (2, 2), (1, 1)])
def test_the_parts_are_bounded_and_add_up_to_the_whole(
    controller_of: ControllerOf, limit: int, replicas: int, min_isr: int
) -> None:
    image = wide(replicas, min_isr=min_isr)
    whole, split = controller_of(image), controller_of(image, changes_at_once_max=limit)
    for decide in (lambda one: one.on_process_gone(1, 0.1), lambda one: one.decide(heartbeat(one, 1), 0.2)):
        parts = [decide(split).records, *remaining_parts(split)]
        assert sum(parts, ()) == decide(whole).records
        assert max(sum(isinstance(record, PartitionChange) for record in part) for part in parts) <= limit


def test_the_next_controller_completes_a_fail_over(controller_of: ControllerOf) -> None:
    first, whole = controller_of(wide(), changes_at_once_max=3), controller_of(wide())
    assert first.on_process_gone(1, 0.1).records[0] == fenced(1, 1)
    second = controller_of(first.image, changes_at_once_max=3)
    assert second.next_deadline() == 0.0
    assert [len(part) for part in (second.tick(0.0).records, *remaining_parts(second))] == [3, 3, 1]
    whole.on_process_gone(1, 0.1)
    assert second.image == whole.image


def test_a_second_failure_is_also_applied_to_the_parts_that_were_done(controller_of: ControllerOf) -> None:
    controller = controller_of(wide(), changes_at_once_max=3)
    controller.on_process_gone(1, 0.1)
    controller.continue_sweep()
    controller.on_process_gone(2, 0.1)
    remaining_parts(controller)
    assert {(one.leader, one.isr) for one in controller.image.topics["events"].partitions.values()} == {(3, (3,))}


@pytest.mark.parametrize("limit", [1, 2, 8])
@pytest.mark.parametrize(("replicas", "min_isr"), [(2, 1), (2, 2), (3, 1), (3, 2)])
@pytest.mark.parametrize("second", ["restarts", "dies", "stops"])
def test_a_broker_that_fails_during_a_fail_over_leads_again_without_the_first(
    controller_of: ControllerOf, limit: int, replicas: int, min_isr: int, second: str
) -> None:
    """A broker that fails during another broker's failover stays eligible, and can lead without the first broker."""
    controller = controller_of(wide(replicas, min_isr=min_isr), changes_at_once_max=limit)
    beat(controller, 3, 0.0)  # a restarted broker waits for brokers that have not contacted this controller
    controller.on_process_gone(1, 0.1)
    if second == "dies":
        controller.on_process_gone(2, 0.1)
    elif second == "stops":
        beat(controller, 2, 0.1, want_shutdown=True)
    while controller.decide(registration(2, 999), 0.2).reply == RegisterBrokerReply(NOT_YET):
        controller.continue_sweep()
    remaining_parts(controller)
    states = controller.image.topics["events"].partitions.values()
    assert all(2 in (*one.isr, *one.elr) for one in states if 2 in one.replicas and len({*one.replicas} - {1, 2}) < min_isr)
    beat(controller, 2, 0.3)
    remaining_parts(controller)
    assert NO_LEADER not in {one.leader for one in controller.image.topics["events"].partitions.values()}


def test_a_broker_that_returns_half_way_keeps_the_rest(controller_of: ControllerOf) -> None:
    """A broker that is unfenced during its failover stays in the ISRs that were not yet changed."""
    controller = controller_of(wide(), changes_at_once_max=3)
    controller.on_process_gone(1, 0.1)
    assert not beat(controller, 1, 0.2).fenced
    assert remaining_parts(controller) == []
    assert in_sync(controller, 1) == list(range(3, COUNT))


def test_a_topic_may_be_deleted_half_way(controller_of: ControllerOf) -> None:
    controller = controller_of(wide(), changes_at_once_max=3)
    controller.on_process_gone(1, 0.1)
    controller.continue_sweep()
    controller.decide(DeleteTopics((TopicReference("events", None),)), 0.2)
    assert "events" not in controller.image.topics
    assert remaining_parts(controller) == []


@pytest.mark.parametrize("disk", [1, 77])
def test_a_new_process_is_registered_only_with_the_last_part(controller_of: ControllerOf, disk: int) -> None:
    """A restarted broker is registered only when the failover of its old process is complete.

    Otherwise it would lead in the epochs of the old process, or count as complete with an empty disk.
    """
    controller, attempts = controller_of(wide(2), changes_at_once_max=2), 0
    controller.on_process_gone(1, 0.1)
    while (decision := controller.decide(restart(disk), 0.2)).reply == RegisterBrokerReply(NOT_YET):
        assert [type(record) for record in decision.records] == [PartitionChange] * 2
        attempts += 1
    assert attempts >= 2
    assert isinstance(decision.records[0], BrokerRecord)
    assert in_sync(controller, 1) == []
    assert any(1 in one.elr for one in controller.image.topics["events"].partitions.values()) == (disk == 1)


def test_the_old_process_is_fenced_while_the_new_one_waits(controller_of: ControllerOf) -> None:
    controller = controller_of(wide(), changes_at_once_max=3)
    for running in (2, 3):
        beat(controller, running, 0.0)
    decision = controller.decide(restart(), 0.1)
    assert (decision.reply, decision.records[0]) == (RegisterBrokerReply(NOT_YET), fenced(1, 1))
    remaining_parts(controller)
    assert controller.decide(restart(), 0.2).reply == RegisterBrokerReply(4)


def test_a_broker_may_stop_only_after_the_last_part(controller_of: ControllerOf) -> None:
    controller = controller_of(wide(), changes_at_once_max=3)
    assert not beat(controller, 2, 0.1, want_shutdown=True).may_shut_down
    controller.continue_sweep()
    controller.continue_sweep()
    assert in_sync(controller, 2) == [9]  # which it does not lead
    assert not beat(controller, 2, 0.2, want_shutdown=True).may_shut_down
    controller.continue_sweep()
    assert beat(controller, 2, 0.3, want_shutdown=True).may_shut_down
