"""Tests of changing log levels on a running node, and of their automatic reset."""

import asyncio
import json
import logging
from pathlib import Path

import pytest

from quorumlog.node.kafka.request_log import LINES_PER_S_MAX
from quorumlog.node.log_levels import FIXED, KAFKA_NAMES, PACKAGES, REQUESTS, threshold_of
from quorumlog.security.client import Client
from quorumlog.security.principal import Principal
from quorumlog.wire.codes import ApiKey, ErrorCode
from quorumlog.wire.log_levels import DURATION
from tests.fakes.virtual_time import run
from tests.node.cluster import CLIENT, cluster_of, on_nodes
from tests.node.logger_requests import APPEND, DELETE, LOGGERS, SET, alter
from tests.partitions.delays.stage import record

SENDER = "quorumlog.node.replication.sender"


async def levels(machine, *names, client=CLIENT):
    resource = {"resource_type": LOGGERS, "resource_name": str(machine.node_id), "configuration_keys": names}
    (result,) = (await machine.ask_as(client, ApiKey.DESCRIBE_CONFIGS, 4, {"resources": [resource]}))["results"]
    values = {entry["name"]: entry["value"] for entry in result["configs"]}
    return result["error_code"] or [values[name] for name in names]


@on_nodes(1)
async def test_levels_are_inherited_and_each_change_ends_at_its_own_time(cluster):
    node = cluster[1]
    await alter(node, ("root", SET, "ERROR"), (DURATION, SET, "1000"))
    await alter(node, ("root", SET, "DEBUG"), (DURATION, SET, "3000"))
    await alter(node, ("kafka.server.ReplicaManager", SET, "WARN"))
    await asyncio.sleep(2)
    assert await levels(node, "root", "kafka", SENDER) == ["DEBUG", "DEBUG", "WARN"]
    await asyncio.sleep(2)
    assert await levels(node, "root", SENDER) == ["INFO", "WARN"]
    assert node.node.log_levels.report()["changed"] == {"quorumlog.node.replication": {"level": "WARN", "resets_in_s": 896}}
    await alter(node, ("quorumlog.node.replication", DELETE, None))
    assert await levels(node, SENDER) == ["INFO"]


@on_nodes(1)
async def test_a_refused_or_validated_request_changes_nothing(cluster):
    node, valid = cluster[1], (SENDER, SET, "DEBUG")
    for change in (("root", DELETE, None), ("root", APPEND, "INFO"), ("root", SET, None), valid):
        assert await alter(node, valid, change) == ErrorCode.invalid_request
    for name, value in (("root", "OFF"), ("asyncio", "DEBUG"), (f"{FIXED[1]}.log", "FATAL"), (DURATION, "86400001")):
        assert await alter(node, valid, (name, SET, value)) == ErrorCode.invalid_config
    assert await alter(node, valid, name="2") == ErrorCode.invalid_request
    assert await alter(node, valid, validate_only=True) == ErrorCode.none
    stranger = Client("10.0.0.2", "PLAINTEXT", Principal.parse("User:ann"))
    assert await alter(node, valid, client=stranger) == ErrorCode.cluster_authorization_failed
    assert await levels(node, SENDER, client=stranger) == ErrorCode.cluster_authorization_failed
    assert await levels(node, SENDER) == ["INFO"]


def test_the_loggers_that_are_named_in_tables_exist():
    assert {*KAFKA_NAMES.values(), *FIXED} <= logging.root.manager.loggerDict.keys()


def test_a_change_is_audited_and_does_not_silence_the_audit_log(tmp_path):
    published = []

    async def scenario():
        async with cluster_of(1, audit_log_file=str(tmp_path / "audit")) as cluster:
            cluster[1].node.log_levels.subscribe(published.append)
            await alter(cluster[1], ("root", SET, "FATAL"), (DURATION, SET, "5000"))

    run(scenario())
    (resource,) = json.loads((tmp_path / "audit").read_text())["request"]["resources"]
    assert [entry["value"] for entry in resource["configs"]] == ["FATAL", "5000"]
    assert threshold_of(f"{FIXED[1]}.log", published[-1]) == logging.INFO


@pytest.mark.parametrize(("level", "produce_lines"), [("DEBUG", 1), ("TRACE", 2)])
def test_requests_are_logged_without_their_contents_and_at_a_limited_rate(caplog, level, produce_lines):
    caplog.set_level(logging.DEBUG, "quorumlog")

    async def scenario():
        async with cluster_of(1) as cluster:
            node = cluster[1]
            await cluster.create("orders", [1])
            await alter(node, ("root", SET, level))
            await alter(node, ("plugin.password", SET, "secret"), kind=4)
            await alter(node, ("max.connections", SET, "secret"), kind=4)  # the refusal quotes it
            for topic in ("orders", "missing"):
                await node.produce(topic, [record(b"secret")])
            for _ in range(LINES_PER_S_MAX):
                await node.ask_as(CLIENT, ApiKey.API_VERSIONS, 0, {})

    run(scenario())
    lines = [record.getMessage() for record in caplog.records if record.name == REQUESTS]
    assert len(lines) == LINES_PER_S_MAX + 1
    assert sum(line.startswith("produce") for line in lines) == produce_lines
    assert "UNKNOWN_TOPIC_OR_PARTITION in 'missing'" in caplog.text and "1 ConfigRecord" in caplog.text
    assert "secret" not in caplog.text


def test_each_package_of_a_node_that_logs_has_levels():
    root = Path(__file__).resolve().parents[2]
    of_node = ("coordinators", "host", "metadata", "node", "partitions", "raft", "registry", "security", "wire")
    logging_ones = [name for name in of_node if any(b"getLogger" in path.read_bytes() for path in (root / name).rglob("*.py"))]
    assert tuple(f"quorumlog.{name}" for name in logging_ones) == PACKAGES
