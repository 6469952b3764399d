"""Tests of the development cluster: how commands find it, its remembered options, and stopping and resetting it."""

import json
import os
import shlex
import shutil
import socket
import subprocess
import sys

import click
import pytest
import yaml
from click.testing import CliRunner

from quorumlog.cli.options import bootstrap_option
from quorumlog.local.cluster import LocalProcesses
from quorumlog.local.development import development_directory
from quorumlog.local.layout import ReservedPorts, is_free, read_layout
from quorumlog.testing import Cluster
from tests.cli.local_nodes import FAKE_NODE, node_processes
from tests.docs.blocks import ROOT, blocks
from tests.support.waiting import wait_until

pytestmark = pytest.mark.process

UP = ("local", "up", "--detach", "--no-console")


@pytest.fixture(autouse=True)
def port(tmp_path, monkeypatch, run):
    """The base port of a development cluster in `tmp_path`.

    This port plus 50 replaces the default port 19092, and plus 99 replaces 19080.
    """
    ports = ReservedPorts(3)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr("quorumlog.cli.machine.local.BASE_PORT", ports.base_port)
    monkeypatch.setattr("quorumlog.local.failed_start.BASE_PORT", ports.base_port)
    monkeypatch.setattr("quorumlog.cli.machine.local.CONSOLE_PORT", ports.base_port + 99)
    monkeypatch.setattr("quorumlog.local.standard_cluster.DEFAULT_BASE_PORT", ports.base_port + 50)
    yield ports.base_port
    run("local", "down")
    ports.release()


@pytest.fixture(autouse=True)
def docker(tmp_path_factory, monkeypatch):
    """A folder on PATH with a fake `docker`, which prints the folder's file `states`, and fails if it is missing."""
    folder = tmp_path_factory.mktemp("docker")
    (folder / "docker").write_text(f"#!/bin/sh\ncat {folder}/states\n")
    (folder / "docker").chmod(0o755)
    monkeypatch.setenv("PATH", f"{folder}:{os.environ['PATH']}")
    return folder


@pytest.fixture
def standard(port):
    """The comma-separated addresses that stand in for a three-node cluster at the default ports."""
    return ",".join(f"127.0.0.1:{port + offset}" for offset in (50, 51, 52))


@pytest.fixture
def directory(monkeypatch):
    """The directory of the development cluster, with fake nodes."""
    monkeypatch.setattr("quorumlog.local.cluster.NODE_COMMAND", FAKE_NODE)
    return development_directory()


@pytest.fixture
def must(run):
    def call(*words, **options):
        result = run(*words, **options)
        assert result.exit_code == 0, (result.output, result.exception)
        return result.output

    return call


def target(*words):
    """Return the addresses that a command would connect to."""
    command = click.command("target")(bootstrap_option(lambda bootstrap_servers: click.echo(bootstrap_servers.addresses)))
    return CliRunner().invoke(command, words).stdout.strip()


def test_the_github_workflow_the_suggested_commands_and_a_reset_work(must, run, port, tmp_path):
    steps = yaml.safe_load((ROOT / "deploy/github/tests.yml").read_text())["jobs"]["test"]["steps"]
    assert yaml.safe_load(blocks("docs/guides/connect.md", "yaml")[1]) == steps[1:3]
    up, create = (shlex.split(line)[1:] for line in steps[2]["run"].splitlines())
    printed = must(*up)
    assert target() == f"127.0.0.1:{port}"
    assert f"using the development cluster at 127.0.0.1:{port}\n" in must(*create)
    assert "development" not in must("topics", "list", "-b", f"127.0.0.1:{port}")
    assert must(*shlex.split(steps[-1]["run"])[1:])
    suggested = [line.partition("quorumlog ")[2].split() for line in printed.splitlines() if line.startswith("  ")]
    assert "hello" in [must(*words, text="hello\n") for words in suggested][-1]
    assert "already running" in must(*up)
    second = run(*UP, "--dir", tmp_path / "second", "--base-port", port)
    assert "stop it with `quorumlog local down`" in str(second.exception)

    assert "would delete" in must("local", "reset", "--dry-run") and "orders" in must("topics", "list")
    assert "1 node ready" in must("local", "reset")
    assert "orders" not in must("topics", "list")


@pytest.mark.extended
def test_the_development_cluster_is_the_default_only_while_up_and_not_overridden(must, directory, port, standard):
    assert target() == standard
    must(*UP, "--nodes", 1)
    assert target() == f"127.0.0.1:{port}"
    assert target("-b", "other:1") == target("-X", "bootstrap.servers=other:1") == "other:1"
    with socket.create_server(("127.0.0.1", port + 50)):
        assert target() == standard
        assert f"greetings -b 127.0.0.1:{port}" in must(*UP)
    must("local", "kill", 1)
    assert target() == f"127.0.0.1:{port}"
    with socket.create_server(("127.0.0.1", port)):  # another program has taken its port
        assert target() == standard
    os.utime(directory / "cluster.json", (0, 0))  # the machine was restarted
    assert target() == standard
    must(*UP)
    must("profile", "create", "staging", "bootstrap.servers=staging:1")
    must("profile", "use", "staging")
    assert target() == "staging:1"


def test_commands_for_another_local_cluster_do_not_reach_the_development_cluster(
    must, directory, port, standard, tmp_path, monkeypatch, request
):
    monkeypatch.setattr("quorumlog.local.running.NODE_MODULE", FAKE_NODE[-1])
    other = tmp_path / "other"
    must(*UP, "--nodes", 1)
    for named, expected in ((other, standard), (directory, f"127.0.0.1:{port}")):
        monkeypatch.setenv("QUORUMLOG_LOCAL_DIR", str(named))
        assert target() == expected

    request.addfinalizer(LocalProcesses(other, die_with_parent=False).kill_all)
    must(*UP, "--dir", other, "--nodes", 2, "--base-port", port + 50)
    for node in (1, 2):
        must("local", "kill", node, "--dir", other)
        assert target() == standard
    must("local", "down", "--dir", other)
    assert target() == f"127.0.0.1:{port}"


@pytest.mark.extended
@pytest.mark.parametrize("stopped", ["", "Exited (137) 2 days ago\nExited (0) 1 second ago\n"], ids=["down", "stop"])
def test_a_compose_cluster_stays_the_default_until_it_is_stopped(must, directory, port, standard, docker, stopped):
    must(*UP, "--nodes", 1)
    killed = "Exited (137) 2 days ago\n" * 3
    (docker / "states").write_text(killed)
    assert target() == standard  # although no command has seen it alive
    (docker / "states").write_text("Exited (0) 1 second ago\nUp 2 days (healthy)\n")
    with socket.create_server(("127.0.0.1", port + 52)):
        assert target() == standard
    (docker / "states").write_text(killed)
    assert target() == standard
    (docker / "states").write_text(stopped)
    assert target() == f"127.0.0.1:{port}"


def test_with_two_clusters_an_ambiguous_destructive_command_is_refused(must, run, port, standard):
    must(*UP, "--nodes", 1)
    must("topics", "create", "orders")
    with Cluster(3, base_port=port + 50) as cluster:
        for name in ("orders", "only-here"):
            cluster.create_topic(name)
        cluster.kill(1)
        cluster.settled()
        health = run("cluster", "health")
        assert health.exit_code == 1 and "node 1 " in health.stdout
        assert f"using the cluster at 127.0.0.1:{port + 50}, not the development cluster" in health.stderr
        for line in (
            "topics delete orders",
            "topics delete-records orders:0 --before end",
            "configs alter topic orders --set retention.ms=1",
            "nodes drain 2",
            "users create ann --replace",
        ):
            refused = run(*line.split(), "--yes")
            assert refused.exit_code == 2 and f"-b {standard}\n" in refused.stderr, (line, refused.output)
        assert "would delete" in must("topics", "delete", "orders", "--dry-run")
        must("topics", "delete", "only-here")  # it can mean only one cluster
        assert cluster.topics() == ["orders"]

    # Nothing tells whether that cluster was stopped, or its nodes have died.
    assert "gone for good" in run("topics", "delete", "orders").stderr
    assert f"using the development cluster at 127.0.0.1:{port}, not" in must("topics", "describe", "orders")
    must(*UP)
    must("topics", "delete", "orders")


def test_a_profile_in_use_beside_the_development_cluster_counts_as_two_clusters(must, run, port, monkeypatch, tmp_path):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    must(*UP, "--nodes", 1)
    must("topics", "create", "orders")
    with Cluster(1) as cluster:
        cluster.create_topic("orders")
        must("profile", "create", "prod", f"bootstrap.servers={cluster.bootstrap_servers}")
        assert target() == f"127.0.0.1:{port}"
        must("profile", "use", "prod")
        assert f"using the profile prod at {cluster.bootstrap_servers}, not the development" in run("topics", "list").stderr
        refused = run("topics", "delete", "orders", "--yes")
        assert refused.exit_code == 2 and "--profile prod\n" in refused.stderr and cluster.topics() == ["orders"]
        must("topics", "delete", "orders", "--profile", "prod")
        assert cluster.topics() == []
    must("profile", "alter", "prod", f"bootstrap.servers=localhost:{port}")  # the same cluster under two names
    must("topics", "delete", "orders")


@pytest.mark.extended
def test_another_cluster_at_a_later_default_port_is_never_used(port):
    with Cluster(1, base_port=port + 51):
        assert target() == f"127.0.0.1:{port + 50},127.0.0.1:{port + 52}"


@pytest.mark.extended
def test_a_mistaken_variable_for_the_address_gets_a_warning(run, monkeypatch):
    monkeypatch.setenv("QUORUMLOG_BOOTSTRAP_SERVERS", "other:1")
    assert "QUORUMLOG_BOOTSTRAP_SERVERS is ignored" in run("topics", "list").stderr


@pytest.mark.extended
def test_the_default_servers_of_a_container_yield_to_any_named_cluster(monkeypatch, tmp_path):
    monkeypatch.setenv("QUORUMLOG_DEFAULT_SERVERS", "node-1:9092, node-2:9092")
    (tmp_path / "other").write_text("bootstrap.servers=other:1")
    (tmp_path / "login").write_text("security.protocol=SSL")
    assert target() == target("--command-config", str(tmp_path / "login")) == "node-1:9092,node-2:9092"
    assert target("-b", "other:1") == target("--command-config", str(tmp_path / "other")) == "other:1"


@pytest.mark.extended
def test_a_node_that_waits_for_a_quorum_is_named_as_the_cause(must, run, port, monkeypatch):
    monkeypatch.setattr("quorumlog.admin.contact.USUAL_PORTS", (port, port + 1))
    must(*UP, "--nodes", 2)
    for node in (1, 2):
        must("local", "kill", node)
    assert f"no node answers at 127.0.0.1:{port}," in run("topics", "list").stderr
    run("local", "start", 2, "--timeout", 0)
    wait_until(lambda: f"127.0.0.1:{port + 1} runs, but does not serve clients yet" in run("topics", "list").stderr)
    assert "a majority of the voters must be up" in run("cluster", "health").stdout


@pytest.mark.extended
@pytest.mark.parametrize(("offset", "option"), [(0, "--base-port"), (99, "--console-port")])
def test_a_busy_port_is_named_with_its_owner(run, directory, port, offset, option):
    with socket.create_server(("127.0.0.1", port + offset)):
        message = str(run("local", "up", "--detach", "--nodes", 1).exception)
    assert f":{port + offset} " in message and f"process {os.getpid()}" in message and option in message
    assert node_processes(directory) == []


@pytest.mark.extended
def test_only_the_options_of_a_successful_start_are_remembered(must, run, directory):
    must(*UP, "--nodes", 1, "--set", "num.partitions=3", "--set", "rack=a")
    must("local", "down")
    assert run(*UP, "--set", "fake_exit=3").exit_code == 1
    assert "cannot unset 'rak'" in str(run(*UP, "--unset", "rak").exception)
    printed = must("local", "up", "--detach", "--unset", "rack")
    assert "last start: num_partitions" in printed and "console is" not in printed
    assert read_layout(directory).settings == {"num_partitions": "3"}
    assert "container_host" not in (directory / "layout.json").read_text()  # 0.4 can still read it


@pytest.mark.extended
@pytest.mark.parametrize("event", ["moved", "deleted", "damaged"])
def test_nodes_and_console_can_always_be_stopped(must, run, directory, port, event):
    must("local", "up", "--detach", "--nodes", 1, "--console" if event == "moved" else "--no-console")
    place = directory
    if event == "moved":
        place = directory.rename(directory.with_name("other"))
        for path in (place, directory):
            warning = run("local", "status", "--dir", path).stderr
            assert "moved" in warning and "quorumlog local down" in warning
        assert "runs already" in str(run(*UP, "--dir", place).exception)
    elif event == "deleted":
        shutil.rmtree(directory)
    else:
        (directory / "layout.json").write_text("{")
    assert "1 node stopped" in must("local", "down", "--dir", place)
    assert node_processes(directory) == [] and is_free(port + 99)


def test_a_copy_or_a_stale_pid_stops_no_other_process(must, run, directory, tmp_path):
    must(*UP, "--nodes", 1)
    must("local", "reset", "--dir", shutil.copytree(directory, tmp_path / "copy"))
    assert len(node_processes(directory)) == 1 and (directory / "node-1").exists()

    (tmp_path / "node-1.toml").touch()  # of a node that an operator runs
    command = [sys.executable, "-c", "import sys; sys.stdin.read()", FAKE_NODE[-1], "run", "--config", tmp_path / "node-1.toml"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True) as stranger:
        saved = json.loads((directory / "cluster.json").read_text())
        saved["nodes"][0]["pid"] = stranger.pid
        (directory / "cluster.json").write_text(json.dumps(saved))
        must("local", "down")
        assert run("local", "down", "--dir", tmp_path).exit_code == 1
        assert stranger.poll() is None


def test_a_reset_deletes_only_data_and_allows_another_size(must, run, directory, tmp_path):
    assert "no data" in must("local", "reset")
    assert "no cluster in" in str(run("local", "reset", "--dir", tmp_path).exception)
    must(*UP, "--nodes", 1, "--tiered")
    must("local", "down")
    for name in ("notes.txt", "bucket/object"):
        (directory / name).touch()
    claim = directory / "bucket/owners/1"
    claim.parent.mkdir()
    claim.write_text(json.dumps({"cluster_id": "another"}))
    assert "was kept" in must("local", "reset") and (directory / "bucket/object").exists()
    claim.write_text(json.dumps({"cluster_id": read_layout(directory).cluster_id}))
    must("local", "reset")
    assert {path.name for path in directory.rglob("*")} == {"notes.txt", "bucket", "layout.json", "options.json"}
    assert "2 nodes ready" in must(*UP, "--nodes", 2)


@pytest.mark.extended
def test_a_node_that_waits_for_a_quorum_keeps_running(must, run, directory, monkeypatch):
    must(*UP)
    must("local", "down")
    monkeypatch.setattr("quorumlog.local.cluster.unready_reason", lambda _address: "no controller")
    result = run("local", "start", 1, "--timeout", 0)
    for text in (result.stderr, str(result.exception)):
        assert "waits for a quorum" in text and "`quorumlog local start 2`" in text
    assert result.exit_code == 1 and "keeps running" in str(result.exception)
    wait_until(lambda: LocalProcesses(directory, die_with_parent=False).pid(1))


@pytest.mark.extended
def test_a_failed_start_does_not_save_its_node_count_port_or_mode(must, run, directory, port):
    elsewhere = ("local", "up", "--detach", "--base-port", port + 10)
    with socket.create_server(("127.0.0.1", port + 99)):
        assert "--console-port" in str(run(*elsewhere, "--nodes", 1).exception)
    assert "could not be formatted" in str(run(*elsewhere, "--nodes", 1, "--secure").exception)  # fake nodes have no users
    assert "status 3" in str(run(*elsewhere, "--nodes", 1, "--tiered", "--set", "fake_exit=3").exception)
    must("local", "logs", 1)
    assert list(directory.glob("failed-start-*/node-1")) and not (directory / "bucket").exists()
    printed = must(*UP)
    assert "3 nodes ready" in printed and f"servers 127.0.0.1:{port}," in printed and "authenticate" not in printed

    must("local", "down")
    saved = {name: (directory / name).read_text() for name in ("layout.json", "node-1.toml")}
    assert run(*elsewhere, "--set", "fake_exit=3").exit_code == 1
    assert saved == {name: (directory / name).read_text() for name in saved} and (directory / "node-1").exists()
    must("local", "reset")
    assert not list(directory.glob("failed-start-*"))


@pytest.mark.extended
def test_a_slow_start_says_what_it_waits_for(must, directory, monkeypatch):
    reasons = iter(["no controller"] * 20)
    monkeypatch.setattr("quorumlog.local.cluster.unready_reason", lambda _address: next(reasons, ""))
    monkeypatch.setattr("quorumlog.cli.machine.local_start.REPORT_S", 0)
    assert "waiting for node 1: no controller" in must(*UP, "--nodes", 1)


@pytest.mark.extended
def test_a_port_of_a_container_is_recognized(run, directory, port, monkeypatch):
    monkeypatch.setattr("psutil.Process.name", lambda _process: "docker-proxy")
    with socket.create_server(("127.0.0.1", port)):
        assert "a container, which `docker ps` shows" in str(run(*UP).exception)
