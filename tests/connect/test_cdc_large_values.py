"""Tests that a capture of PostgreSQL leaves complete rows in compacted topics, although the log omits unchanged large values."""

import json
import random

import psycopg
import pytest
from click.testing import CliRunner

from quorumlog.cli.connect.cdc import cdc
from quorumlog.connect.cdc import compaction
from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.testing import Cluster
from tests.connect.cdc_oracle import Trial
from tests.connect.postgres_oracle import empty_database, findings_of
from tests.connect.postgres_setup import apply_findings

COMPACTED = {"truncates": False, "topic_settings": {"cleanup.policy": "compact"}}
LARGE = random.Random(1).randbytes(2500).hex()
PLAIN = "CREATE TABLE a (id int PRIMARY KEY, stock int, note text)"
PARTED = f"{PLAIN} PARTITION BY RANGE (id); CREATE TABLE p PARTITION OF a DEFAULT"


@pytest.fixture
def url(postgres):
    with empty_database(postgres) as found:
        yield found


@pytest.fixture
def sql(url):
    with psycopg.connect(url, autocommit=True) as found:
        yield found.execute


def compacted_rows(trial):
    """Return the rows that compaction would keep."""
    last = {record.key: record.value for record in trial.records("public.a")}
    return [json.loads(value)["after"] for value in last.values() if value]


@pytest.mark.sampled(every=8)
@pytest.mark.parametrize(
    ("table", "settings", "verdict"),
    [
        (PLAIN, COMPACTED, "refused"),
        (PLAIN, {"topic_settings": {"cleanup.policy": "compact,delete"}}, "refused"),
        (f"{PARTED}; ALTER TABLE a REPLICA IDENTITY FULL", COMPACTED, "refused"),
        ("CREATE TABLE a (id int PRIMARY KEY, numbers int[])", COMPACTED, "refused"),
        (PLAIN, {**COMPACTED, "incomplete_tables": ["public.a"]}, "warning"),
        (PLAIN, {}, "ok"),
        ("CREATE TABLE a (id text PRIMARY KEY, stock int)", COMPACTED, "ok"),
        ("CREATE TABLE a (id int PRIMARY KEY, name varchar(40), price numeric(9, 2))", COMPACTED, "ok"),
    ],
)
def test_the_check_refuses_a_table_that_can_lose_values_and_its_sql_helps(url, sql, table, settings, verdict):
    sql(table)
    trial = Trial(url, ["public.a"], **settings)
    assert [finding.verdict for finding in findings_of(trial)] == [verdict]
    apply_findings(trial, sql)
    assert [finding.verdict for finding in findings_of(trial)] == ["ok"]


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("table", [PLAIN, PARTED])
@pytest.mark.parametrize(("change", "row"), [("stock = 8", {"id": 1, "stock": 8}), ("id = 3", {"id": 3, "stock": 9})])
def test_a_capture_stops_before_it_loses_a_value_and_continues_after_the_repair(url, sql, table, change, row):
    sql(f"{table}; INSERT INTO a VALUES (1, 9, '{LARGE}'), (2, 9, 'short')")
    trial = Trial(url, ["public.a"], **COMPACTED)
    trial.catch_up()
    assert "REPLICA IDENTITY FULL" in trial.notices[0]
    sql("UPDATE a SET stock = 7 WHERE id = 2; DELETE FROM a WHERE id = 2")
    trial.catch_up()
    sql(f"UPDATE a SET {change}")
    for _start in range(2):
        with pytest.raises(CaptureError, match=r"its topic is compacted.*ALTER TABLE public\.a REPLICA IDENTITY FULL"):
            trial.catch_up()
    assert compacted_rows(trial) == [{"id": 1, "stock": 9, "note": LARGE}]
    apply_findings(trial, sql)
    trial.catch_up()
    assert compacted_rows(trial) == [{**row, "note": LARGE}]
    sql("UPDATE a SET stock = 0")
    trial.catch_up()
    assert trial.events("public.a")[-1]["op"] == "u"
    assert compacted_rows(trial) == [{**row, "stock": 0, "note": LARGE}]


@pytest.mark.extended
@pytest.mark.parametrize("settings", [{}, {**COMPACTED, "incomplete_tables": ["public.*"]}])
def test_other_topics_get_the_placeholder(url, sql, settings):
    sql(f"{PLAIN}; INSERT INTO a VALUES (1, 9, '{LARGE}')")
    trial = Trial(url, ["public.a"], **settings)
    trial.catch_up()
    sql("UPDATE a SET stock = 8")
    trial.catch_up()
    assert trial.events("public.a")[-1]["after"]["note"] == "__debezium_unavailable_value"


@pytest.mark.extended
def test_the_policy_of_an_existing_topic_counts(url, sql, tmp_path, monkeypatch):
    sql(f"{PLAIN}; INSERT INTO a VALUES (1, 9, '{LARGE}')")
    path = tmp_path / "shop.toml"
    path.write_text(f'name = "shop"\ndatabase = "{url}"\ntables = ["public.a"]')
    with Cluster(nodes=1) as cluster:
        servers = cluster.bootstrap_servers

        def run(*words):
            return CliRunner().invoke(cdc, [*words, "--config", str(path), "--bootstrap-server", servers])

        assert run("check").output == "public.a: ok\n"
        cluster.create_topic("shop.public.a", configs={"cleanup.policy": "compact"})
        check = run("check")
        assert (check.exit_code, "REPLICA IDENTITY FULL" in check.stdout) == (1, True)
        assert run("run", "--until-end").exit_code == 0
        sql("UPDATE a SET stock = 8")
        stopped = run("run", "--until-end")
        assert (stopped.exit_code, "Error: public.a: its topic is compacted" in stopped.output) == (1, True)
        cluster.kill(1)
        monkeypatch.setattr(compaction, "REQUEST_S", 0.2)
        check = run("check")
        assert (check.exit_code, "warning: the cluster does not describe topic shop.public.a" in check.output) == (0, True)
