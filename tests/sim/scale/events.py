"""Counts a cluster's messages while it is idle, creates a topic, and fails over."""

import asyncio

from .world import CountingWorld, Counts

TOPIC_PARTITIONS = 100
REST_S = 22.0  # until the loads of new leaders are measured and reported
IDLE_S, EVENT_S = 10.0, 2.0
IDLE, CREATION = "idle", "a topic is created"
FAILOVER, CONTROLLER_FAILOVER = "a node is killed", "the controller is killed"


def count_events(nodes: int, partitions: int, *, calls: bool = False, seed: int = 1) -> dict[str, Counts]:
    """Return the traffic counts of an idle period, a topic creation, a node failover and a controller failover.

    Idling is counted for IDLE_S. Each event is counted for EVENT_S, and must be complete by then.
    """
    counts: dict[str, Counts] = {}

    async def scenario(world: CountingWorld) -> None:
        await _let_first_voter_lead(world)
        for first in range(0, partitions, TOPIC_PARTITIONS):
            await world.create_topic(f"topic-{first}", min(TOPIC_PARTITIONS, partitions - first))
        await asyncio.sleep(REST_S)
        counts[IDLE] = await world.count(IDLE_S, calls=calls)
        creation = world.client.spawn(world.create_topic("new", TOPIC_PARTITIONS), "creates a topic")
        counts[CREATION] = await world.count(EVENT_S, calls=calls)
        creation.result()
        counts[FAILOVER] = await _fail_over(world, nodes, calls=calls)
        assert world.active_controller() == 1
        counts[CONTROLLER_FAILOVER] = await _fail_over(world, 1, calls=calls)

    CountingWorld(nodes, scenario, seed=seed).run()
    return counts


async def _let_first_voter_lead(world: CountingWorld) -> None:
    """Restart controllers until node 1 is elected.

    Most observers get their metadata from node 1, so its failure is the most expensive.
    """
    async with asyncio.timeout(REST_S):
        while (controller := world.active_controller()) != 1:
            assert controller is not None
            await _fail_over(world, controller, calls=False)


async def _fail_over(world: CountingWorld, node_id: int, *, calls: bool) -> Counts:
    world.machines[node_id].kill()
    counts = await world.count(EVENT_S, calls=calls)
    for machine in world.machines.values():
        for topic in machine.node.cluster.image.topics.values() if machine.node is not None else ():
            for state in topic.partitions.values():
                assert state.leader in state.isr, (machine.node_id, state)
                assert node_id not in state.isr, (machine.node_id, state)
    world.machines[node_id].boot()
    await world.until_whole()
    await asyncio.sleep(EVENT_S)
    return counts
