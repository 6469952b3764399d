"""Tests that command lines in the style of Kafka's tools work or give a hint, and tests of shell completion."""

import socket

import pytest
from click.shell_completion import ShellComplete

from quorumlog.admin import Admin
from quorumlog.cli import names
from quorumlog.cli.habits import with_our_options
from quorumlog.cli.main import quorumlog
from quorumlog.testing import Cluster
from tests.cli.tree import resolved


@pytest.fixture(scope="module")
def address():
    with Cluster(nodes=1) as cluster, Admin(cluster.bootstrap_servers) as admin:
        offsets = dict.fromkeys(admin.topics.create("orders").places(), 0)
        for group in ("billing", "b; $(date)"):
            admin.groups.commit(group, offsets)
        yield cluster.bootstrap_servers


@pytest.mark.slow
def test_command_lines_in_the_style_of_kafka_tools_work(run, address):
    for line, expected in (
        ("create topic payments -b PLAINTEXT://{}", "payments"),
        ("topics --bootstrap-server {} --describe --topic payments", "payments"),
        ("produce --broker-list={} --topic=payments", "1 record"),
        ("consume --topic payments --from-beginning --max-messages 1 -X bootstrap.servers=plaintext://{}", "paid"),
        ("groups --describe --group billing -b {}", "orders"),
        ("topics --delete --topic payments -b {}", "deleted"),
        ("topics --delete --topic payments --if-exists -b {}", "nothing was deleted"),
        ("topics --create --if-not-exists --topic refunds -p 2 -b {}", "created refunds"),
        ("topics create refunds --if-not-exists -p 3 -b {}", "not changed: 2 partitions"),
        ("topics delete refunds --if-exists -b {}", "deleted refunds"),
        ("topic create -t returns -p 2 -r 1 -c retention.ms=1d -b {}", "created returns"),
        ("topic describe returns -o json -b {}", '"retention.ms": "86400000"'),
        ("topics list -oyaml -b {}", "name: returns"),
        ("group describe -g billing -o=json -b {}", '"orders"'),
        ("topics delete -t returns -b {}", "deleted returns"),
        ("version", "quorumlog, version"),
        ("help", "Daily work"),
        ("help delete topic", "Usage: quorumlog topics delete"),
        ("restore backup --help", "Usage: quorumlog backup restore"),
        ("drain node --help", "Usage: quorumlog nodes drain"),
    ):
        result = run(*line.format(address).split(), text="paid\n")
        assert result.exit_code == 0 and expected in result.output, (line, result.output)


@pytest.mark.parametrize(
    ("command", "words"),
    [("produce", "--fixed-key --topic a"), ("consume", "-- --topic a"), ("groups reset", "g --topic a"), ("node", "--topic a")],
)
def test_own_options_and_values_are_not_translated(command, words):
    group = resolved(command.rpartition(" ")[0])
    assert with_our_options(group, resolved(command), words.split()) == words.split()


@pytest.mark.parametrize(
    ("typed", "hint"),
    [
        ("status", "cluster status"),
        ("produce j file.json", "--file"),
        ("consume j -n 1", "--max"),
        ("consumer-groups --group g --describe", "groups describe"),
        ("lag", "groups list"),
        ("cluster stop", "local down"),
        ("local restart --help", "local down"),
        ("local restart 1", "local start 1"),
        ("topics create a b -b a:1", "for name in"),
        ("topics delete a b -b a:1", "for name in"),
        ("topics delete --regex a.*", "grep"),
        ("topics --describe -b a:1", "topics list"),
        ("topics list --format json", "--output"),
        ("consume -t a -o beginning", "--from"),
        ("consume -t a -c 1", "--max"),
        ("group seek billing --to start", "groups reset"),
        ("config use-context a", "profile use"),
        ("produce a -K:", "--key-separator"),
        ("get brokers", "nodes list"),
        ("producer-perf-test", "| quorumlog produce"),
        ("get topics", "'list' or 'describe'"),
        ("topics purge a", "delete-records"),
        ("consume a --untill 5", "'--until'"),
        ("-b a:1 topics list", "Options follow"),
        ("groups --group g --reset-offsets", "--yes"),
        ("copy orders --topic archive --help", "No such option: --topic"),
        ("topics list -b SASL_SSL://a:1", "security.protocol=SASL_SSL"),
    ],
)
def test_an_unsupported_spelling_gets_a_hint_with_the_equivalent_command(run, typed, hint):
    result = run(*typed.split())
    assert result.exit_code == 2 and hint in result.stderr, result.output


@pytest.mark.parametrize(
    "typed",
    ["create", "remove", "make", "topics undelete", "topics select", "mirror unpause", "nodes recommission", "tail --top"],
)
def test_a_similar_name_with_another_meaning_is_not_suggested(run, typed):
    result = run(*typed.split())
    assert result.exit_code == 2 and "Did you mean" not in result.stderr, result.output


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize(
    ("typed", "remedy"),
    [("produce orders --key c.n", "nested fields"), ("topics create a --replication-factor 3", "Choose a factor of 1, or add")],
)
def test_a_refusal_explains_the_limit(run, address, typed, remedy):
    result = run(*typed.split(), "-b", address, text='{"c": {"n": 1}}\n')
    assert result.exit_code == 1 and remedy in result.stderr, result.output


def completions(line, start):
    return [item.value for item in ShellComplete(quorumlog, {}, "quorumlog", "").get_completions(line.split(), start)]


@pytest.mark.parametrize(
    ("line", "start", "expected"),
    [
        ("consume -b {}", "", "orders"),
        ("consume -b {} --topic", "o", "orders"),
        ("consume -b {} orders --group", "", "billing"),
        ("describe topic -b {}", "__cons", "__consumer_offsets"),
        ("groups describe -b {}", "b", "billing"),
        ("groups reset billing -b {} --topic", "o", "orders"),
        ("configs alter -b {} group", "", "billing"),
    ],
)
def test_names_are_completed(address, monkeypatch, line, start, expected):
    monkeypatch.setattr(names, "COMPLETION_S", 30)
    assert completions(line.format(address), start) == [expected]


def test_completion_does_not_wait_for_a_silent_cluster(monkeypatch, capsys):
    monkeypatch.setattr(names, "COMPLETION_S", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        assert completions(f"tail -b 127.0.0.1:{silent.getsockname()[1]}", "") == []
    assert capsys.readouterr() == ("", "")
