"""Tests of `Forwarder`, which appends a node's own batches locally or through the partition's leader."""

from uuid import UUID

import pytest

from quorumlog.metadata.requests import CreateTopics, NewTopic
from quorumlog.node.leading.forwarding import Forwarder
from quorumlog.wire.errors import ClusterError, ErrorCode
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.record import Record, build_batch
from tests.fakes.virtual_time import run
from tests.node.handlers.stage import NodeHarness
from tests.node.leading.link import Link


@pytest.mark.parametrize("sender", [1, 2])
def test_a_batch_is_answered_with_its_offset_or_with_the_reason(sender: int) -> None:
    async def main() -> None:
        stage = NodeHarness()
        await stage.start()
        await stage.node.controller_client.request(CreateTopics((NewTopic("t", 1, 1),)), timeout_s=5.0)
        node, link, tp = stage.node, Link(stage), TopicPartition("t", 0)
        link.is_cut = False
        forwarder = Forwarder(sender, node.leading, link)
        batch = build_batch([Record(offset=place, timestamp=1, key=None, value=b"v") for place in range(2)])
        assert await forwarder.append(tp, batch) == 0
        assert await forwarder.append(tp, batch, topic_id=node.cluster.image.topics["t"].topic_id) == 2
        assert node.replicas.partitions[tp].high_watermark == 4
        with pytest.raises(ClusterError, match="another topic of that name"):
            await forwarder.append(tp, batch, topic_id=UUID(int=5))
        with pytest.raises(ClusterError) as refused:
            await forwarder.append(TopicPartition("missing", 0), batch)
        assert refused.value.code is ErrorCode.unknown_topic_or_partition
        await node.stop()

    run(main())
