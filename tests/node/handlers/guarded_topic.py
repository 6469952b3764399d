"""A node with ACLs and the topic `t`, and requests that write and read this topic."""

from typing import Any

from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.catalogue import PRODUCE
from tests.fakes.virtual_time import run
from tests.node.handlers.acls import ALICE, acl_for, node_with_acls
from tests.node.handlers.any_api import prepared
from tests.node.handlers.requests_of_all import RuntimeValue
from tests.node.handlers.stage import NodeHarness

READ_T = acl_for(Operation.READ, ResourceType.TOPIC, "t")
WRITE_T = acl_for(Operation.WRITE, ResourceType.TOPIC, "t")
WANTED = {"partition": 0, "fetch_offset": 0, "partition_max_bytes": 100, "current_leader_epoch": -1, "log_start_offset": -1}
NO_SESSION = {"max_wait_ms": 0, "min_bytes": 1, "max_bytes": 100, "isolation_level": 0, "session_id": 0, "session_epoch": -1}


def run_with_acls(main: Any) -> None:
    """Run a test on a node that enforces ACLs and has the topic `t`."""

    async def play() -> None:
        stage = node_with_acls()
        facts = await prepared(stage)
        await main(stage, facts[RuntimeValue.TOPIC_ID])
        await stage.node.stop()

    run(play())


async def produce(stage: NodeHarness, topic: dict[str, Any], version: int, records: bytes, **more: Any) -> int:
    topics = [{**topic, "partition_data": [{"index": 0, "records": records}]}]
    body = {"transactional_id": None, "acks": -1, "timeout_ms": 1_000, "topic_data": topics, **more}
    answer = await stage.ask_as(ALICE, PRODUCE, version, body)
    code: int = answer["responses"][0]["partition_responses"][0]["error_code"]
    return code
