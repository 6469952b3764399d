"""Creates a queue on a cluster of several nodes."""

import asyncio

from quorumlog.wire.codes import ApiKey
from tests.node.cluster import GROUP

from .stage import QueueHarness

SETTINGS = {"share.auto.offset.reset": "earliest", "share.assignor": "all", "share.member.max.record.locks": "1"}


async def queues_of(cluster, *replicas):
    """Create the topic `jobs` and its share group, and return a queue harness for each node."""
    topic_id = await cluster.create("jobs", *replicas)
    await cluster.configure(GROUP, "workers", SETTINGS)
    queues = [QueueHarness(machine) for machine in cluster.values()]
    await queues[0].ask(ApiKey.FIND_COORDINATOR, 4, {"key_type": 0, "coordinator_keys": ["workers"]})
    await asyncio.sleep(1)
    for queue in queues:
        queue.topic_id = topic_id
        await queue.reset(0)  # the coordinator creates the group
    return queues
