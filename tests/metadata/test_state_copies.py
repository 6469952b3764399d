"""Tests that the default replication factors, and the replicas of the cluster's own topics, follow the cluster's size."""

from uuid import uuid4

import pytest

from quorumlog.metadata.configs.broker import describe_broker_config
from quorumlog.metadata.configs.maintenance import DECOMMISSIONED_NODES, DRAINED_NODES
from quorumlog.metadata.configs.replication_factors import AUTOMATIC, DEFAULT_FACTOR, FACTOR_OF_TOPIC, OFFSETS_FACTOR
from quorumlog.metadata.controller import Controller, ControllerConfig
from quorumlog.metadata.internal_topics import OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC
from quorumlog.metadata.replay import replay_all
from quorumlog.metadata.requests import AlterIsr, CreatePartitions, CreateTopics, IsrProposal, NewPartitions, NewTopic
from quorumlog.wire.errors import ErrorCode

from .given import broker_record, image_of, state
from .node_lists import ADD, REMOVE, change

DEFAULTS = {"controller.quorum.voters": "1@peer1:9192", **dict.fromkeys([DEFAULT_FACTOR, *FACTOR_OF_TOPIC.values()], AUTOMATIC)}
PATIENT = {"session_timeout_s": 1e6}


def counts(controller, topic):
    return {len(held.target) for held in controller.image.topics[topic].partitions.values()}


def grown(controller_of, new_brokers, defaults=DEFAULTS):
    """Return a new controller of a cluster that had one node when its topics were created, and has these further ones now."""
    first = Controller(image_of([1]), now=0.0, config=ControllerConfig(broker_defaults=defaults), new_uuid=uuid4)
    first.decide(CreateTopics(tuple(NewTopic(name, num_partitions=4) for name in (*FACTOR_OF_TOPIC, "events"))), 0.0)
    controller = controller_of(replay_all(first.image, new_brokers, index=2), broker_defaults=defaults, **PATIENT)
    controller.tick(0.0)
    return controller


def finish_moves(controller):
    for topic in controller.image.topics.values():
        for held in topic.partitions.values():
            proposal = IsrProposal(topic.topic_id, held.partition, held.leader_epoch, held.partition_epoch, held.replicas)
            controller.decide(AlterIsr(held.leader, controller.image.brokers[held.leader].broker_epoch, (proposal,)), 0.1)


@pytest.mark.parametrize(
    ("hosts", "voters", "factor"),
    [("a", 1, 1), ("ab", 1, 1), ("ab", 2, 2), ("abcde", 1, 3), ("aaa", 1, 1), ("a", 5, 3)],
)
def test_the_default_factor_is_three_with_three_hosts_or_voters(hosts, voters, factor):
    image = image_of([broker_record(node, node, host=host) for node, host in enumerate(hosts, 1)])
    defaults = DEFAULTS | {"controller.quorum.voters": ",".join(f"{node}@peer{node}:9192" for node in range(voters))}
    [described] = describe_broker_config(image, 1, defaults, names=[DEFAULT_FACTOR])
    assert described.value == str(factor)


def test_a_grown_cluster_raises_its_own_topics_and_gives_new_topics_three_replicas(controller_of):
    controller = grown(controller_of, [broker_record(node, node) for node in (2, 3, 4)])
    assert [counts(controller, topic) for topic in (*FACTOR_OF_TOPIC, "events")] == [{3}, {3}, {3}, {1}]
    assert {node for held in controller.image.topics[OFFSETS_TOPIC].partitions.values() for node in held.adding} == {2, 3, 4}
    controller.decide(CreateTopics((NewTopic("new"),)), 0.1)
    assert counts(controller, "new") == {3}


def test_a_factor_that_is_set_stays(controller_of):
    controller = grown(controller_of, [broker_record(2, 2), broker_record(3, 3)], DEFAULTS | {OFFSETS_FACTOR: "1"})
    assert [counts(controller, topic) for topic in (OFFSETS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC)] == [{1}, {1}, {3}]


def test_a_node_that_cannot_take_replicas_gets_them_later(controller_of):
    controller = grown(controller_of, [broker_record(2, 2), broker_record(3, 3, fenced=True)])
    assert counts(controller, OFFSETS_TOPIC) == {2}
    finish_moves(controller)
    controller.image = replay_all(controller.image, [broker_record(3, 4)], index=3)
    change(controller, DRAINED_NODES, ADD, "3")
    controller.tick(1.0)
    assert counts(controller, OFFSETS_TOPIC) == {2}
    change(controller, DRAINED_NODES, REMOVE, "3")
    controller.tick(2.0)
    assert counts(controller, OFFSETS_TOPIC) == {3}


def test_the_added_replicas_do_not_block_a_decommission(controller_of):
    controller = grown(controller_of, [broker_record(2, 2), broker_record(3, 3)])
    finish_moves(controller)
    assert change(controller, DECOMMISSIONED_NODES, ADD, "3") is ErrorCode.none
    for now in range(1, 20):
        controller.tick(now)
    assert {held.replicas for topic in FACTOR_OF_TOPIC for held in controller.image.topics[topic].partitions.values()} == {(1, 2)}


@pytest.mark.parametrize(
    ("replicas", "settings"),
    [([(2,), (1, 2, 3)], {}), ([(1,)], {"quorumlog.original.replicas": "5"})],
    ids=["uneven", "restored"],
)
def test_new_partitions_get_the_intended_factor(controller_of, replicas, settings):
    states = [state(nodes, partition=number) for number, nodes in enumerate(replicas)]
    controller = controller_of(image_of(partitions=states, topic_configs=settings))
    controller.decide(CreatePartitions((NewPartitions("events", 4, None),)), 0.1)
    assert len(controller.image.partition("events", 3).replicas) == 3
