"""Tests that deduplication stays right while the nodes change between the last release and the working tree."""

import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorumlog.admin import Admin
from quorumlog.admin.metadata import leader_of
from quorumlog.admin.producing import produce_batch
from quorumlog.local.cluster import LocalProcesses
from quorumlog.metadata.features.deduplication import WINDOW
from quorumlog.wire.ids import TopicPartition
from quorumlog.wire.records.record import Record, build_batch

from .released import TIMEOUT_S, WORKING_TREE, Program, running

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(600)]

PATIENCE_S = 180
CLAIM_TWICE = """
import sys, threading
from types import SimpleNamespace
from quorumlog.admin import Admin
from quorumlog.clients.celery.claims import Claims

bootstrap, offset = sys.argv[1:]
task = SimpleNamespace(topic_id="tasks", position=SimpleNamespace(partition=0, offset=offset))
with Admin(bootstrap) as admin:
    print(*(Claims(admin, "shop.kombu.claims").win(task, threading.Event()) for _ in range(2)))
"""


@pytest.fixture
def versions(released: Program, tmp_path: Path) -> Iterator[tuple[LocalProcesses, LocalProcesses]]:
    """A running node of the last release, and the same node with the working tree."""
    new = LocalProcesses(tmp_path / "cluster", die_with_parent=True)
    with running(released, tmp_path / "cluster") as old:
        try:
            yield old, new
        finally:
            new.kill_all()


def restart(*, to: LocalProcesses) -> None:
    to.signal(1, signal.SIGTERM)
    to.start(1, timeout_s=PATIENCE_S)


def offsets_of(bootstrap: str, topic: str, *values: bytes) -> list[int]:
    """Send each value with the same event id, and return the acknowledged offsets."""
    partition = TopicPartition(topic, 0)
    with Admin(bootstrap) as admin:

        def send(value: bytes) -> int:
            batch = build_batch([Record(timestamp=1000, value=value, headers=(("event-id", b"1"),))])
            transport = admin.transport
            return transport.persist(lambda: produce_batch(transport, partition, batch, leader=leader_of(transport, partition)))

        return [send(value) for value in values]


def wins_of_two_claims(worker: Program, bootstrap: str, *, task: int) -> list[str]:
    command = [worker.python, "-P", "-c", CLAIM_TWICE, bootstrap, str(task)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=TIMEOUT_S)
    assert done.returncode == 0, done.stderr
    return done.stdout.split()


def test_the_last_release_keeps_different_jobs_of_each_new_queue(released: Program, versions) -> None:
    old, new = versions
    bootstrap = old.bootstrap_servers
    with Admin(bootstrap) as admin:
        admin.queues.create("early")
    restart(to=new)
    released.run("queues", "create", "by-old-client", "-b", bootstrap)
    with Admin(bootstrap) as admin:
        admin.queues.create("by-new-client")
        admin.topics.create("taken-over", partitions=1)
        admin.queues.create("taken-over")
    restart(to=old)
    queues = ("early", "by-old-client", "by-new-client", "taken-over")
    assert {name: offsets_of(bootstrap, name, b"a", b"b", b"a") for name in queues} == {name: [0, 1, 0] for name in queues}


def test_the_last_release_drops_the_retry_of_a_record_that_a_new_node_has_stored(versions) -> None:
    old, new = versions
    bootstrap = old.bootstrap_servers
    restart(to=new)
    with Admin(bootstrap) as admin:
        admin.topics.create("events", partitions=1, configs={WINDOW.name: 3_600_000})
    assert offsets_of(bootstrap, "events", b"a", b"b", b"a") == [0, 1, 0]
    restart(to=old)
    assert offsets_of(bootstrap, "events", b"b") == [1]


def test_only_the_first_claim_of_a_task_wins_with_workers_and_nodes_of_both_versions(released: Program, versions) -> None:
    old, new = versions
    bootstrap = old.bootstrap_servers
    assert wins_of_two_claims(WORKING_TREE, bootstrap, task=1) == ["True", "False"]
    restart(to=new)
    assert wins_of_two_claims(released, bootstrap, task=1) == ["False", "False"]
    assert wins_of_two_claims(released, bootstrap, task=2) == ["True", "False"]
    assert wins_of_two_claims(WORKING_TREE, bootstrap, task=3) == ["True", "False"]
    WORKING_TREE.run("features", "upgrade", "--yes", "-b", bootstrap)
    assert wins_of_two_claims(WORKING_TREE, bootstrap, task=3) == ["False", "False"]
    with pytest.raises(AssertionError, match="with another key or value"):  # so the workers must be updated before
        wins_of_two_claims(released, bootstrap, task=3)
