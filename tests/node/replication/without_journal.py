"""Runs a cluster without the journal, and removes the high watermark from a replica's checkpoint."""

from quorumlog.host.ports import WriteBatch
from quorumlog.partitions.keys import Checkpoint, put_checkpoint, read_checkpoint
from tests.fakes.virtual_time import run
from tests.node.cluster import cluster_of


def run_without_journal(script, *, node_count):
    async def main():
        async with cluster_of(node_count, leader_rebalance_interval_s="0", journal_bytes="0") as cluster:
            await script(cluster)

    run(main())


def forget_high_watermark(store, keys):
    checkpoint, batch = read_checkpoint(store, keys), WriteBatch()
    put_checkpoint(batch, keys, Checkpoint(checkpoint.recovery_point, 0, checkpoint.truncations))
    store.write(batch)
