"""Tests of writing audit events to a topic, also when the topic is unavailable or refuses them."""

import asyncio
import json
from dataclasses import replace
from typing import Any

import pytest

from quorumlog.node.features.audit import topic as audit_topic
from quorumlog.node.features.audit.feature import Auditing
from quorumlog.node.features.audit.topic import AuditTopic
from quorumlog.node.leading import forwarding
from quorumlog.security.client import Client
from quorumlog.security.principal import Principal
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.batches import iterate_headers
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.record import keys_and_values
from tests.fakes.virtual_time import LoopClock, run
from tests.node.handlers.stage import NodeHarness
from tests.node.leading.link import Link

CREATE_TOPICS = 19
ALICE = Client("10.0.0.1", "EXTERNAL", Principal("alice"))
SETTINGS = {"authorization": "acl", "audit_topic": "audit", "num_partitions": "1", "default_replication_factor": "1"}


def events(stage: NodeHarness) -> list[dict[str, Any]]:
    """Return all events in the audit topic's only partition, parsed from JSON."""
    partition = stage.node.replicas.partitions[TopicPartition("audit", 0)]
    log = b"".join(map(bytes, partition.reader.read(0, max_bytes=1 << 20).buffers))
    return [
        json.loads(value or b"")
        for position, header in iterate_headers(memoryview(log))
        for _, value in keys_and_values(log[position:], header, decompressed_bytes_max=1 << 20)
    ]


def test_events_reach_the_topic_and_cause_no_others() -> None:
    """The audit topic is created automatically, and neither its creation nor writes to it cause audit events."""

    async def main() -> None:
        stage = NodeHarness(**SETTINGS)
        await stage.start()
        for name in ("a", "b"):
            stage.node.audit.denied(ALICE, Operation.WRITE, ResourceType.TOPIC, name)
        await asyncio.sleep(60)
        assert [(one["event"], one["resource"]) for one in events(stage)] == [("denied", "TOPIC:a"), ("denied", "TOPIC:b")]
        stage.node.audit.denied(ALICE, Operation.WRITE, ResourceType.TOPIC, "last")
        partition = stage.node.replicas.partitions[TopicPartition("audit", 0)]
        await stage.node.stop()
        assert partition.high_watermark == 3
        assert stage.fatal == []

    run(main())


def test_a_default_retention_of_the_cluster_does_not_apply() -> None:
    async def main() -> None:
        stage = NodeHarness(**SETTINGS, broker_settings="log.retention.ms=1000")
        await stage.start()
        stage.node.audit.denied(ALICE, Operation.WRITE, ResourceType.TOPIC, "a")
        await asyncio.sleep(120)
        assert stage.node.replicas.partitions[TopicPartition("audit", 0)].config.retention_ms == -1
        await stage.node.stop()

    run(main())


def test_a_clean_stop_loses_no_event(monkeypatch: pytest.MonkeyPatch) -> None:
    """A stopping node writes the events from its handover, and the pending counts of repeated events."""

    async def main() -> None:
        stage = NodeHarness(**SETTINGS)
        await stage.start()
        node = stage.node
        for _ in range(3):
            node.audit.denied(ALICE, Operation.WRITE, ResourceType.TOPIC, "a")
        await asyncio.sleep(5)
        partition = node.replicas.partitions[TopicPartition("audit", 0)]

        async def hand_over() -> None:  # in a larger cluster, the partition has another leader then
            node.audit.denied(ALICE, Operation.WRITE, ResourceType.TOPIC, "late")

        monkeypatch.setattr(node._departure, "hand_over", hand_over)
        await node.stop()
        assert partition.high_watermark == 3
        assert stage.fatal == []

    run(main())


def test_a_flood_is_bounded_while_the_leader_does_not_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    """While the audit topic's leader is unreachable, a node buffers the oldest events, and counts the dropped bytes."""
    monkeypatch.setattr(audit_topic, "HELD_BYTES_MAX", 10_000)
    monkeypatch.setattr(audit_topic, "BATCH_BYTES_MAX", 3_000)

    async def main() -> None:
        stage = NodeHarness(**SETTINGS)
        await stage.start()
        node, link = stage.node, Link(stage)
        forwarder = forwarding.Forwarder(2, node.leading, link)
        sender = AuditTopic(
            replace(node.config, node_id=2), LoopClock(), node.cluster, node.services.topic_auto_creator, forwarder
        )
        sending = asyncio.create_task(sender.run())
        lines = [b'{"number": %04d}\n' % number for number in range(1_000, 3_000)]
        for line in lines:
            sender.add(line)
            await asyncio.sleep(0.01)
        assert sender.lost_bytes == sum(map(len, lines)) - 10_000 // len(lines[0]) * len(lines[0])
        link.is_cut = False
        await sender.finish()
        assert [one["number"] for one in events(stage)] == list(range(1_000, 1_000 + 10_000 // len(lines[0])))
        sending.cancel()
        await node.stop()
        assert stage.fatal == []

    run(main())


def test_an_oversized_event_is_dropped_and_later_events_are_written() -> None:
    """An audit event larger than the topic allows is counted as lost, and later events are still written."""

    async def main() -> None:
        stage = NodeHarness(**SETTINGS | {"message_max_bytes": "2000"})
        await stage.start()
        for line in (b'{"large": "%s"}\n' % (b"x" * 100_000), b'{"small": 1}\n'):
            stage.node.features.get(Auditing).topic.add(line)
        await asyncio.sleep(10)
        assert events(stage) == [{"small": 1}]
        assert stage.node.audit.lost_bytes > 100_000
        await stage.node.stop()

    run(main())
