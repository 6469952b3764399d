"""Tests that a node imports its own modules at startup, and imports no library of clients or disabled features."""

import json
import re
import sys
from urllib.request import Request, urlopen

import pytest

from quorumlog.testing import LocalCluster

pytestmark = pytest.mark.process

OF_CLIENTS = {"confluent_kafka", "hypothesis", "kafka", "kio", "rich", "yaml"}
OF_UNUSED_FEATURES = {"joserfc", "obstore", "opentelemetry.exporter"}
SCHEMAS = {"AVRO": '"string"', "JSON": '{"type": "string"}', "PROTOBUF": 'syntax = "proto3"; message A {}'}


def imported(cluster: LocalCluster) -> set[str]:
    return set(re.findall(r"^import '([\w.]+)'", cluster.log(1), re.MULTILINE))


def test_a_running_node_imports_no_module_of_its_own() -> None:
    """A node imports no quorumlog module after startup, because an upgrade may have replaced the files."""
    with LocalCluster(nodes=1, node_command=[sys.executable, "-v", "-P", "-m", "quorumlog.node"]) as cluster:
        at_start, url = imported(cluster), f"http://{cluster.nodes[0].http}"
        assert cluster.records(cluster.create_topic()) == []
        with urlopen(f"{url}/metrics", timeout=60) as page:
            assert b"quorumlog_connections" in page.read()
        for kind, schema in SCHEMAS.items():
            body = json.dumps({"schemaType": kind, "schema": schema}).encode()
            urlopen(Request(f"{url}/subjects/{kind}/versions", body, {"Content-Type": "application/json"}), timeout=60).close()
        assert "uvloop" in at_start
        assert [name for name in imported(cluster) - at_start if name.startswith("quorumlog.")] == []
        assert imported(cluster) & (OF_CLIENTS | OF_UNUSED_FEATURES) == set()
