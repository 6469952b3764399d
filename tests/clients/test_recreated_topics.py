"""Tests that our consumers neither apply nor commit anything by the position in a topic that was deleted and created again."""

import pytest
from click.testing import CliRunner
from sqlalchemy import Column, Integer, MetaData, Table, create_engine

from quorumlog.admin import Admin
from quorumlog.admin.records.reading import Reader
from quorumlog.cli import consume as consuming
from quorumlog.clients import once, retries
from quorumlog.clients.projections import Projection, ProjectionError, View, versions_of
from quorumlog.testing import Cluster
from tests.support.losing import send
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow
COMPACTED = {"cleanup.policy": "compact"}
OLD, NEW = ["k0", "k1", "k2"], [f"k{number}" for number in range(100, 106)]


@pytest.fixture(scope="module")
def cluster():
    with Cluster(nodes=1) as running:
        yield running


@pytest.fixture
def topic(cluster):
    send(cluster, name := cluster.create_topic(partitions=1, configs=COMPACTED), *OLD)
    return name


@pytest.fixture
def settings(cluster):
    return {"bootstrap.servers": cluster.bootstrap_servers}


def recreate(cluster, topic):
    cluster.delete_topic(topic)
    send(cluster, cluster.create_topic(topic, partitions=1, configs=COMPACTED), *NEW)


def recreate_unnoticed(cluster, topic, consumer):
    """Create the topic again between two fetches of a consumer, so that its offset is never out of range."""
    consumer.pause(consumer.assignment())
    recreate(cluster, topic)
    consumer.resume(consumer.assignment())


def committed(cluster, group):
    with Admin(cluster.bootstrap_servers) as admin:
        return [commit.offset for commit in admin.groups.commits([group])[group].values()]


def consume(cluster, topic, *options):
    return CliRunner().invoke(consuming.consume, [topic, "-b", cluster.bootstrap_servers, "--format", "{value}", *options])


def consume_while_recreated(cluster, topic, monkeypatch, *options):
    """Run `consume`, and create the topic again as soon as the command has printed the old records."""
    printed = []

    def on_record(_watch):
        printed.append(None)
        if len(printed) == len(OLD):
            recreate(cluster, topic)

    with monkeypatch.context() as patch:
        patch.setattr(consuming.ClusterWatch, "on_record", on_record)
        return consume(cluster, topic, *options)


@pytest.mark.parametrize("is_member", [False, True])
def test_consume_stops_with_its_offsets_and_the_remedy(cluster, topic, monkeypatch, is_member):
    group = ["--group", topic] * is_member
    stopped = consume_while_recreated(cluster, topic, monkeypatch, "--timeout", "60", *group)
    assert stopped.stdout.split() == OLD
    assert f"created again; the old topic was read up to {topic}-0:3" in str(stopped.exception)
    assert "run the command again" in str(stopped.exception)
    assert consume(cluster, topic, "-e", *group).stdout.split() == NEW


def test_a_member_that_ends_commits_nothing_to_the_new_topic(cluster, topic, monkeypatch):
    assert consume_while_recreated(cluster, topic, monkeypatch, "--max", "3", "--group", topic).stdout.split() == OLD
    assert committed(cluster, topic) == []


def test_a_member_commits_nothing_if_its_tuning_says_so(cluster, topic):
    assert consume(cluster, topic, "-e", "--group", topic, "-X", "enable.auto.commit=false").stdout.split() == OLD
    assert committed(cluster, topic) == []


def test_a_handler_commits_nothing_to_the_new_topic(cluster, topic, settings):
    handler = retries.Handler(topic, delays=())

    @handler.on(topic)
    def handle(record):
        if record.key == b"k2":
            recreate(cluster, topic)

    with pytest.raises(retries.RetriesError, match=r"was deleted, and created again\. .* start the service again"):
        handler.run(settings)
    assert committed(cluster, topic) == []


def test_once_handles_no_record_of_the_new_topic(cluster, topic, settings, tmp_path):
    engine = create_engine(f"sqlite:///{tmp_path}/shop.db")
    handled = []
    with once.Consumer(topic, [topic], engine, settings) as consumer:

        def step():
            consumer.step(lambda _, records: handled.extend(record.key().decode() for record in records), 0.1)

        wait_until(lambda: step() or handled == OLD, pause_s=0)
        recreate_unnoticed(cluster, topic, consumer._consumer)
        with pytest.raises(once.GapError):
            wait_until(lambda: step() or handled != OLD, pause_s=0)
    engine.dispose()
    assert handled == OLD


def test_a_partial_projection_does_not_go_live_at_the_end_of_the_new_topic(cluster, topic, settings, tmp_path):
    def fill(*_):
        cluster.delete_topic(topic)
        cluster.create_topic(topic, partitions=1)

    engine = create_engine(f"sqlite:///{tmp_path}/shop.db")
    table = Table("amounts", MetaData(), Column("amount", Integer))
    projection = Projection(topic.replace("-", "_"), version=1, topics=[topic], tables=[table], fill=fill)
    with pytest.raises((ProjectionError, once.GapError), match="created again"):
        projection.run(engine, settings, until_live=True, records_max=1)
    assert not any(version.is_live for version in versions_of(engine))
    engine.dispose()


def test_a_view_has_the_old_state_or_the_new_one(cluster, topic, settings, monkeypatch):
    states = []
    poll = Reader.poll
    with View(topic, settings) as view:

        def observing_poll(reader):
            states.append(sorted(view))
            if len(states) == 1:
                recreate_unnoticed(cluster, topic, reader._consumer)
            return poll(reader)

        monkeypatch.setattr(Reader, "poll", observing_poll)
        wait_until(lambda: states and states[-1] != OLD)
    assert next(state for state in states if state != OLD) == NEW


def test_consume_fails_if_its_last_commit_is_refused(cluster, topic):
    cluster.fail("OffsetCommit", "INVALID_COMMIT_OFFSET_SIZE", times=1)
    ended = consume(cluster, topic, "--group", "refused", "--until-end")
    assert ended.exit_code == 1 and "are not committed" in f"{ended.stderr}{ended.exception}"
