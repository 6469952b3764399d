"""Tests that a node still starts after a client has set numeric settings to their extreme values."""

import asyncio

import pytest

from quorumlog.metadata.configs.broker import BROKER_SETTINGS
from quorumlog.metadata.configs.setting import SettingType
from quorumlog.metadata.configs.topic import TOPIC_SETTINGS
from tests.fakes.virtual_time import run
from tests.node.cluster import cluster_of
from tests.node.logger_requests import SET, alter
from tests.partitions.delays.stage import record

NUMBERS = (SettingType.SHORT, SettingType.INT, SettingType.LONG, SettingType.DOUBLE)


@pytest.mark.sampled(every=2)
@pytest.mark.slow
@pytest.mark.parametrize("extreme", ["least", "most"])
def test_a_node_restarts_with_each_number_at_its_limit(extreme):
    async def scenario():
        async with cluster_of(1) as cluster:
            node = cluster[1]
            for topic in ("own", "inherited"):
                await cluster.create(
                    topic,
                    [1],
                    settings={
                        "cleanup.policy": "compact",
                        "segment.ms": "1",
                        "min.compaction.lag.ms": "0",
                        "min.cleanable.dirty.ratio": "0",
                    },
                )
                for _ in range(3):
                    assert await node.produce(topic, [record(b"value")]) == 0
                    await asyncio.sleep(0.1)
            for kind, name, table in ((2, "own", TOPIC_SETTINGS), (4, "1", BROKER_SETTINGS)):
                for setting in table.values():
                    if setting.type in NUMBERS:
                        value = getattr(setting, extreme)
                        if setting.name == "log.cleaner.threads":
                            value = max(1, value)  # otherwise the cleaner's other settings would not be used
                        await alter(node, (setting.name, SET, str(value)), kind=kind, name=name)
            assert len(node.node.cluster.image.broker_configs["1"]) > 30
            await node.stop()
            await node.start()
            await asyncio.sleep(20)
            assert node.node.not_ready() is None

    run(scenario())
