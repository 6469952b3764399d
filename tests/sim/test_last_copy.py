"""Tests that a topic with one replica loses only the batch that is damaged just before a crash.

Random plans commit each batch on two disks and damage only one, so they do not reach the allowance `no-valid-copy`.
"""

import random
from dataclasses import replace

import pytest

from quorumlog.partitions.keys import read_checkpoint
from tests.sim.invariants.copies import ObservedReplica
from tests.sim.plan import Plan
from tests.sim.run import draw_delays_plan, draw_shares_plan
from tests.sim.world import SimulatedCluster

POLL_S = 0.001
DOWN_S = 0.5


def with_one_replica(plan: Plan) -> tuple[Plan, set[str]]:
    """Return the plan without faults and without a journal, and the names of its topics, which get one replica."""
    options = replace(plan.options, settings=plan.options.settings | {"journal_bytes": 0})
    plan = replace(plan, options=options, faults=())
    if plan.schedules is not None:
        topics = tuple(replace(topic, replication_factor=1) for topic in plan.schedules.topics)
        return replace(plan, schedules=replace(plan.schedules, topics=topics)), {topic.name for topic in topics}
    topic = replace(plan.shares.topic, replication_factor=1)
    return replace(plan, shares=replace(plan.shares, topic=topic)), {topic.name}


def ends_without_checkpoint(copy: ObservedReplica) -> bool:
    """Return whether the last batch is committed, and too new for a checkpoint. Damage of an older one waits for an operator."""
    log = copy.partition.log
    checkpoint = read_checkpoint(log.store, log.keys)
    return log.active.size > 0 and checkpoint is not None and checkpoint.recovery_point < log.end_offset == copy.ledger.end


def run_with_damage(plan: Plan) -> SimulatedCluster:
    """Run the plan. At a random time, damage a batch that has just been committed, and kill its node."""
    plan, topics = with_one_replica(plan)
    world = SimulatedCluster(plan)

    def strike_next_commit() -> None:
        copies = [copy for held in world.watch.model.copies.values() for copy in held.values()]
        if exposed := [copy for copy in copies if copy.partition.tp.topic in topics and ends_without_checkpoint(copy)]:
            strike(exposed[0])
        else:
            world.loop.call_later(POLL_S, strike_next_commit)

    def strike(copy: ObservedReplica) -> None:
        machine, segment = world.machines[copy.node_id], copy.partition.log.active
        world.on_rotten(machine, segment.path)
        machine.disk.corrupt(segment.path, segment.size - 1)
        machine.kill()
        world.loop.call_later(DOWN_S, world.ensure_up, machine)

    world.loop.call_later(random.Random(plan.seed).uniform(2.0, plan.heal_at_s - 1.0), strike_next_commit)
    world.run()
    return world


@pytest.mark.slow
@pytest.mark.parametrize(("draw", "seed"), [(draw_delays_plan, 4), (draw_shares_plan, 5)])
def test_the_checks_of_delays_and_share_groups_go_on_after_the_loss_of_a_batch(draw, seed):
    world = run_with_damage(draw(seed))
    assert world.allowance_counts()["no-valid-copy"] == 1
    assert world.watch.model.excused == {}
