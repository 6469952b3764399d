"""Tests of change capture on a real MariaDB, or with QUORUMLOG_TEST_MYSQL=1 on the `mysqld` in the PATH."""

import os
import random
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from types import SimpleNamespace
from typing import Any

import pymysql
import pytest

from quorumlog.connect.cdc import change_capture as capture_module
from quorumlog.connect.cdc.change_capture import open_source
from quorumlog.connect.cdc.config import config_of
from quorumlog.connect.cdc.errors import CaptureError, LostChangesError, SnapshotError
from quorumlog.connect.cdc.mysql import snapshot as snapshot_module
from quorumlog.connect.cdc.mysql.connection import MySqlConnection
from quorumlog.connect.cdc.mysql.source import MySqlSource
from quorumlog.connect.cdc.position import CapturePosition
from quorumlog.connect.cdc.source import CaptureSource
from quorumlog.connect.cdc.streaming import StreamRun
from quorumlog.connect.errors import TransientClusterError, TransientDatabaseError
from tests.connect.cdc_events import FOLDER, MemoryPublisher, assert_same_as_debezium, capture, values_of, wait_for_turn
from tests.connect.mysql_oracle import run_seed
from tests.support.databases import MariaServer, mysql_server
from tests.support.waiting import wait_until

IS_MYSQL = bool(os.environ.get("QUORUMLOG_TEST_MYSQL"))
TABLE = "CREATE TABLE a (id int PRIMARY KEY, version int)"
NO_PAD = "utf8mb4_0900_bin" if IS_MYSQL else "utf8mb4_nopad_bin"


class Shop:
    """An initially empty MariaDB or MySQL database, whose captured changes go to a fake topic in memory."""

    def __init__(self, url: str, cursor: Any) -> None:
        self.url, self._cursor, self.memory = url, cursor, MemoryPublisher()

    def run(self, *statements: str | bytes) -> list[Any]:
        for statement in statements:
            self._cursor.execute(statement)
        return list(self._cursor)

    def capture(self, tables: str = "captured.*", **settings: object) -> list[Any]:
        """Run the capture once, and return the events that this run has published."""
        known = len(values_of(self.memory))
        capture(self.url, self.memory, [tables], **settings)
        return values_of(self.memory)[known:]

    def fail_after(self, commits: int, tables: str = "captured.*") -> None:
        self.memory.commits_left = commits
        with pytest.raises(TransientClusterError):
            self.capture(tables)
        self.memory.commits_left = 10**9

    def source(self) -> closing[CaptureSource]:
        return closing(open_source(config_of({"name": "shop", "database": self.url, "tables": ["captured.*"]})))


@pytest.fixture(scope="module", params=["mysql" if IS_MYSQL else pytest.param("mariadb", marks=pytest.mark.needs("mariadb"))])
def server(request: pytest.FixtureRequest) -> Iterator[MariaServer]:
    if IS_MYSQL:
        with mysql_server() as found:
            yield found
    else:
        yield request.getfixturevalue("mariadb")


@pytest.fixture
def shop(server: MariaServer) -> Iterator[Shop]:
    with server.connect(autocommit=True) as connection:
        shop = Shop(server.url, connection.cursor())
        shop.run("CREATE DATABASE captured CHARSET utf8mb4", "USE captured", "SET sql_mode = ''")
        yield shop
        shop.run("DROP DATABASE captured")


def test_events_are_those_of_debezium(shop: Shop) -> None:
    """A capture whose database user has only the documented permissions publishes the same events as Debezium."""
    grants = "SELECT, REPLICATION SLAVE, REPLICATION CLIENT" + (", LOCK TABLES" if IS_MYSQL else "")
    shop.run("CREATE USER capture@localhost IDENTIFIED BY 'p@ss'", f"GRANT {grants} ON *.* TO capture@localhost")
    shop.url = shop.url.replace("root@", "capture:p%40ss@")
    for name in ("tables.sql", "changes.sql"):
        shop.run(*(FOLDER / "mysql" / name).read_text().split(";\n")[:-1])
        shop.capture(format="json-with-schema", recopy=False, inexact_tables=["*"])
    assert_same_as_debezium(
        shop.memory, (FOLDER / "mysql" / ("events.jsonl" if IS_MYSQL else "mariadb-events.jsonl")).read_text()
    )


def odd_values(rng: random.Random) -> dict[str, list[str]]:
    """Return SQL expressions for edge-case values, by column type."""
    values = {
        "year": ["0", "2155"],
        "bigint unsigned": [str(2**64 - 1)],
        "float": ["3.4028234e38", "1e-45", "16777217", "0.123456789"],
        "float(7, 2)": ["1.1"],
        "double(7, 2)": ["1.1"],
        "double": ["1e15", "5e-324", "0.1e0 + 0.2e0"],
        "decimal(8, 2) zerofill": ["1.5"],
        "bit(64)": [str(2**64 - 1)],
        "date NOT NULL": ["'2020-00-01'", "'0001-01-01'"],
        r"enum('it''s', 'a,b', 'c\\d', 'é') CHARSET latin1": ["0", "1", "2", "3", "4"],
        f"set{tuple('abcdefghijk')}": ["0", "1025"],
        "int AS (id * 0 + 7) VIRTUAL": ["DEFAULT"],
        "multipoint": ["ST_GeomFromText('MULTIPOINT(1 1, 2 2)')"],
        "text CHARSET latin1": ["x'8081ff'"],
        "json": [
            """'{"a": [1.5, null, true, -70000, 1e15, 1e-7, 1e-20, 1234567890123456.5], "é": {}}'""",
            "JSON_ARRAY(REPEAT('x', 70000), 70000)",
        ],
    }
    for charset in ("utf16", "utf32", "ucs2", "sjis", "gbk", "koi8r"):
        values[f"char(5) CHARSET {charset}"] = ["'яa '", "''"]
    for scale in range(7):
        values[f"time({scale})"] = ["'-00:00:00.012345'", "'-838:59:58.987654'", "'-01:00:00'"]
        values[f"datetime({scale})"] = values[f"timestamp({scale}) NULL"] = ["0", "'2001-02-03 04:05:06.012345'"]
    for _ in range(40):
        whole, scale = rng.randint(1, 35), rng.randint(0, 30)
        values[f"decimal({whole + scale}, {scale})"] = [
            f"{sign}{rng.randrange(10**whole)}.{rng.randrange(10**scale)}" for sign in "+-"
        ]
    if IS_MYSQL:
        values["json"].append("JSON_ARRAY(1.50, NOW(6), CURDATE(), TIME'-01:02:03', x'00ff')")
    else:
        values["uuid"] = ["'123e4567-e89b-12d3-a456-426655440000'", "'123e4567-e89b-72d3-a456-426655440000'"]
        values["inet6"] = ["'2001:db8::'", "'::ffff:1.2.3.4'", "'1:0:2:3:4:5:6:7'", "'::1'", "'::'"]
        values["inet4"] = ["'10.0.0.0'"]
        values["text COLLATE utf8mb4_uca1400_ai_ci UNIQUE"] = ["UUID()"]
    return values


def test_the_log_has_the_values_that_a_query_has(shop: Shop) -> None:
    """Values decoded from the binary log equal those that a query returns, for edge cases of many column types."""
    values = odd_values(random.Random(1))
    shop.run(f"CREATE TABLE a (id int PRIMARY KEY, {', '.join(f'c{place} {name}' for place, name in enumerate(values))})")
    for number in range(5):
        shop.run(f"INSERT INTO a VALUES ({number}, {', '.join(some[number % len(some)] for some in values.values())})")
    copied = shop.capture(format="json-with-schema", inexact_tables=["*"])
    shop.run("DELETE FROM a ORDER BY id")
    assert len(copied) == 5
    for read, deleted in zip(copied, shop.capture(format="json-with-schema"), strict=True):
        assert read["payload"]["after"] == deleted["payload"]["before"]
        assert read["schema"] == deleted["schema"]


@pytest.mark.parametrize(
    ("kind", "exact", "inexact", "effect"),
    [
        ("bigint unsigned", 2**63 - 1, 2**63, "becomes negative"),
        ("date", "2024-02-29", "0000-00-00", "becomes null"),
        ("datetime NOT NULL", "2020-01-31 10:00:00", "2020-00-01 10:00:00", "becomes 1970-01-01"),
    ],
)
def test_a_value_that_an_event_would_change_stops_the_capture(shop: Shop, kind, exact, inexact, effect) -> None:
    shop.run(f"CREATE TABLE a (id int PRIMARY KEY, value {kind})", f"INSERT INTO a VALUES (1, '{exact}')")
    assert len(shop.capture()) == 1
    shop.run(f"INSERT INTO a VALUES (2, '{inexact}')")
    with pytest.raises(CaptureError, match=f"captured.a: column value has '{inexact}' .* which {effect}"):
        shop.capture()
    assert len(shop.capture(inexact_tables=["captured.a"])) == 1


@pytest.mark.parametrize(
    ("statement", "reason"),
    [
        ("SET GLOBAL sync_binlog = 0", "a power cut can lose transactions"),
        ("CREATE TABLE b (id enum('', 'x') PRIMARY KEY)", "has the label ''"),
        *([] if IS_MYSQL else [("CREATE TABLE b (id int REFERENCES a (id) ON DELETE CASCADE)", "changes rows without logging")]),
    ],
)
def test_a_capture_that_could_miss_changes_does_not_start(shop: Shop, statement, reason) -> None:
    shop.run(TABLE, "INSERT INTO a VALUES (1, 0)", statement)
    try:
        with pytest.raises(CaptureError, match=f"{reason}.*`incomplete_tables` allows this"):
            shop.capture()
        assert len(shop.capture(incomplete_tables=["captured.*"])) == 1
    finally:
        shop.run("SET GLOBAL sync_binlog = 1")


def test_a_running_capture_stops_at_a_new_key_that_loses_changes(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    shop.run(TABLE)
    shop.capture()
    start = MySqlSource.start

    def start_and_alter(source, stored, store):
        position = start(source, stored, store)
        shop.run("ALTER TABLE a MODIFY id enum('', 'x')")
        return position

    monkeypatch.setattr(MySqlSource, "start", start_and_alter)
    with pytest.raises(CaptureError, match="has the label ''"):
        shop.capture()


@pytest.mark.sampled(every=7)
@pytest.mark.parametrize(
    ("key_type", "value"),
    [
        ("varchar(40)", "IF({0} % 2, UPPER(SHA2({0}, 224)), SHA2({0}, 224))"),
        (f"char(9) COLLATE {NO_PAD}", "CONCAT({0} DIV 3, ELT(1 + {0} % 3, '', '\\t', '\\ta'))"),
        (f"char(9) COLLATE {NO_PAD}", "CONCAT({0} DIV 2, ELT(1 + {0} % 2, '', '\\n'))"),
        ("binary(3)", "UNHEX(SHA2({0}, 224))"),
        ("enum('z', 'm', 'a')", "1 + {0} % 3"),
        ("decimal(30, 2)", "100000000000000000000 + {0} / 100"),
        ("time", "SEC_TO_TIME(({0} - 150) * 9000)"),
        ("float", "{0} / 7"),
        *([] if IS_MYSQL else [("uuid", "INSERT(INSERT(MD5({0}), 13, 1, '4'), 17, 1, 'a')")]),
    ],
)
def test_an_interrupted_copy_continues(shop: Shop, monkeypatch: pytest.MonkeyPatch, key_type: str, value: str) -> None:
    """An interrupted copy resumes in the database's key order, and publishes every later update of each copied row."""
    monkeypatch.setattr(capture_module, "COPIED_MAX", 100)
    shop.run(f"CREATE TABLE a (first {key_type}, id int, version int, PRIMARY KEY (first, id))")
    shop.run(f"INSERT INTO a VALUES {', '.join(f'({value.format(number)}, {number}, 0)' for number in range(250))}")
    for commits in (2, 1):
        shop.fail_after(commits)
        shop.run("UPDATE a SET version = version + 1")
    shop.capture()
    histories = [""] * 250
    for event in values_of(shop.memory):
        histories[event["after"]["id"]] += f"{event['op']}{event['after']['version']}"
    assert sorted(histories) == ["r0u1u2"] * 100 + ["r1u2"] * 100 + ["r2"] * 50


@pytest.mark.extended
def test_long_keys_are_copied_in_order(shop: Shop) -> None:
    """Keys with a long common prefix are copied in order, so that a resumed copy skips and repeats no rows."""
    shop.run("CREATE TABLE a (name text COLLATE utf8mb4_unicode_ci, id int, PRIMARY KEY (name(650), id))")
    shop.run("INSERT INTO a VALUES (CONCAT(REPEAT('x', 600), 'a'), 2), (CONCAT(REPEAT('x', 600), 'b'), 1)")
    assert [event["after"]["name"][-1] for event in shop.capture()] == ["a", "b"]


@pytest.mark.extended
def test_a_copy_does_not_continue_at_an_unknown_label(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(capture_module, "COPIED_MAX", 100)
    shop.run("CREATE TABLE a (mood enum('😀', 'x'), id int, PRIMARY KEY (mood, id))")
    shop.run(f"INSERT INTO a VALUES {', '.join(f'(1, {number})' for number in range(101))}")
    shop.fail_after(2)
    with pytest.raises(LostChangesError, match="key mood has '😀'"):
        shop.capture()


@pytest.mark.extended
def test_a_table_is_not_replaced_while_it_waits_for_its_copy(shop: Shop) -> None:
    """A snapshot blocks RENAME of a table that it has yet to copy, since it would miss the replacement's rows."""
    shop.run(TABLE, "CREATE TABLE new LIKE a", "CREATE TABLE done LIKE a", "SET lock_wait_timeout = 0")
    shop.capture("captured.done")
    with shop.source() as source:
        source.tables()
        source.start(shop.memory.position, shop.memory.commit)
        with closing(source.snapshot()):
            with pytest.raises(pymysql.OperationalError, match="Lock wait timeout"):
                shop.run("RENAME TABLE a TO old, new TO a")
            shop.run("SET lock_wait_timeout = 60", "DROP TABLE done")


@pytest.mark.extended
def test_a_copy_gives_way_to_ddl(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_module, "PROBE_S", 0)
    shop.run(TABLE, "INSERT INTO a VALUES (1, 0), (2, 0)")
    with ThreadPoolExecutor() as pool, shop.source() as source:
        source.tables()
        source.start(None, shop.memory.commit)
        with closing(source.snapshot()) as snapshot:
            _, rows = snapshot.read("captured.a", None)
            assert next(rows) == ["1", "0"]
            altering = pool.submit(shop.run, "ALTER TABLE a ADD note text")
            with closing(MySqlConnection(shop.url)) as other:
                while not other.run("SELECT 1 FROM information_schema.processlist WHERE state LIKE '%metadata lock'"):
                    assert not altering.done()
            with pytest.raises(SnapshotError):
                next(rows)
        assert altering.result(60) == []


@pytest.mark.extended
def test_a_large_transaction_continues_with_another_table(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(capture_module, "PARTIAL_CHANGES", 2)
    shop.run(TABLE, "CREATE TABLE b LIKE a")
    shop.capture("captured.a")
    shop.run("BEGIN", "INSERT INTO b VALUES (9, 0)", *(f"INSERT INTO a VALUES ({number}, 0)" for number in range(5)), "COMMIT")
    shop.fail_after(1, "captured.a")
    with pytest.raises(CaptureError, match=r"finish it with table captured\.a"):
        shop.capture("captured.b")
    shop.capture()
    assert [event["after"]["id"] for event in values_of(shop.memory)] == [0, 1, 9, 2, 3, 4]


@pytest.mark.extended
def test_unrelated_statements_between_changes_produce_no_events(shop: Shop) -> None:
    shop.run(TABLE)
    shop.capture("captured.a")
    shop.run("CREATE TABLE b ENGINE MyISAM AS SELECT 1 AS id" if not IS_MYSQL else "CREATE TABLE b (id int) ENGINE MyISAM")
    shop.run("INSERT INTO b VALUES (1)", "TRUNCATE b", "CREATE TABLE c AS SELECT 1 AS id", "FLUSH BINARY LOGS")
    shop.run("XA START 'x'", "INSERT INTO c VALUES (2)", "XA END 'x'", "XA PREPARE 'x'", "XA COMMIT 'x'")
    shop.run("USE mysql", "/* a */ truncate TABLE `captured` . a", "USE captured")
    shop.run("BEGIN", "INSERT INTO a VALUES (1, 0)", "SAVEPOINT s", "INSERT INTO a VALUES (2, 0)", "ROLLBACK TO s", "COMMIT")
    shop.run("CREATE TABLE new LIKE a", "INSERT INTO new SELECT * FROM a", "RENAME TABLE a TO old, new TO a", "DELETE FROM a")
    assert [event["op"] for event in shop.capture("captured.a", recopy=False)] == ["t", "c", "d"]


@pytest.mark.extended
@pytest.mark.parametrize(
    ("prefix", "table", "charset"),
    [
        ("", "bücher", "latin1"),
        ("", "in_€", "utf8"),
        *([] if IS_MYSQL else [("SET STATEMENT lock_wait_timeout = 5 FOR", "a", "utf8")]),
    ],
)
def test_spellings_of_truncate(shop: Shop, prefix: str, table: str, charset: str) -> None:
    shop.run(f"CREATE TABLE {table} (id int PRIMARY KEY)")
    shop.capture()
    shop.run(f"SET NAMES {charset}, auto_increment_increment = 2", f"{prefix} TRUNCATE {table}".encode(charset))
    assert [event["op"] for event in shop.capture()] == ["t"]


@pytest.mark.extended
def test_an_event_of_several_packets(shop: Shop) -> None:
    shop.run("CREATE TABLE a (id int PRIMARY KEY, x longtext, y longtext)")
    shop.capture()
    shop.run("INSERT INTO a VALUES (1, REPEAT('x', 9000000), REPEAT('y', 9000000))", "FLUSH BINARY LOGS")
    [event] = shop.capture()
    assert event["after"]["y"].count("y") == 9_000_000


UPDATE = "UPDATE a SET version = 1"


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    ("statements", "message"),
    [
        (["SET binlog_format = STATEMENT", UPDATE], "changes captured.a without binlog_format=ROW"),
        *(
            ([f"SET STATEMENT binlog_format = STATEMENT FOR {prefix} {UPDATE}"], "without binlog_format=ROW")
            for prefix in ([] if IS_MYSQL else ["", "ANALYZE", "ANALYZE FORMAT=JSON"])
        ),
        (["SET binlog_row_image = MINIMAL", UPDATE], "without binlog_row_image=FULL"),
        (["SET GLOBAL binlog_row_metadata = MINIMAL", UPDATE, "SET GLOBAL binlog_row_metadata = FULL"], "binlog_row_metadata"),
        (["XA START 'x'", UPDATE, "XA END 'x'", "XA PREPARE 'x'", "XA ROLLBACK 'x'"], "with XA"),
        (["ALTER TABLE a ENGINE MyISAM"], "engine MyISAM"),
        *([(["SET binlog_transaction_compression = ON", UPDATE], "a compressed transaction")] if IS_MYSQL else []),
    ],
)
def test_unsupported_binlog_settings_xa_and_myisam_stop_the_capture(shop: Shop, statements: list[str], message: str) -> None:
    shop.run(TABLE, "INSERT INTO a VALUES (1, 0)")
    shop.capture()
    shop.run(*statements)
    with pytest.raises(CaptureError, match=message):
        shop.capture("captured.a")
    assert len(shop.memory.records) == 1


@pytest.mark.extended
def test_wrong_settings_are_named(shop: Shop) -> None:
    shop.run("SET GLOBAL binlog_row_image = MINIMAL")
    try:
        with pytest.raises(CaptureError, match="has binlog_row_image='MINIMAL'; set binlog_row_image='FULL'"):
            shop.capture()
    finally:
        shop.run("SET GLOBAL binlog_row_image = FULL")


def purge(shop: Shop) -> None:
    """Start a new binary log file, and purge all older ones.

    This needs retries: the server keeps a file until its last reader has left, and InnoDB has synced its transactions.
    """
    shop.run("FLUSH BINARY LOGS")
    newest = shop.run("SHOW BINARY LOGS")[-1][0]

    def try_purge() -> bool:
        shop.run(f"PURGE BINARY LOGS TO '{newest}'")
        return len(shop.run("SHOW BINARY LOGS")) == 1

    wait_until(try_purge, lambda: f"one binary log, not {shop.run('SHOW BINARY LOGS')}", pause_s=0.01)


def test_only_what_is_published_may_be_purged(shop: Shop) -> None:
    """Purging binary logs is harmless up to the capture's position, and beyond it raises LostChangesError.

    The position advances even if only other tables change.
    """
    shop.run(TABLE)
    shop.capture()
    shop.run("CREATE TABLE b AS SELECT 1 AS id")
    shop.capture("captured.a")
    purge(shop)
    assert shop.capture("captured.a") == []
    shop.run("INSERT INTO a VALUES (1, 0)")
    purge(shop)
    with pytest.raises(LostChangesError, match=r"is purged .* `quorumlog cdc delete --config FILE`"):
        shop.capture()
    with shop.source() as source:
        assert source.status(shop.memory.position).state == "lost"


def test_the_position_of_another_server_is_refused(shop: Shop) -> None:
    shop.run(TABLE)
    for token in ("5-1-7", "3e11fa47-71ca-11e1-9e33-c80aa9429562:1-7", ""):
        shop.memory.position = CapturePosition(7, token=token)
        with pytest.raises(LostChangesError, match="reset or replaced"):
            shop.capture()


def test_only_one_process_holds_the_capture_lock(shop: Shop) -> None:
    shop.run(TABLE)
    shop.capture()
    with shop.source() as first, shop.source() as second:
        wait_for_turn(first)
        assert second.status(shop.memory.position).state == "running"
        with pytest.raises(TransientDatabaseError, match="a capture is running"):
            second.drop()


@pytest.mark.extended
def test_large_values_are_captured_completely(shop: Shop) -> None:
    """Values of 9 MB are captured completely, although functions such as HEX return null above max_allowed_packet."""
    shop.run("CREATE TABLE a (id int PRIMARY KEY, scan longblob, text longtext CHARSET sjis)")
    shop.run("INSERT INTO a VALUES (1, REPEAT('a', 9000000), '')")
    [copied] = shop.capture()
    shop.run("INSERT INTO a VALUES (2, '', REPEAT(CONVERT('aソ' USING sjis), 3000000))", "FLUSH BINARY LOGS")
    [created] = shop.capture()
    assert copied["after"]["scan"] == "YWFh" * 3_000_000 and created["after"]["text"] == "aソ" * 3_000_000


def test_rows_are_published_again_if_ddl_changes_them(shop: Shop) -> None:
    shop.run(TABLE, "INSERT INTO a VALUES (1, 0)", "CREATE TABLE new LIKE a", "INSERT INTO new VALUES (7, 7)")
    shop.capture("captured.a")
    shop.run("ALTER TABLE a ADD note text", "ALTER TABLE a ADD size int DEFAULT 5", "UPDATE a SET version = 1")
    row = {"id": 1, "version": 1, "note": None, "size": 5}
    assert [(event["op"], event["after"]) for event in shop.capture("captured.a")] == [("u", row), ("r", row)]
    shop.run("RENAME TABLE a TO old, new TO a")
    events = shop.capture("captured.a") + shop.capture("captured.a")
    assert [(event["op"], event["after"]) for event in events] == [("t", None), ("r", {"id": 7, "version": 7})]


@pytest.mark.extended
def test_reads_and_rollbacks_need_no_new_copy(shop: Shop) -> None:
    shop.run(TABLE, "CREATE TABLE tally (a int)")
    shop.capture("captured.a")
    shop.run("SET binlog_format = STATEMENT", "INSERT INTO tally (a) SELECT COUNT(*) FROM a", "SET binlog_format = ROW")
    shop.run("BEGIN", "INSERT INTO a VALUES (1, 0)", "CREATE TEMPORARY TABLE first (id int)", "ROLLBACK")
    shop.run("BEGIN", "INSERT INTO a VALUES (2, 0)", "SAVEPOINT s", UPDATE, "CREATE TEMPORARY TABLE second (id int)")
    shop.run("ROLLBACK TO s", "COMMIT", "DROP TABLE a", TABLE)
    assert [(event["op"], event["after"]) for event in shop.capture("captured.a")] == [
        ("c", {"id": 2, "version": 0}),
        ("t", None),
    ]


@pytest.mark.extended
def test_the_check_names_each_problem_with_its_remedy(shop: Shop) -> None:
    shop.run(TABLE, "CREATE TABLE b (id int) ENGINE MyISAM", "CREATE TABLE `ä` LIKE a", "CREATE TABLE `ö` LIKE a")
    shop.run("CREATE TABLE c (id int, FOREIGN KEY (id) REFERENCES a (id) ON DELETE CASCADE)")
    shop.run("CREATE USER checker@localhost", "GRANT SELECT ON captured.* TO checker@localhost")
    shop.url = shop.url.replace("root@", "checker@")
    with shop.source() as source:
        found = [one for one in source.check() if one.table or one.verdict == "refused"]
    verdicts = {one.table.removeprefix("captured."): one.verdict for one in found}
    assert verdicts.pop("c") == "refused" or IS_MYSQL
    assert sorted([verdicts.pop("ä"), verdicts.pop("ö")]) == ["ok", "refused"]
    assert verdicts == {"": "refused", "a": "ok", "b": "refused"}
    shop.run(*(one.sql for one in found if one.sql), "DROP TABLE `ö`, c")
    with shop.source() as source:
        assert [one for one in source.check() if one.verdict == "refused"] == []
    assert shop.capture() == []


@pytest.mark.extended
@pytest.mark.slow
def test_random_tables_and_statements(server: MariaServer) -> None:
    accepted = sum((run_seed(server, seed) for seed in range(8)), Counter())
    assert min(accepted[kind] for kind in ("change", "transaction", "alter", "swap", "read")) > 0, accepted


@pytest.mark.extended
def test_a_running_capture_finds_new_tables(shop: Shop) -> None:
    """A running capture picks up a new InnoDB table, and only reports a new MyISAM table that a restart would refuse."""
    shop.run(TABLE)
    shop.capture()
    notices = []
    config = config_of({"name": "shop", "database": shop.url, "tables": ["captured.*"]})
    for statement, needs_copy in (
        ("CREATE VIEW v AS SELECT 1", False),
        ("CREATE TABLE b (id int) ENGINE MyISAM", False),
        ("ALTER TABLE b ENGINE InnoDB", True),
    ):
        streaming = StreamRun(shop.memory.position, None, None, tombstones=True, truncates=True)
        observer = SimpleNamespace(on_notice=notices.append, on_wait=lambda: None)
        with closing(open_source(config, observer)) as source, closing(source.stream(streaming)):
            shop.run(statement)
            source.keep_lock_alive()
        assert streaming.needs_copy is needs_copy
    assert len(notices) == 1 and "captured.b: its engine is MyISAM" in notices[0]
    shop.run("INSERT INTO b VALUES (7)")
    assert [(event["op"], event["after"]) for event in shop.capture()] == [("r", {"id": 7})]


@pytest.mark.extended
def test_defaults_of_sessions_do_not_matter(shop: Shop) -> None:
    settings = {"max_join_size": 1, "wait_timeout": 1}
    if IS_MYSQL:
        settings["show_gipk_in_create_table_and_information_schema"] = 0
        shop.run("SET sql_generate_invisible_primary_key = ON", "CREATE TABLE a (version int)")
    else:
        settings["idle_readonly_transaction_timeout"] = 1
        shop.run("CREATE TABLE a (my_row_id serial INVISIBLE PRIMARY KEY, version int)")
    shop.run("INSERT INTO a VALUES (5), (6)", *(f"SET GLOBAL {name} = {value}" for name, value in settings.items()))
    try:
        assert [event["after"] for event in shop.capture()] == [{"my_row_id": 1, "version": 5}, {"my_row_id": 2, "version": 6}]
        with closing(MySqlConnection(shop.url)) as connection:
            assert all(connection.value(f"@@{name}") != str(value) for name, value in settings.items() if "timeout" in name)
    finally:
        shop.run(*(f"SET GLOBAL {name} = DEFAULT" for name in settings))


@pytest.mark.extended
def test_the_check_warns_if_a_pattern_may_have_hidden_tables(shop: Shop) -> None:
    shop.run(TABLE, "CREATE TABLE b LIKE a", "CREATE USER narrow@localhost", "GRANT SELECT ON a TO narrow@localhost")
    shop.url = shop.url.replace("root@", "narrow@")
    with shop.source() as source:
        [warning] = [one for one in source.check() if "captured.*" in one.reason]
    shop.run(warning.sql)
    with shop.source() as source:
        found = source.check()
    assert warning not in found and [one.table for one in found if one.verdict == "ok"] == ["captured.a", "captured.b"]


@pytest.mark.extended
@pytest.mark.parametrize(
    ("statements", "rows"),
    [
        (["ALTER TABLE a DROP c", "ALTER TABLE a ADD c int"], [{"id": 1, "c": None}]),
        (["ALTER TABLE a ADD c int, DROP COLUMN `C`"], [{"id": 1, "c": None}]),
        (["ALTER TABLE a MODIFY c enum('NEW')"], [{"id": 1, "c": "NEW"}]),
        (["ALTER TABLE a MODIFY c enum('new', 'paid')"], []),
    ],
)
def test_rows_are_copied_again_if_ddl_changes_a_column_without_a_default(
    shop: Shop, statements: list[str], rows: list[Any]
) -> None:
    shop.run("SET sql_mode = DEFAULT", "CREATE TABLE a (id int PRIMARY KEY, c enum('new'))", "INSERT INTO a VALUES (1, 'new')")
    shop.capture()
    for statement in statements:
        shop.run("UPDATE a SET id = id + 1", "UPDATE a SET id = 1", statement)
        events = shop.capture()
    assert [event["after"] for event in events if event["op"] == "r"] == rows


@pytest.mark.extended
def test_a_comparison_gives_way_to_ddl(shop: Shop, monkeypatch: pytest.MonkeyPatch) -> None:
    """A table scan for verification aborts when an ALTER TABLE waits for its lock.

    The result is larger than the connection's buffers, so the query still holds the lock.
    """
    monkeypatch.setattr(snapshot_module, "PROBE_S", 0)
    shop.run("CREATE TABLE a (v longtext)", *["INSERT INTO a VALUES (REPEAT('x', 2000000))"] * 8)
    with shop.source() as source, ThreadPoolExecutor(1) as pool, closing(MySqlConnection(shop.url)) as other:
        source.tables()
        _, rows = source.scan("captured.a", CapturePosition(0))
        next(rows)
        altered = pool.submit(shop.run, "ALTER TABLE a ADD w int")
        while not any("metadata lock" in (row[6] or "") for row in other.run("SHOW PROCESSLIST")):
            assert not altered.done()
        with pytest.raises(SnapshotError):
            list(rows)
        altered.result(60)


@pytest.mark.extended
def test_a_copy_does_not_wait_for_users_of_other_tables(shop: Shop) -> None:
    shop.run(TABLE, "INSERT INTO a VALUES (1, 0)", "CREATE TABLE b (id int)", "LOCK TABLES b WRITE")
    events = shop.capture("captured.a")
    shop.run("UNLOCK TABLES")
    assert [event["op"] for event in events] == ["r"]


@pytest.mark.extended
def test_a_copy_causes_no_deadlock(shop: Shop) -> None:
    """A copy does not deadlock with a transaction that writes to the same tables in the opposite order."""
    shop.run(TABLE, "CREATE TABLE b LIKE a", "BEGIN", "INSERT INTO b VALUES (1, 0)")
    with ThreadPoolExecutor(1) as pool, closing(MySqlConnection(shop.url)) as other:
        copied = pool.submit(shop.capture)
        while not copied.done() and not any("metadata lock" in (row[6] or "") for row in other.run("SHOW PROCESSLIST")):
            time.sleep(0.01)
        shop.run("INSERT INTO a VALUES (2, 0)", "COMMIT")
        copied.result(60)
    shop.capture()
    assert sorted(event["after"]["id"] for event in values_of(shop.memory)) == [1, 2]


@pytest.mark.extended
def test_a_user_with_reload_can_copy(shop: Shop) -> None:
    grants = "SELECT, RELOAD, REPLICATION SLAVE, REPLICATION CLIENT"
    shop.run(TABLE, "INSERT INTO a VALUES (1, 0)", "CREATE USER flusher@localhost", f"GRANT {grants} ON *.* TO flusher@localhost")
    shop.url = shop.url.replace("root@", "flusher@")
    assert [event["op"] for event in shop.capture()] == ["r"]
