"""Tests of `LocalCluster` and the pytest plugin, with fake node processes."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from quorumlog.testing import LocalCluster

FAKE_NODE = (sys.executable, "-S", str(Path(__file__).parents[1] / "local" / "fake_node.py"))

pytestmark = pytest.mark.process


def fake_cluster(nodes: int = 1, directory: Path | None = None, **settings: object) -> LocalCluster:
    return LocalCluster(nodes=nodes, directory=directory, settings=settings, node_command=FAKE_NODE)


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with fake_cluster(nodes=2) as running:
        yield running


def test_nodes_can_be_killed_paused_and_restarted(cluster: LocalCluster) -> None:
    """A LocalCluster can kill, pause, resume, start, restart and stop its nodes, and reports their state."""
    assert [status.state for status in cluster.status()] == ["ready", "ready"]
    cluster.kill(1)
    cluster.pause(2)
    assert [status.state for status in cluster.status()] == ["stopped", "paused"]
    cluster.resume(2)
    cluster.start(1, wait=False)
    cluster.wait_ready(timeout_s=10)
    before = cluster.pid(2)
    cluster.restart(2)
    assert cluster.pid(2) != before
    assert cluster.log(2).count("stops cleanly") == 1
    cluster.stop(2)
    assert cluster.pid(2) is None
    cluster.start(2)


@pytest.mark.extended
def test_bootstrap_names_every_node(cluster: LocalCluster) -> None:
    """`bootstrap_servers` lists all nodes, so that a client can start while one is down."""
    assert cluster.bootstrap_servers == ",".join(node.kafka for node in cluster.nodes)
    assert [node.node_id for node in cluster.nodes] == [1, 2]


def test_the_block_leaves_no_process_and_no_file() -> None:
    """After an exception, a temporary cluster removes its processes and files, and attaches the node logs to the error."""
    with pytest.raises(ValueError, match="boom") as failure, fake_cluster() as cluster:
        pid, directory = cluster.pid(1), cluster.directory
        raise ValueError("boom")
    assert pid is not None and not psutil.pid_exists(pid)
    assert not directory.exists()
    assert any("fake node 1 starts" in note for note in failure.value.__notes__)


@pytest.mark.extended
def test_a_given_directory_keeps_its_data(tmp_path: Path) -> None:
    """A cluster in a given directory stops cleanly, and a second cluster there reuses its nodes and identity."""
    with fake_cluster(nodes=2, directory=tmp_path) as cluster:
        first = (tmp_path / "node-1" / "meta.json").read_text()
    assert "stops cleanly" in (tmp_path / "node-1.log").read_text()
    with LocalCluster(directory=tmp_path, node_command=FAKE_NODE) as cluster:
        assert len(cluster.nodes) == 2
        assert (tmp_path / "node-1" / "meta.json").read_text() == first


@pytest.mark.extended
def test_settings_reach_the_nodes_as_a_config_file_would_spell_them() -> None:
    """Settings are passed to the nodes in config file syntax, so Python's False becomes `false`."""
    with fake_cluster(auto_create_topics=False, num_partitions=6) as cluster:
        assert psutil.Process(cluster.pid(1)).cmdline()[-4:] == ["--set", "auto_create_topics=false", "--set", "num_partitions=6"]


@pytest.mark.extended
def test_clusters_have_fast_group_defaults_that_can_be_overridden() -> None:
    """Test clusters have no initial rebalance delay, and a test can override their single offsets partition."""
    with fake_cluster(offsets_topic_num_partitions=3) as cluster:
        words = psutil.Process(cluster.pid(1)).cmdline()
    assert "group_initial_rebalance_delay_ms=0" in words
    assert "offsets_topic_num_partitions=3" in words and "offsets_topic_num_partitions=1" not in words


@pytest.mark.extended
def test_a_cluster_that_cannot_start_leaves_nothing() -> None:
    """If a node exits during startup, the cluster raises an error and removes its directory."""
    cluster = fake_cluster(fake_exit=3)
    with pytest.raises(Exception, match="exited with status 3"), cluster:
        pass
    assert not cluster.directory.exists()
    with pytest.raises(RuntimeError, match="not up"):
        cluster.bootstrap_servers  # noqa: B018


def test_the_plugin_gives_a_cluster_and_shows_logs_of_failures(tmp_path: Path) -> None:
    """The cluster fixture uses the arguments of its marker, and a failed test shows the logs of the nodes."""
    (tmp_path / "test_user.py").write_text(f"""
import pytest

@pytest.mark.quorumlog(2, {{"fake_setting": 1}}, node_command={FAKE_NODE!r})
def test_fails(quorumlog_cluster):
    assert len(quorumlog_cluster.nodes) == 2
    assert quorumlog_cluster.log(1) == "nothing"
""")
    options = ["-q", "-p", "no:cacheprovider", "--strict-markers", "-c", "/dev/null", "--rootdir", str(tmp_path)]
    if not _is_registered():
        options += ["-p", "quorumlog.testing.plugin"]
    command = [sys.executable, "-m", "pytest", *options, str(tmp_path)]
    run = subprocess.run(command, check=False, capture_output=True, text=True, timeout=60)
    assert run.returncode == 1, run.stdout + run.stderr
    assert "log of quorumlog node 2" in run.stdout and "fake node 2 starts" in run.stdout
    assert "nothing" in run.stdout
    assert "log of quorumlog node 3" not in run.stdout and "'fake_setting'" in run.stdout, "positional arguments count"


def _is_registered() -> bool:
    from importlib.metadata import entry_points

    return any(entry.value == "quorumlog.testing.plugin" for entry in entry_points(group="pytest11"))
