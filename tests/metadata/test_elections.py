"""Tests of the controller's preferred and unclean leader elections."""

import random
from dataclasses import replace
from itertools import product

import pytest

from quorumlog.metadata.configs.maintenance import DRAINED_NODES
from quorumlog.metadata.draft import ControllerConfig, Draft
from quorumlog.metadata.elections import (
    change_partition,
    failovers,
    remove_from_isrs,
    without_isr_member,
    without_offline_members,
)
from quorumlog.metadata.image import NO_LEADER, Image
from quorumlog.metadata.links.broken import Links
from quorumlog.metadata.records import ConfigRecord, PartitionChange, PartitionRecord, ResourceKind, TopicRecord
from quorumlog.metadata.requests import ElectLeaders, ElectLeadersReply, TopicPartitions
from quorumlog.wire.errors import ErrorCode

from .conftest import ControllerOf
from .given import TOPIC_ID, broker_record, image_of, state, uuid


def election_image() -> Image:
    """Build an image with five partitions, one for each election case.

    0 has its preferred leader, 1 has another leader, 2 has its preferred replica out of sync, 3 is offline, and 4 has no live
    replica.
    """
    partitions = [
        state((1, 2)),
        state((1, 2), leader=2, partition=1),
        state((1, 2), (2,), leader=2, partition=2),
        state((2, 3), (3,), leader=NO_LEADER, partition=3),
        state((3,), (3,), leader=NO_LEADER, partition=4),
    ]
    return image_of([1, 2, broker_record(3, 3, fenced=True)], partitions, min_isr=1)


def codes(reply: object) -> dict[int, ErrorCode]:
    assert isinstance(reply, ElectLeadersReply)
    assert all((result.error_message is None) == (result.error_code is ErrorCode.none) for result in reply.partitions)
    return {result.partition: result.error_code for result in reply.partitions}


def test_preferred_replicas_lead_where_they_can(controller_of: ControllerOf) -> None:
    """A preferred election moves leadership where possible, and returns a result for each requested partition."""
    controller = controller_of(election_image())
    decision = controller.decide(ElectLeaders(True, (TopicPartitions("events", (0, 1, 2, 9)), TopicPartitions("no", (0,)))), 0.1)
    assert decision.records == (PartitionChange(TOPIC_ID, 1, 1, leader=1, leader_epoch=1),)
    assert isinstance(decision.reply, ElectLeadersReply)
    assert [result.error_code for result in decision.reply.partitions] == [
        ErrorCode.election_not_needed,
        ErrorCode.none,
        ErrorCode.preferred_leader_not_available,
        ErrorCode.unknown_topic_or_partition,
        ErrorCode.unknown_topic_or_partition,
    ]


def test_an_election_for_all_partitions_omits_those_that_need_none(controller_of: ControllerOf) -> None:
    """The reply to an election for all partitions omits the partitions that needed no election."""
    unavailable = ErrorCode.preferred_leader_not_available
    expected = {1: ErrorCode.none, 2: unavailable, 3: unavailable, 4: unavailable}
    assert codes(controller_of(election_image()).decide(ElectLeaders(True), 0.1).reply) == expected


def test_unclean_election_is_for_the_leaderless(controller_of: ControllerOf) -> None:
    """An unclean election makes a live replica the leader and only ISR member, and fails if no replica is live."""
    decision = controller_of(election_image()).decide(ElectLeaders(False), 0.1)
    assert decision.records == (PartitionChange(TOPIC_ID, 3, 1, isr=(2,), leader=2, leader_epoch=1, is_unclean=True),)
    assert codes(decision.reply) == {3: ErrorCode.none, 4: ErrorCode.eligible_leaders_not_available}


def varied(gone: int) -> Draft:
    """Build a draft with node `gone` fenced, and topics with various settings, ISRs and leaders.

    Each combination occurs twice per topic, with different epochs.
    """
    draft = Draft(image_of([broker_record(node, node, fenced=node == gone) for node in (1, 2, 3)], min_isr=1), ControllerConfig())
    settings = {"a": {}, "b": {"min.insync.replicas": "2"}, "c": {"unclean.leader.election.enable": "true"}, "d": {}}
    for number, (name, configs) in enumerate(settings.items()):
        draft.add(TopicRecord(name, uuid(number)))
        draft.add_all([ConfigRecord(ResourceKind.TOPIC, name, key, value) for key, value in configs.items()])
        members = product([(1, 2, 3), (3, 2, 1)] * 2, [(1,), (1, 2), (2, 3), (1, 2, 3)], [min, max])
        for index, (replicas, isr, pick) in enumerate(members):
            one = state(
                replicas,
                isr,
                leader=pick(isr),
                partition=index,
                topic_id=uuid(number),
                leader_epoch=index,
                partition_epoch=index + 9,
            )
            draft.add(PartitionRecord(one))
    return draft


@pytest.mark.parametrize("gone", [1, 2, 3])
def test_a_bulk_failover_equals_a_failover_of_each_partition(gone: int) -> None:
    """The bulk failover, which decides equal cases once, writes the same records as one failover per partition."""
    together, singly = varied(gone), varied(gone)
    remove_from_isrs(together, gone)
    for topic, old in singly.partitions_on(gone):
        change_partition(singly, topic, old, without_isr_member(old, gone, singly.min_isr(topic, old)))
    assert together.records == singly.records != varied(gone).records
    assert together.image == singly.image


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("seed", range(60))
def test_the_shortcuts_of_a_failover_agree_with_the_general_rule(seed: int) -> None:
    """Whatever is fenced, drained, avoided or moving, `failovers` gives what `change_partition` gives for each partition."""
    rng = random.Random(seed)
    nodes = range(1, 7)
    states = []
    for number in range(80):
        replicas = tuple(rng.sample(nodes, rng.randint(1, 5)))
        isr = tuple(sorted(rng.sample(replicas, rng.choice((len(replicas), rng.randint(1, len(replicas)))))))
        elr = tuple(node for node in sorted(replicas) if node not in isr and rng.random() < 0.2)
        drawn = state(replicas, isr, leader=rng.choice((*isr, *isr, NO_LEADER)), elr=elr, partition=number, leader_epoch=number)
        is_moving = len(replicas) > 2 and rng.random() < 0.2
        states.append(replace(drawn, adding=replicas[:1], removing=replicas[-1:]) if is_moving else drawn)
    image = image_of(
        [broker_record(node, node, fenced=rng.random() < 0.3) for node in nodes],
        states,
        min_isr=rng.randint(1, 3),
        topic_configs={"unclean.leader.election.enable": rng.choice(("true", "false"))},
        broker_configs={DRAINED_NODES: str(rng.choice(nodes))} if seed % 2 else {},
    )
    image = replace(image, links=Links(avoided=(rng.choice(nodes),) if seed % 3 == 0 else ()))
    together, singly = Draft(image, ControllerConfig()), Draft(image, ControllerConfig())
    for topic, old in singly.partitions():
        change_partition(singly, topic, old, without_offline_members(singly, topic, old))
    assert list(failovers(together, together.partitions())) == singly.records
