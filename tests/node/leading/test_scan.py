"""Tests of background scans of a partition's log."""

from dataclasses import replace

import pytest

from quorumlog.node.leading.forwarding import Forwarder
from quorumlog.node.leading.scan import ScanMode
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.record import Record, build_batch
from tests.fakes.virtual_time import run
from tests.node.handlers.any_api import create
from tests.node.handlers.stage import NodeHarness
from tests.node.leading.link import Link


def test_a_scan_of_one_leader_epoch_stops_when_the_node_leads_in_a_later_one() -> None:
    """A scan bound to a leader epoch fails in a later epoch, since the log may be truncated. An unbound scan continues."""

    async def main() -> None:
        stage, tp = NodeHarness(), TopicPartition("t", 0)
        await stage.start()
        await create(stage, "t")
        node, partition = stage.node, stage.node.replicas.partitions[tp]
        for _ in range(2):
            await Forwarder(1, node.leading, Link(stage)).append(tp, build_batch([Record(0, 1, None, b"v")]))
        of_epoch, of_any_epoch = (
            node.leading.scans.scan(partition, 0, 2, ScanMode.STORED, read_bytes=1, leader_epoch=leader_epoch)
            for leader_epoch in (partition.leader_epoch, -1)
        )
        for scan in (of_epoch, of_any_epoch):
            assert (await anext(scan)).next_offset == 1

        state = node.cluster.image.topics["t"].partitions[0]
        partition.apply_state(replace(state, leader_epoch=state.leader_epoch + 2, partition_epoch=state.partition_epoch + 2), 0.0)
        with pytest.raises(ClusterError) as refusal:
            await anext(of_epoch)
        assert refusal.value.code is ErrorCode.fenced_leader_epoch
        assert (await anext(of_any_epoch)).next_offset == 2
        await node.stop()

    run(main())
