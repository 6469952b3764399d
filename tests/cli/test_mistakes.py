"""Tests that common mistakes with `dlq`, `produce`, `queues` and `subscriptions` are harmless, and get a remedy."""

import gzip
import re

import pytest

from quorumlog.testing import Cluster
from tests.cli.queueing import send


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as started:
        yield started


@pytest.fixture
def ask(run, cluster):
    def call(*words, status=0, text=None):
        result = run(*words, "-b", cluster.bootstrap_servers, text=text)
        assert result.exit_code == status, result.output
        return result

    return call


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize("queue", ["jobs", "dlt-jobs"])
def test_dlq_commands_refuse_a_queue_and_name_its_dead_letter_topic(ask, cluster, queue):
    send(cluster, cluster.create_queue(queue), "job")
    for command in ("list", "describe", "replay", "replay --to-source", "discard --yes"):
        assert f"dlq.{queue}" in ask("dlq", *command.split(), queue, status=1).stderr
    assert len(cluster.records(queue)) == 1


@pytest.mark.extended
@pytest.mark.parametrize(("topic", "headers"), [("sales", {}), ("billing.rents.retry.1", {"__connect.errors.topic": "rents"})])
def test_a_live_topic_is_shown_with_a_warning_and_gets_no_note(ask, cluster, topic, headers):
    letters = cluster.create_topic("billing.rents.dlq" if headers else "billing.sales.dlq")
    send(cluster, cluster.create_topic(topic), "live", headers=headers)
    shown = ask("dlq", "describe", topic)
    assert "(no cause)" in shown.stdout and letters in shown.stderr
    for command in ("replay", "discard --yes"):
        assert letters in ask("dlq", *command.split(), topic, status=1).stderr
    assert len(cluster.records(topic)) == 1


def test_the_dlq_of_another_program_needs_only_its_name_or_its_headers(ask, cluster):
    send(cluster, cluster.create_topic("failed"), "a", headers={"__connect.errors.topic": cluster.create_topic()})
    assert ask("dlq", "replay", "failed", "--to-source").output == "1 record replayed\n"
    send(cluster, cluster.create_topic("sink-dlq"), "a")
    assert ask("dlq", "discard", "sink-dlq", "--yes").output == "1 record discarded\n"


@pytest.mark.extended
def test_delays_are_explained(ask, cluster):
    later = ("produce", cluster.create_queue("mails", has_delays=False), "--header", "Deliver-After-Ms=3600000")
    remedy = re.search("`quorumlog (.*?)`", ask(*later, text="a", status=1).stderr)[1]
    ask(*remedy.split())
    assert ask(*later, text="a").stderr == "1 record sent to mails\n"
    assert "time zone" in ask("produce", "mails", "--header", "deliver-at=2030-01-31T12:00", text="a", status=1).stderr
    for words in (["list"], ["describe", "mails"]):
        shown = ask("queues", *words)
        assert "delays list mails" in shown.stderr and "total" in shown.stdout


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize(
    ("options", "content"),
    [
        ("--input lines", b"Ann\nM\xfcller\n"),
        ("--input csv", b"name\nAnn\nM\xfcller\n"),
        ("--input csv", gzip.compress(b"name\nAnn\nM\xfcller\n")),
        ("--input json", b'{"value": "Ann"}\n{"value": "M\xfcller"}'),
        ("--key name", b'{"name": "Ann"}\n{"name": "M\xfcller"}'),
    ],
    ids=["lines", "csv", "gzip", "json", "key"],
)
def test_nothing_is_sent_of_a_file_in_another_encoding(ask, cluster, tmp_path, options, content):
    (file := tmp_path / "names").write_bytes(content)
    words = ("produce", topic := cluster.create_topic(), "--file", file, *options.split())
    assert "--encoding cp1252" in ask(*words, status=1).stderr
    ask(*words, "--encoding", "cp1252")
    assert len(cluster.records(topic)) == 2


def test_a_wrong_format_and_a_misspelt_topic_are_named(ask, cluster, tmp_path):
    refusal = ask("produce", cluster.create_topic("orders"), text=b"PK\x03\x04", status=1).stderr
    assert "save it as CSV" in refusal and "before it" not in refusal
    (file := tmp_path / "ORDERS.CSV").write_bytes(b"Miller\n")
    assert "--input csv" in ask("produce", "orders", "--file", file).stderr
    assert "--input csv" not in ask("produce", "orders", "--file", file, "--input", "lines").stderr
    assert "did you mean 'orders'" in ask("produce", "ordres", text="a").stderr


def test_a_refused_creation_has_a_remedy(ask, cluster):
    assert "group_share_max_delivery_count_limit" in ask("queues", "create", "many", "--attempts", 20, status=1).stderr
    words = ("subscriptions", "create", "hook", "--topic", cluster.create_topic(), "--url", "http://127.0.0.1:8080/")
    assert "group_share_max_delivery_count_limit" in ask(*words, "--attempts", 20, status=1).stderr
    ask(*words)
    assert "subscriptions rotate hook" in ask(*words, status=1).stderr
