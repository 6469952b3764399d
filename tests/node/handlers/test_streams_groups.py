"""Tests of how streams groups create their internal topics."""

import asyncio

from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.codes import ApiKey, ErrorCode
from tests.coordinators.streams.stage import HEARTBEAT, joining, part
from tests.node.handlers.two_tenants import GROUP, TENANT, alter, create, run_with_tenants, user

ANN = user("ann")


async def prepare(stage):
    await create(stage, "acme.in", 2)
    await stage.ask(ApiKey.FIND_COORDINATOR, 4, {"coordinator_keys": ["any"]})
    await asyncio.sleep(1)


async def deny(stage, operation, resource_type, name):
    rule = {"resource_pattern_type": 3, "principal": "User:ann", "host": "*", "permission_type": 2, "operation": operation}
    await stage.ask(ApiKey.CREATE_ACLS, 3, {"creations": [rule | {"resource_type": resource_type, "resource_name": name}]})


def test_internal_topics_need_the_members_permissions_and_room_in_its_tenant():
    async def scenario(stage):
        async def join(changelog):
            topic = {"name": changelog, "topic_configs": [{"key": "cleanup.policy", "value": "compact"}]}
            body = joining(f"acme.{changelog}", "m", part("0", "acme.in") | {"state_changelog_topics": [topic]})
            return await stage.ask_as(ANN, HEARTBEAT, 1, body)

        await prepare(stage)
        audited = []
        stage.node.services.audit.changed = lambda client, _, action, *more, **options: audited.append((client, action))
        await deny(stage, Operation.CREATE, ResourceType.TOPIC, "acme.denied")
        assert await alter(stage, TENANT, "acme", {"partitions.max": "4"}) is None
        assert (await join("beta.log"))["error_code"] == ErrorCode.topic_authorization_failed
        assert "cannot create acme.denied" in str((await join("acme.denied"))["status"])
        assert "cannot create" not in str((await join("acme.log"))["status"])
        assert "partitions.max" in str((await join("acme.more"))["status"])
        image = stage.node.cluster.image
        assert {name: len(topic.partitions) for name, topic in image.topics.items() if "." in name} == {
            "acme.in": 2,
            "acme.log": 2,
        }
        assert image.topic_configs["acme.log"]["cleanup.policy"] == "compact"
        assert audited.count((ANN, "create_topics")) == 2

        await deny(stage, Operation.DESCRIBE, ResourceType.TOPIC, "acme.log")
        response = await stage.ask_as(ANN, ApiKey.STREAMS_GROUP_DESCRIBE, 1, {"group_ids": ["acme.acme.log", "acme.acme.more"]})
        assert [group["error_code"] for group in response["groups"]] == [ErrorCode.topic_authorization_failed, ErrorCode.none]

    run_with_tenants(scenario)


def test_the_settings_of_a_streams_group_are_checked():
    async def scenario(stage):
        await prepare(stage)
        assert "0 to 2" in await alter(stage, GROUP, "app", {"streams.num.standby.replicas": "3"})
        settings = {"streams.num.standby.replicas": "2", "streams.rack.aware.assignment.tags": "zone, rack"}
        assert await alter(stage, GROUP, "app", settings) is None

    run_with_tenants(scenario)
