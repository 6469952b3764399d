"""Tests of change capture with unusual PostgreSQL setups, and with positions that earlier versions stored."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace

import psycopg
import pytest

from quorumlog.connect.cdc import change_capture
from quorumlog.connect.cdc.errors import CaptureError, SnapshotError
from quorumlog.connect.cdc.postgres import snapshot
from tests.connect.cdc_oracle import Trial
from tests.connect.postgres_oracle import empty_database
from tests.connect.postgres_setup import PARTED, PLAIN, TRACES, apply_findings
from tests.support.waiting import wait_until

FILTER = "ALTER PUBLICATION quorumlog_shop SET TABLE a (id) WHERE (id < 5)"


@pytest.fixture
def url(postgres):
    with empty_database(postgres) as found:
        yield found


@pytest.fixture
def sql(url):
    with psycopg.connect(url, autocommit=True) as found:
        yield found.execute


def forget_shapes(trial, **tables):
    position = trial.cluster.position
    trial.cluster.position = replace(position, catalog="", tables={**position.tables, **tables})


@pytest.mark.extended
def test_the_environment_does_not_change_times(url, sql, monkeypatch):
    insert = "INSERT INTO a VALUES ({}, '2020-01-02 12:00+00')"
    sql(f"CREATE TABLE a (id int PRIMARY KEY, at timestamptz(0)); {insert.format(1)}")
    monkeypatch.setenv("PGTZ", "Europe/Berlin")
    monkeypatch.setenv("PGDATESTYLE", "German")
    trial = Trial(url, ["public.a"])
    trial.catch_up()
    sql(insert.format(2))
    trial.catch_up()
    assert [event["after"]["at"] for event in trial.events("public.a")] == ["2020-01-02T12:00:00Z"] * 2


@pytest.mark.sampled(every=3)
@pytest.mark.parametrize(
    ("statement", "reason"),
    [
        ("ALTER ROLE {} NOREPLICATION", "REPLICATION;"),
        ("ALTER ROLE {} SET default_transaction_read_only = on", "read-only"),
        ("REVOKE EXECUTE ON FUNCTION pg_drop_replication_slot FROM PUBLIC", "may not call pg_drop_replication_slot"),
    ],
)
def test_a_first_start_that_cannot_succeed_creates_nothing(url, sql, statement, reason):
    user = f"user_{len(statement)}"
    sql(f"{PLAIN}; CREATE ROLE {user} LOGIN REPLICATION; {statement.format(user)}")
    sql(f"ALTER TABLE a OWNER TO {user}; GRANT CREATE ON DATABASE captured TO {user}")
    trial = Trial(url.replace("//postgres@", f"//{user}@"), ["public.a"])
    with pytest.raises(CaptureError, match=reason):
        trial.attempt()
    assert sql(TRACES).fetchall() == []
    apply_findings(trial, sql)
    trial.catch_up()
    sql(f"ALTER ROLE {user} NOREPLICATION")
    with pytest.raises(CaptureError, match=r"walsender|WAL sender"):
        trial.attempt()


@pytest.mark.extended
def test_a_filter_of_the_publication_can_be_allowed(url, sql):
    """A publication with row and column filters needs `incomplete_tables`, and then filters copies and changes alike."""
    sql(f"{PLAIN}, (7); CREATE PUBLICATION quorumlog_shop; {FILTER}")
    with pytest.raises(CaptureError, match="`incomplete_tables` allows this"):
        Trial(url, ["public.a"]).attempt()
    trial = Trial(url, ["public.a"], incomplete_tables=["public.a"])
    trial.catch_up()
    sql("INSERT INTO a VALUES (2, 2), (8, 8)")
    trial.catch_up()
    assert [(event["op"], event["after"]) for event in trial.events("public.a")] == [("r", {"id": 1}), ("c", {"id": 2})]


@pytest.mark.extended
@pytest.mark.parametrize(
    "statement",
    [
        "ALTER PUBLICATION quorumlog_shop SET TABLE a WHERE (id < 5)",
        "ALTER PUBLICATION quorumlog_shop SET (publish = 'insert')",
        "ALTER TABLE p SET UNLOGGED; CREATE TABLE q PARTITION OF a FOR VALUES FROM (0) TO (9)",
        "ALTER TABLE p REPLICA IDENTITY NOTHING",
    ],
)
def test_a_capture_without_shapes_continues_with_a_warning(url, sql, statement):
    sql(PARTED.format("PRIMARY KEY"))
    trial = Trial(url, ["public.a"])
    trial.catch_up()
    sql(statement)
    forget_shapes(trial)
    for number in (1, 2):
        sql(f"INSERT INTO a VALUES ({number})")
        trial.catch_up()
    assert [(event["op"], event["after"]["id"]) for event in trial.events("public.a")] == [("c", 1), ("c", 2)]
    assert trial.notices[0].startswith("warning: ")


@pytest.mark.extended
def test_tables_that_share_a_topic_already_continue_with_a_warning(url, sql):
    sql('CREATE TABLE "ä" (id int PRIMARY KEY)')
    trial = Trial(url, ["public.*"])
    trial.catch_up()
    sql('CREATE TABLE "ö" (id int PRIMARY KEY); ALTER PUBLICATION quorumlog_shop ADD TABLE "ö"; INSERT INTO "ö" VALUES (1)')
    with pytest.raises(CaptureError, match="would share the topic"):
        trial.attempt()
    forget_shapes(trial, **{"public.ö": ()})
    trial.catch_up()
    assert len(trial.cluster.records) == 1 and "share a topic" in trial.notices[0]


@pytest.mark.extended
def test_tables_are_released_if_a_pattern_matches_nothing(url, sql):
    sql(PLAIN)
    trial = Trial(url, ["public.a"])
    trial.catch_up()
    sql("ALTER TABLE a DROP CONSTRAINT a_pkey; ALTER TABLE a RENAME TO old")
    with pytest.raises(CaptureError, match=r"has no table public\.a; .* has released public\.old"):
        trial.attempt()
    assert sql("UPDATE old SET v = 1").rowcount == 1


@pytest.mark.extended
def test_an_interrupted_copy_uses_the_operators_of_its_key(url, sql, monkeypatch):
    monkeypatch.setattr(change_capture, "COPIED_MAX", 100)
    sql("CREATE SCHEMA ext; CREATE EXTENSION citext SCHEMA ext")
    sql('CREATE TABLE a (n int, k ext.citext COLLATE "C", v int, PRIMARY KEY (n, k))')
    sql("INSERT INTO a SELECT 1, 'b' || generate_series(1, 100); INSERT INTO a VALUES (1, 'Carl'), (2, 'A')")
    trial = Trial(url, ["public.a"])
    trial.attempt(commits=2)
    assert len(trial.cluster.records) == 100
    sql("UPDATE a SET v = 1 WHERE k::text IN ('b1', 'Carl')")
    trial.catch_up()
    assert [(event["op"], event["after"]["k"]) for event in trial.events("public.a")[100:]] == [
        ("r", "Carl"),
        ("r", "A"),
        ("u", "b1"),
    ]


@pytest.mark.extended
def test_a_copy_needs_no_sort(url, sql):
    sql("CREATE TABLE a AS SELECT md5(g::text) AS id, g FROM generate_series(1, 5000) g; ALTER TABLE a ADD PRIMARY KEY (id)")
    for setting in ("work_mem = '256kB'", "temp_file_limit = 0", "random_page_cost = 1000"):
        sql(f"ALTER DATABASE captured SET {setting}")
    trial = Trial(url, ["public.a"])
    trial.catch_up()
    assert len(trial.cluster.records) == 5000


@pytest.mark.extended
def test_a_comparison_yields_to_a_migration(url, sql, monkeypatch):
    monkeypatch.setattr(snapshot, "YIELD_S", 0)
    sql("CREATE TABLE a AS SELECT repeat('x', 10000) AS v FROM generate_series(1, 2000)")
    with ThreadPoolExecutor(1) as pool, psycopg.connect(url, autocommit=True) as other:
        with closing(change_capture.open_source(Trial(url, ["public.a"]).config)) as source:
            _, rows = source.scan("public.a", None)
            next(rows)
            altered = pool.submit(other.execute, "ALTER TABLE a ADD w int")
            wait_until(lambda: sql("SELECT 1 FROM pg_locks WHERE NOT granted").fetchall())
            with pytest.raises(SnapshotError):
                list(rows)
        altered.result(60)
