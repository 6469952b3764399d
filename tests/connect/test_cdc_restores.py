"""Tests that a capture notices a database that was restored from a snapshot of its disk, and never forgets that.

Each test has a server of its own. Those of MySQL and MongoDB run in the weekly jobs, which install these servers.
"""

import json
from contextlib import closing
from dataclasses import replace

import pytest
from click.testing import CliRunner

from quorumlog.cli.connect.cdc import cdc
from quorumlog.connect.cdc import change_capture
from quorumlog.connect.cdc.errors import DatabaseWentBack, LostChangesError
from quorumlog.connect.cdc.mysql.gtids import MariaGtids, MySqlGtids
from quorumlog.connect.cdc.position import CapturePosition, Landmark
from quorumlog.connect.errors import TransientClusterError
from quorumlog.connect.wal.replication import ReplicationStream
from quorumlog.testing import Cluster
from tests.connect.cdc_oracle import DeadlineStop
from tests.connect.cdc_shop import ALL, MARIADB, MYSQL, POSTGRES, SERVERS, Shop


@pytest.fixture
def shop(request):
    with SERVERS[request.param]() as server:
        yield Shop(request.param, server)


@pytest.mark.parametrize("shop", ALL, indirect=True)
def test_a_restore_is_noticed_after_the_log_has_grown_but_a_crash_is_none(shop):
    shop.trial.catch_up()
    shop.insert("orders", [2])
    shop.trial.catch_up()
    shop.server.save_disk()
    shop.insert("orders", [3])
    shop.trial.catch_up()
    assert len(shop.trial.events(shop.table)) == 3
    shop.restore()
    shop.insert("orders", [4])
    shop.grow()
    shop.assert_refused()


@pytest.mark.extended
@pytest.mark.parametrize("shop", ALL[1:], indirect=True)  # PostgreSQL would lack the slot
def test_a_restore_to_a_time_before_the_first_start_is_noticed(shop):
    shop.server.save_disk()
    shop.insert("orders", [2, 3])
    shop.trial.catch_up()
    shop.restore()
    shop.grow()
    assert shop.state() == "lost"
    with pytest.raises(LostChangesError, match=r"it was restored|another replica set"):
        shop.trial.attempt()


@pytest.mark.extended
@pytest.mark.parametrize("shop", ALL, indirect=True)
def test_a_restore_is_noticed_if_only_a_copy_has_the_lost_rows(shop):
    shop.trial.attempt(commits=1)  # the position before the copy
    shop.server.save_disk()
    shop.insert("orders", [2, 3])
    shop.trial.attempt(commits=1)  # the copy
    assert len(shop.trial.events(shop.table)) == 3
    shop.restore()
    shop.grow()
    shop.assert_refused()


@pytest.mark.extended
@pytest.mark.parametrize("shop", [POSTGRES], indirect=True)
def test_new_changes_before_an_idle_position_are_not_skipped(shop):
    """No published change is lost, but the position has advanced with other tables, and new changes lie before it."""
    shop.trial.catch_up()
    shop.server.save_disk()
    shop.insert("visits", range(100))
    shop.trial.catch_up()
    shop.restore()
    shop.insert("orders", [2])
    shop.grow()
    shop.assert_refused()


@pytest.mark.extended
@pytest.mark.parametrize("shop", [POSTGRES], indirect=True)
def test_the_status_does_not_need_a_slot_that_another_session_uses(shop):
    shop.trial.attempt(commits=2)  # the slot has not confirmed the copy
    with closing(ReplicationStream(shop.server.url, "quorumlog_shop", "quorumlog_shop", 0)):
        assert shop.state() == "not streaming"


@pytest.mark.extended
@pytest.mark.parametrize("shop", [POSTGRES], indirect=True)
def test_the_status_does_not_need_a_slot_that_it_may_not_read(shop):
    shop.trial.attempt(commits=2)
    peek = "pg_logical_slot_peek_binary_changes"
    shop.sql("CREATE ROLE monitor LOGIN REPLICATION", f"REVOKE EXECUTE ON FUNCTION {peek} FROM PUBLIC")
    shop.trial.config = replace(shop.trial.config, database=shop.server.url.replace("postgres@", "monitor@"))
    assert shop.state() == "not streaming"


@pytest.mark.extended
@pytest.mark.parametrize("shop", [POSTGRES], indirect=True)
def test_a_backlog_beyond_the_limit_of_temporary_files_causes_only_a_warning(shop):
    shop.trial.attempt(commits=1)  # the position before the copy
    shop.sql("INSERT INTO orders SELECT generate_series(2, 20000)")
    shop.trial.attempt(commits=1)  # the copy
    shop.sql("ALTER ROLE postgres SET work_mem = '1MB'", "ALTER ROLE postgres SET temp_file_limit = '64kB'")
    shop.insert("orders", [20001])
    shop.trial.catch_up()
    assert any("temp_file_limit" in notice and "restore" in notice for notice in shop.trial.notices)
    assert [event["after"]["id"] for event in shop.trial.events(shop.table)] == list(range(1, 20002))


@pytest.mark.extended
@pytest.mark.parametrize("shop", [POSTGRES, MARIADB], indirect=True)
def test_a_position_of_an_earlier_version_continues_and_gets_landmarks(shop):
    shop.trial.catch_up()
    shop.server.save_disk()
    shop.insert("orders", [2])
    shop.trial.catch_up()
    stored = json.loads(shop.trial.cluster.position.to_json())
    old = {name: stored[name] for name in ("lsn", "partial", "tables", "token", "log_id", "catalog", "stale")}
    shop.trial.cluster.position = CapturePosition.from_json(json.dumps(old).encode())
    shop.insert("orders", [3])
    shop.trial.catch_up()
    assert [event["after"]["id"] for event in shop.trial.events(shop.table)] == [1, 2, 3]
    shop.restore()
    shop.grow()
    shop.assert_refused()


@pytest.mark.extended
@pytest.mark.parametrize("shop", [MARIADB], indirect=True)
def test_a_replica_that_is_behind_has_not_gone_back(shop):
    """The missing transaction is another server's, so it may still arrive."""
    shop.trial.catch_up()
    position = shop.trial.cluster.position
    shop.trial.cluster.position = replace(position, lsn=position.lsn + 1, token=f"0-7-{position.lsn + 1}")
    with pytest.raises(LostChangesError, match="a replica that is behind") as raised:
        shop.trial.attempt()
    assert not isinstance(raised.value, DatabaseWentBack)
    shop.sql("SET server_id = 7", "INSERT INTO visits VALUES (1)")
    shop.insert("orders", [2])
    shop.trial.catch_up()
    assert [event["after"]["id"] for event in shop.trial.events(shop.table)] == [1, 2]


def published_after_a_backup(shop, inserts):
    """Publish a deletion and some inserts, restore the state before them, and return these transactions for a replay."""
    shop.trial.catch_up()
    shop.server.save_disk()
    transactions = [shop.logged("DELETE FROM orders")]
    transactions += [shop.logged(f"INSERT INTO orders VALUES ({number})") for number in range(2, 2 + inserts)]
    shop.trial.catch_up()
    shop.restore()
    return transactions


@pytest.mark.parametrize("inserts", [1, 2])
@pytest.mark.parametrize("shop", [MARIADB, MYSQL], indirect=True)
def test_a_replay_without_one_transaction_is_noticed(shop, inserts):
    """MariaDB's log then has a gap. MySQL gives the free GTID to the next transaction, here in a later file."""
    _deletion, *others = published_after_a_backup(shop, inserts)
    shop.replay(*others, ["FLUSH BINARY LOGS"])
    shop.insert("orders", [100])
    shop.grow()
    shop.assert_refused(f"[:-]{shop.trial.cluster.position.lsn - inserts} is published, but the server has left it out")


@pytest.mark.parametrize("shop", [MYSQL], indirect=True)
def test_an_empty_transaction_in_place_of_a_published_one_is_noticed(shop):
    deletion, *others = published_after_a_backup(shop, 2)
    shop.replay([deletion[1], "BEGIN", "COMMIT"], *others)
    shop.grow()
    shop.assert_refused("has left it out")


@pytest.mark.extended
@pytest.mark.parametrize("shop", [MARIADB, MYSQL], indirect=True)
def test_a_log_with_all_published_transactions_continues_and_is_searched_once(shop, monkeypatch):
    """A promoted replica has such a log. One of MySQL may have applied the transactions in another order."""
    deletion, second, third, fourth = published_after_a_backup(shop, 3)
    shop.replay(deletion, *([third, second] if shop.kind == "mysql" else [second, third]), ["FLUSH BINARY LOGS"], fourth)
    shop.trial.catch_up()
    monkeypatch.setattr("quorumlog.connect.cdc.mysql.source.omitted_gtid", None)
    shop.insert("orders", [5])
    shop.trial.catch_up()
    assert [row["id"] for row in shop.trial.fold(shop.table)] == [2, 3, 4, 5]


@pytest.mark.extended
@pytest.mark.parametrize("shop", [MARIADB, MYSQL], indirect=True)
def test_an_earlier_file_that_cannot_be_read_is_no_loss(shop):
    """MySQL's is from before it had GTIDs, and MariaDB's is removed by hand."""
    if shop.kind == "mysql":
        shop.sql(*(f"SET GLOBAL gtid_mode = {mode}" for mode in ("ON_PERMISSIVE", "OFF_PERMISSIVE", "OFF")))
        shop.insert("visits", [1])
        shop.sql(*(f"SET GLOBAL gtid_mode = {mode}" for mode in ("OFF_PERMISSIVE", "ON_PERMISSIVE", "ON")))
    shop.sql("FLUSH BINARY LOGS", "INSERT INTO visits VALUES (2)")
    shop.replay(["FLUSH BINARY LOGS"], *published_after_a_backup(shop, 2))
    if shop.kind == "mariadb":
        (shop.server._directory / "data" / "binlog.000001").unlink()
    shop.insert("orders", [4])
    shop.trial.catch_up()
    assert [row["id"] for row in shop.trial.fold(shop.table)] == [2, 3, 4]


@pytest.mark.extended
@pytest.mark.parametrize("cause", ["the primary has it too", "a statement without rows", "a rollback", "a filter"])
@pytest.mark.parametrize("shop", [MARIADB], indirect=True)
def test_a_harmless_gap_in_the_log_of_a_replica_is_no_loss(shop, cause):
    shop.trial.catch_up()
    shop.server.save_disk()
    if cause == "a filter":
        shop.insert("visits", [1])
    elif cause == "a statement without rows":
        shop.sql("SET binlog_format = STATEMENT", "DELETE FROM visits")
    elif cause == "a rollback":
        shop.sql("BEGIN", "INSERT INTO visits VALUES (1)", "CREATE TEMPORARY TABLE scratch (id int)", "ROLLBACK")
    transactions = []
    if cause == "the primary has it too":
        transactions = [[f"SET gtid_seq_no = {shop.trial.cluster.position.lsn + 2}", "INSERT INTO visits VALUES (1)"]]
        shop.replay(*transactions)
    transactions += [shop.logged(f"INSERT INTO orders VALUES ({number})") for number in (2, 3)]
    shop.trial.catch_up()
    shop.restore()
    shop.replay(["FLUSH BINARY LOGS"], *transactions)
    if cause == "a filter":
        shop.sql("SET GLOBAL replicate_ignore_table = 'shop.visits'")
    shop.insert("orders", [4])
    shop.trial.catch_up()
    assert [row["id"] for row in shop.trial.fold(shop.table)] == [1, 2, 3, 4]


@pytest.mark.extended
@pytest.mark.parametrize("shop", ALL, indirect=True)
def test_a_restored_dump_causes_a_warning_without_truncate_events(shop):
    shop.trial.config = replace(shop.trial.config, truncates=False)
    shop.trial.catch_up()
    assert not any("removed rows" in notice for notice in shop.trial.notices)
    for statements in (["TRUNCATE orders"], ["DROP TABLE orders", "CREATE TABLE orders (id int PRIMARY KEY)"]):
        shop.trial.notices.clear()
        if shop.kind == "mongodb":
            with shop.server.connect(w="majority") as client:
                client.shop.orders.drop()
        else:
            shop.sql(*statements)
        shop.insert("orders", [2])
        shop.trial.catch_up()
        remedy = f"`quorumlog topics delete shop.{shop.table}`"
        assert any(notice.startswith("warning: ") and remedy in notice for notice in shop.trial.notices), statements


@pytest.mark.parametrize("shop", [POSTGRES], indirect=True)
def test_a_loss_is_remembered_until_the_capture_is_deleted(shop, tmp_path, monkeypatch):
    """The refusal stays when the evidence is gone, also if the cluster fails to store it at first."""
    path = tmp_path / "shop.toml"
    path.write_text(f'name = "shop"\ndatabase = "{shop.server.url}"\ntables = ["public.orders"]')
    with Cluster(nodes=1) as cluster:

        def run(*words):
            return CliRunner().invoke(cdc, [*words, "--config", str(path), "--bootstrap-server", cluster.bootstrap_servers])

        assert run("run", "--until-end").exit_code == 0
        shop.server.save_disk()
        shop.insert("orders", range(2, 200))
        assert run("run", "--until-end").exit_code == 0
        shop.restore()

        commit, failures = change_capture.EventPublisher.commit, [TransientClusterError("the cluster is gone")]

        def fail_once(publisher, position):
            if position.loss and failures:
                raise failures.pop()
            commit(publisher, position)

        monkeypatch.setattr(change_capture.EventPublisher, "commit", fail_once)
        capture = change_capture.Capture(shop.trial.config, {"bootstrap.servers": cluster.bootstrap_servers}, DeadlineStop(), id)
        with pytest.raises(DatabaseWentBack, match="has lost its log") as raised:
            capture.run(until_current=True)
        assert not failures

        shop.grow()
        monkeypatch.setattr("quorumlog.connect.cdc.postgres.source.has_landmarks", lambda *_: True)
        again = run("run", "--until-end")
        assert (again.exit_code, str(raised.value) in again.output) == (1, True)
        assert json.loads(run("status", "--output", "json").stdout)["state"] == "lost"
        assert run("delete", "--yes").exit_code == run("run", "--until-end").exit_code == 0
        assert run("verify").stdout.startswith("public.orders: equal, 1 row")


def test_a_position_keeps_its_landmarks_and_its_loss():
    position = CapturePosition(7, last_commit=Landmark(5, "a"), last_copy=Landmark(9), loss="it was restored")
    assert CapturePosition.from_json(position.to_json()) == position


@pytest.mark.parametrize(
    ("gtids", "gtid", "before"),
    [
        (MariaGtids("0-1-17,10-2-5"), "0-1-9", "10-2-5,0-1-8"),
        (MariaGtids("0-1-17,1-2-5"), "1-2-1", "0-1-17"),
        (MySqlGtids("a:1-9:12,b:1"), "a:5", "b:1-1,a:1-4:6-9:12-12"),
        (MySqlGtids("a:1-9,b:1"), "b:1", "a:1-9"),
    ],
)
def test_the_log_is_requested_from_one_transaction(gtids, gtid, before):
    assert str(gtids.before(gtid)) == before
