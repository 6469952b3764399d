"""Tests of leader elections when replicas report torn tails, and so may have lost the end of their logs."""

import pytest

from quorumlog.metadata.controller import Controller
from quorumlog.metadata.image import NO_LEADER, PartitionState, TornTail
from quorumlog.metadata.records import BrokerRecord
from quorumlog.metadata.requests import BrokerHeartbeat, ElectLeaders, ReportDamage, ReportDamageReply

from .conftest import ControllerOf
from .given import TOPIC_ID, broker_record, image_of, state


def fenced(*node_ids: int) -> list[BrokerRecord]:
    return [broker_record(node, node, fenced=node in node_ids) for node in (1, 2, 3)]


def report(controller: Controller, node_id: int, last_epoch: int, end_offset: int) -> bool:
    """Report a torn tail for the replica, and return whether the controller excludes it so that it must refetch."""
    torn_tail = TornTail(node_id, last_epoch, end_offset)
    reply = controller.decide(ReportDamage(node_id, node_id, TOPIC_ID, 0, torn_tail), 0.1).reply
    assert isinstance(reply, ReportDamageReply)
    return reply.excluded


def come_back(controller: Controller, node_id: int) -> None:
    controller.decide(BrokerHeartbeat(node_id, node_id, caught_up=True, want_shutdown=False), 0.1)


def held(controller: Controller) -> PartitionState:
    found = controller.image.partition("events", 0)
    assert found is not None
    return found


def members(controller: Controller) -> tuple[int, tuple[int, ...], tuple[int, ...]]:
    found = held(controller)
    return found.leader, found.isr, found.elr


def test_a_torn_replica_leaves_the_elr_if_there_is_a_leader(controller_of: ControllerOf) -> None:
    """A replica with a torn tail leaves the ELR and refetches if the partition has a leader."""
    controller = controller_of(image_of(fenced(1), [state((2, 1), (2,), elr=(1,))], min_isr=2))
    assert report(controller, 1, 0, 50)
    assert members(controller) == (2, (2,), ())


def test_a_torn_replica_waits_for_an_intact_replica(controller_of: ControllerOf) -> None:
    """A replica with a torn tail is not elected while another complete replica may return intact."""
    offline = state((1, 2), (), elr=(1, 2), leader=NO_LEADER)
    controller = controller_of(image_of(fenced(1, 2), [offline], min_isr=2))
    assert not report(controller, 1, 0, 50)
    come_back(controller, 1)
    assert members(controller) == (NO_LEADER, (), (1, 2))
    come_back(controller, 2)
    assert members(controller) == (2, (2,), ())
    assert held(controller).torn_tails == ()


@pytest.mark.parametrize(
    ("ends", "best"),
    [
        ({1: (3, 50), 2: (3, 60), 3: (3, 50)}, 2),  # the longest
        ({1: (3, 50), 2: (2, 60), 3: (3, 40)}, 1),  # the newest
        ({1: (3, 50), 2: (3, 50), 3: (3, 50)}, 1),
    ],
)
def test_if_all_replicas_are_torn_the_most_advanced_one_leads(
    controller_of: ControllerOf, ends: dict[int, tuple[int, int]], best: int
) -> None:
    """If all replicas have torn tails, the highest epoch and then the longest log wins, in any restart order."""
    offline = state((1, 2, 3), (), elr=(1, 2, 3), leader=NO_LEADER)
    for order in ((1, 2, 3), (3, 2, 1), (2, 3, 1)):
        controller = controller_of(image_of(fenced(1, 2, 3), [offline], min_isr=2))
        for node in order:
            report(controller, node, *ends[node])
            come_back(controller, node)
        assert members(controller) == (best, (best,), ())


def test_the_only_replica_leads_again(controller_of: ControllerOf) -> None:
    """The only replica of a partition is elected despite a torn tail."""
    controller = controller_of(image_of(fenced(1), [state((1,), (1,), leader=NO_LEADER)], min_isr=1))
    report(controller, 1, 0, 50)
    come_back(controller, 1)
    assert members(controller) == (1, (1,), ())


def test_an_unclean_election_prefers_a_torn_replica_to_a_lagging_one(controller_of: ControllerOf) -> None:
    """An unclean election prefers a replica with a torn tail, which has probably lost nothing, to a lagging one."""
    offline = state((3, 1, 2), (), elr=(1, 2), leader=NO_LEADER)
    controller = controller_of(image_of(fenced(1, 2), [offline], min_isr=2))
    report(controller, 1, 0, 50)
    come_back(controller, 1)
    assert members(controller) == (NO_LEADER, (), (1, 2))
    controller.decide(ElectLeaders(preferred=False), 0.1)
    assert members(controller) == (1, (1,), ())
