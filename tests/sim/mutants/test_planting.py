"""Tests that each mutant still matches the product code, and does not break a run without faults. They take seconds."""

import random
from uuid import UUID

import pytest

from quorumlog.metadata.controller import Controller, ControllerConfig
from quorumlog.metadata.requests import AllocateProducerIds, AllocateProducerIdsReply, CreateTopics, CreateTopicsReply, NewTopic
from quorumlog.raft.ports import ProposeOutcome
from tests.metadata.given import image_of
from tests.partitions.trio import NODES, Trio
from tests.raft.cluster import RaftCluster
from tests.raft.unguarded import GUARDS, without
from tests.sim.mutants import CATALOGUE, Mutant
from tests.sim.mutants.mutant import function_at

pytestmark = pytest.mark.planted


def each_mutant(*packages: str) -> pytest.MarkDecorator:
    """Parametrize a test with the mutants that change code in one of `packages`."""
    chosen = [mutant for mutant in CATALOGUE if any(change.target.startswith(packages) for change in mutant.edits)]
    assert chosen, f"no mutant changes {packages}"
    return pytest.mark.parametrize("mutant", chosen, ids=lambda mutant: mutant.name)


@pytest.mark.parametrize("mutant", [*CATALOGUE, *map(without, GUARDS)], ids=lambda mutant: mutant.name)
def test_a_mutant_changes_code_only_while_it_is_planted(mutant: Mutant) -> None:
    """Planting a mutant replaces the code of each target function, and leaving the context restores it."""
    functions = [function_at(one.target) for one in mutant.edits]
    healthy = [function.__code__ for function in functions]
    with mutant.planted():
        assert not [code for code, function in zip(healthy, functions, strict=True) if function.__code__ == code]
    assert [function.__code__ for function in functions] == healthy


@each_mutant("quorumlog.partitions", "quorumlog.wire")
def test_a_partition_without_faults_works_despite_the_mutant(mutant: Mutant) -> None:
    """Three replicas without faults still commit records with the mutant planted, so the bug is not trivial."""
    with mutant.planted():
        trio = Trio(0)
        for _ in range(3):
            trio.produce(1)
        trio.heal()
    assert {trio.partition_of(n).log_end_offset for n in NODES} == {trio.partition_of(1).high_watermark}


@each_mutant("quorumlog.raft", "pysyncobj")
def test_a_quorum_without_faults_works_despite_the_mutant(mutant: Mutant) -> None:
    """Three Raft voters without faults still elect a leader and commit with the mutant planted."""
    with mutant.planted():
        cluster = RaftCluster().start_all()
        cluster.run(3.0)
        outcomes = cluster.propose(cluster.leaders()[0], "a")
        cluster.settle()
    assert outcomes == [ProposeOutcome.COMMITTED]
    assert [cluster.items(voter) for voter in cluster.voters] == [["a"]] * 3


@each_mutant("quorumlog.metadata")
def test_a_controller_without_faults_works_despite_the_mutant(mutant: Mutant) -> None:
    """The controller still creates a topic and allocates producer ids with the mutant planted."""
    uuids = random.Random(0)
    with mutant.planted():
        controller = Controller(
            image_of((1, 2, 3)), now=0.0, config=ControllerConfig(), new_uuid=lambda: UUID(int=uuids.getrandbits(128))
        )
        created = controller.decide(CreateTopics((NewTopic("orders", 2, 3),)), 0.1)
        given = controller.decide(AllocateProducerIds(node_id=1, broker_epoch=1), 0.2)
    assert isinstance(created.reply, CreateTopicsReply)
    assert isinstance(given.reply, AllocateProducerIdsReply)
    assert created.reply.topics[0].num_partitions == 2
    assert given.reply.count > 0
