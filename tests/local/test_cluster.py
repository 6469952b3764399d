"""Tests of how a local cluster starts, finds, signals and stops its processes, using a fake node program."""

import json
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from quorumlog.host.readiness import unready_reason
from quorumlog.local import cluster as local_cluster
from quorumlog.local.cluster import LocalProcesses, StillCopying, environment
from quorumlog.local.layout import ClusterLayout, LocalClusterError, ReservedPorts, config_fields, plan_layout, toml_text
from quorumlog.local.processes import find_process
from tests.support.waiting import wait_until

FAKE_NODE = (sys.executable, "-S", str(Path(__file__).with_name("fake_node.py")))

pytestmark = pytest.mark.process


@pytest.fixture
def base_port() -> Iterator[int]:
    ports = ReservedPorts(node_count=3)
    yield ports.base_port
    ports.release()


@pytest.fixture
def processes(tmp_path: Path) -> Iterator[LocalProcesses]:
    cluster = LocalProcesses(tmp_path / "cluster", die_with_parent=True, node_command=FAKE_NODE)
    yield cluster
    cluster.kill_all()


def processes_naming(directory: Path) -> list[int]:
    return [
        process.pid
        for process in psutil.process_iter(["cmdline", "status"])
        if any(str(directory) in word for word in process.info["cmdline"] or ())
    ]


def wait_until_none(directory: Path) -> None:
    wait_until(lambda: not processes_naming(directory), lambda: f"the processes {processes_naming(directory)} end")


def test_cluster_json_holds_exactly_the_promised_fields(processes: LocalProcesses, base_port: int) -> None:
    """cluster.json lists the bootstrap servers and each node's id, live pid, addresses and paths, and nothing else."""
    processes.up(node_count=2, base_port=base_port)
    held = json.loads(processes.cluster_file.read_text())
    assert held["bootstrap_servers"] == f"127.0.0.1:{base_port},127.0.0.1:{base_port + 1}"
    assert held.keys() == {"bootstrap_servers", "nodes"}
    directory = processes.directory
    for index, node in enumerate(held["nodes"]):
        assert psutil.pid_exists(node["pid"])
        assert node == {
            "id": index + 1,
            "pid": node["pid"],
            "kafka": f"127.0.0.1:{base_port + index}",
            "peer": f"127.0.0.1:{base_port + 100 + index}",
            "http": f"127.0.0.1:{base_port + 200 + index}",
            "data_dir": str(directory / f"node-{index + 1}"),
            "log_file": str(directory / f"node-{index + 1}.log"),
        }


def test_down_stops_cleanly_and_leaves_nothing(processes: LocalProcesses, base_port: int) -> None:
    """`down` stops all nodes cleanly, including a paused node, and removes cluster.json."""
    processes.up(node_count=2, base_port=base_port)
    processes.signal(2, signal.SIGSTOP)
    processes.down()
    assert processes_naming(processes.directory) == []
    assert not processes.cluster_file.exists()
    assert all("stops cleanly" in node.log_tail() for node in processes.nodes)


@pytest.mark.extended
def test_down_kills_a_node_that_does_not_stop(processes: LocalProcesses, base_port: int) -> None:
    """`down` kills a node that ignores SIGTERM once the timeout has passed."""
    processes.up(node_count=1, base_port=base_port, settings={"fake_ignore_term": "1"})
    processes.down(timeout_s=0.2)
    assert processes_naming(processes.directory) == []


def test_the_status_follows_kill_start_pause_and_resume(processes: LocalProcesses, base_port: int) -> None:
    """The status shows killed, paused and resumed nodes, and cluster.json gets the pid of a restarted node."""
    processes.up(node_count=2, base_port=base_port)
    first_pid = processes.pid(1)
    processes.signal(1, signal.SIGKILL)
    processes.signal(2, signal.SIGSTOP)
    assert [status.state for status in processes.status()] == ["stopped", "paused"]
    processes.signal(2, signal.SIGCONT)
    processes.start(1)
    assert [status.state for status in processes.status()] == ["ready", "ready"]
    held = json.loads(processes.cluster_file.read_text())
    assert held["nodes"][0]["pid"] == processes.pid(1) != first_pid


@pytest.mark.extended
def test_another_process_sees_and_drives_the_same_cluster(processes: LocalProcesses, base_port: int) -> None:
    """A second `LocalProcesses` on the same directory can control nodes that it did not start."""
    processes.up(node_count=2, base_port=base_port)
    stranger = LocalProcesses(processes.directory, die_with_parent=True, node_command=FAKE_NODE)
    stranger.signal(2, signal.SIGKILL)
    stranger.start(2)
    assert [status.state for status in processes.status()] == ["ready", "ready"]
    processes.down()
    assert [status.state for status in stranger.status()] == ["stopped", "stopped"]
    stranger.kill_all()


@pytest.mark.extended
def test_an_invalid_operation_names_its_cause(processes: LocalProcesses, base_port: int) -> None:
    """An invalid operation raises an error that names the cause, such as an unknown or already running node."""
    with pytest.raises(LocalClusterError, match="no cluster in"):
        processes.status()
    processes.up(node_count=1, base_port=base_port)
    with pytest.raises(LocalClusterError, match="no node 7"):
        processes.signal(7, signal.SIGKILL)
    with pytest.raises(LocalClusterError, match="runs already"):
        processes.start(1)
    with pytest.raises(LocalClusterError, match="runs already"):
        processes.up()
    processes.signal(1, signal.SIGTERM)
    with pytest.raises(LocalClusterError, match="does not run"):
        processes.signal(1, signal.SIGTERM)
    with pytest.raises(LocalClusterError, match="cluster of 1 node, not of 3"):
        processes.up(node_count=3)


def test_restart_keeps_data_ports_and_identity(processes: LocalProcesses, base_port: int) -> None:
    """`up` without arguments restarts a stopped cluster with its previous layout."""
    processes.up(node_count=2, base_port=base_port)
    before = processes.layout
    processes.down()
    processes.up()
    assert processes.layout == before and before.formatted
    assert [status.state for status in processes.status()] == ["ready", "ready"]


@pytest.mark.extended
def test_a_node_that_exits_early_ends_the_start(processes: LocalProcesses, base_port: int) -> None:
    """If a node exits during startup, `up` fails with that node's output and leaves no process running."""
    with pytest.raises(LocalClusterError, match="exited with status 3") as failure:
        processes.up(node_count=2, base_port=base_port, settings={"fake_exit": "3"})
    assert "fake node fails as told" in str(failure.value)
    assert processes_naming(processes.directory) == [] and not processes.cluster_file.exists()


@pytest.mark.extended
def test_a_node_that_never_gets_ready_ends_the_start(
    processes: LocalProcesses, base_port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If a node is not ready before the timeout, `up` fails with the reason that the node reports."""

    def first_answer(address: str) -> str:
        wait_until(lambda: "does not answer" not in unready_reason(address), f"{address} answers", pause_s=0.01)
        return unready_reason(address)

    monkeypatch.setattr(local_cluster, "unready_reason", first_answer)  # however long its process needs to start
    with pytest.raises(LocalClusterError, match=r"not ready after 0\.1 s: metadata is behind"):
        processes.up(node_count=1, base_port=base_port, settings={"fake_never_ready": "1"}, timeout_s=0.1)
    assert processes_naming(processes.directory) == []


@pytest.mark.extended
def test_a_node_that_copies_for_long_is_left_running(
    processes: LocalProcesses, base_port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A node that is still catching up at the timeout is not killed, because it would have to start over."""
    monkeypatch.setattr(local_cluster, "unready_reason", lambda _address: "catching up: 1 replica here is not in sync yet")
    with pytest.raises(StillCopying, match="node 1 is catching up"):
        processes.up(node_count=1, base_port=base_port, timeout_s=0)
    assert processes.pid(1) is not None and processes.cluster_file.exists()
    assert [one.state for one in processes.status()] == ["running"]


def test_a_foreign_data_directory_is_refused(processes: LocalProcesses, base_port: int) -> None:
    """`up` fails with the error of the format step if a data directory belongs to another node."""
    data_dir = processes.directory / "node-1"
    data_dir.mkdir(parents=True)
    (data_dir / "meta.json").write_text('{"cluster_id": "another", "node_id": "9"}')
    with pytest.raises(LocalClusterError, match="formatted for another node"):
        processes.up(node_count=1, base_port=base_port)


def test_taken_ports_are_refused_before_anything_starts(processes: LocalProcesses, base_port: int) -> None:
    """If a port is in use, `up` names the affected node and listener, and creates nothing."""
    import socket

    with socket.create_server(("127.0.0.1", base_port + 201)), pytest.raises(LocalClusterError, match="node 2, HTTP"):
        processes.up(node_count=2, base_port=base_port)
    assert not processes.directory.exists()


@pytest.mark.extended
def test_nodes_outlive_the_thread_that_started_them(processes: LocalProcesses, base_port: int) -> None:
    """Nodes keep running after the thread that called `up` ends.

    The kernel sends the parent-death signal when the forking thread ends, so a long-lived thread must fork.
    """
    thread = threading.Thread(target=lambda: processes.up(node_count=1, base_port=base_port))
    thread.start()
    thread.join()
    time.sleep(0.05)
    assert [status.state for status in processes.status()] == ["ready"]


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize("ending", ["os.kill(os.getpid(), 9)", "os._exit(0)", "raise SystemExit(3)"])
def test_nodes_die_with_their_owner(tmp_path: Path, base_port: int, ending: str) -> None:
    """The nodes die when the process that started them ends in any way, including SIGKILL."""
    script = f"""
import os
from pathlib import Path
from quorumlog.local.cluster import LocalProcesses
cluster = LocalProcesses(Path({str(tmp_path)!r}), die_with_parent=True, node_command={FAKE_NODE!r})
cluster.up(node_count=2, base_port={base_port})
print(cluster.pid(1), flush=True)
{ending}
"""
    owner = subprocess.run([sys.executable, "-c", script], check=False, capture_output=True, text=True, timeout=30)
    assert owner.stdout.strip().isdigit(), owner.stderr
    wait_until_none(tmp_path / "node-1.toml")


@pytest.mark.extended
def test_a_detached_cluster_outlives_its_starter(tmp_path: Path, base_port: int) -> None:
    """`--detach` leaves the nodes running, for another process to stop."""
    script = f"""
from pathlib import Path
from quorumlog.local.cluster import LocalProcesses
LocalProcesses(Path({str(tmp_path)!r}), die_with_parent=False, node_command={FAKE_NODE!r}).up(node_count=1, base_port={base_port})
"""
    subprocess.run([sys.executable, "-c", script], check=True, timeout=30)
    finisher = LocalProcesses(tmp_path, die_with_parent=True)
    assert [status.state for status in finisher.status()] == ["ready"]
    finisher.down()
    assert processes_naming(tmp_path / "node-1.toml") == []


def test_a_process_that_only_mentions_the_config_is_no_node(tmp_path: Path) -> None:
    """A process such as `tail` on a node's config file is not mistaken for the node."""
    config = tmp_path / "node-1.toml"
    config.touch()
    config.write_text("node_id = 1\n")
    with subprocess.Popen(["tail", "-f", str(config)], stdout=subprocess.PIPE) as pager:
        assert pager.stdout is not None and pager.stdout.readline()  # it is tail by now
        found = find_process(("run", "--config", str(config))), find_process(("-f", str(config)))
        pager.kill()
    assert found == (None, pager.pid)


@pytest.mark.extended
def test_settings_in_the_environment_reach_no_node(monkeypatch: pytest.MonkeyPatch) -> None:
    """Local nodes do not inherit QUORUMLOG_* environment variables.

    In the container image, these would give all nodes the same id, addresses and certificates.
    """
    monkeypatch.setenv("QUORUMLOG_NODE_ID", "7")
    monkeypatch.setenv("QUORUMLOG_CERTS_DIR", "/certs")
    assert "PATH" in environment()
    assert not [name for name in environment() if name.startswith("QUORUMLOG_")]
    assert os.environ["QUORUMLOG_NODE_ID"] == "7"


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(("node_count", "voters"), [(1, 1), (2, 1), (3, 3), (4, 3), (5, 5), (9, 5)])
def test_voters_are_one_three_or_five(node_count: int, voters: int) -> None:
    """A local cluster has the largest odd number of voters that its nodes allow, up to five.

    More voters would only slow the quorum down; an even number tolerates no more failures, and nodes refuse it.
    """
    assert len(ClusterLayout("c", node_count, 19092).voter_ids) == voters


def test_config_of_a_node_is_toml_with_its_addresses(tmp_path: Path) -> None:
    """A node's generated config is valid TOML with its addresses, even if the path has special characters."""
    import tomllib

    layout = ClusterLayout("cluster-a", 3, 19092)
    nodes = layout.nodes(tmp_path / 'odd "näme" \\ 🙂')
    config = tomllib.loads(toml_text(config_fields(nodes[1], nodes, layout)))
    assert config["voters"] == "1@127.0.0.1:19192,2@127.0.0.1:19193,3@127.0.0.1:19194"
    assert (config["node_id"], config["kafka_listen"], config["http_listen"]) == (2, "127.0.0.1:19093", "127.0.0.1:19293")
    assert config["data_dir"] == str(nodes[1].data_dir)


@pytest.mark.parametrize(("node_count", "base_port"), [(0, 19092), (101, 19092), (3, 65_400)])
def test_impossible_layouts_are_refused(node_count: int, base_port: int) -> None:
    """A layout with a node count or ports out of range is refused."""
    with pytest.raises(LocalClusterError):
        plan_layout(None, node_count, base_port, {})


def test_reserved_ports_are_disjoint() -> None:
    """Simultaneous port reservations never get the same block of ports."""
    reserved = [ReservedPorts(node_count=3) for _ in range(5)]
    assert len({ports.base_port for ports in reserved}) == 5
    for ports in reserved:
        ports.release()


def test_a_restore_is_partial_if_that_of_any_node_is(processes: LocalProcesses, base_port: int) -> None:
    processes.up(node_count=2, base_port=base_port, settings={"fake_restore_in_part": "1"}, restore_from="old")
    assert processes.is_restored_in_part
