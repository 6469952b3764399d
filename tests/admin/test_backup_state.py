"""Tests that a backup keeps the state that refers to its records, reports omissions, and can restore earlier times."""

import time
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from unittest import mock

import pytest
from confluent_kafka import Producer
from hypothesis import given
from hypothesis import strategies as st
from kafka import KafkaProducer

from quorumlog.admin import Admin, AdminError, TopicPartition
from quorumlog.admin.backup.catalogue import Catalogue
from quorumlog.admin.backup.files import TopicWriter
from quorumlog.admin.backup.steps import STEPS
from quorumlog.admin.fetching import record_at
from quorumlog.admin.growth import begin_growth, finish_growth
from quorumlog.admin.left_behind import FINDERS
from quorumlog.admin.records.letters import REPLAYED, read_letters
from quorumlog.admin.records.renumbering import Numbering
from quorumlog.admin.subscriptions import control
from quorumlog.admin.subscriptions.stored import read_secrets, read_subscription
from quorumlog.metadata.features.all_state_kinds import state_kinds
from quorumlog.metadata.features.state_kind import CopyMethod, CopyOutcome
from quorumlog.testing import Cluster
from tests.admin.backing_up import ask, send, values
from tests.admin.latin1 import Latin1


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=1) as running:
        yield running


@pytest.fixture
def admin(cluster: Cluster) -> Iterator[Admin]:
    with Admin(cluster.bootstrap_servers) as client:
        yield client


def test_each_declared_kind_of_state_is_either_restored_or_reported_as_left_out() -> None:
    assert set(STEPS) == set(state_kinds(CopyMethod.FILES, CopyOutcome.CARRIED))
    assert set(FINDERS) == {*state_kinds(CopyMethod.FILES, CopyOutcome.LEFT), *state_kinds(CopyMethod.MIRROR, CopyOutcome.LEFT)}


@given(st.sets(st.integers(0, 20)), st.integers(0, 9))
def test_a_numbering_counts_the_earlier_records(offsets: set[int], end: int) -> None:
    numbering = Numbering(end)
    numbering.add(sorted(offsets))
    assert [numbering.translate(old) for old in range(23)] == [end + sum(one < old for one in offsets) for old in range(23)]


@pytest.mark.slow
def test_restore_and_copy_preserve_which_dead_letters_were_replayed(cluster: Cluster, admin: Admin, tmp_path: Path) -> None:
    cluster.create_topic("dlq")
    send(cluster, "dlq", *"abcde")
    send(cluster, "dlq", None, headers={REPLAYED: "0"})
    send(cluster, "dlq", None, headers={REPLAYED: "1,3"})
    admin.topics.delete_records({TopicPartition("dlq", 0): 2})
    ask(cluster, f"backup create {tmp_path} --topic dlq")
    ask(cluster, f"backup restore {tmp_path} --rename dlq=again")
    assert [one.message.value() for one in read_letters(admin, "again")] == [b"c", b"e"]
    ask(cluster, "copy dlq again")
    assert [one.message.value() for one in read_letters(admin, "again")] == [b"c", b"e"] * 2


@pytest.mark.extended
@pytest.mark.slow
def test_restore_and_copy_translate_the_offsets_at_which_a_topic_grew(cluster: Cluster, admin: Admin, tmp_path: Path) -> None:
    cluster.create_topic("orders")
    send(cluster, "orders", *"abcde")
    begin_growth(admin, "orders", 2)
    finish_growth(admin, "orders")
    send(cluster, "orders", "f")
    begin_growth(admin, "orders", 4)
    admin.topics.delete_records({TopicPartition("orders", 0): 2})
    ask(cluster, f"backup create {tmp_path} --topic orders")
    with mock.patch("quorumlog.admin.records.targets.set_growth", side_effect=KeyboardInterrupt):
        ask(cluster, f"backup restore {tmp_path} --rename orders=restored", status=1)
    ask(cluster, f"backup restore {tmp_path} --rename orders=restored")
    ask(cluster, "copy orders copied")
    assert {admin.configs.of_topic(name)["quorumlog.growth"] for name in ("restored", "copied")} == {"1>2:3;2>4:4,0"}
    compacted = ask(cluster, f"backup restore {tmp_path} --prefix last- --set cleanup.policy=compact --allow-deletion")
    assert "without quorumlog.growth" in compacted.stderr


@pytest.mark.extended
@pytest.mark.slow
def test_a_subscription_comes_back_paused_and_without_its_secret(cluster: Cluster, admin: Admin, tmp_path: Path) -> None:
    cluster.create_topic("orders")
    send(cluster, "orders", *"abc")
    ask(cluster, "subscriptions create billing --topic orders --url http://127.0.0.1:1/never-pushed --filter type=a*")
    control.alter(admin, "billing", endpoint := control.PushEndpoint(authorization="Bearer whsec_"))
    admin.topics.delete_records({TopicPartition("orders", 0): 2})
    secrets = "left out: signing secrets of push subscriptions (billing)"
    assert secrets in ask(cluster, f"backup create {tmp_path}").stderr
    assert "whsec_" not in (tmp_path / "settings.json").read_text()
    assert secrets not in ask(cluster, f"backup restore {tmp_path} --topic orders --prefix old-").stderr
    assert read_subscription(admin, "billing").state == "running"
    with Cluster(nodes=1) as new, Admin(new.bootstrap_servers) as restored:
        assert secrets in (notes := ask(new, f"backup restore {tmp_path} --rename orders=sales").stderr)
        assert "left out: Authorization headers of push subscriptions (billing)" in notes
        found = read_subscription(restored, "billing")
        assert (found.state, found.filter, found.topic) == ("paused", (("type", "a*"),), "sales")
        assert found.topic_id == str(restored.topics.describe("sales").id)
        assert read_secrets(restored, ["billing"]) == ({}, {})
        assert [one.offset for one in restored.shares.starts(["billing"])["billing"].values()] == [1]
        ask(new, "subscriptions rotate billing")
        with pytest.raises(AdminError, match="its Authorization header is missing"):
            control.resume(restored, "billing")
        control.alter(restored, "billing", endpoint)
        ask(new, "subscriptions resume billing")


def now() -> str:
    """Return the current time in ISO format, with a pause before and after so that no record has that timestamp."""
    time.sleep(0.003)
    text = datetime.now(UTC).isoformat()
    time.sleep(0.003)
    return text


@pytest.mark.extended
@pytest.mark.slow
def test_a_compacted_topic_keeps_its_earlier_values(cluster: Cluster, admin: Admin, tmp_path: Path) -> None:
    def back_up(*texts: str, options: str = "") -> str:
        send(cluster, "prices", *texts)
        admin.logs.wait_for_compaction("prices", admin.logs.compact("prices"))
        return ask(cluster, f"backup create {tmp_path} --topic prices --allow-loss {options}").stderr  # no tombstone lasts

    def restored(name: str, options: str = "") -> str:
        ask(cluster, f"backup restore {tmp_path} --rename prices={name} --set cleanup.policy=delete --allow-loss {options}")
        return values(cluster, name)

    cluster.create_topic("prices", configs={"cleanup.policy": "compact", "delete.retention.ms": 0})
    catalogue = Catalogue(tmp_path)
    assert back_up("a1") == back_up("b1") == "" and catalogue.load().format == 1
    send(cluster, "prices", "c1")
    first = now()
    assert "--keep-earlier" in back_up("a2") and catalogue.load().format == 2
    back_up("d1")
    second = now()
    with mock.patch.object(TopicWriter, "save", side_effect=KeyboardInterrupt):
        ask(cluster, f"backup create {tmp_path} --topic prices", status=1)
    back_up("a3", "c3", options="--keep-earlier 1h")
    assert len(catalogue.load_topic("prices").partitions[0].earlier) == 2
    assert restored("first", f"--until {first}") == "a1b1c1"
    assert restored("second", f"--until {second}") == "b1c1a2d1"
    assert restored("last") == "b1d1a3c3"

    back_up(options="--keep-earlier 0s")
    assert sum(path.stat().st_size for path in tmp_path.rglob("*.records")) == catalogue.load_topic("prices").size
    assert "reaches back only to" in ask(cluster, f"backup restore {tmp_path} --prefix x --until {first}", status=1).stderr
    assert restored("part", f"--until {first}") == "b1"


def test_a_deletion_is_backed_up_after_a_run_whose_clock_was_ahead(cluster: Cluster, tmp_path: Path) -> None:
    cluster.create_topic("prices", partitions=1, configs={"cleanup.policy": "compact", "delete.retention.ms": 0})
    send(cluster, "prices", "a1")
    with mock.patch("quorumlog.admin.backup.create.time", wraps=time) as clock:
        clock.time = lambda: time.time() + 3600
        ask(cluster, f"backup create {tmp_path} --topic prices")
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    producer.produce("prices", key="a", value=None)
    assert producer.flush(60) == 0
    with Admin(cluster.bootstrap_servers) as admin:
        for text in ("b1", "b2"):  # the second pass removes the tombstone
            send(cluster, "prices", text)
            admin.logs.wait_for_compaction("prices", admin.logs.compact("prices"))
    assert values(cluster, "prices") == "b2"

    ask(cluster, f"backup create {tmp_path} --topic prices --allow-loss")  # no tombstone lasts
    ask(cluster, f"backup restore {tmp_path} --rename prices=restored --allow-loss")
    assert values(cluster, "restored") == "b2"


@pytest.mark.extended
def test_error_messages_explain_how_to_restore_a_deleted_topic(cluster: Cluster, tmp_path: Path) -> None:
    for name in ("kept", "orders"):
        send(cluster, cluster.create_topic(name, partitions=3), "a")
    ask(cluster, f"backup create {tmp_path}/old")
    cluster.delete_topic("orders")
    assert "--topic" in ask(cluster, f"backup restore {tmp_path}/old", status=1).stderr
    restore = f"backup restore {tmp_path}/old --topic orders"
    for partitions in (1, 3):
        send(cluster, cluster.create_topic("orders", partitions=partitions), "b")
        assert "stop its clients" in ask(cluster, restore, status=1).stderr
        cluster.delete_topic("orders")
    assert "delete" not in ask(cluster, f"{restore} --rename orders=kept", status=1).stderr
    assert "delete" not in ask(cluster, f"backup restore {tmp_path}/old --topic kept", status=1).stderr
    ask(cluster, restore)
    assert "or restored" in ask(cluster, f"backup create {tmp_path}/old", status=1).stderr
    ask(cluster, f"backup create {tmp_path}/new")


def test_a_backup_says_when_its_advice_applies(cluster: Cluster, tmp_path: Path) -> None:
    cluster.create_topic("orders")
    assert "after a restore" not in ask(cluster, f"backup create {tmp_path} --dry-run").stderr
    ask(cluster, "subscriptions create billing --topic orders --url http://127.0.0.1:1/never-pushed")
    done = ask(cluster, f"backup create {tmp_path} --dry-run --output json")
    assert "after a restore" in done.stderr and "after a restore" not in done.stdout


def test_a_header_name_that_is_not_utf_8_is_backed_up_and_copied(cluster: Cluster, admin: Admin, tmp_path: Path) -> None:
    cluster.create_topic("odd")
    send(cluster, "odd", "a")
    with closing(KafkaProducer(bootstrap_servers=cluster.bootstrap_servers)) as producer:
        producer.send("odd", b"b", headers=[(Latin1("für"), b"1")]).get(30)
    send(cluster, "odd", "c")
    ask(cluster, f"backup create {tmp_path}")
    ask(cluster, f"backup restore {tmp_path} --rename odd=restored")
    ask(cluster, "copy restored copied")
    assert record_at(admin, TopicPartition("copied", 0), 1).headers == (("f\udcfcr", b"1"),)
    assert [record_at(admin, TopicPartition("copied", 0), offset).value for offset in range(3)] == [b"a", b"b", b"c"]
