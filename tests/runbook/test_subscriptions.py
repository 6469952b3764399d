"""Tests of the runbook entries about push subscriptions."""

import pytest

from quorumlog.testing import LocalCluster
from tests.gateway.push.processes import gateway, url_of
from tests.gateway.push.receivers import Hook
from tests.runbook.stage import SCENARIO, commit
from tests.support.waiting import wait_until

pytestmark = SCENARIO

BILLING = {"NAME": "billing"}


@pytest.fixture
def cluster():
    with LocalCluster(nodes=1, settings={"authorization": "acl", "allow_everyone_if_no_acl_found": True}) as running:
        running.create_topic("orders", partitions=1)
        yield running


def subscribe(operator, hook):
    operator.do("subscriptions", "create", "billing", "--topic", "orders", "--url", url_of(hook), "--from", "earliest")


def test_a_failing_subscription_gets_another_url(follow, cluster, tmp_path):
    with (
        follow("SubscriptionFails", cluster) as operator,
        Hook(listens=False) as dead,
        Hook() as working,
        gateway(cluster.bootstrap_servers, [dead, working], tmp_path / "gateway.log"),
    ):
        subscribe(operator, dead)
        commit(cluster, "orders", b"first")
        operator.sees_alert()

        operator.run(
            "quorumlog subscriptions describe NAME", fill=BILLING, shows="but no gateway with --push-allow reaches the URL"
        )
        operator.do("subscriptions", "pause", "billing")
        operator.do("subscriptions", "alter", "billing", "--url", url_of(working))
        operator.do("subscriptions", "resume", "billing")

        wait_until(lambda: working.bodies() == ["first"])
        operator.sees_recovery()


def test_a_disabled_subscription_is_resumed(follow, cluster, tmp_path):
    with (
        follow("SubscriptionFails", cluster) as operator,
        Hook(lambda _: 410) as hook,
        gateway(cluster.bootstrap_servers, [hook], tmp_path / "gateway.log"),
    ):
        subscribe(operator, hook)
        commit(cluster, "orders", b"first")
        operator.sees_alert()

        operator.run("quorumlog subscriptions describe NAME", fill=BILLING, shows="disabled")
        hook.respond = lambda _: 204
        hook.requests.clear()
        operator.do("subscriptions", "resume", "billing")

        wait_until(lambda: hook.bodies() == ["first"])
        operator.sees_recovery()


def test_a_denied_subscription_runs_when_its_owner_may_read(follow, cluster, tmp_path):
    with follow("SubscriptionFails", cluster) as operator, Hook() as hook:
        subscribe(operator, hook)
        commit(cluster, "orders", b"first")
        of_owner = ("--user", "ANONYMOUS", "--resource", "topic:orders", "--yes")
        operator.do("acls", "create", *of_owner, "--operation", "describe")  # with one ACL, all else is denied
        operator.sees_alert()

        operator.run("quorumlog subscriptions describe NAME", fill=BILLING, shows="denied")
        operator.do("acls", "create", *of_owner, "--operation", "read")

        with gateway(cluster.bootstrap_servers, [hook], tmp_path / "gateway.log"):
            wait_until(lambda: hook.bodies() == ["first"])
            operator.sees_recovery()


def test_a_started_gateway_takes_the_backlog(follow, cluster, tmp_path):
    with follow("SubscriptionUnserved", cluster) as operator, Hook() as hook:
        subscribe(operator, hook)
        commit(cluster, "orders", b"first")
        operator.sees_alert()

        operator.run("quorumlog subscriptions describe NAME", fill=BILLING, shows="no gateway")
        with gateway(cluster.bootstrap_servers, [hook], tmp_path / "gateway.log"):
            wait_until(lambda: hook.bodies() == ["first"])
            operator.sees_no_alert(quiet_s=10)
            operator.sees_recovery()
