"""Tests that commands that create topics respect a tenant's limits and prefix."""

import time

import pytest
from confluent_kafka import Producer

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.configs import Resource
from quorumlog.admin.records import targets
from quorumlog.testing import Cluster
from tests.cli.tenant_access import OPEN, run

pytestmark = pytest.mark.slow

HOUR_MS = 3_600_000


@pytest.fixture(scope="module")
def admin():
    """An `Admin` for a cluster with the tenant `acme`, and four topics whose single record is 0, 5 or 50 hours old."""
    with Cluster(nodes=1, settings={"authorization": "acl", **OPEN}) as cluster, Admin(cluster.bootstrap_servers) as admin:
        admin.at = cluster.bootstrap_servers
        run(admin.at, "tenants create acme --limit retention.ms.max=1d --limit retention.exempts.compacted=true")
        producer = Producer({"bootstrap.servers": admin.at})
        for name, hours, policy in (
            ("acme.fresh", 0, "delete"),
            ("hours", 5, "delete"),
            ("days", 50, "delete"),
            ("table", 50, "compact"),
        ):
            admin.topics.create(name, partitions=1, configs={"cleanup.policy": policy})
            producer.produce(name, b"value", b"key", timestamp=round(1000 * time.time()) - hours * HOUR_MS)
        assert producer.flush(30) == 0
        yield admin


def test_a_copy_loses_nothing_to_the_limit_of_retention(admin):
    for source, target in (("acme.fresh", "acme.copy"), ("table", "acme.table")):
        run(admin.at, f"copy {source} {target}")
        assert targets.ends(admin, target, 1) == {0: 1}
        assert admin.configs.of_topic(target)["cleanup.policy"] == admin.configs.of_topic(source)["cleanup.policy"]
    assert "--delete-limit retention.ms.max" in run(admin.at, "copy days acme.days", status=1)
    assert admin.topics.find("acme.days") is None
    run(admin.at, "copy days acme.recent --from 1h")


def test_a_restore_loses_nothing_to_the_limit_of_retention(admin, tmp_path):
    run(admin.at, f"backup create {tmp_path}")
    run(admin.at, f"tenants alter acme --default retention.ms={HOUR_MS}")
    admin.topics.create("acme.empty", partitions=1)
    restore = f"backup restore {tmp_path} --no-groups --topic"
    for target in ("acme.hours", "acme.empty"):
        assert "with retention.ms=86400000" in run(admin.at, f"{restore} hours --rename hours={target}")
        assert admin.configs.of_topic(target)["retention.ms"] == "86400000"
    assert "--delete-limit retention.ms.max" in run(admin.at, f"{restore} days --prefix acme. --dry-run", status=1)
    run(admin.at, f"{restore} days --rename days=acme.lost --allow-deletion")


@pytest.mark.extended
def test_a_restore_creates_the_tenant_before_the_settings_of_its_groups(admin, tmp_path):
    group, key = Resource.group("acme.workers"), "errors.deadletterqueue.topic.name"
    admin.topics.create("acme.dlq.workers", partitions=1, configs={"errors.deadletterqueue.group.enable": "true"})
    admin.configs.alter(group, {key: "acme.dlq.workers"})
    admin.shares.reset(group.name, {TopicPartition("acme.fresh", 0): 0})
    run(admin.at, f"backup create {tmp_path} --topic acme.fresh --topic acme.dlq.workers")
    with Cluster(nodes=1, settings={"authorization": "acl", **OPEN}) as new, Admin(new.bootstrap_servers) as restored:
        run(new.bootstrap_servers, f"backup restore {tmp_path} --rules")
        assert (restored.tenants.names(), restored.configs.describe(group)[key].value) == (["acme"], "acme.dlq.workers")


@pytest.mark.extended
def test_the_dead_letters_of_a_subscription_have_the_prefix(admin):
    run(admin.at, "subscriptions create acme.billing --topic acme.fresh --url http://127.0.0.1:1/never-pushed")
    assert admin.topics.find("acme.dlq.billing") is not None
    run(admin.at, "tenants create beta")
    run(admin.at, "subscriptions create beta.billing --topic hours --url http://127.0.0.1:1/never-pushed")
    run(admin.at, "tenants delete beta --keep-topics")
    assert admin.topics.find("beta.dlq.billing") is not None


def test_a_default_retention_of_the_cluster_spares_the_dead_letters_of_a_subscription():
    with (
        Cluster(nodes=1, settings={"broker_settings": "log.retention.ms=86400000"}) as cluster,
        Admin(cluster.bootstrap_servers) as own,
    ):
        cluster.create_topic("orders")
        run(cluster.bootstrap_servers, "subscriptions create hook --topic orders --url http://127.0.0.1:1/never-pushed")
        assert [own.configs.of_topic(topic)["retention.ms"] for topic in ("orders", "dlq.hook")] == ["86400000", "-1"]


@pytest.mark.extended
def test_an_acl_that_a_tenant_makes_void_gets_a_warning(admin):
    run(admin.at, "tenants alter acme --add-user ann")
    for words, is_void in (
        ("read --resource topic:*", True),
        ("write --resource topic:hours", True),
        ("read --resource group:billing", True),
        ("read --resource topic:hours", False),
        ("write --resource topic:days --deny", False),
    ):
        assert ("belongs to a tenant" in run(admin.at, f"acls create --user ann --operation {words}")) == is_void, words
