"""Tests of the demo, and of commands that need real node processes or their files."""

import gzip
import itertools
import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from random import Random

import psutil
import pytest

from quorumlog.host.readiness import unready_reason
from quorumlog.testing import LocalCluster
from tests.cli.conftest import Run
from tests.cli.in_step import in_step
from tests.clients.retries.judging import RetryTrial
from tests.clients.retries.service import TOO_LARGE
from tests.support.events import create_topic
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=3) as running:
        yield running


@pytest.fixture
def run(run: Run, cluster: LocalCluster) -> Run:
    return in_step(run, cluster.bootstrap_servers)


@pytest.mark.extended
def test_a_service_with_retries_survives_being_killed(cluster: LocalCluster) -> None:
    """A retrying service that is killed twice gives each record exactly one outcome, and keeps the order per key."""
    for topic in ("planned", "handled"):
        create_topic(cluster.bootstrap_servers, topic, partitions=2)
    with RetryTrial(cluster.bootstrap_servers, "planned", "handled") as trial:
        trial.produce(Random(5), 200, keys=60, special={50: TOO_LARGE})
        for count in (1, 100):
            trial.start("a", is_static=True)
            wait_until(lambda count=count: trial.is_finished() or len(trial.done()) >= count)  # type: ignore[misc]
            trial.kill("a")
        trial.start("a", is_static=True)
        wait_until(trial.is_finished)
        assert trial.stop()[0] in (0, -signal.SIGTERM)  # it may just have started
        assert trial.problems() == []


def test_verify_finds_and_repairs_a_damaged_replica(run: Run, cluster: LocalCluster) -> None:
    """`partitions verify` reports intact replicas as valid, and repairs a replica in which one bit was flipped."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    assert run("topics", "create", "checked", "--replication-factor", 3, *at).exit_code == 0
    assert run("produce", "checked", *at, text="\n".join(map(str, range(500)))).exit_code == 0
    valid = run("partitions", "verify", "checked", "--wait", "--output", "json", *at)
    assert valid.exit_code == 0, valid.output
    assert [(row["node"], row["result"]) for row in json.loads(valid.output)] == [(node, "valid") for node in (1, 2, 3)]

    (path,) = cluster.nodes[1].data_dir.glob("logs/checked-0-*/*.log")
    with path.open("r+b") as file:
        file.seek(70)
        byte = file.read(1)[0]
        file.seek(70)
        file.write(bytes([byte ^ 1]))
    damaged = run("partitions", "verify", "checked", "--wait", "--output", "json", *at)
    assert damaged.exit_code == 1, damaged.output
    assert [row["result"] for row in json.loads(damaged.output)] == ["valid", "repaired", "valid"]
    wait_until(lambda: path.read_bytes()[70:71] == bytes([byte]))
    assert run("topics", "delete", "checked", *at).exit_code == 0
    assert run("partitions", "verify", "checked", *at).exit_code == 1


@pytest.mark.extended
def test_without_a_quorum_every_command_says_so(run: Run, cluster: LocalCluster) -> None:
    """With two of three nodes down, each command exits with 1, and says that there is no quorum or no response."""
    at = ("--bootstrap-server", cluster.bootstrap_servers)
    assert run("topics", "create", "headless", *at).exit_code == 0
    cluster.kill(2)
    cluster.kill(3)
    try:
        for words in (
            *(("groups", "list"), ("groups", "describe", "g"), ("groups", "reset", "g", "--topic", "headless", "--to", "1")),
            *(("consume", "headless", "--group", "g"), ("produce", "headless"), ("topics", "list"), ("transactions", "list")),
        ):
            result = run(*words, *at, text="a")
            assert result.exit_code == 1, words
            # A node on a busy machine may be too late to say that it knows no leader.
            assert "no quorum" in result.output or "no node answers" in result.output, result.output
        wait_until(lambda: "no controller answers" in unready_reason(cluster.nodes[0].http), pause_s=0.1)
    finally:
        cluster.start(2, wait=False)
        cluster.start(3, wait=False)
        cluster.wait_ready(timeout_s=120)
    assert run("topics", "list", *at).exit_code == 0


def run_demo(*words: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "quorumlog.cli.main", "demo", *words]
    return subprocess.run(command, check=False, capture_output=True, text=True, timeout=110)


def test_the_demo_loses_nothing() -> None:
    """Without a terminal, the demo kills a node, reports no lost records, exits with 0, and leaves no process behind."""
    result = run_demo("--records", "10000")
    assert result.returncode == 0, result.stdout + result.stderr
    assert "lost: 0, twice: 0, out of order: 0" in result.stdout
    assert "kill -9 node" in result.stdout and "is in sync on all partitions" in result.stdout
    assert not [process for process in psutil.process_iter(["cmdline"]) if "quorumlog-demo-" in str(process.info["cmdline"])]


@pytest.mark.extended
def test_the_demo_loses_none_of_the_real_orders(tmp_path: Path, real_events: str) -> None:
    """The demo loses nothing when `--events` gives it the first 60,000 lines of the real orders file.

    tests/cluster/test_kill.py uses the entire file.
    """
    events = tmp_path / "orders.csv.gz"
    with gzip.open(real_events, "rt", encoding="utf-8") as lines, gzip.open(events, "wt", encoding="utf-8") as some:
        some.writelines(itertools.islice(lines, 60_001))
    result = run_demo("--events", str(events))
    assert result.returncode == 0, result.stdout + result.stderr
    assert "lost: 0, twice: 0, out of order: 0" in result.stdout
