"""Tests of a migration from a broker of Apache Kafka that has other settings than a node, and hides topics."""

import pytest

from quorumlog.admin import Admin
from quorumlog.admin.configs import Resource
from tests.clients.cache import LackingError
from tests.clients.kafka_peer import KafkaCluster
from tests.mirror.operating import TIMEOUT_S, acl, create, data, run
from tests.support.machine import skip_or_fail
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.needs("java"), pytest.mark.nightly, pytest.mark.timeout(900)]

NINETY_DAYS = str(90 * 86_400_000)
OF_CLIENTS = {
    "auto.create.topics.enable": "false",
    "num.partitions": "6",
    "transaction.max.timeout.ms": "3600000",
}
OTHERS = {
    "log.retention.hours": "2160",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}


@pytest.fixture(scope="module")
def kafka():
    try:
        with (
            KafkaCluster(1, OF_CLIENTS | OTHERS) as cluster,
            Admin(cluster.bootstrap_servers, timeout_s=TIMEOUT_S) as cluster.client,
        ):
            wait_until(lambda: cluster.client.metadata().brokers, "the broker has registered", timeout_s=TIMEOUT_S)
            yield cluster
    except LackingError as error:
        skip_or_fail(str(error))


def test_the_preview_names_the_settings_of_the_brokers(kafka, new):
    plan = data(new, "mirror", "create", "moving", "--source", kafka.bootstrap_servers, "--topics", ".*", "--dry-run")
    to_set = {setting["name"]: setting["source_value"] for setting in plan["settings"]}
    assert to_set.items() >= (OF_CLIENTS | {"log.retention.ms": NINETY_DAYS}).items()


def test_kafka_accepts_the_own_settings_of_a_migrated_topic(kafka, new):
    kafka.client.topics.create("customers", partitions=1, configs={"cleanup.policy": "compact"})
    create(new, "moving", kafka, "--topic", "customers")
    run(new, "mirror", "promote", "moving")
    settings = new.client.configs.describe(Resource.topic("customers")).values()
    own = {setting.name: setting.value for setting in settings if setting.source == "topic"}
    assert own == {"cleanup.policy": "compact", "retention.ms": NINETY_DAYS}
    kafka.client.topics.create("new.customers", partitions=1, configs=own)


def test_topics_that_an_acl_hides_are_named(kafka, new):
    for topic in ("orders", "hr.salaries"):
        kafka.client.topics.create(topic, partitions=1)
    acl(kafka, "hr", "all", "topic:hr.", "--prefix")
    wait_until(lambda: "hr.salaries" not in kafka.client.metadata().topics, "the ACL applies", timeout_s=TIMEOUT_S)
    assert "may not describe: topic:hr.*" in create(new, "moving", kafka, "--topics", ".*").output
    assert "may not describe: topic:hr.*" in run(new, "mirror", "verify", "moving").output
