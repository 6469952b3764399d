"""Tests of leader eligibility after an outage of all nodes, and of handovers to a replica with a longer log."""

import pytest

from quorumlog.metadata.image import NO_LEADER
from quorumlog.metadata.requests import NOT_YET, Handover, HandoverRequest
from tests.metadata.broker_requests import beat, registration
from tests.metadata.given import TOPIC_ID, image_of, state


def cluster(controller_of, partition, *, min_isr=2):
    return controller_of(image_of((1, 2, 3), [partition], min_isr=min_isr))


def sets_of(controller):
    partition = controller.image.partition("events", 0)
    return partition.leader, partition.isr, partition.elr


def register(controller, node_id, now):
    return controller.decide(registration(node_id, 900 + node_id), now).reply.broker_epoch


@pytest.mark.parametrize("min_isr", [1, 2])
def test_restarted_brokers_stay_eligible_if_the_last_one_is_silent(controller_of, min_isr):
    controller = cluster(controller_of, state((1, 2, 3)), min_isr=min_isr)
    for now in (0.5, 1.0, 1.5):
        assert [register(controller, node_id, now) for node_id in (1, 2)] == [NOT_YET, NOT_YET]
    controller.tick(2.0)
    assert sets_of(controller) == (NO_LEADER, (), (1, 2, 3))
    assert register(controller, 1, 2.1) > 0
    beat(controller, 1, 2.1)
    assert sets_of(controller)[0] == 1


def test_registration_proceeds_once_the_last_broker_has_restarted_too(controller_of):
    controller = cluster(controller_of, state((1, 2, 3)))
    assert [register(controller, node_id, 0.1) for node_id in (1, 2)] == [NOT_YET, NOT_YET]
    assert register(controller, 3, 0.1) > 0
    assert sets_of(controller) == (NO_LEADER, (), (1, 2, 3))
    assert register(controller, 1, 0.1) > 0


def test_the_isr_becomes_the_elr_at_once_if_the_last_broker_is_known_dead(controller_of):
    controller = cluster(controller_of, state((1, 2, 3)))
    assert [register(controller, node_id, 0.1) for node_id in (1, 2)] == [NOT_YET, NOT_YET]
    controller.on_process_gone(3, 0.1)
    assert sets_of(controller) == (NO_LEADER, (), (1, 2, 3))


@pytest.mark.parametrize("min_isr", [1, 2])
def test_a_broker_that_boots_later_than_the_controller_stays_eligible(controller_of, min_isr):
    controller = cluster(controller_of, state((1, 2, 3)), min_isr=min_isr)
    for node_id in (2, 3):
        assert controller.on_process_gone(node_id, 0.1, is_restarting=True).records == ()
    assert register(controller, 1, 0.1) > 0
    assert sets_of(controller) == (NO_LEADER, (), (1, 2, 3))


def test_a_restart_among_running_brokers_does_not_wait(controller_of):
    controller = cluster(controller_of, state((1, 2, 3)))
    for node_id in (2, 3):
        beat(controller, node_id, 0.1)
    assert register(controller, 1, 0.1) > 0
    assert sets_of(controller) == (2, (2, 3), ())


ALONE = state((1, 2, 3), (1,), elr=(2, 3))
UNCHANGED = (1, (1,), (2, 3))


@pytest.mark.parametrize(
    ("partition", "finding", "expected"),
    [
        (ALONE, {}, (3, (3,), (1, 2))),
        (state((1, 2, 3), (1, 2)), {}, (1, (1, 2), ())),  # commits have continued, so its longer log is not the valid one
        (state((1, 2, 3), (1,)), {"partition_epoch": 0}, (3, (3,), (1,))),  # node 3 has left the ELR for a repair
        (state((1, 2, 3), (1,), elr=(3,)), {"partition_epoch": 0, "follower": 2, "follower_broker_epoch": 2}, (2, (2,), (1, 3))),
        (state((1, 2, 3), (1,)), {"partition_epoch": 7}, (1, (1,), ())),
        (ALONE, {"incomplete": (1,)}, (2, (2,), (3,))),
        (state((1, 2, 3)), {"incomplete": (1, 2)}, (3, (3,), ())),
        (state((1, 2, 3), (1, 2)), {"incomplete": (1, 2)}, (3, (3,), ())),
        (state((1, 2, 3), (1,), elr=(2,)), {"incomplete": (1,)}, (2, (2,), ())),  # node 2 may have more than node 3
        (ALONE, {"incomplete": (1,), "leader_epoch": 7}, UNCHANGED),
        (ALONE, {"incomplete": (1,), "follower_broker_epoch": 2}, UNCHANGED),
        (ALONE, {"incomplete": (1,), "partition": 5}, UNCHANGED),
    ],
)
def test_a_handover_request_changes_the_leader_only_if_it_is_valid(controller_of, partition, finding, expected):
    controller = cluster(controller_of, partition)
    usual = {"topic_id": TOPIC_ID, "partition": 0, "leader_epoch": 0, "follower": 3, "follower_broker_epoch": 3}
    controller.decide(HandoverRequest(1, 1, (Handover(**usual | finding),)), 0.1)
    assert sets_of(controller) == expected
