"""Tests of the container's entry point: signals, exit statuses, environment variables and volumes."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import click
import pytest

from quorumlog.cli.container.development import (
    cluster_id_of,
    node_settings,
    refuse_foreign_data,
    refuse_other_broker,
    shares_host_network,
)
from quorumlog.cli.container.first_topics import NewTopic, parse_topics
from quorumlog.host.files import LOCK_NAME
from quorumlog.node.config import ConfigError, load_config
from quorumlog.node.config.kafka.given import Given
from quorumlog.node.config.kafka.images import Machine
from quorumlog.node.config.kafka.survey import describes_broker
from tests.compose.stack import ROOT

FAKE = f"""#!{sys.executable} -S
# In the place of python. Like a node, it handles signals only after it has formatted.
import os, signal, sys
assert sys.argv[1:5] == ["-m", "quorumlog.node", "run", "--format"]
print("format", sys.argv[5], flush=True)
if os.environ["WAITS_IN"] == "format":
    signal.pause()
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
print("run", flush=True)
if os.environ["WAITS_IN"] == "run":
    signal.pause()
sys.exit(int(os.environ["STATUS"]))
"""


FORMAT = "format new-cluster"


@contextmanager
def container(tmp_path: Path, *, waits_in: str = "", status: int = 0, replaced_disk: str = "") -> Iterator[subprocess.Popen[str]]:
    """Run deploy/container.sh with a fake node that waits for a signal in the step `waits_in`, or exits with `status`."""
    (tmp_path / "python").write_text(FAKE)
    (tmp_path / "python").chmod(0o755)
    environment = {"PATH": f"{tmp_path}:/usr/bin:/bin", "WAITS_IN": waits_in, "STATUS": str(status)}
    environment |= {f"QUORUMLOG_{name}": "x" for name in ("DATA_DIR", "CLUSTER_ID", "NODE_ID", "VOTERS")}
    environment["QUORUMLOG_REPLACED_DISK"] = replaced_disk
    # A shell starts what runs in the background with SIGINT ignored, and no shell can undo that for itself.
    command = ["env", "--default-signal=INT", "sh", str(ROOT / "deploy" / "container.sh")]
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def next_step(process: subprocess.Popen[str]) -> str:
    assert process.stdout is not None
    return process.stdout.readline().strip()


@pytest.mark.parametrize("status", [0, 3])
def test_the_entry_point_formats_runs_and_exits_with_the_nodes_status(tmp_path: Path, status: int) -> None:
    """The entry point formats the data directory, runs the node, and exits with the node's status."""
    with container(tmp_path, status=status) as process:
        assert [next_step(process), next_step(process)] == [FORMAT, "run"]
        assert process.wait(10) == status


def test_an_empty_volume_joins_an_old_cluster_only_when_told_to(tmp_path: Path) -> None:
    """With QUORUMLOG_REPLACED_DISK set, the entry point formats the volume without the default `--only-new-cluster`."""
    with container(tmp_path, replaced_disk="yes") as process:
        assert next_step(process) == "format any-cluster"


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_running_node_is_stopped_cleanly(tmp_path: Path, number: signal.Signals) -> None:
    """On SIGTERM or SIGINT, the entry point stops the node and waits for its clean exit."""
    with container(tmp_path, waits_in="run") as process:
        assert [next_step(process), next_step(process)] == [FORMAT, "run"]
        process.send_signal(number)
        assert process.wait(10) == 0


def test_sigterm_during_formatting_exits_without_starting_the_node(tmp_path: Path) -> None:
    """SIGTERM during formatting ends the entry point at once, and the node is not started."""
    with container(tmp_path, waits_in="format") as process:
        assert next_step(process) == FORMAT
        process.send_signal(signal.SIGTERM)
        assert process.wait(10) == 128 + signal.SIGTERM
        assert next_step(process) == ""


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(
    ("variables", "status", "text"),
    [
        ({"QUORUMLOG_NODE_ID": "1"}, 2, "needs QUORUMLOG_CLUSTER_ID;"),
        ({"QUORUMLOG_CLUSTER_ID": ""}, 2, "needs QUORUMLOG_CLUSTER_ID and QUORUMLOG_NODE_ID;"),
        ({"QUORUMLOG_KAFKA_LISTEN": "SASL_SSL://0.0.0.0:9092"}, 2, "needs QUORUMLOG_CLUSTER_ID and QUORUMLOG_NODE_ID;"),
    ],
)
def test_a_node_with_incomplete_variables_does_not_become_an_open_one(tmp_path, variables, status, text):
    (tmp_path / "python").write_text(f'#!/bin/sh\nexec {sys.executable} "$@"\n')
    (tmp_path / "python").chmod(0o755)
    command = ["/bin/sh", ROOT / "deploy" / "container.sh"]
    done = subprocess.run(
        command, env={"PATH": str(tmp_path), **variables}, capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode == status and text in done.stdout + done.stderr


def test_the_node_for_development_refuses_the_volume_of_a_cluster(tmp_path):
    refuse_foreign_data(tmp_path)
    (tmp_path / LOCK_NAME).touch()
    with pytest.raises(click.ClickException, match="set QUORUMLOG_CLUSTER_ID"):
        refuse_foreign_data(tmp_path)


def test_the_network_of_the_host_is_recognized(tmp_path):
    (tmp_path / "eth0").mkdir()
    assert not shares_host_network(tmp_path)
    (tmp_path / "eth0" / "device").mkdir()
    assert shares_host_network(tmp_path)


@pytest.mark.parametrize(
    ("given", "advertised"),
    [
        ("", ["127.0.0.1:9092", "own:19092"]),
        ("localhost:29092", ["localhost:29092", "own:19092"]),
        ("docker://log:19092", ["127.0.0.1:9092", "log:19092"]),
        ("DOCKER://log:1, PLAINTEXT://laptop:2", ["laptop:2", "log:1"]),
    ],
)
def test_either_advertised_address_can_be_replaced(given, advertised):
    variables = {"QUORUMLOG_DATA_DIR": "/data", "QUORUMLOG_HTTP_LISTEN": "0.0.0.0:9292", "QUORUMLOG_KAFKA_ADVERTISED": given}
    settings = node_settings(variables, listen_host="127.0.0.1", own_address="own")
    assert [str(listener.advertised) for listener in load_config(environment={}, overrides=settings).listeners] == advertised
    assert "0.0.0.0" not in str(settings)


def test_a_volume_keeps_its_cluster_id(tmp_path):
    settings = node_settings({"QUORUMLOG_DATA_DIR": str(tmp_path)}, listen_host="127.0.0.1", own_address="own")
    Path(settings["data_dir"]).mkdir()
    assert cluster_id_of(tmp_path) == settings["cluster_id"] != cluster_id_of(tmp_path / "other")


@pytest.mark.parametrize(
    "variables",
    [
        {"KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1", "KAFKA_SECURITY_PROTOCOL": "PLAINTEXT"},
        {"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL"},
    ],
)
def test_the_node_for_development_tolerates_the_variables_of_an_open_single_broker(tmp_path, variables):
    assert refuse_other_broker(variables, Machine(True, root=tmp_path)) is None


def test_variables_that_only_tune_a_broker_leave_the_node_for_development_in_place():
    assert not describes_broker({"KAFKA_LOG_RETENTION_HOURS": "1", "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1"})
    assert describes_broker({"KAFKA_CFG_NODE_ID": "0"})


@pytest.mark.parametrize(
    "variables",
    [
        {"KAFKA_LISTENERS": "SASL_SSL://:9092"},
        {"KAFKA_ADVERTISED_LISTENER": "SASL_SSL://a:9092"},
        {"KAFKA_DEFAULT_REPLICATION_FACTOR": "3"},
        {"KAFKA_INITIAL_CONTROLLERS": "1@a:1:x,2@b:1:y,3@c:1:z"},
        {"KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "A:PLAINTEXT,B:SASL_PLAINTEXT"},
        {"KAFKA_CONTROLLER_QUORUM_VOTERS": "1@a:1,2@b:1,3@c:1"},
    ],
)
def test_the_node_for_development_never_stands_in_for_a_secured_or_replicated_broker(tmp_path, variables):
    with pytest.raises(click.ClickException, match=f"alone and open, unlike what {next(iter(variables))}"):
        refuse_other_broker(variables, Machine(True, root=tmp_path))


def test_the_node_for_development_refuses_the_volume_of_kafka(tmp_path):
    (tmp_path / "meta.properties").touch()
    with pytest.raises(click.ClickException, match="data of Apache Kafka"):
        refuse_foreign_data(tmp_path)


def test_the_list_of_first_topics_is_parsed_or_refused():
    topics = parse_topics(Given("a:3:1, b.c:1:2:compact", "KAFKA_CREATE_TOPICS"))
    assert topics == [NewTopic("a", 3, 1, {}), NewTopic("b.c", 1, 2, {"cleanup.policy": "compact"})]
    with pytest.raises(ConfigError, match="KAFKA_CREATE_TOPICS: 'a:0:1' is not NAME:PARTITIONS:REPLICAS"):
        parse_topics(Given("a:0:1", "KAFKA_CREATE_TOPICS"))


def test_a_volume_that_is_not_writable_gets_the_remedy(tmp_path):
    volume = tmp_path / "volume"
    volume.mkdir(0o555)
    done = subprocess.run(
        ["/bin/sh", "-c", (ROOT / "deploy" / "container.sh").read_text()],
        env={"PATH": str(tmp_path), **{f"QUORUMLOG_{name}": "." for name in ("DATA_DIR", "CLUSTER_ID", "NODE_ID", "VOTERS")}},
        cwd=volume,
        user=10001 if os.getuid() == 0 else None,  # root can write everywhere
        capture_output=True,
        timeout=60,
        check=False,
    )
    assert done.returncode == 1 and b"chown -R 10001" in done.stderr
