"""Tests of `quorumlog console`, and of the console that a local cluster starts."""

import re
import signal
import subprocess

import httpx2
import pytest

from quorumlog.cli.local_console import COMMAND
from quorumlog.local.layout import ReservedPorts, is_free
from quorumlog.testing import Cluster


def test_the_network_is_refused_without_a_login(run):
    result = run("console", "--host", "0.0.0.0")
    assert result.exit_code == 1 and "--dangerously-allow-unprotected-access" in result.output


@pytest.mark.slow
@pytest.mark.process
def test_the_console_serves_until_sigterm():
    with Cluster(nodes=1) as cluster:
        words = [*COMMAND, "console", "--port", "0", "--read-only", "-b", cluster.bootstrap_servers]
        with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as process:
            try:
                url = process.stdout.readline().split()[-1]
                assert httpx2.get(f"{url}api/cluster", trust_env=False, timeout=30).json()["is_healthy"]
                assert httpx2.delete(f"{url}api/throttles", trust_env=False, timeout=30).status_code == 403
            finally:
                process.send_signal(signal.SIGTERM)
    assert process.returncode == 0


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.process
def test_a_secured_local_cluster_has_a_console_until_it_is_down(run, tmp_path):
    ports = ReservedPorts(1)
    port = ports.base_port + 99
    try:
        words = ["--dir", tmp_path, "--nodes", 1, "--base-port", ports.base_port, "--console-port", port]
        result = run("local", "up", "--secure", "--detach", *words)
        url = re.search(r"the console is at (\S+/)", result.output)[1]
        password = (tmp_path / "admin-password").read_text()
        assert password not in (tmp_path / "console.properties").read_text()
        with httpx2.Client(base_url=url, trust_env=False, timeout=30) as http:
            assert http.get("api/cluster").status_code == 401
            http.post("api/session", json={"user": "admin", "password": password})
            assert http.get("api/cluster").json()["is_healthy"]
    finally:
        run("local", "down", "--dir", tmp_path)
        ports.release()
    assert is_free(port)
