"""Builds, lists and deletes delayed records on nodes that run on virtual time."""

from quorumlog.metadata.records import ResourceKind
from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.reports import WAITING_COUNTS, WAITING_RECORDS
from tests.node.asking import reported
from tests.node.cluster import CLIENT
from tests.partitions.delays.stage import record

DELAYS = {"quorumlog.delay.enable": "true"}
THREE_WAIT = DELAYS | {"quorumlog.delay.waiting.max": "3"}
TAKEN, FULL = ErrorCode.none, ErrorCode.policy_violation
STATE, WAITING = WAITING_COUNTS.name, WAITING_RECORDS.name


def later(value=b"later", after_ms=1_000, **headers):
    return record(value, deliver_after_ms=after_ms, **headers)


async def delete_records(leader, topic, timeout_ms=1_000):
    topics = [{"name": topic, "partitions": [{"partition_index": 0, "offset": -1}]}]
    answer = await leader.ask_as(CLIENT, ApiKey.DELETE_RECORDS, 2, {"topics": topics, "timeout_ms": timeout_ms})
    return answer["topics"][0]["partitions"][0]["error_code"]


def waiting_records(services, client, topic, names):
    return reported(services.reporters, ResourceKind.TOPIC, names, resource=topic, client=client, authorizer=services.authorizer)
