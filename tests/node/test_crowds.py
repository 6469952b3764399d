"""Tests of how much work a node does for many clients and for settings at their limits, in virtual time."""

import asyncio
import re
from dataclasses import replace
from unittest.mock import patch

import pytest

from quorumlog.coordinators import timers
from quorumlog.coordinators.groups.share import assignor
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.metadata.records import ConfigRecord
from quorumlog.node.handlers import metadata
from quorumlog.node.kafka.large_requests import PART_ITEMS
from quorumlog.node.replication import replica_settings
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.delays import DELIVER_AFTER
from quorumlog.wire.records.record import Record, build_batch
from tests.fakes.virtual_time import run
from tests.node.features.shares.stage import TOPIC, QueueHarness
from tests.node.handlers.stage import NodeHarness

BROKER = 4


def on_node(script, **settings):
    async def main():
        stage = NodeHarness(**settings)
        await stage.start()
        await script(QueueHarness(stage))
        await stage.node.stop()
        assert stage.fatal == []

    run(main())


async def find_coordinator(scene, key_type=0):
    assert (await scene.ask(ApiKey.FIND_COORDINATOR, 2, {"key": "any", "key_type": key_type}))["error_code"] == 0
    await asyncio.sleep(0.1)


def test_metadata_is_built_once_for_each_version_and_change_of_a_topic():
    async def script(scene):
        async def counts(version=12):
            return [len(topic["partitions"]) for topic in (await scene.ask(ApiKey.METADATA, version, {"topics": None}))["topics"]]

        await scene.create("a", 2)
        await scene.create("b", 3)
        with patch.object(metadata, "describe_partition", wraps=metadata.describe_partition) as describe:
            assert [await counts(version) for version in (12, 4, 12, 4)] == [[2, 3]] * 4
            assert describe.call_count == 10
            growth = {"topics": [{"name": "a", "count": 4, "assignments": None}], "timeout_ms": 1000}
            await scene.ask(ApiKey.CREATE_PARTITIONS, 3, growth)
            assert (await counts(), describe.call_count) == ([4, 3], 14)

    on_node(script)


def test_members_that_expire_together_cost_one_assignment_for_each_part():
    async def script(scene):
        await scene.create("jobs", 2)
        await find_coordinator(scene)
        join = {"group_id": "workers", "member_epoch": 0, "subscribed_topic_names": ["jobs"]}
        names = [f"m{index}" for index in range(2 * timers.EXPIRED_AT_ONCE_MAX + 1)]
        await asyncio.gather(*(scene.ask(ApiKey.SHARE_GROUP_HEARTBEAT, 1, join | {"member_id": name}) for name in names))
        with patch.object(assignor, "assign", wraps=assignor.assign) as assign:
            await asyncio.sleep(7)
        assert [len(call.args[0]) for call in assign.call_args_list] == [timers.EXPIRED_AT_ONCE_MAX + 1, 1, 0]

    on_node(script, group_share_session_timeout_ms="6000", group_share_min_session_timeout_ms="6000")


@pytest.mark.parametrize(
    ("key", "version", "entry"),
    [(ApiKey.OFFSET_FETCH, 8, lambda name: {"group_id": name, "topics": None}), (ApiKey.DESCRIBE_GROUPS, 5, str)],
)
def test_a_request_for_many_groups_pauses(key, version, entry):
    async def script(scene):
        await find_coordinator(scene)
        groups = scene.node.services.groups
        names = [f"g{index}" for index in range(2 * PART_ITEMS)]
        with patch.object(groups, "submit", wraps=groups.submit) as submit:
            asking = asyncio.create_task(scene.ask(key, version, {"groups": list(map(entry, names))}))
            await asyncio.sleep(0)
            assert submit.call_count == PART_ITEMS
            assert [group["group_id"] for group in (await asking)["groups"]] == names

    on_node(script)


def test_a_new_default_applies_at_once_and_is_announced_in_parts():
    async def script(scene):
        await scene.create("plain", 5)
        await scene.create("own", 1, **{"retention.ms": "7000"})
        partitions = list(scene.node.replicas.by_id.values())
        seen = []
        with (
            patch.object(replica_settings, "CONFIGURED_AT_ONCE_MAX", 2),
            patch.object(scene.node.replicas.effects, "configured") as notify,
        ):
            scene.node.cluster.subscribe(
                lambda *_: seen.append((notify.call_count, [partition.config.retention_ms for partition in partitions]))
            )
            assert await scene.configure({"log.retention.ms": "9000"}, BROKER, "") is None
            await asyncio.sleep(0.1)
        assert seen[0] == (2, [9000] * 5 + [7000])
        assert [call.args[0] for call in notify.call_args_list] == partitions

    on_node(script)


@pytest.mark.parametrize("is_snapshot", [False, True])
def test_write_steps_apply_before_a_large_topic_is_announced(is_snapshot):
    async def script(scene):
        await scene.create("jobs", 5)
        local = scene.node.replicas
        partitions = list(local.by_id.values())
        old = local.image
        new = replace(old, topic_configs=PersistentMap({"jobs": PersistentMap({"quorumlog.delay.enable": "true"})}))
        record = ConfigRecord("topic", "jobs", "quorumlog.delay.enable", "true")
        chosen = []
        scene.node.leading.writes.add_step(lambda partition: chosen.append(partition.config.quorumlog_delay_enable))
        tasks_of = scene.node.leading.partition_tasks.of
        with patch.object(replica_settings, "CONFIGURED_AT_ONCE_MAX", 2):
            local.on_image(old, new, None if is_snapshot else (record,))
            assert chosen == [True] * 5
            assert [len(tasks_of(partition)) for partition in partitions] == [1, 1, 0, 0, 0]
            local.on_image(new, new, (ConfigRecord("topic", "other", "retention.ms", "1"),))
            await asyncio.sleep(0.01)
            assert all(map(tasks_of, partitions))

    on_node(script)


@pytest.mark.parametrize(
    ("name", "value"),
    [("transaction_state_log_segment_bytes", 1024), ("transaction_state_log_segment_bytes", 1 << 33), ("message_max_bytes", 128)],
)
def test_groups_and_transactions_work_with_a_setting_at_its_limit(name, value):
    async def script(scene):
        async def succeed(key, version, body):
            response = await scene.ask(key, version, body)
            assert set(re.findall(r"error_code': ([^,}]+)", str(response))) == {"0"}, response
            return response

        def offsets(offset):
            return {"topics": [{"name": "jobs", "partitions": [{"partition_index": 0, "committed_offset": offset}]}]}

        await scene.create("jobs")
        await find_coordinator(scene)
        await find_coordinator(scene, key_type=1)
        group = {"group_id": "readers" * 20}
        join = {"session_timeout_ms": 10_000, "protocol_type": "any", "protocols": [{"name": "any", "metadata": bytes(200)}]}
        member = {"member_id": (await succeed(ApiKey.JOIN_GROUP, 0, group | join | {"member_id": ""}))["member_id"]}
        assignments = [member | {"assignment": bytes(200)}]
        await succeed(ApiKey.SYNC_GROUP, 0, group | member | {"generation_id": 1, "assignments": assignments})
        await succeed(ApiKey.OFFSET_COMMIT, 5, group | member | {"generation_id_or_member_epoch": 1} | offsets(1))

        transaction = {"transactional_id": "writer" * 20}
        response = await succeed(ApiKey.INIT_PRODUCER_ID, 2, transaction | {"transaction_timeout_ms": 10_000})
        producer = {field: response[field] for field in ("producer_id", "producer_epoch")}
        batch = build_batch([Record(value=b"value")], base_sequence=0, is_transactional=True, **producer)
        data = [{"name": "jobs", "partition_data": [{"index": 0, "records": batch}]}]
        await succeed(ApiKey.PRODUCE, 12, transaction | {"acks": -1, "timeout_ms": 1000, "topic_data": data})
        await succeed(ApiKey.ADD_OFFSETS_TO_TXN, 2, transaction | producer | group)
        await succeed(ApiKey.TXN_OFFSET_COMMIT, 2, transaction | producer | group | offsets(2))
        await succeed(ApiKey.END_TXN, 5, transaction | producer | {"committed": True})
        await asyncio.sleep(0.1)
        response = await succeed(ApiKey.OFFSET_FETCH, 5, group | {"topics": None})
        assert response["topics"][0]["partitions"][0]["committed_offset"] == 2
        [partition] = scene.node.replicas.of_topic("jobs", scene.node.replicas.image)
        assert partition.reader.watermarks().last_stable_offset == 2
        assert partition.batch_bytes_max == scene.node.config.message_max_bytes

    on_node(script, **{name: str(value)})


def test_a_record_is_delayed_before_its_partition_is_announced():
    async def script(scene):
        await scene.create("jobs", 2)
        with patch.object(replica_settings, "CONFIGURED_AT_ONCE_MAX", 1), patch.object(replica_settings, "PAUSE_S", 60):
            assert await scene.configure({"quorumlog.delay.enable": "true"}, TOPIC, "jobs") is None
            batch = build_batch([Record(value=b"value", headers=((DELIVER_AFTER, b"60000"),))])
            data = [{"name": "jobs", "partition_data": [{"index": 1, "records": batch}]}]
            await scene.ask(ApiKey.PRODUCE, 9, {"acks": -1, "timeout_ms": 1000, "topic_data": data})
            assert [partition.has_delayed_records for partition in scene.node.replicas.by_id.values()] == [False, True]

    on_node(script)
