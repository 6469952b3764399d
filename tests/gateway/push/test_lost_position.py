"""Tests of a push subscription that has lost its position because its share group was deleted."""

import contextlib

import pytest

from quorumlog.admin import Admin
from quorumlog.admin.diagnosis.health import check_health
from quorumlog.testing import Cluster
from quorumlog.web.gateway.push import AllowList, Pusher, reports
from tests.gateway.push.receivers import LOOPBACK, resolve
from tests.gateway.push.trial import SubscriptionHarness


@pytest.mark.slow
def test_a_subscription_without_a_position_waits_for_an_operator(monkeypatch):
    monkeypatch.setattr(reports.Reports, "on_retriable_error", lambda self, reason, now: self.on_failure(reason))  # at once
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin, contextlib.ExitStack() as stack:
        trial = SubscriptionHarness(cluster, stack)
        trial.write("history")
        hook = trial.subscribe()
        assert "has a position" in trial.run("resume", "--from", "earliest", status=1)
        admin.groups.delete(trial.name)
        with Pusher(cluster.bootstrap_servers, AllowList([LOOPBACK]), resolve=resolve, poll_s=0.1):
            assert "position is lost" in trial.failure()
            assert "position is lost" in check_health(admin).warnings[0]
            assert "--from latest" in trial.run("resume", status=1)
            trial.run("resume", "--from", "latest")
            trial.write("new")
            trial.wait_for(backlog=0)
        assert hook.bodies() == ["new"]
