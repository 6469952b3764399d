"""Tests of `deploy/systemd/host.toml` on three machines, simulated by three loopback addresses."""

import json
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorumlog.host.readiness import unready_reason
from quorumlog.local.hosting.plan import READINESS_PORT_OFFSET, plan_nodes, read_host_file
from quorumlog.local.hosting.resources import Resources
from quorumlog.local.layout import ReservedPorts
from quorumlog.local.secured import CLIENT_PROPERTIES
from tests.cli.conftest import Run, run
from tests.deploy.pages import BIN, ROOT, run_block
from tests.support.waiting import wait_until

__all__ = ["run"]  # a fixture

FOLDER = ROOT / "deploy" / "systemd"
EXAMPLE = (FOLDER / "host.toml").read_text(encoding="utf-8")
MACHINES = {f"host{number}.example": f"127.0.0.{number}" for number in (1, 2, 3)}
NODES = {1: "2", 2: '"auto"', 3: '"auto"'}  # a machine with "auto" gets one core
WITHIN_S = 180.0


def test_the_example_is_accepted() -> None:
    """The shipped host.toml is valid, matches its copy in the manual, and plans two nodes on a three-core machine."""
    nodes = plan_nodes(read_host_file(FOLDER / "host.toml"), Resources(cores=3, memory_bytes=8 << 30))
    assert EXAMPLE[EXAMPLE.index("cluster_id") :] in (ROOT / "docs" / "operations" / "hosts.md").read_text(encoding="utf-8")
    assert [node.settings["kafka_advertised"] for node in nodes] == [
        f"SASL_SSL://host1.example:{port}" for port in (19092, 19093)
    ]


@pytest.mark.needs("systemd")
def test_systemd_accepts_the_service_of_several_nodes(tmp_path: Path) -> None:
    """`systemd-analyze verify` accepts the node's unit together with the host.conf drop-in for several nodes."""
    unit, changes = tmp_path / "quorumlog.service", tmp_path / "quorumlog.service.d" / "host.conf"
    changes.parent.mkdir()
    for source, copy in ((FOLDER / "quorumlog.service", unit), (FOLDER / "host.conf", changes)):
        copy.write_text(source.read_text(encoding="utf-8").replace("/opt/quorumlog/bin", str(BIN)))
    verified = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", str(unit)], check=False, capture_output=True, text=True, timeout=60
    )
    assert (verified.returncode, verified.stderr) == (0, "")


class Machine:
    """A `quorumlog host` process on its own loopback address, configured with a copy of the example host.toml."""

    def __init__(self, number: int, directory: Path, base_port: int) -> None:
        self.address, self.data_dir = f"127.0.0.{number}", directory / f"data{number}"
        self.readiness = f"{self.address}:{base_port + READINESS_PORT_OFFSET}"
        self._file = directory / f"host{number}.toml"
        text = EXAMPLE.replace('host = "host1.example"', f'host = "host{number}.example"').replace('"auto"', NODES[number])
        certs = directory / f"certs{number}"
        certs.mkdir()
        for name in ("ca.pem", "admin-password", f"host-{number}.pem", f"host-{number}.key"):
            shutil.copy(directory / "certs" / name, certs)
        text = f"base_port = {base_port}\n{text}"
        text = text.replace("/etc/quorumlog/certs", str(certs)).replace("/var/lib/quorumlog", str(self.data_dir))
        cores = sorted(os.sched_getaffinity(0))
        self._prefix = ["taskset", "-c", str(cores[number % len(cores)])] if "auto" in NODES[number] else []
        for name, address in MACHINES.items():
            text = text.replace(name, address)
        self._file.write_text(text + "shutdown_timeout_ms = 2000\n")  # the node with an empty disk has nobody to wait for
        self.start()

    def start(self) -> None:
        self._log = self._file.with_suffix(".log").open("ab")
        command = [*self._prefix, str(BIN / "quorumlog"), "host", "--config", str(self._file)]
        self.process = subprocess.Popen(command, stdout=self._log, stderr=self._log)

    def wait_until(self, pattern: str) -> None:
        """Wait until the host's reason for being unready matches the pattern. The reason is empty when it is ready."""

        def matches() -> bool:
            reason = unready_reason(self.readiness)
            if re.fullmatch(pattern, reason):
                return True
            assert self.process.poll() is None, reason
            return False

        wait_until(matches, lambda: f"{pattern!r} matches {unready_reason(self.readiness)!r}", timeout_s=WITHIN_S, pause_s=0.2)

    def begin_to_stop(self) -> None:
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGTERM)

    def ended(self) -> int:
        """Wait for the host process to exit, and return its exit status."""
        try:
            return self.process.wait(timeout=WITHIN_S)
        finally:
            self.process.kill()
            self._log.close()


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[list[Machine]]:
    run_block("hosts.md", tmp_path, changes=MACHINES)
    ports = ReservedPorts(node_count=2)
    started = [Machine(number, tmp_path, ports.base_port) for number in NODES]
    yield started
    for machine in started:  # at the same time: a node alone waits for the others before it stops
        machine.begin_to_stop()
    assert [machine.ended() for machine in started] == [0, 0, 0]
    ports.release()


@pytest.mark.extended
@pytest.mark.process
@pytest.mark.slow
@pytest.mark.timeout(600)  # eight processes start, perhaps on a busy machine
def test_three_machines_are_one_cluster(run: Run, machines: list[Machine], tmp_path: Path) -> None:
    """Three hosts form a cluster that spreads replicas over all machines, and a wiped voter does not rejoin unaided."""
    for machine in machines:
        machine.wait_until("")
    first = machines[0]
    properties = tmp_path / "client.properties"
    servers = f"{first.address}:{int(first.readiness.rpartition(':')[2]) - READINESS_PORT_OFFSET}"
    password = (tmp_path / "certs" / "admin-password").read_text().strip()
    authority = tmp_path / "certs" / "ca.pem"
    properties.write_text(
        CLIENT_PROPERTIES.format(servers=servers, authority=authority, mechanism="SCRAM-SHA-512", user="admin", password=password)
    )

    def command(*words: object) -> str:
        deadline = time.monotonic() + WITHIN_S
        while (result := run(*words, "--command-config", properties)).exit_code and time.monotonic() < deadline:
            assert "no answer in time" in result.output, result.output  # on a busy machine; nothing was requested then
        assert result.exit_code == 0, result.output
        return result.output

    hosts = {row["id"]: row["host"] for row in json.loads(command("nodes", "list", "--output", "json"))}
    assert hosts == {101: "127.0.0.1", 102: "127.0.0.1", 201: "127.0.0.2", 301: "127.0.0.3"}
    command("topics", "create", "spread", "--partitions", 8, "--replication-factor", 3)
    rows = json.loads(command("topics", "describe", "spread", "--output", "json"))["partitions"]
    assert [len({hosts[node] for node in row["replicas"]}) for row in rows] == [3] * 8
    assert {node for row in rows for node in row["replicas"]} == set(hosts)

    second = machines[1]
    second.begin_to_stop()
    assert second.ended() == 0
    shutil.rmtree(second.data_dir / "node-201")
    second.start()
    second.wait_until(".*formatted for a new cluster only.*")
