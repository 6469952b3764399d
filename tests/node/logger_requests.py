"""Sends requests that change the log levels of a node."""

from quorumlog.wire.codes import ApiKey
from tests.node.cluster import CLIENT

LOGGERS = 8
SET, DELETE, APPEND = 0, 1, 2


async def alter(machine, *changes, client=CLIENT, name=None, kind=LOGGERS, **options):
    configs = [{"name": key, "config_operation": operation, "value": value} for key, operation, value in changes]
    resource = {"resource_type": kind, "resource_name": name or str(machine.node_id), "configs": configs}
    response = await machine.ask_as(client, ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, {"resources": [resource], **options})
    return response["responses"][0]["error_code"]
