"""Changes the log below a share group: transactions, compaction and deleted records."""

import asyncio

from quorumlog.wire.codes import ApiKey
from quorumlog.wire.ids import TopicPartition
from tests.partitions import transactions

COMMITTED = {"share.isolation.level": "read_committed"}
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "1000", "min.cleanable.dirty.ratio": "0.01"}


def partition_of(queue, topic):
    return queue.node.replicas.partitions[TopicPartition(topic, 0)]


async def transact(queue, *steps):
    """Append transactional records and markers to `jobs`.

    Each step is a producer id with a record value, True to commit, or False to abort.
    """
    partition = partition_of(queue, "jobs")
    for producer_id, step in steps:
        if isinstance(step, bool):
            appended = transactions.end(partition, producer_id=producer_id, commit=step)
        else:
            sequence = dict(partition.known_producers()).get(producer_id)
            sequence = 0 if sequence is None else sequence.last_sequence + 1
            appended = transactions.write(partition, [step], producer_id=producer_id, sequence=sequence)
        queue.node.replicas.effects.perform(partition, [appended])
    await asyncio.sleep(0.1)


async def delete_records(queue, offset):
    topics = [{"name": "jobs", "partitions": [{"partition_index": 0, "offset": offset}]}]
    await queue.ask(ApiKey.DELETE_RECORDS, 2, {"topics": topics, "timeout_ms": 1_000})
