"""Tests of `quorumlog local` in the foreground and detached, with a fake node program."""

import json
import signal
import subprocess
import sys
import time
import tomllib
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from quorumlog.local import cluster as local_cluster
from quorumlog.local.cluster import LocalProcesses
from quorumlog.local.layout import LocalClusterError, ReservedPorts
from tests.cli.conftest import Run
from tests.cli.local_nodes import FAKE_NODE, node_processes
from tests.support.waiting import wait_until

FAKE_QUORUMLOG = f"""
import quorumlog.local.cluster as local_cluster
local_cluster.NODE_COMMAND = {FAKE_NODE!r}
from quorumlog.cli.main import main
main()
"""

pytestmark = pytest.mark.process


@pytest.fixture
def base_port() -> Iterator[int]:
    ports = ReservedPorts(node_count=3)
    yield ports.base_port
    ports.release()


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    monkeypatch.setattr(local_cluster, "NODE_COMMAND", FAKE_NODE)
    yield tmp_path / "cluster"
    LocalProcesses(tmp_path / "cluster", die_with_parent=True).kill_all()


def start_up(directory: Path, base_port: int, *more: str) -> subprocess.Popen[str]:
    words = ["local", "up", "--nodes", "2", "--dir", str(directory), "--base-port", str(base_port), *more]
    return subprocess.Popen(
        [sys.executable, "-c", FAKE_QUORUMLOG, *words], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_foreground_stops_its_nodes(directory: Path, base_port: int, number: signal.Signals) -> None:
    """On SIGINT or SIGTERM, a foreground `local up` stops its nodes cleanly, removes cluster.json, and exits with 0."""
    with start_up(directory, base_port) as process:
        wait_until((directory / "cluster.json").exists, timeout_s=20, pause_s=0.01)
        process.send_signal(number)
        output, errors = process.communicate(timeout=20)
    assert (process.returncode, errors) == (0, "stopping\n")
    assert output.startswith("2 nodes ready in ")
    assert node_processes(directory) == [] and not (directory / "cluster.json").exists()
    assert "stops cleanly" in (directory / "node-1.log").read_text()


@pytest.mark.extended
def test_a_signal_while_starting_leaves_nothing(directory: Path, base_port: int) -> None:
    """Terminating `local up` before the cluster is ready leaves no node process running."""
    with start_up(directory, base_port, "--set", "fake_never_ready=1") as process:
        wait_until((directory / "node-2.log").exists, timeout_s=20, pause_s=0.01)
        process.send_signal(signal.SIGTERM)
        process.communicate(timeout=20)
    assert node_processes(directory) == []


@pytest.mark.extended
def test_foreground_reports_a_lost_node_and_goes_on(run: Run, directory: Path, base_port: int) -> None:
    """A foreground `local up` reports a killed node and keeps running, and at exit also stops the restarted node."""
    with start_up(directory, base_port) as process:
        wait_until((directory / "cluster.json").exists, timeout_s=20, pause_s=0.01)
        assert run("local", "kill", 2, "--dir", directory).exit_code == 0
        assert run("local", "start", 2, "--dir", directory).exit_code == 0
        time.sleep(0.3)
        process.send_signal(signal.SIGINT)
        _, errors = process.communicate(timeout=20)
    assert process.returncode == 0
    assert "node 2 was ended by SIGKILL" in errors
    assert node_processes(directory) == []


def test_a_detached_cluster_is_controlled_with_status_kill_start_and_down(run: Run, directory: Path, base_port: int) -> None:
    """The nodes of a detached cluster can be paused, stopped and restarted, and `local status` shows each state."""
    up = run("local", "up", "--nodes", 2, "--dir", directory, "--base-port", base_port, "--detach", "--set", "num_partitions=3")
    assert up.exit_code == 0, up.output
    assert json.loads((directory / "cluster.json").read_text())["nodes"][1]["kafka"] == f"127.0.0.1:{base_port + 1}"

    assert run("local", "kill", 1, "--dir", directory, "--signal", "STOP").exit_code == 0
    assert run("local", "kill", 2, "--dir", directory, "--signal", "TERM").exit_code == 0
    status = run("local", "status", "--dir", directory, "--output", "json")
    assert [node["state"] for node in json.loads(status.output)] == ["paused", "stopped"]
    assert run("local", "kill", 1, "--dir", directory, "--signal", "CONT").exit_code == 0
    assert run("local", "start", 2, "--dir", directory).exit_code == 0
    assert "--set num_partitions=3" in " ".join(psutil.Process(LocalProcesses(directory, die_with_parent=False).pid(2)).cmdline())
    table = run("local", "status", "--dir", directory)
    assert table.output.count("ready") == 2

    assert run("local", "down", "--dir", directory).exit_code == 0
    assert node_processes(directory) == []
    assert run("local", "down", "--dir", directory).exit_code == 0


@pytest.mark.extended
def test_local_add_adds_a_node_to_the_cluster(run: Run, directory: Path, base_port: int) -> None:
    """`local add` starts a quorum learner with the original voter list, which later stops and starts with the cluster."""
    at = ("--dir", directory)
    assert "no cluster in" in str(run("local", "add", *at).exception)
    assert run("local", "up", "--nodes", 2, *at, "--base-port", base_port, "--detach").exit_code == 0
    added = run("local", "add", *at)
    assert added.exit_code == 0 and f"node 3 ready at 127.0.0.1:{base_port + 2}" in added.output
    config = tomllib.loads((directory / "node-3.toml").read_text())
    assert config["quorum_learner"] and config["voters"] == tomllib.loads((directory / "node-1.toml").read_text())["voters"]
    assert "fake node" in run("local", "logs", 3, *at, "-n", 5).output
    assert run("local", "logs", 4, *at).exit_code == 1
    variables = run("local", "env", *at).output
    assert f"export QUORUMLOG_BOOTSTRAP_SERVER=127.0.0.1:{base_port}," in variables

    assert run("local", "down", *at).exit_code == 0
    assert node_processes(directory) == []
    assert "does not run" in str(run("local", "add", *at).exception)
    assert run("local", "up", *at, "--detach").stdout.startswith("3 nodes ready")
    assert tomllib.loads((directory / "node-3.toml").read_text()) == config


@pytest.mark.extended
def test_nodes_that_are_still_catching_up_outlive_the_start_timeout(run: Run, directory: Path, base_port: int) -> None:
    """A foreground `local up` keeps running past its timeout while nodes catch up, because exiting would stop them."""
    copying = 'import quorumlog.local.cluster as cluster\ncluster.unready_reason = lambda _address: "catching up"\n'
    words = ["local", "up", "--nodes", "1", "--dir", str(directory), "--base-port", str(base_port), "--timeout", "0"]
    with subprocess.Popen([sys.executable, "-c", copying + FAKE_QUORUMLOG, *words], stderr=subprocess.PIPE, text=True) as process:
        wait_until((directory / "cluster.json").exists, timeout_s=20, pause_s=0.01)
        wait_until(lambda: len(node_processes(directory)) == 1)  # during its execve, a process has no command line
        process.send_signal(signal.SIGINT)
        _, errors = process.communicate(timeout=20)
    assert process.returncode == 0 and "node 1 is catching up" in errors
    assert node_processes(directory) == []


@pytest.mark.extended
def test_local_status_fails_when_no_node_is_ready(run: Run, directory: Path, base_port: int) -> None:
    """`local status` exits with 1 if nodes run but none is ready, and with 0 if the cluster was stopped on purpose."""
    up = run("local", "up", "--nodes", 1, "--dir", directory, "--base-port", base_port, "--detach")
    assert up.exit_code == 0 and run("local", "status", "--dir", directory).exit_code == 0
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(local_cluster, "unready_reason", lambda _address: "no controller answers")
        ill = run("local", "status", "--dir", directory)
    assert ill.exit_code == 1 and "no controller answers" in ill.output
    assert run("local", "down", "--dir", directory).exit_code == 0
    assert run("local", "status", "--dir", directory).exit_code == 0


@pytest.mark.extended
def test_an_early_exit_prints_the_log_and_fails(directory: Path, base_port: int) -> None:
    """If a node exits during startup, `local up` prints the end of its log without a traceback, and exits with 1."""
    with start_up(directory, base_port, "--set", "fake_exit=3") as process:
        _, errors = process.communicate(timeout=20)
    assert process.returncode == 1
    assert "exited with status 3" in errors and "fake node fails as told" in errors and "Traceback" not in errors
    assert node_processes(directory) == []


@pytest.mark.extended
def test_invalid_options_and_a_missing_cluster_are_errors(run: Run, directory: Path) -> None:
    """A malformed setting or unsupported signal is a usage error, and a missing cluster raises LocalClusterError."""
    assert run("local", "up", "--dir", directory, "--set", "no-equals-sign").exit_code == 2
    assert run("local", "kill", 1, "--dir", directory, "--signal", "HUP").exit_code == 2
    missing = run("local", "start", 1, "--dir", directory)
    assert isinstance(missing.exception, LocalClusterError)


@pytest.mark.extended
@pytest.mark.parametrize("words", ["--detach", "--secure", "--tiered --dir cluster"])
def test_without_node_processes_up_names_the_command_that_works(
    run: Run, words: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr("os.pread")
    monkeypatch.chdir(tmp_path)
    result = run("local", "up", *words.split())
    assert result.exit_code == 1 and "needs Linux or macOS" in result.output and "`quorumlog local up --memory`" in result.output
    assert list(tmp_path.iterdir()) == []
