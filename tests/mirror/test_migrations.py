"""Tests of migrating records, ACLs, quotas and groups from Apache Kafka 2.8 and 4.4."""

import pytest

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.configs import Resource
from tests.clients.cache import LackingError
from tests.docs.blocks import ROOT, follow
from tests.mirror.kafka_versions import KAFKAS
from tests.mirror.old_kafka import OldKafka
from tests.mirror.operating import TIMEOUT_S, acl, create, data, producer_of, read, wait_for, write
from tests.support.machine import skip_or_fail
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.process, pytest.mark.needs("java"), pytest.mark.nightly, pytest.mark.timeout(900)]


@pytest.fixture(scope="module", params=KAFKAS)
def kafka(request):
    try:
        with KAFKAS[request.param]() as cluster, Admin(cluster.bootstrap_servers, timeout_s=TIMEOUT_S) as cluster.client:
            wait_until(lambda: cluster.client.metadata().brokers, "the broker has registered", timeout_s=TIMEOUT_S)
            yield cluster
    except LackingError as error:
        skip_or_fail(str(error))


def test_the_migration_tutorial_copies_all_records_from_kafka(kafka, new, tmp_path):
    kafka.client.topics.create("orders", partitions=3)
    assert write(kafka, "orders", "the first order", "the second order", "the last order") == []
    kafka.client.groups.commit("billing", {TopicPartition("orders", 0): 2})
    page = (ROOT / "docs" / "features" / "migration.md").read_text().partition("## Return to Kafka")[0]
    follow(page, tmp_path, {"OLD": kafka.bootstrap_servers, "NEW": new.bootstrap_servers})
    assert read(new, "orders") == read(kafka, "orders")
    assert write(new, "orders", "an order in the new cluster") == []


def test_rules_and_queues_arrive_across_a_restart_of_the_source(kafka, new):
    jobs, workers, has_queues = TopicPartition("jobs", 0), Resource.group("workers"), not isinstance(kafka, OldKafka)
    kafka.client.topics.create("jobs", partitions=1)
    producer = producer_of(kafka, **{"transactional.id": "till"})
    producer.init_transactions(TIMEOUT_S)
    for end in (producer.commit_transaction, producer.abort_transaction):
        producer.begin_transaction()
        producer.produce("jobs", "job")
        assert producer.flush(TIMEOUT_S) == 0
        end(TIMEOUT_S)
    acl(kafka, "shop", "write", "transactional-id:till")
    kafka.client.quotas.alter({"user": "shop", "client-id": None}, {"producer_byte_rate": 1024})
    if has_queues:
        kafka.client.configs.alter(workers, {"share.auto.offset.reset": "earliest"})
        kafka.client.shares.reset("workers", {jobs: 1})
    create(new, "moving", kafka, "--topic", "jobs", "--groups", "workers", "--rules")
    wait_for(new, "moving", high_watermark=4)
    kafka.stop(1)
    kafka.start(1)
    assert write(kafka, "jobs", "a later job") == []

    assert data(new, "mirror", "promote", "moving")["differences"] == []
    assert read(new, "jobs") == read(kafka, "jobs")
    assert new.client.acls.describe() == kafka.client.acls.describe() != []
    assert new.client.quotas.describe() == kafka.client.quotas.describe() != []
    if has_queues:
        assert new.client.shares.starts(["workers"])["workers"][jobs].offset == 1
        assert new.client.configs.describe(workers)["share.auto.offset.reset"].value == "earliest"
