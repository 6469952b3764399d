"""Tests of the demo and of local clusters without Linux-only functions, run by `make weekly JOB=macos`."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from quorumlog.local.layout import ReservedPorts
from quorumlog.local.processes import wait_gone

pytestmark = [pytest.mark.process, pytest.mark.nightly, pytest.mark.timeout(300)]

ENVIRONMENT = os.environ | {"PYTHONPATH": str(Path(__file__).with_name("like_macos"))}
OWNER = """
import time
from quorumlog.testing import LocalCluster
with LocalCluster(nodes=1) as cluster:
    print(cluster.pid(1), flush=True)
    time.sleep(120)
"""


def quorumlog(*words, text=None):
    command = [sys.executable, "-m", "quorumlog.cli.main", *map(str, words)]
    done = subprocess.run(command, env=ENVIRONMENT, input=text, capture_output=True, text=True, timeout=240, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_the_demo_loses_nothing():
    assert "lost: 0, twice: 0, out of order: 0" in quorumlog("demo", "--records", 5000)


def test_a_detached_cluster_is_found_killed_and_started_again(tmp_path):
    ports, place = ReservedPorts(1), ("--dir", tmp_path)
    server = ("-b", f"127.0.0.1:{ports.base_port}")
    try:
        quorumlog("local", "up", "--nodes", 1, "--base-port", ports.base_port, "--detach", *place)
        for order in ("first\n", "second\n"):
            quorumlog("produce", "orders", *server, text=order)
        quorumlog("local", "kill", 1, *place)
        assert json.loads(quorumlog("local", "status", "--output", "json", *place))[0]["state"] == "stopped"
        quorumlog("local", "start", 1, *place)
        read = quorumlog("consume", "orders", "--from", "beginning", "--until-end", "--format", "{value}", *server)
        assert sorted(read.split()) == ["first", "second"]
    finally:
        quorumlog("local", "down", *place)
        ports.release()


def test_a_node_ends_when_its_owner_is_killed():
    with subprocess.Popen([sys.executable, "-c", OWNER], env=ENVIRONMENT, stdout=subprocess.PIPE) as owner:
        node = int(owner.stdout.readline())
        owner.kill()
        assert wait_gone(node, 30)
