"""Tests that a node warns about each unknown QUORUMLOG_ environment variable, and still starts."""

import re

import pytest

from quorumlog.admin import Admin
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.local.cluster import environment
from quorumlog.node.config.variables import unknown_variables
from quorumlog.testing import LocalCluster
from tests.docs.blocks import ROOT


@pytest.mark.parametrize(
    ("name", "advice"),
    [
        ("QUORUMLOG_NUM_PARTITION", "QUORUMLOG_NUM_PARTITIONS?"),
        ("quorumlog_rack", "QUORUMLOG_RACK?"),
        ("QUORUMLOG_AUTO_CREATE_TOPICS_ENABLE", "QUORUMLOG_AUTO_CREATE_TOPICS?"),
        ("QUORUMLOG_CFG_ADVERTISED_LISTENERS", "QUORUMLOG_KAFKA_ADVERTISED?"),
        ("QUORUMLOG_REPLACE_DISK", "QUORUMLOG_REPLACED_DISK?"),
        ("QUORUMLOG_LOG_RETENTION_HOURS", "--set log.retention.ms="),
        ("QUORUMLOG_PORT", "configuration.md"),
    ],
)
def test_an_unknown_variable_gets_advice(name, advice):
    assert advice in unknown_variables({name: "1"})[name]


def test_variables_injected_by_kubernetes_are_not_reported():
    suffixes = ("SERVICE_HOST", "SERVICE_PORT", "SERVICE_PORT_KAFKA_TLS", "PORT", "PORT_9092_TCP", "PORT_9092_TCP_ADDR")
    injected = {f"{service}_{suffix}": "1" for service in ("QUORUMLOG", "QUORUMLOG_1_EXTERNAL") for suffix in suffixes}
    assert list(unknown_variables(injected | {"QUORUMLOG_HTTP_PORT": "80"})) == ["QUORUMLOG_HTTP_PORT"]


def test_variables_injected_by_a_docker_link_are_not_reported():
    suffixes = ("PORT", "PORT_9092_TCP", "PORT_9092_TCP_ADDR", "ENV_QUORUMLOG_NODE_ID")
    injected = {"QUORUMLOG_NAME": "/node-2/quorumlog"} | {f"QUORUMLOG_{suffix}": "1" for suffix in suffixes}
    mistakes = {"QUORUMLOG_CLUSTER_NAME": "prod", "QUORUMLOG_CLUSTER_PORT": "80"}
    assert list(unknown_variables(injected | mistakes)) == list(mistakes)


def test_the_variable_with_the_first_password_is_not_reported():
    first_user = "SCRAM-SHA-512=[name=admin,passwordenv=QUORUMLOG_FIRST]"
    assert unknown_variables({"QUORUMLOG_ADD_SCRAM": first_user, "QUORUMLOG_FIRST": "secret"}) == {}


def test_variables_of_our_own_programs_and_deployments_are_not_reported():
    paths = [path for marker in ROOT.glob("*/py.typed") for path in marker.parent.rglob("*.py")]
    paths += [ROOT / "Dockerfile", *ROOT.glob("docker-compose*.yml"), *(ROOT / "deploy").rglob("*.*")]
    names = {name for path in paths for name in re.findall(r"\bQUORUMLOG_[A-Z]\w+", path.read_text(encoding="utf-8"))}
    assert len(names) > 30 and unknown_variables(dict.fromkeys(names, "")) == {}


@pytest.mark.process
def test_the_log_and_the_health_name_the_variable_without_its_value(monkeypatch, tmp_path):
    monkeypatch.setattr("quorumlog.local.cluster.environment", lambda: environment() | {"QUORUMLOG_PASWORD": "hunter2"})
    with LocalCluster(1, directory=tmp_path) as cluster, Admin(cluster.bootstrap_servers) as admin:
        health = check_health(admin)
    log = (tmp_path / "node-1.log").read_text()
    assert health.healthy
    assert "the unknown variable 'QUORUMLOG_PASWORD' is ignored by node 1; did you mean QUORUMLOG_PASSWORD?" in health.warnings
    assert "QUORUMLOG_PASWORD" in log and "hunter2" not in log
