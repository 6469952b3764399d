"""A node with two tenants, and requests of their users."""

import asyncio

from quorumlog.security.client import Client
from quorumlog.security.principal import Principal
from quorumlog.wire.acls import CLUSTER_NAME, OPERATIONS, Operation, ResourceType
from quorumlog.wire.codes import ApiKey
from tests.fakes.virtual_time import run
from tests.node.handlers.stage import NodeHarness

TENANT, TOPIC, GROUP = 101, 2, 32


def user(name):
    return Client("10.0.0.2", principal=Principal(name))


def run_with_tenants(scenario, **settings):
    """Run a scenario on a node where `ann` belongs to the tenant acme, and `bob` to beta.

    Both wildcard ACLs and `allow_everyone_if_no_acl_found` allow every operation.
    """

    async def main():
        stage = NodeHarness(authorization="acl", super_users="User:ANONYMOUS", allow_everyone_if_no_acl_found="true", **settings)
        await stage.start()
        rule = {"resource_pattern_type": 3, "principal": "User:*", "host": "*", "operation": Operation.ALL, "permission_type": 3}
        names = {kind: CLUSTER_NAME if kind is ResourceType.CLUSTER else "*" for kind in OPERATIONS}
        creations = [rule | {"resource_type": kind, "resource_name": name} for kind, name in names.items()]
        await stage.ask(ApiKey.CREATE_ACLS, 3, {"creations": creations})
        for tenant, member in (("acme", "ann"), ("beta", "bob")):
            assert await alter(stage, TENANT, tenant, {"prefix": f"{tenant}.", f"user.{member}": "true"}) is None
        await scenario(stage)
        await stage.node.stop()
        assert not stage.fatal

    run(main())


async def alter(stage, kind, name, settings, who="ANONYMOUS"):
    """Alter a resource's settings as the given user, and return the error message, or None on success."""
    configs = [{"name": key, "config_operation": int(value is None), "value": value} for key, value in settings.items()]
    body = {"resources": [{"resource_type": kind, "resource_name": name, "configs": configs}]}
    return (await stage.ask_as(user(who), ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, body))["responses"][0]["error_message"]


async def create(stage, name, partitions=1, settings=None, who="ANONYMOUS"):
    configs = [{"name": key, "value": value} for key, value in (settings or {}).items()]
    topic = {"name": name, "num_partitions": partitions, "replication_factor": -1, "configs": configs}
    response = await stage.ask_as(user(who), ApiKey.CREATE_TOPICS, 7, {"topics": [topic], "timeout_ms": 1_000})
    await asyncio.sleep(0.1)
    return response["topics"][0]["error_message"]
