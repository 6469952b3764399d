"""Tests of `quorumlog local up --apply`, with real nodes."""

import subprocess
import sys

import pytest

from quorumlog.admin import Admin
from quorumlog.local.cluster import LocalProcesses
from quorumlog.local.layout import ReservedPorts
from quorumlog.local.secured import SecuredLocal
from tests.admin.manifest.shop import write, write_shop

pytestmark = pytest.mark.process

UP = [sys.executable, "-m", "quorumlog.cli.main", "local", "up", "--nodes", "1"]


@pytest.fixture
def port():
    ports = ReservedPorts(node_count=1)
    yield ports.base_port
    ports.release()


@pytest.fixture
def processes(tmp_path):
    processes = LocalProcesses(tmp_path / "cluster", die_with_parent=True)
    yield processes
    processes.kill_all()


def up(processes, port, manifest, *options):
    words = ["--dir", processes.directory, "--base-port", str(port), "--detach", "--apply", manifest, *options]
    return subprocess.run([*UP, *words], capture_output=True, text=True, timeout=100, check=False)


def test_a_secured_cluster_gets_the_file(run, tmp_path, processes, port):
    manifest = write_shop(tmp_path)
    started = up(processes, port, manifest, "--secure")
    assert started.returncode == 0 and "the replication factor is 1" in started.stderr, started.stderr
    exported = run("export", "--command-config", processes.directory / "client.properties")
    assert exported.exit_code == 0 and "shop.orders-value" in exported.stdout, exported.output
    assert SecuredLocal(processes.directory).password_file.read_text().strip() not in exported.stdout


@pytest.mark.extended
def test_no_node_runs_after_a_mistake_or_a_refusal(tmp_path, processes, port):
    mistake = up(processes, port, write(tmp_path, "topics: {t: 1}"))
    assert mistake.returncode == 1 and "line 1" in mistake.stderr and not processes.directory.exists()
    refusal = up(processes, port, write(tmp_path, "queues: {q: {attempts: 1000}}"))
    assert refusal.returncode == 1 and "line 1: cannot create queue q" in refusal.stderr and not processes.pids()


@pytest.mark.extended
def test_a_cluster_in_memory_has_the_topics_when_it_says_that_it_is_ready(tmp_path, port):
    words = ["--memory", "--base-port", str(port), "--apply", write_shop(tmp_path)]
    with subprocess.Popen([*UP, *words], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert "1 node ready in memory" in process.stdout.readline()
            with Admin(f"127.0.0.1:{port}") as admin:
                assert "shop.orders" in admin.topics.all()
        finally:
            process.terminate()
        assert "11 changes" in process.communicate(timeout=30)[1]
