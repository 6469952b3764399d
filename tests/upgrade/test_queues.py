"""Tests that the queues of the last release lose its default retention in an upgrade, and that it can still use them."""

import signal
from pathlib import Path

import pytest

from quorumlog.admin import Admin
from quorumlog.local.cluster import LocalProcesses
from quorumlog.local.controls import TEST_SETTINGS
from quorumlog.local.layout import ReservedPorts
from quorumlog.metadata.features.shares import FINISHED_RETENTION, FINISHED_RETENTION_MS
from tests.support.waiting import wait_until

from .released import Program

pytestmark = [pytest.mark.process, pytest.mark.slow]

PATIENCE_S = 180


def limits_of(bootstrap: str) -> dict[str, tuple[str, str | None]]:
    """Return the limits of all records and of finished ones, by topic."""
    with Admin(bootstrap) as admin:
        settings = {name: admin.configs.of_topic(name) for name in admin.topics.all() if not name.startswith("_")}
    return {name: (values["retention.ms"], values.get(FINISHED_RETENTION)) for name, values in settings.items()}


@pytest.mark.timeout(600)
def test_old_queues_keep_only_a_chosen_retention(released: Program, tmp_path: Path) -> None:
    old = LocalProcesses(tmp_path / "cluster", die_with_parent=True, node_command=released.node_command)
    new = LocalProcesses(tmp_path / "cluster", die_with_parent=True)
    ports = ReservedPorts(1)
    try:
        old.up(node_count=1, base_port=ports.base_port, settings={key: str(value) for key, value in TEST_SETTINGS.items()})
        bootstrap = old.bootstrap_servers
        released.run("queues", "create", "plain", "-b", bootstrap)
        released.run("queues", "create", "hourly", "--retention", "1h", "-b", bootstrap)
        with Admin(bootstrap) as admin:
            admin.queues.create("early")  # a client that is upgraded before the nodes

        old.signal(1, signal.SIGTERM)
        new.start(1, timeout_s=PATIENCE_S)
        released.run("queues", "create", "late", "-b", bootstrap)
        expected = dict.fromkeys(("plain", "early", "late"), ("-1", str(FINISHED_RETENTION_MS))) | {"hourly": ("3600000", "-1")}
        expected |= {f"dlq.{name}": ("-1", "-1") for name in expected}
        wait_until(lambda: limits_of(bootstrap) == expected, lambda: f"not {limits_of(bootstrap)}", pause_s=1)

        new.signal(1, signal.SIGTERM)
        old.start(1, timeout_s=PATIENCE_S)
        released.run("queues", "create", "plain", "--delays", "-b", bootstrap)  # it alters the topic
        assert limits_of(bootstrap)["plain"] == ("-1", None)

        old.signal(1, signal.SIGTERM)
        new.start(1, timeout_s=PATIENCE_S)
        assert limits_of(bootstrap) == expected
    finally:
        new.kill_all()
        old.kill_all()
        ports.release()
