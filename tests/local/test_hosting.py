"""Tests of the host file and of the supervisor that keeps a machine's nodes running, using a fake node program."""

import json
import os
import socket
import sys
import time
import tomllib
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import psutil
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.cli.machine.host import write_settings
from quorumlog.local.hosting import readiness as readiness_module
from quorumlog.local.hosting.plan import HostedNode, certificate_names, core_sets, parse_host_file, plan_nodes, read_host_file
from quorumlog.local.hosting.readiness import ReadinessServer
from quorumlog.local.hosting.supervisor import LONG_RUN_S, PAUSE_MAX_S, PAUSE_S, Restarts, Supervisor
from quorumlog.local.layout import LocalClusterError, ReservedPorts, toml_text

FAKE_NODE = (sys.executable, "-S", str(Path(__file__).with_name("fake_node.py")))
HERE: dict[str, Any] = {"cluster_id": "c", "host": "localhost", "node_ids": [1, 2, 3, 4], "data_dir": "/data"}
THERE = HERE | {
    "host": "b.example",
    "node_ids": [11, 12],
    "certs_dir": "/certs",
    "voters": "1@a:9192,11@b.example:9192,21@c:9192",
}
WITHIN_S = 60.0


def test_nodes_of_one_machine_have_their_own_ports_and_directories() -> None:
    """Each node of a host gets its own ports and directory. Without `voters`, an odd number of these nodes vote."""
    nodes = plan_nodes(parse_host_file(HERE | {"rack": "r", "base_port": 9092}))
    assert [node.settings["kafka_listen"] for node in nodes] == [f"PLAINTEXT://127.0.0.1:{port}" for port in range(9092, 9096)]
    assert [node.settings["data_dir"] for node in nodes] == [f"/data/node-{number}" for number in range(1, 5)]
    assert {node.settings["voters"] for node in nodes} == {"1@localhost:9192,2@localhost:9193,3@localhost:9194"}
    assert {(node.settings["host"], node.settings["rack"]) for node in nodes} == {("localhost", "r")}
    assert "--only-new-cluster" in nodes[0].format_arguments


def test_nodes_of_a_cluster_on_several_machines_use_tls() -> None:
    """Nodes of a multi-host cluster get TLS listeners, and per-node settings override shared and generated ones."""
    settings = {"settings": {"session_timeout_ms": 5000}, "nodes": {"12": {"session_timeout_ms": 6000, "data_dir": "/disk2"}}}
    file = parse_host_file(THERE | {"base_port": 9092} | settings)
    first, second = plan_nodes(file)
    assert first.settings["kafka_advertised"] == "SASL_SSL://b.example:9092"
    assert first.settings["tls_certificate_file"] == "/certs/listener-b.example.pem"
    assert (first.settings["session_timeout_ms"], second.settings["session_timeout_ms"]) == (5000, 6000)
    assert second.settings["data_dir"] == "/disk2"
    assert certificate_names(file, [first, second]) == ["node-11", "node-12", "listener-b.example"]


@pytest.mark.parametrize(
    ("change", "complaint"),
    [
        ({"racks": "a"}, "unknown key 'racks'; did you mean 'rack'?"),
        ({"node_ids": "1"}, "node_ids is '1'; expected a list of numbers"),
        ({"node_ids": [1, 1]}, "node_ids is .1, 1.; expected 1 to 99 different ids"),
        ({"pin_cores": 1}, "pin_cores is 1; expected true or false"),
        ({"base_port": 65_500}, "base_port is 65500; the most allowed is 65236"),
        ({"host": "a.example"}, "certs_dir is not set"),
        ({"nodes": {"9": {}}}, "nodes.9. has settings of a node that is not in node_ids"),
        ({"settings": {"rak": 1}}, "node 1: unknown setting 'rak'; did you mean 'rack'?"),
        ({"settings": {"data_dir": "/one"}}, "two nodes have the same data_dir"),
        ({"voters": "2@localhost:1"}, "voters says that node 2 is at localhost:1, but it is at localhost:19193"),
    ],
)
def test_mistakes_in_the_file_are_named(change: Mapping[str, Any], complaint: str) -> None:
    with pytest.raises(LocalClusterError, match=complaint):
        plan_nodes(parse_host_file(HERE | dict(change)))


def test_a_file_that_cannot_be_read_is_named(tmp_path: Path) -> None:
    for content, complaint in (
        (None, "cannot read .*host.toml"),
        ("a =", "host.toml is not TOML"),
        ("", "host.toml: cluster_id is"),
    ):
        if content is not None:
            (tmp_path / "host.toml").write_text(content)
        with pytest.raises(LocalClusterError, match=complaint):
            read_host_file(tmp_path / "host.toml")


@given(st.sets(st.integers(0, 99), min_size=1), st.integers(1, 99))
def test_no_two_nodes_share_a_core(available: set[int], count: int) -> None:
    """Pinned nodes get disjoint sets of cores of equal size. Having fewer cores than nodes is an error."""
    if count > len(available):
        with pytest.raises(LocalClusterError, match="pin_cores"):
            core_sets(available, count)
        return
    cores = core_sets(available, count)
    assert len(cores) == count and {len(one) for one in cores} == {len(available) // count}
    used = [core for one in cores for core in one]
    assert len(set(used)) == len(used) and available.issuperset(used)


def test_the_pause_grows_with_short_runs_and_has_a_bound() -> None:
    """The restart backoff doubles after each short run up to a maximum, and resets after a long run."""
    restarts = Restarts()
    pauses = [restarts.pause_s(ran_s=1) for _ in range(2000)]
    assert pauses[:4] == [PAUSE_S, 2 * PAUSE_S, 4 * PAUSE_S, 8 * PAUSE_S]
    assert pauses[-1] == max(pauses) == PAUSE_MAX_S
    assert restarts.pause_s(ran_s=LONG_RUN_S) == PAUSE_S


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[list[HostedNode]]:
    ports = ReservedPorts(node_count=2)
    planned = plan_nodes(parse_host_file(HERE | {"node_ids": [1, 2], "data_dir": str(tmp_path), "base_port": ports.base_port}))
    for node in planned:
        node.config_file.write_text(toml_text(node.settings))
    yield planned
    ports.release()


class Stopped(Exception):
    pass


@pytest.mark.process
def test_a_node_that_ends_starts_again(nodes: list[HostedNode], tmp_path: Path) -> None:
    """The supervisor starts two pinned nodes, restarts a node that is killed, and leaves no process after it stops."""
    core = min(os.sched_getaffinity(0))
    lines: list[str] = []
    port = int(nodes[0].http.rpartition(":")[2]) + 50
    readiness = ReadinessServer(nodes, ("127.0.0.1", port), lines.append)
    supervisor = Supervisor(nodes, say=lines.append, cores=[{core}, {core}], node_command=FAKE_NODE)
    killed: list[psutil.Process] = []
    deadline = time.monotonic() + WITHIN_S

    def running() -> dict[int, psutil.Process]:
        """Return the running node processes by node id, identified by the config file on their command line."""
        found: dict[psutil.Process, list[str]] = {}
        for one in psutil.Process().children():
            with suppress(psutil.NoSuchProcess):  # also a zombie, which a killed child can become at any time
                found[one] = one.cmdline()
        return {
            node.node_id: process
            for process, words in found.items()
            for node in nodes
            if words[-1:] == [str(node.config_file)] and "-I" not in words
        }

    def check() -> None:
        assert time.monotonic() < deadline, lines
        status, _ = get(port)
        if not killed and status == 200:
            assert all(process.cpu_affinity() == [core] for process in running().values())
            killed.append(running()[2])
            killed[0].kill()
        elif killed and status == 200 and running().get(2) not in (None, killed[0]):
            raise Stopped

    readiness.start()
    try:
        with pytest.raises(Stopped):
            supervisor.run(check)
    finally:
        is_clean = supervisor.stop()
        readiness.close()
    assert is_clean and running() == {}
    assert "node 2 was ended by SIGKILL; it starts again in 1 s" in lines
    assert os.sched_getaffinity(0) != {core} or os.cpu_count() == 1


def test_a_slow_client_is_disconnected(monkeypatch: pytest.MonkeyPatch) -> None:
    """The readiness server disconnects a client that sends its request too slowly, and serves the next client."""
    monkeypatch.setattr(readiness_module, "CLIENT_TIMEOUT_S", 0.2)
    ports = ReservedPorts(node_count=1)
    readiness = ReadinessServer([], ("127.0.0.1", ports.base_port + 50), print)
    readiness.start()
    deadline = time.monotonic() + WITHIN_S
    with socket.create_connection(("127.0.0.1", ports.base_port + 50)) as slow, pytest.raises(ConnectionError):
        while time.monotonic() < deadline:
            slow.sendall(b"G")
            time.sleep(0.01)
    monkeypatch.setattr(readiness_module, "CLIENT_TIMEOUT_S", WITHIN_S)
    assert get(ports.base_port + 50)[0] == 200
    readiness.close()
    ports.release()


def test_files_with_settings_are_private(tmp_path: Path) -> None:
    """Only the owner can read the nodes' config files, which may contain `delegation_token_secret`."""
    file = parse_host_file(HERE | {"data_dir": str(tmp_path / "data")})
    nodes = plan_nodes(file)
    write_settings(file, nodes)
    assert {node.config_file.stat().st_mode & 0o777 for node in nodes} == {0o600}


def get(port: int) -> tuple[int, dict[str, Any]]:
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/readyz", timeout=WITHIN_S) as response:
            return response.status, json.loads(response.read())
    except urllib.error.HTTPError as error:
        return error.code, json.loads(error.read())


def test_settings_files_are_read_as_they_were_written(nodes: list[HostedNode]) -> None:
    assert tomllib.loads(nodes[0].config_file.read_text()) == nodes[0].settings


@pytest.mark.extended
@pytest.mark.process
def test_sighup_waits_for_a_node_that_has_no_handler_yet(nodes: list[HostedNode], tmp_path: Path) -> None:
    received, lines = tmp_path / "received", []
    program = f"import signal; signal.sigwait([signal.SIGHUP]); open({str(received)!r}, 'w'); signal.pause()"
    supervisor = Supervisor(nodes[:1], say=lines.append, node_command=(sys.executable, "-S", "-c", program))
    deadline = time.monotonic() + WITHIN_S

    def check() -> None:
        assert time.monotonic() < deadline and not lines
        supervisor.reload()
        if received.exists():
            raise Stopped

    try:
        with pytest.raises(Stopped):
            supervisor.run(check)
    finally:
        supervisor.stop()
