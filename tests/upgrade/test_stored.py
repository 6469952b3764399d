"""Tests that the working tree opens the data directory of each release whole, and continues to write to it.

The tests of one release share a node, so each changes only the topics and groups of its own subject.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from celery import Celery
from confluent_kafka import AcknowledgeType, ShareConsumer
from confluent_kafka.admin import AdminClient

from quorumlog.admin import Admin, Refused, TopicPartition
from quorumlog.admin.mirrors.status import resource_of
from quorumlog.admin.subscriptions.stored import read_subscription
from quorumlog.clients.jobs import Sender
from quorumlog.testing import Cluster, LocalCluster
from quorumlog.wire.codes import ApiKey
from tests.clients.jobs.processes import worker
from tests.mirror.operating import run
from tests.support.waiting import wait_until
from tests.tiering.shop import write

from .contents import TIMEOUT_S, call_registry, read_contents, read_transactions, read_values
from .frozen import PASSWORD, SCHEMAS, FrozenData, differences, releases_since, set_source, unpacked
from .released import Release

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(600)]

APPLICATION = """
import pathlib
from celery import Celery

app = Celery(task_acks_late=True)

@app.task(name="note")
def note(word):
    with pathlib.Path("notes").open("a") as notes:
        notes.write(word + " ")
"""


@dataclass(frozen=True, slots=True)
class OpenedNode:
    """The cluster `main` of a release, which the working tree runs."""

    frozen: FrozenData
    cluster: LocalCluster
    admin: Admin
    login_address: str  # of a listener with SCRAM
    contents: dict[str, Any]  # this and the next field were read before any test has written
    transactions: dict[str, Any]


@pytest.fixture(scope="module")
def node(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[OpenedNode]:
    with unpacked(request.param, tmp_path_factory.mktemp("frozen")) as frozen:
        login_address = f"127.0.0.1:{frozen.ports['main'] + 1}"  # in the block that is reserved for the node
        listeners = {
            "kafka_listen": f"OPEN://{{kafka}},LOGIN://{login_address}",
            "kafka_advertised": f"OPEN://{{kafka}},LOGIN://{login_address}",
            "kafka_protocols": "OPEN:PLAINTEXT,LOGIN:SASL_PLAINTEXT",
        }
        with frozen.running("main", **listeners) as cluster, Admin(cluster.bootstrap_servers, timeout_s=TIMEOUT_S) as admin:
            contents = read_contents(cluster, frozen.release)
            transactions = read_transactions(cluster)
            yield OpenedNode(frozen, cluster, admin, login_address, contents, transactions)


def since(version: str) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("node", releases_since(version), indirect=True)


@since("0.1")
def test_topics_records_offsets_rules_and_schemas_are_as_the_release_reported_them(node: OpenedNode) -> None:
    assert differences(node.frozen.expected["main"], node.contents) == {}


@since("0.1")
def test_the_last_acknowledged_records_are_recovered(node: OpenedNode) -> None:
    """A node recovers the last batch before its kill, which from 0.4 on is only in the journal."""
    write(node.cluster, "journaled", [(None, "new")])
    assert read_values(node.cluster, "journaled") == [*node.frozen.expected["journaled"], "new"]


@since("0.1")
def test_producers_are_known_and_the_open_transaction_commits(node: OpenedNode) -> None:
    assert node.transactions == node.frozen.expected["transactions"]
    state, producer_id, producer_epoch = node.transactions["transactions"]["till"]
    assert state == "Ongoing"
    request = {"transactional_id": "till", "producer_id": producer_id, "producer_epoch": producer_epoch, "committed": True}
    node.admin.transport.request(ApiKey.END_TXN, request, versions=range(4))
    wait_until(lambda: read_values(node.cluster, "payments") == ["committed", "open"], "the commit")
    wait_until(lambda: node.admin.groups.offsets("till") == {TopicPartition("orders", 0): 5}, "the transaction's offset")


@since("0.1")
def test_a_group_commits_and_a_topic_is_compacted(node: OpenedNode) -> None:
    offsets = {TopicPartition("late-orders", 0): 2}
    node.admin.groups.commit("late-billing", offsets)
    assert node.admin.groups.offsets("late-billing") == offsets
    write(node.cluster, "prices", [("tea", "7"), ("milk", "8")], partition=0)
    node.admin.logs.wait_for_compaction("prices", node.admin.logs.compact("prices"))
    assert read_values(node.cluster, "prices") == ["6", "7", "8"]


@since("0.1")
def test_event_ids_are_remembered_and_drop_only_retries(node: OpenedNode) -> None:
    for event_id, value in (("second", "second"), ("third", "third"), ("first", "other"), ("first", "other")):
        write(node.cluster, "events", [(None, value)], headers={"event-id": event_id})
    assert read_values(node.cluster, "events") == ["first", "second", "third", "other"]


@since("0.2")
def test_users_log_in_and_have_their_acls_and_quotas(node: OpenedNode) -> None:
    for user in ("ann", "late-ann"):
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512"}
        login |= {"sasl.username": user, "sasl.password": PASSWORD}
        with AdminClient({"bootstrap.servers": node.login_address, **login}) as client:
            assert list(client.list_topics(timeout=TIMEOUT_S).topics) == ["orders"]
    quotas = [(dict(limit.entity), limit.key, limit.value) for limit in node.admin.quotas.describe()]
    assert quotas == [({"user": user}, "producer_byte_rate", 1_000_000) for user in ("ann", "late-ann")]


@since("0.2")
def test_schemas_keep_their_ids_and_a_new_one_gets_the_next(node: OpenedNode) -> None:
    schemas = SCHEMAS | {"new": {"schema": '"string"'}}
    url = node.cluster.schema_registry_url
    assert [call_registry(url, f"/subjects/{subject}/versions", schema)["id"] for subject, schema in schemas.items()] == [
        1,
        2,
        3,
        4,
    ]


@since("0.3")
def test_tenants_and_subscriptions_are_kept(node: OpenedNode) -> None:
    tenants = {tenant.name: (tenant.prefix, tenant.users, tenant.limits) for tenant in node.admin.tenants.all()}
    limits = {"partitions.max": "7"}
    assert tenants == {"shop": ("shop.", ["bob"], limits), "late-shop": ("late-shop.", ["late-bob"], limits)}
    assert read_subscription(node.admin, "hook").url == "https://shop.invalid/orders"


@since("0.3")
def test_delayed_records_are_delivered_or_still_wait(node: OpenedNode) -> None:
    wait_until(lambda: read_values(node.cluster, "alarms") == ["soon"], "the record that has become due")
    assert [record.id for record in node.admin.delays.records("reminders")] == ["tomorrow"]
    assert [record.id for record in node.admin.delays.cancel("reminders", "tomorrow").cancelled] == ["tomorrow"]


@since("0.3")
def test_a_share_group_gets_only_its_unfinished_records(node: OpenedNode) -> None:
    assert finish_jobs(node.cluster, node.admin, "workers", "work") == ["released", "waiting"]


@since("0.4")
def test_a_queue_runs_only_its_unfinished_job_and_a_new_one(node: OpenedNode) -> None:
    queue = node.admin.queues.describe("images")
    assert (queue.attempts, queue.waiting, queue.is_paused) == (7, 1, node.frozen.release.is_at_least("0.5"))
    node.admin.queues.resume("images")
    drops_retries = "quorumlog.dedup.window.ms" in node.frozen.expected["main"]["topic settings"]["images"]
    for job in ("accepted", "new") if drops_retries else ("new",):
        write(node.cluster, "images", [(None, job)], headers={"event-id": job})
    write(node.cluster, "images", [(None, "other")], headers={"event-id": "accepted"})
    assert finish_jobs(node.cluster, node.admin, "images", "images") == ["new", "other", "waiting"]


@since("0.4")
def test_a_queue_without_delays_refuses_a_delayed_job(node: OpenedNode) -> None:
    with Sender(node.cluster.bootstrap_servers) as sender, pytest.raises(Refused, match="has no delays"):
        sender.send("images", b"later", headers={"deliver-after-ms": "3600000"})


@since("0.6")
def test_a_setting_that_no_longer_exists_does_not_prevent_the_replacement_of_all_settings(node: OpenedNode) -> None:
    settings = node.contents["topic settings"]["images"]
    configs = [{"name": name, "value": value} for name, value in settings.items()]
    request = {"resources": [{"resource_type": 2, "resource_name": "images", "configs": configs}]}
    assert node.admin.transport.request(ApiKey.ALTER_CONFIGS, request).responses[0].error_code == 0


@since("0.5")
def test_the_tasks_in_a_queue_of_celery_run(node: OpenedNode, tmp_path: Path) -> None:
    (tmp_path / "shop.py").write_text(APPLICATION)
    notes = tmp_path / "notes"
    notes.touch()
    url = f"quorumlog://{node.cluster.bootstrap_servers}"
    with Celery(broker=url, set_as_current=False) as app, worker(url, tmp_path, "threads"):
        app.send_task("note", ["new"])
        wait_until(lambda: len(notes.read_text().split()) >= 3, "the tasks", timeout_s=TIMEOUT_S)
    assert sorted(notes.read_text().split()) == ["delayed", "new", "waiting"]


@since("0.3")
def test_a_mirror_continues_and_is_promoted(node: OpenedNode) -> None:
    """The source opens with a Raft snapshot of level 1."""
    with node.frozen.running("source") as source:
        assert differences(node.frozen.expected["source"], read_contents(source, node.frozen.release)) == {}
        write(source, "copied", [(None, "c")])
        wait_until(lambda: read_values(node.cluster, "copied") == ["a", "b", "c"], "the copy", timeout_s=TIMEOUT_S)
        wait_until(lambda: node.admin.configs.describe(resource_of("copy"))["source.identity"].value, "the source's identity")
        set_source(node.admin, "copy", source)
        run(node.cluster, "mirror", "promote", "copy", "--ignore-clients", "--allow-loss")  # it selects no groups
    write(node.cluster, "copied", [(None, "d")])
    assert read_values(node.cluster, "copied") == ["a", "b", "c", "d"]


@pytest.mark.parametrize("release", releases_since("0.2"))
def test_a_raft_log_with_a_lowered_and_raised_level_is_replayed(release: Release, tmp_path: Path) -> None:
    """The release took a snapshot after it had lowered the level. Without that, all entries are replayed."""
    with unpacked(release, tmp_path) as frozen:
        (tmp_path / "source/node-1/raft/snapshot").unlink()
        with frozen.running("source") as cluster:
            assert differences(frozen.expected["source"], read_contents(cluster, release)) == {}


@since("0.2")
def test_the_backup_is_continued(node: OpenedNode) -> None:
    backup = node.frozen.directory / "backup"
    write(node.cluster, "orders", [("ann", "new")], partition=0)
    node.admin.groups.commit("billing", {TopicPartition("orders", 0): 12})
    run(node.cluster, "backup", "create", backup, "--allow-loss")
    with Cluster(1) as target, Admin(target.bootstrap_servers) as admin:
        run(target, "backup", "restore", backup, "--topic", "orders", "--set", "retention.ms=-1", "--allow-loss")  # no denials
        assert read_values(target, "orders") == read_values(node.cluster, "orders")
        assert admin.groups.offsets("billing") == {TopicPartition("orders", 0): 12}


def finish_jobs(cluster: LocalCluster, admin: Admin, group: str, topic: str) -> list[str]:
    """Accept the records of a share group until it has finished the topic, and return their values in sorted order."""
    settings = {"group.id": group, "share.acknowledgement.mode": "explicit", "log_level": 0}
    values = []
    with ShareConsumer({"bootstrap.servers": cluster.bootstrap_servers, **settings}) as consumer:
        consumer.subscribe([topic])

        def has_finished() -> bool:
            for job in consumer.poll(0.2):
                values.append(job.value().decode())
                consumer.acknowledge(job, AcknowledgeType.ACCEPT)
            consumer.commit_sync()
            return admin.shares.unfinished(group) == {topic: 0}

        wait_until(has_finished, lambda: f"the end of {topic}, after {values}", timeout_s=TIMEOUT_S)
    return sorted(values)
