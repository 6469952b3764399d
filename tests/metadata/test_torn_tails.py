"""Given complete replicas of which some may have lost the end of their logs: expect exactly this ISR and leader."""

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
    """The replica is in doubt; whether it is told to fetch the end of the log again."""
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


def test_beside_a_leader_it_is_not_complete_any_more(controller_of: ControllerOf) -> None:
    """The leader has everything: the replica fetches the end of the log from it."""
    controller = controller_of(image_of(fenced(1), [state((2, 1), (2,), elr=(1,))], min_isr=2))
    assert report(controller, 1, 0, 50)
    assert members(controller) == (2, (2,), ())


def test_it_waits_for_one_that_is_sure(controller_of: ControllerOf) -> None:
    """Only the other replica knows whether something was lost; when it is back, it leads."""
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
def test_of_all_in_doubt_the_one_with_the_most_leads(
    controller_of: ControllerOf, ends: dict[int, tuple[int, int]], best: int
) -> None:
    """After a power failure of all nodes, in whatever order they report and come back."""
    offline = state((1, 2, 3), (), elr=(1, 2, 3), leader=NO_LEADER)
    for order in ((1, 2, 3), (3, 2, 1), (2, 3, 1)):
        controller = controller_of(image_of(fenced(1, 2, 3), [offline], min_isr=2))
        for node in order:
            report(controller, node, *ends[node])
            come_back(controller, node)
        assert members(controller) == (best, (best,), ())


def test_the_only_replica_leads_again(controller_of: ControllerOf) -> None:
    """Nobody else can know more."""
    controller = controller_of(image_of(fenced(1), [state((1,), (1,), leader=NO_LEADER)], min_isr=1))
    report(controller, 1, 0, 50)
    come_back(controller, 1)
    assert members(controller) == (1, (1,), ())


def test_an_unclean_election_prefers_it_to_those_that_lack_records(controller_of: ControllerOf) -> None:
    """Most probably it has lost nothing."""
    offline = state((3, 1, 2), (), elr=(1, 2), leader=NO_LEADER)
    controller = controller_of(image_of(fenced(1, 2), [offline], min_isr=2))
    report(controller, 1, 0, 50)
    come_back(controller, 1)
    assert members(controller) == (NO_LEADER, (), (1, 2))
    controller.decide(ElectLeaders(preferred=False), 0.1)
    assert members(controller) == (1, (1,), ())
