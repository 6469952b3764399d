"""Tests of the audit log file: which requests are logged, and what each line contains."""

import asyncio
import json
from pathlib import Path
from typing import Any

from quorumlog.host.rotated_file import RotatedFile
from quorumlog.node.api_table import API_TABLE
from quorumlog.node.features.audit.log import WRITE_S, Audit
from quorumlog.node.kafka.api import Api, Call
from quorumlog.node.kafka.audited import audited
from quorumlog.security.client import Client
from quorumlog.security.principal import Principal
from quorumlog.security.sasl.accounts import salted
from quorumlog.wire.acls import Operation, ResourceType
from quorumlog.wire.actions import ACTIONS
from quorumlog.wire.codec import decode_request, encode_request
from quorumlog.wire.errors import ErrorCode
from tests.fakes.virtual_time import InlineWorker, LoopClock, run
from tests.node.handlers.acls import acl_for, permit
from tests.node.handlers.any_api import prepared
from tests.node.handlers.stage import NodeHarness
from tests.node.kafka.sasl_dialogue import ALTER_CREDENTIALS, RIGHT, SETTINGS, SHA_256, WRONG, SaslTestClient

METADATA, OFFSET_COMMIT, LEAVE_GROUP, CREATE_TOPICS, DELETE_TOPICS, INIT_PRODUCER_ID = 3, 8, 13, 19, 20, 22
ALICE = Client("10.0.0.1", "EXTERNAL", Principal("alice"))


def deletion(*names: str) -> Call:
    return Call(5, decode_request(DELETE_TOPICS, 5, encode_request(DELETE_TOPICS, 5, {"topic_names": names})), "app", ALICE)


async def delete(_services: Any, call: Call) -> Any:
    await asyncio.sleep(1)
    codes = {"orders": ErrorCode.none, "nowhere": ErrorCode.unknown_topic_or_partition}
    return {"responses": [{"name": name, "error_code": codes[name]} for name in call.message.topic_names]}


def test_each_audit_event_names_the_principal_the_host_and_the_action(tmp_path: Path) -> None:
    """Audit lines for denials, failed logins, and partial or interrupted changes name the client and the result."""

    async def main() -> None:
        file = RotatedFile(str(tmp_path / "audit.log"), bytes_max=1 << 20, old_files=1)
        audit = Audit(1, LoopClock(), file, InlineWorker())
        writer = asyncio.get_running_loop().create_task(audit.run())
        table = audited({DELETE_TOPICS: Api(DELETE_TOPICS, range(6), delete, (), audited=True)}, audit)
        audit.denied(ALICE, Operation.WRITE, ResourceType.TOPIC, "orders")
        audit.authenticated(ALICE, "PLAIN", "bob", "wrong password")
        services: Any = None
        await table[DELETE_TOPICS].handle(services, deletion("orders", "nowhere"))
        interrupted = asyncio.ensure_future(table[DELETE_TOPICS].handle(services, deletion("orders")))
        await asyncio.sleep(WRITE_S)
        interrupted.cancel()
        await asyncio.wait([interrupted])
        writer.cancel()
        await audit.close()

    run(main())
    lines = [json.loads(line) for line in (tmp_path / "audit.log").read_text().splitlines()]
    assert all((line["principal"], line["host"], line["listener"]) == ("User:alice", "10.0.0.1", "EXTERNAL") for line in lines)
    denied, login, change, interrupted = lines
    assert (denied["event"], denied["operation"], denied["resource"]) == ("denied", "WRITE", "TOPIC:orders")
    assert (login["event"], login["user"], login["result"]) == ("authentication", "bob", "wrong password")
    assert (change["event"], change["action"]) == ("change", "delete_topics")
    assert change["request"] == {"topic_names": ["orders", "nowhere"]}
    assert change["result"] == [{"name": "nowhere", "error": "UNKNOWN_TOPIC_OR_PARTITION"}]
    assert interrupted["result"] == "unknown"


def test_audit_logging_resumes_after_a_write_error(tmp_path: Path) -> None:
    """If the audit file cannot be written, the lost bytes are counted, and logging resumes when it can."""

    async def main() -> None:
        directory = tmp_path / "logs"
        directory.mkdir()
        file = RotatedFile(str(directory / "audit.log"), bytes_max=1 << 20, old_files=1)
        audit = Audit(1, LoopClock(), file, InlineWorker())
        writer = asyncio.get_running_loop().create_task(audit.run())
        directory.rename(tmp_path / "gone")
        audit.denied(ALICE, Operation.WRITE, ResourceType.TOPIC, "a")
        await asyncio.sleep(2 * WRITE_S)
        assert audit.lost_bytes > 0
        directory.mkdir()
        audit.denied(ALICE, Operation.WRITE, ResourceType.TOPIC, "b")
        await asyncio.sleep(2 * WRITE_S)
        assert "TOPIC:b" in (directory / "audit.log").read_text()
        writer.cancel()

    run(main())


def test_without_a_file_there_is_no_audit_log() -> None:
    """Without an audit destination, the API handlers are left unwrapped."""
    table = {DELETE_TOPICS: Api(DELETE_TOPICS, range(6), delete, (), audited=True)}
    assert audited(table, Audit(1, LoopClock())) == table


def test_a_node_audits_logins_and_denials(tmp_path: Path) -> None:
    """A node writes audit lines for a failed login, a successful login, and a denied topic creation."""
    path = tmp_path / "audit.log"

    async def main() -> None:
        stage = NodeHarness(**SETTINGS | {"authorization": "acl", "audit_log_file": str(path)})
        await stage.start()
        password = salted(SHA_256, "right", salt=b"s", iterations=4096)
        credential = {"name": "alice", "mechanism": 1, "iterations": 4096, "salt": b"s", "salted_password": password}
        await stage.ask(ALTER_CREDENTIALS, 0, {"upsertions": [credential], "deletions": []})
        await SaslTestClient(stage).log_in(WRONG)
        client = SaslTestClient(stage)
        await client.log_in(RIGHT)
        await client.ask(CREATE_TOPICS, 5, topics=[{"name": "orders", "num_partitions": 1, "replication_factor": 1}])
        await stage.node.stop()
        assert stage.fatal == []

    run(main())
    lines = [json.loads(line) for line in path.read_text().splitlines()]
    assert [(line["event"], line["principal"], line.get("result")) for line in lines] == [
        ("authentication", "User:ANONYMOUS", "wrong user name or password"),
        ("authentication", "User:alice", "ok"),
        ("denied", "User:alice", None),
    ]
    assert [line.get("user") for line in lines[:2]] == ["alice", "alice"]
    assert lines[2]["resource"] == "TOPIC:orders"


def test_each_api_that_needs_the_permission_to_change_is_audited() -> None:
    changing = {Operation.CREATE, Operation.DELETE, Operation.ALTER, Operation.ALTER_CONFIGS, Operation.CREATE_TOKENS}
    for api in API_TABLE.values():
        if api.name != "perform_action":  # each of its actions has its own permission
            assert api.audited is True or not any(one.operation in changing for one in api.permissions), api.name


def test_each_action_is_audited_but_cuts_flushes_and_lists() -> None:
    """These change no record and no rule. Cuts and flushes are requested several times a second."""

    async def main() -> None:
        stage = NodeHarness(authorization="none")
        await prepared(stage)
        performers = stage.node.services.performers
        assert {performer.action for performer in performers} == set(ACTIONS)
        unaudited = {performer.action.name: performer.permission for performer in performers if not performer.action.is_audited}
        assert unaudited == {"take-cut": Operation.DESCRIBE_CONFIGS, "flush": Operation.ALTER, "list-idle-groups": None}
        await stage.node.stop()

    run(main())


def test_only_administrative_uses_of_client_apis_are_audited_as_changes(tmp_path: Path) -> None:
    """Topic auto-creation and administrative group changes are audited, but members' own commits and leaves are not."""
    path, admin = tmp_path / "audit.log", Client("10.0.0.9", principal=Principal("admin"))

    async def main() -> None:
        stage = NodeHarness(authorization="acl", super_users="User:admin", audit_log_file=str(path))
        await stage.start()
        permit(stage, [acl_for(Operation.DESCRIBE, ResourceType.TOPIC)])
        for client in (ALICE, admin):
            await stage.ask_as(client, METADATA, 9, {"topics": [{"name": "new"}], "allow_auto_topic_creation": True})
        await stage.ask_as(ALICE, INIT_PRODUCER_ID, 2, {"transactional_id": None, "transaction_timeout_ms": 1})
        topics = [{"name": "new", "partitions": [{"partition_index": 0, "committed_offset": 5}]}]
        for generation, member in ((-1, ""), (3, "m")):
            commit = {"group_id": "g", "generation_id_or_member_epoch": generation, "member_id": member, "topics": topics}
            await stage.ask_as(admin, OFFSET_COMMIT, 8, commit)
            await stage.ask_as(
                admin, LEAVE_GROUP, 4, {"group_id": "g", "members": [{"member_id": member, "group_instance_id": "i"}]}
            )
        await stage.ask_as(admin, LEAVE_GROUP, 1, {"group_id": "g", "member_id": "m"})
        await stage.node.stop()

    run(main())
    lines = [json.loads(line) for line in path.read_text().splitlines()]
    assert [(line["event"], line.get("action") or f"{line['operation']} {line['resource']}") for line in lines] == [
        ("denied", "CREATE TOPIC:new"),
        ("change", "create_topic_on_first_use"),
        ("denied", "IDEMPOTENT_WRITE CLUSTER:kafka-cluster"),
        ("change", "offset_commit"),
        ("change", "leave_group"),
    ]
    assert lines[3]["request"]["topics"][0]["partitions"][0]["committed_offset"] == 5
