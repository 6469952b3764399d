"""Tests that commands that delete, move or revoke something offer a dry run, and ask for confirmation on a terminal."""

import json
from collections.abc import Iterator
from pathlib import Path

import click
import pytest
from click.testing import CliRunner
from confluent_kafka import Producer

from quorumlog.admin import Admin, TopicPartition
from quorumlog.admin.acls import AclFilter
from quorumlog.admin.configs import ALL_BROKERS, Resource
from quorumlog.admin.subscriptions.stored import read_secrets
from quorumlog.cli.main import quorumlog
from quorumlog.node.__main__ import USERS_NAMES
from quorumlog.node.__main__ import main as node_program
from quorumlog.testing import Cluster
from tests.cli.conftest import Run
from tests.cli.tree import commands
from tests.web.producing import filled, produce

GUARDED = """
    acls create, acls delete, balance run, balance stop, cdc delete, configs alter, delays cancel,
    features upgrade, groups delete, groups delete-offsets, groups reset, lake migrate, lake move, mirror create, mirror delete,
    mirror failover, mirror promote, nodes decommission, nodes delete, nodes drain, profile delete, projections delete,
    quorum add, quorum remove, quorum replace, quotas delete, schema delete, subscriptions delete, subscriptions rotate,
    tenants alter, tenants delete, tokens delete, topics alter, topics compact, topics delete, topics delete-records,
    topics elect, topics grow, topics reassign, transactions abort, users create, users delete, dlq discard, queues delete,
    queues purge, queues unlock, tenants create, voters, rebuild, partitions give-up, mirror standby, local reset, mirror alter,
    stray delete,
    chaos, apply, mirror unpair
"""
READING = {"list", "describe", "status", "explain", "verify"}
# These read, add, run a program, or make a change that another command can undo.
HARMLESS = """
    backup create, backup restore, balance plan, capacity, cdc check, cdc run, certs, check, cluster events, cluster flush,
    cluster health, cluster safe-to-stop, cluster top, completion, console, consume, copy, demo, disk usage, dlq replay, doctor,
    format, gateway, host, lake run, local add, local down, local env, local kill, local logs, local start, local up, log,
    mirror pause, mirror resume, node, nodes undrain, outbox create-table, outbox run, partitions hot, produce,
    profile alter, profile create, profile use, projections roll-back, projections switch, queues create, quorum alter, quotas
    alter, recover, schema check, schema compatibility alter, schema compatibility test, schema diff, schema export,
    schema import, schema lint, schema register, stray salvage, subscriptions alter, subscriptions create, subscriptions pause,
    subscriptions resume, support-bundle, tail, tokens create, tokens renew, topics create, topics reassignments, transactions
    find-hanging, queues pause, queues resume, nodes log-level, diff, export
"""
POSSIBLE = """
    acls create --user bob --operation read --resource topic:orders --deny; acls delete --user ann; balance run; balance stop
    configs alter topic orders --set retention.ms=1h; delays cancel later cart; groups delete billing
    groups delete-offsets billing --topic orders; groups reset billing --topic orders --to latest; nodes drain 1
    nodes decommission 1; quorum remove 3; quotas delete --user ann; subscriptions rotate hook; subscriptions delete hook
    tenants alter shop --remove-user sue; tenants delete shop; topics alter orders --set retention.bytes=1MiB
    topics compact prices; topics delete orders; topics delete-records orders --before 1; topics elect orders --unclean
    topics grow orders 2; topics reassign orders --to 2,3; users create ann --replace; users delete ann
"""
IMPOSSIBLE = {
    "acls delete --user nobody": "no such ACL",
    "configs alter topic orders --set retention.ms=soon": "retention.ms",
    "delays cancel later nothing": "no record with the id",
    "groups delete-offsets billing --topic orders:9": "partition",
    "groups reset billing --topic orders --to 1700000000000": "write it as 2023-11-14T22:13:20.000+00:00",
    "nodes delete 1": "move them first",
    "nodes drain 9": "9",
    "quorum add 9": "does not keep the metadata log",
    "quotas delete --user nobody": "has no quota",
    "subscriptions rotate nothing": "there is no subscription",
    "tenants alter shop --remove-user nobody": "is no user of the tenant",
    "topics compact orders": "is not compacted",
    "topics delete-records orders --before 99": "has no offset 99",
    "topics reassign orders --cancel": "is being moved",
    "topics reassign orders --to 9": "not in service",
    "transactions abort orders:0 --start-offset 0": "no transaction",
    "users create nobody --replace": "does not exist",
    "users delete nobody": "there is no user",
}


def test_each_command_is_guarded_or_harmless() -> None:
    """Every command that changes something either has `--dry-run` and `--yes`, or is listed as harmless.

    Add a new command to GUARDED or HARMLESS.
    """
    guarded, harmless = ({" ".join(words.split()) for words in listed.split(",")} for listed in (GUARDED, HARMLESS))
    of_node = {shown: node_program.get_command(click.Context(node_program), name) for name, shown in USERS_NAMES.items()}
    found = {words: {name for one in of_node.get(words, command).params for name in one.opts} for words, command in commands()}
    assert {words for words, options in found.items() if {"--dry-run", "--yes"} <= options} == guarded
    assert {words for words in found.keys() - guarded if words.split()[-1] not in READING} == harmless


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(4, settings={"authorization": "acl", "super_users": "User:ANONYMOUS"}) as cluster:
        cluster.create_topic("orders", partitions=1, replicas=2)
        cluster.create_topic("prices", partitions=1, replicas=2, configs={"cleanup.policy": "compact"})
        cluster.create_topic("later", partitions=1, replicas=2, configs={"quorumlog.delay.enable": "true"})
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
        producer.produce("orders", b"order 1")
        producer.produce("later", b"reminder", headers={"deliver-after-ms": "9000000", "deliver-id": "cart"})
        assert producer.flush(30) == 0
        del producer  # it would outlive the cluster
        for words in (
            "acls create --user ann --operation read --resource topic:orders",
            "groups reset billing --topic orders --to earliest --execute",
            "quotas alter --user ann producer_byte_rate=1MB",
            "subscriptions create hook --topic orders --url https://hook.invalid/",
            "tenants create shop --user sue",
            "users create ann",
        ):
            result = CliRunner().invoke(quorumlog, [*words.split(), "-b", cluster.bootstrap_servers], input="secret\n")
            assert result.exit_code == 0, result.output
        yield cluster


@pytest.fixture
def terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("quorumlog.cli.options._has_terminal", lambda: True)


def state_of(cluster: Cluster) -> list[object]:
    with Admin(cluster.bootstrap_servers) as admin:
        topics = {name: admin.topics.describe(name) for name in ("orders", "prices", "later")}
        return [
            topics,
            admin.topics.watermarks([place for topic in topics.values() for place in topic.places()]),
            admin.configs.describe_all([ALL_BROKERS, *map(Resource.topic, topics)]),
            admin.acls.describe(AclFilter()),
            admin.users.all(),
            admin.quotas.describe({}),
            admin.groups.offsets("billing"),
            admin.quorum.voters(),
            admin.moves.all(),
            admin.delays.records("later"),
            [tenant.users for tenant in admin.tenants.all()],
            read_secrets(admin, ["hook"]),
        ]


@pytest.mark.slow
@pytest.mark.usefixtures("terminal")
def test_a_dry_run_and_a_refusal_change_nothing(run: Run, cluster: Cluster) -> None:
    """Destructive commands change nothing with `--dry-run`, even with `--yes`, or if the user declines the prompt."""
    before = state_of(cluster)
    for words in POSSIBLE.strip().replace("\n", ";").split(";"):
        command = [*words.split(), "-b", cluster.bootstrap_servers]
        preview = run(*command, "--dry-run", "--yes")
        assert preview.exit_code == 0 and preview.output, (words, preview.output)
        refused = run(*command, text="n\n")
        assert refused.exit_code == 1 and "[y/N]" in refused.output and "Aborted" in refused.output, (words, refused.output)
    assert state_of(cluster) == before


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("topics delete-records orders --before end", [{"partition": 0, "log_start": 1}]),
        ("topics delete-records orders --before 0", [{"partition": 0, "log_start": 0}]),
        ("topics compact prices", []),
        ("topics elect orders", []),
        ("subscriptions rotate hook", {"name": "hook", "result": "would be rotated"}),
    ],
)
def test_a_dry_run_prints_json_if_that_is_the_format(run: Run, cluster: Cluster, words: str, expected: object) -> None:
    result = run(*words.split(), "--dry-run", "--output", "json", "-b", cluster.bootstrap_servers)
    assert json.loads(result.stdout) == expected and "would" in result.stderr


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(("words", "reason"), IMPOSSIBLE.items())
def test_a_dry_run_finds_what_would_fail(run: Run, cluster: Cluster, words: str, reason: str) -> None:
    result = run(*words.split(), "--dry-run", "-b", cluster.bootstrap_servers)
    assert result.exit_code == 1 and reason in result.stderr, result.output


@pytest.mark.usefixtures("terminal")
@pytest.mark.parametrize(
    "words",
    [
        "topics delete {}",
        "topics delete-records {} --before end",
        "topics alter {} --set retention.ms=1h",
        "topics grow {} 4",
        "topics reassign {} --to 1",
        "groups delete {}",
        "groups reset {0} --topic {0} --to latest",
    ],
)
def test_an_answer_does_not_apply_to_a_topic_that_was_created_again(
    run: Run, cluster: Cluster, monkeypatch: pytest.MonkeyPatch, words: str
) -> None:
    with Admin(cluster.bootstrap_servers) as admin:

        def create(offset: int) -> None:
            cluster.create_topic(name, partitions=1)
            admin.groups.commit(name, {TopicPartition(name, 0): offset})

        def answer_late(*_: object, **__: object) -> None:
            cluster.delete_topic(name)
            create(1)

        name = "-".join(words.split()[:2])
        create(0)
        monkeypatch.setattr(click, "confirm", answer_late)
        result = run(*words.format(name).split(), "-b", cluster.bootstrap_servers)
        assert (result.exit_code, "so it was left as it is" in result.stderr) == (1, True), result.output
        cluster.delete_topic(name)


@pytest.mark.usefixtures("terminal")
def test_records_that_arrive_during_the_question_stay(run: Run, cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    topic = filled(cluster, [{"value": "counted"}])
    monkeypatch.setattr(click, "confirm", lambda *_, **__: produce(cluster, topic, [{"value": "later"}]))
    assert run("topics", "delete-records", topic, "--before", "end", "-b", cluster.bootstrap_servers).exit_code == 0
    assert [record.value for record in cluster.records(topic)] == [b"later"]


@pytest.mark.usefixtures("terminal")
def test_an_answer_or_yes_lets_the_command_continue(run: Run, cluster: Cluster) -> None:
    at = ("-b", cluster.bootstrap_servers)
    for options, text in (((), "y\n"), (("--yes",), None)):
        assert "created group" in run("groups", "reset", "new", "--topic", "orders", "--to", 0, *options, *at, text=text).output
        assert "deleted new" in run("groups", "delete", "new", *options, *at, text=text).output


@pytest.mark.parametrize(
    ("words", "finding"),
    [
        ("topics alter orders --set retention.ms=1h", "older than 60 min"),
        ("topics alter orders --set cleanup.policy=compact", "Compaction deletes"),
        ("configs alter topic prices --set delete.retention.ms=1", "deletes tombstones sooner"),
        ("configs alter broker --all-brokers --set log.retention.ms=1h", "all topics that have no such setting"),
        ("configs alter broker 2 --set log.retention.bytes=1MiB", "larger than 1"),
        ("groups reset billing --topic orders --to latest", "change the offsets"),
        ("acls delete --user ann", "delete this ACL"),
    ],
)
def test_a_script_must_accept_a_risk(run: Run, cluster: Cluster, words: str, finding: str) -> None:
    before = state_of(cluster)
    result = run(*words.split(), "-b", cluster.bootstrap_servers, text="y\n")
    assert result.exit_code == 1 and "--yes accepts" in result.stderr and finding in result.stderr, result.output
    assert state_of(cluster) == before


def test_a_script_needs_no_option_for_a_harmless_change_or_a_named_deletion(run: Run, cluster: Cluster) -> None:
    before, at = state_of(cluster), ("-b", cluster.bootstrap_servers)
    assert run("topics", "create", "hour", "-p", 1, "--set", "retention.ms=1h", *at).exit_code == 0
    assert run("topics", "alter", "hour", "--set", "retention.ms=2h", *at).exit_code == 0
    assert run("topics", "alter", "hour", "--delete", "retention.ms", *at).exit_code == 0
    assert run("topics", "delete", "hour", *at).stdout == "deleted hour with 0 records\n"
    for change in ("--set=log.retention.ms=-1", "--delete=log.retention.ms"):
        assert run("configs", "alter", "broker", "--all-brokers", change, *at).exit_code == 0
    assert run("users", "create", "bob", *at, text="secret\n").exit_code == 0
    assert run("users", "delete", "bob", *at).output == "user bob: deleted\n"
    assert state_of(cluster) == before


def test_a_dry_run_keeps_a_profile(run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    assert str(tmp_path) in run("profile", "create", "prod", "bootstrap.servers=node.invalid:9092").output
    assert run("profile", "delete", "prod", "--dry-run").output.startswith("would delete profile 'prod'")
    assert "exists already" in run("profile", "create", "prod").output


def test_settings_and_times_take_units(run: Run, cluster: Cluster) -> None:
    at = ("-b", cluster.bootstrap_servers, "--timeout", "1m")
    assert run("topics", "create", "week", "-p", 1, "--set", "retention.ms=7d", *at).exit_code == 0
    assert run("configs", "alter", "topic", "week", "--set", "segment.bytes=16MiB", *at).exit_code == 0
    assert "retention.ms=604800000 segment.bytes=16777216" in run("topics", "describe", "week", *at).output
    assert "nor a duration" in run("topics", "list", *at, "--timeout", "soon").stderr


@pytest.mark.extended
@pytest.mark.parametrize("words", ["cluster health --wait", "cluster health --wait 1m", "mirror list"])
def test_new_spellings_run(run: Run, cluster: Cluster, words: str) -> None:
    result = run(*words.split(), "-b", cluster.bootstrap_servers, "--timeout", "1m")
    assert result.exit_code == 0, result.output


@pytest.mark.parametrize(
    ("words", "warning"),
    [
        ("groups reset billing --topic orders --to 99", "offset 99 is outside the log of orders-0"),
        ("topics reassign orders --to 1,2,3,4", "replication factor changes from 2 to 4"),
    ],
)
def test_a_surprising_effect_is_named(run, cluster, words, warning):
    result = run(*words.split(), "--dry-run", "-b", cluster.bootstrap_servers)
    assert result.exit_code == 0 and warning in result.stderr, result.output
