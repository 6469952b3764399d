"""Tests of the error messages of a node process that cannot start."""

import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from quorumlog.local.cluster import environment
from quorumlog.node.config import ConfigError, NodeConfig
from quorumlog.node.listening import LISTENERS, check_listeners


@pytest.fixture
def taken() -> Iterator[str]:
    """A local address whose port is already in use."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"127.0.0.1:{server.getsockname()[1]}"


def config_of(**listeners: str) -> NodeConfig:
    addresses: dict[str, Any] = {**dict.fromkeys(LISTENERS, "127.0.0.1:0"), "allow_anonymous_network_access": True, **listeners}
    return NodeConfig(node_id=1, cluster_id="c", data_dir="d", voters="1@h:1", **addresses)


@pytest.mark.parametrize("name", LISTENERS)
def test_a_port_that_is_taken_is_named_with_its_setting(name: str, taken: str) -> None:
    port = taken.rpartition(":")[2]
    with pytest.raises(ConfigError, match=f"{name} is {taken}, and port {port} is taken: stop the program"):
        check_listeners(config_of(**{name: taken}))
    check_listeners(config_of())


def test_addresses_that_cannot_be_listened_on_are_explained() -> None:
    with pytest.raises(ConfigError, match=r"this machine has no address 192\.0\.2\.1"):
        check_listeners(config_of(kafka_listen="192.0.2.1:0"))
    with pytest.raises(ConfigError, match="kafka_listen and http_listen are both"):
        check_listeners(config_of(kafka_listen="127.0.0.1:9", http_listen="127.0.0.1:9"))


@pytest.mark.process
def test_a_node_whose_port_is_taken_ends_with_one_line(tmp_path: Path, taken: str) -> None:
    """A node whose HTTP port is in use exits with status 1 and a one-line error that names the setting."""
    node = [sys.executable, "-m", "quorumlog.node"]
    made = [*node, "format", "--data-dir", str(tmp_path), "--cluster-id", "c", "--node-id", "1"]
    subprocess.run(made, check=True, capture_output=True, timeout=60)
    settings = {"node_id": "1", "cluster_id": "c", "data_dir": str(tmp_path), "voters": "1@127.0.0.1:9", "http_listen": taken}
    settings |= {"kafka_listen": "127.0.0.1:0", "peer_listen": "127.0.0.1:0"}
    words = [word for name, value in settings.items() for word in ("--set", f"{name}={value}")]
    ended = subprocess.run([*node, "run", *words], env=environment(), check=False, capture_output=True, text=True, timeout=60)
    assert ended.returncode == 1
    (line,) = ended.stderr.splitlines()
    assert f"http_listen is {taken}" in line


@pytest.mark.process
def test_a_damaged_snapshot_of_the_quorum_is_refused_in_one_sentence(tmp_path: Path) -> None:
    node = [sys.executable, "-m", "quorumlog.node"]
    made = [*node, "format", "--data-dir", str(tmp_path), "--cluster-id", "c", "--node-id", "1"]
    subprocess.run(made, check=True, capture_output=True, timeout=60)
    (tmp_path / "raft").mkdir()
    (tmp_path / "raft" / "snapshot").write_bytes(b"rotten")
    settings = {"node_id": "1", "cluster_id": "c", "data_dir": str(tmp_path), "voters": "1@127.0.0.1:9"}
    settings |= dict.fromkeys(LISTENERS, "127.0.0.1:0")
    words = [word for name, value in settings.items() for word in ("--set", f"{name}={value}")]
    ended = subprocess.run([*node, "run", *words], check=False, capture_output=True, text=True, timeout=30)
    assert ended.returncode == 1
    assert "raft/snapshot is unreadable" in ended.stderr
    assert "Traceback" not in ended.stderr
