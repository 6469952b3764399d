"""Tests of PostgreSQL change capture: refused tables, permissions, lock waits, slot states and failover."""

import json
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress

import psycopg
import pytest
from click.testing import CliRunner

from quorumlog.cli.connect.cdc import cdc
from quorumlog.connect.cdc import change_capture
from quorumlog.connect.cdc.errors import CaptureError, LostChangesError
from quorumlog.connect.cdc.postgres import connection, snapshot, tracker
from quorumlog.connect.wal.lsn import lsn_of
from quorumlog.testing import Cluster
from tests.connect.cdc_oracle import Trial
from tests.connect.postgres_oracle import compare, empty_database, findings_of
from tests.connect.postgres_setup import PARTED, PLAIN, TRACES, apply_findings
from tests.support.databases import PostgresServer, own_directory, postgres_server
from tests.support.waiting import wait_until


@pytest.fixture
def url(postgres):
    with empty_database(postgres) as found:
        yield found


@pytest.fixture
def sql(url):
    with psycopg.connect(url, autocommit=True) as found:
        yield found.execute


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr(change_capture, "WATCH_S", 0.05)
    monkeypatch.setattr(tracker, "READING_DIVISOR", 0)
    monkeypatch.setattr(connection, "QUIET_S", 0)


@contextmanager
def running(trial):
    """Run the capture in a thread during the `with` block, yield its future, and require it to stop afterwards."""
    stop = threading.Event()

    def run():
        with suppress(change_capture.CaptureStopped):
            while not stop.is_set():
                trial.attempt(stop=stop, until_current=False)

    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(run)
        try:
            yield result
        finally:
            stop.set()
        result.exception(60)


def state(trial):
    with closing(change_capture.open_source(trial.config)) as source:
        return source.status(trial.cluster.position).state


@pytest.mark.sampled(every=6)
@pytest.mark.parametrize(
    ("setup", "reason"),
    [
        ("CREATE TABLE a (id int PRIMARY KEY DEFERRABLE, v int)", "primary key is deferrable"),
        (f"{PLAIN}; ALTER TABLE a REPLICA IDENTITY NOTHING", "is NOTHING"),
        (f"{PLAIN}; CREATE UNIQUE INDEX i ON a (id); ALTER TABLE a REPLICA IDENTITY USING INDEX i; DROP INDEX i", "is gone"),
        (f"{PARTED.format('')}; ALTER TABLE a REPLICA IDENTITY FULL", "fail in public.p"),
        (f"{PARTED.format('')}; ALTER TABLE p ADD PRIMARY KEY (id)", "does not give events a key"),
        (f"{PARTED.format('PRIMARY KEY')}; ALTER TABLE p SET UNLOGGED", "public.p is unlogged"),
    ],
)
def test_an_unfit_table_is_refused_before_anything_is_created(url, sql, setup, reason):
    sql(setup)
    trial = Trial(url, ["public.a"])
    with pytest.raises(CaptureError, match=reason):
        trial.attempt()
    assert sql(TRACES).fetchall() == []
    apply_findings(trial, sql)
    trial.catch_up()
    sql("INSERT INTO a VALUES (2), (3); UPDATE a SET v = 1; DELETE FROM a WHERE id = 2")
    trial.catch_up()
    compare(trial, "a")


@pytest.mark.extended
def test_an_append_only_table_needs_no_identity(url, sql):
    sql("CREATE TABLE a (v int)")
    trial = Trial(url, ["public.a"], append_only_tables=["public.*"])
    trial.catch_up()
    sql("INSERT INTO a VALUES (1)")
    trial.catch_up()
    assert [event["after"] for event in trial.events("public.a")] == [{"v": 1}]
    assert trial.notices[0].startswith("warning: public.a: UPDATE and DELETE fail")


def test_check_prints_verdicts_and_changes_nothing(url, sql, tmp_path):
    sql(f'{PLAIN}; CREATE TABLE "B\x1b" (id int); CREATE UNLOGGED TABLE c (id int)')
    path = tmp_path / "shop.toml"
    path.write_text(f'name = "shop"\ndatabase = "{url}"\ntables = ["public.*", "other.d"]')
    result = CliRunner().invoke(cdc, ["check", "--config", str(path), "--output", "json"])
    assert [(one["table"], one["verdict"], one["sql"]) for one in json.loads(result.stdout)] == [
        ("other.d", "refused", ""),
        ("public.B\x1b", "refused", 'ALTER TABLE public."B\x1b" REPLICA IDENTITY FULL;'),
        ("public.a", "ok", ""),
        ("public.c", "warning", ""),
    ]
    assert (result.exit_code, sql(TRACES).fetchall()) == (1, [])
    assert "\x1b" not in CliRunner().invoke(cdc, ["check", "--config", str(path)], color=True).stdout
    path.write_text(f'name = "shop"\ndatabase = "{url}"\ntables = ["public.a"]')
    result = CliRunner().invoke(cdc, ["check", "--config", str(path)])
    assert (result.exit_code, result.stdout) == (0, "public.a: ok\n")


@pytest.mark.extended
def test_a_user_without_permissions_gets_the_sql_for_them(url, sql):
    """`cdc check` suggests SQL that gives a user all permissions for a capture, without changing the table's owner."""
    sql(f"{PLAIN}; ALTER TABLE a ENABLE ROW LEVEL SECURITY; CREATE ROLE reader LOGIN")
    trial = Trial(url.replace("//postgres@", "//reader@"), ["public.a"])
    with pytest.raises(CaptureError, match="row security can hide rows"):
        trial.attempt()
    apply_findings(trial, sql)
    assert [one.verdict for one in findings_of(trial)] == ["ok"]
    trial.catch_up()
    sql("INSERT INTO a VALUES (2)")
    trial.catch_up()
    assert [event["after"]["id"] for event in trial.events("public.a")] == [1, 2]
    assert sql("SELECT tableowner FROM pg_tables WHERE tablename = 'a'").fetchall() == [("postgres",)]


@pytest.mark.extended
def test_a_running_capture_follows_tables_and_releases_one_that_it_would_block(url, sql):
    sql(PLAIN)
    trial = Trial(url, ["public.*"])
    with running(trial) as result:
        wait_until(lambda: state(trial) == "running")
        sql("CREATE TABLE scratch (id int)")
        wait_until(lambda: any(notice.startswith("not captured: public.scratch") for notice in trial.notices))
        sql("DROP TABLE a; ALTER TABLE scratch RENAME TO a; ALTER TABLE a ADD PRIMARY KEY (id); INSERT INTO a VALUES (2)")
        wait_until(lambda: trial.fold("public.a") == [{"id": 2}])
        sql("ALTER TABLE a DROP CONSTRAINT a_pkey")
        assert "has released public.a" in str(result.exception(60))
    sql("UPDATE a SET id = 3")
    apply_findings(trial, sql)
    trial.catch_up()
    assert trial.fold("public.a") == [{"id": 3}]


@pytest.mark.extended
def test_a_table_that_is_rewritten_after_the_snapshot_is_copied_with_a_new_one(url, sql):
    sql(f"{PLAIN}; CREATE TABLE b (id int PRIMARY KEY); INSERT INTO b VALUES (1); SET lock_timeout = '10s'")
    trial = Trial(url, ["public.*"])

    def migrate():
        if trial.events("public.a") and not trial.notices:
            sql("ALTER TABLE b ALTER id TYPE bigint; LOCK a")  # the copy has released the first table

    trial.cluster.after_commit = migrate
    trial.catch_up()
    assert [(event["op"], event["after"]) for event in trial.events("public.b")] == [("r", {"id": 1})]


@pytest.mark.extended
def test_a_copy_yields_to_a_migration(url, sql, monkeypatch):
    monkeypatch.setattr(change_capture, "COPIED_MAX", 100)
    monkeypatch.setattr(snapshot, "YIELD_S", 0)
    sql(f"{PLAIN}; INSERT INTO a SELECT generate_series(2, 300)")
    trial = Trial(url, ["public.a"])
    with ThreadPoolExecutor(1) as pool, psycopg.connect(url, autocommit=True) as other:

        def migrate():
            if len(trial.cluster.records) == 100:
                pool.submit(other.execute, "ALTER TABLE a ADD w int")
                wait_until(lambda: sql("SELECT 1 FROM pg_locks WHERE NOT granted").fetchall())

        trial.cluster.after_commit = migrate
        assert not trial.attempt()
        assert trial.notices == [f"the copy of public.a yields to process {other.info.backend_pid}"]
    trial.cluster.after_commit = lambda: None
    trial.catch_up()
    assert [event["after"]["id"] for event in trial.events("public.a")] == list(range(1, 301))


@pytest.mark.extended
def test_waits_are_explained_and_end_at_a_stop(url, sql):
    sql(f"{PLAIN}; CREATE TABLE b (id int PRIMARY KEY)")
    trial = Trial(url, ["public.a"])
    for statement, purpose, expected in [
        ("LOCK a", "publish public.a", "starting"),
        ("INSERT INTO b VALUES (1)", "create replication slot quorumlog_shop", "starting"),
        ("INSERT INTO b VALUES (2)", "begin a copy", "copying"),
    ]:
        if expected == "copying":
            trial.attempt(commits=1)
        with psycopg.connect(url) as other:
            other.execute(statement)
            notice = f"waiting for the end of the transaction of process {other.info.backend_pid}, in order to {purpose}"
            with running(trial) as result:
                wait_until(lambda notice=notice: notice in trial.notices)
                assert state(trial) == expected
            assert result.result() is None
            assert state(trial) == ("not started" if expected == "starting" else "not streaming")


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(
    ("statement", "reason"),
    [
        ("DROP PUBLICATION quorumlog_shop", "publication quorumlog_shop does not exist"),
        ("SELECT pg_drop_replication_slot('quorumlog_shop')", "slot quorumlog_shop does not exist"),
        ("SELECT pg_replication_slot_advance('quorumlog_shop', pg_current_wal_lsn())", "was used by others"),
    ],
)
def test_lost_changes_end_the_capture(url, sql, statement, reason):
    sql(PLAIN)
    trial = Trial(url, ["public.a"])
    trial.catch_up()
    wait_until(lambda: not sql("SELECT 1 FROM pg_replication_slots WHERE active").fetchall())
    sql("INSERT INTO a VALUES (2)")
    sql(statement)
    assert state(trial) == "lost"
    with pytest.raises(LostChangesError, match=reason):
        trial.attempt()


def test_changes_while_the_publication_was_missing_are_not_skipped(url, sql):
    """A change made while the publication was dropped either stops the capture or still reaches the topic.

    PostgreSQL before 18 cannot decode such changes. Later versions omit them from the stream.
    """
    sql(PLAIN)
    trial = Trial(url, ["public.a"])
    trial.catch_up()
    for statement in ("DROP PUBLICATION quorumlog_shop", "DELETE FROM a", "CREATE PUBLICATION quorumlog_shop FOR TABLE a"):
        sql(statement)
    try:
        trial.catch_up()
    except LostChangesError as error:
        assert 'cannot decode its log: ERROR:  publication "quorumlog_shop" does not exist' in str(error)
    else:
        assert trial.fold("public.a") == []


@pytest.mark.extended
@pytest.mark.slow
def test_a_copy_after_a_drop_retracts_deleted_rows(url, sql, tmp_path):
    sql(f"{PLAIN}; INSERT INTO a VALUES (2)")
    path = tmp_path / "shop.toml"
    path.write_text(f'name = "shop"\ndatabase = "{url}"\ntables = ["public.a"]')
    with Cluster(nodes=1) as cluster:

        def run(*words):
            result = CliRunner().invoke(cdc, [*words, "--config", str(path), "--bootstrap-server", cluster.bootstrap_servers])
            assert result.exit_code == 0, result.output
            return result.stdout

        run("run", "--until-end")
        assert "removed publication quorumlog_shop" in run("delete")
        sql("DELETE FROM a WHERE id = 1")
        run("run", "--until-end")
        assert run("verify").startswith("public.a: equal, 1 row")


class Standby(PostgresServer):
    def __init__(self, primary, directory):
        programs, data = primary.make[0].parent, directory / "data"
        self.url = primary.url.replace(str(primary._directory), str(directory))
        self.make = [programs / "pg_basebackup", "-d", primary.url, "-D", data, "-RCN", "-S", "standby", "-c", "fast"]
        self.run = [programs / "postgres", "-D", data, "-k", directory, *primary.run[5:], "-c", "hot_standby_feedback=on"]
        self._probe = [programs / "pg_isready", "-q", "-h", directory]
        super(PostgresServer, self).__init__(directory, primary._user)


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("is_behind", [False, True])
def test_a_capture_survives_failover_if_the_standby_has_its_slot_and_changes(is_behind):
    """A capture continues on a promoted standby only if that has the slot and every published change.

    PostgreSQL before 17 does not synchronize slots.
    """
    with postgres_server() as primary, own_directory() as directory, closing(Standby(primary, directory)) as standby:
        old, new = (psycopg.connect(server.url, autocommit=True) for server in (primary, standby))
        has_slot = old.info.server_version >= 170_000
        if has_slot:
            new.execute("ALTER SYSTEM SET sync_replication_slots = on")
            new.execute("SELECT pg_reload_conf()")
        old.execute(PLAIN)
        trial = Trial(primary.url, ["public.a"])
        trial.catch_up()

        def is_synchronized():
            old.execute("SELECT pg_log_standby_snapshot()")
            trial.catch_up()
            [end] = old.execute("SELECT pg_current_wal_lsn()").fetchone()
            wait_until(lambda: new.execute("SELECT pg_last_wal_replay_lsn() >= %s", [end]).fetchone()[0])
            return new.execute("SELECT 1 FROM pg_replication_slots WHERE synced AND NOT temporary").fetchall()

        wait_until(lambda: not has_slot or is_synchronized())
        if has_slot:  # a synchronized slot cannot be read before the promotion
            [end] = new.execute("SELECT pg_last_wal_replay_lsn()::text").fetchone()
            with closing(change_capture.open_source(Trial(standby.url, ["public.a"]).config)) as source:
                assert source.status(trial.cluster.position.advanced_to(lsn_of(end))).state == "not streaming"
        new.execute("SELECT pg_promote()")
        if is_behind:
            old.execute("INSERT INTO a VALUES (2)")
            trial.catch_up()
        new.execute("INSERT INTO a SELECT generate_series(3, 300)")
        moved = Trial(standby.url, ["public.a"])
        moved.cluster = trial.cluster
        if has_slot and not is_behind:
            moved.catch_up()
            assert [event["after"]["id"] for event in moved.events("public.a")] == [1, *range(3, 301)]
        else:
            with pytest.raises(LostChangesError, match="in a failover" if has_slot else "does not exist"):
                moved.attempt()
        old.close()
        new.close()
