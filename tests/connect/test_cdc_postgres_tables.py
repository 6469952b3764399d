"""Tests of the events that PostgreSQL migrations cause, and of the captured values of each type."""

import json
from base64 import b64encode
from dataclasses import replace

import psycopg
import pytest

from quorumlog.connect.cdc import change_capture
from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.position import CapturePosition
from quorumlog.connect.cdc.postgres import shapes, tracker
from quorumlog.connect.cdc.postgres.catalog import MONEY_ID, PostgresType
from quorumlog.connect.cdc.postgres.values import kind_of
from tests.connect.cdc_oracle import Trial
from tests.connect.postgres_oracle import EXTERNAL, compare, empty_database, run_seed
from tests.connect.postgres_values import KINDS, OWN_TYPES, large_value, values_of

PLAIN = "CREATE TABLE a (id int PRIMARY KEY, v varchar(5), m numeric(5,2)); INSERT INTO a VALUES (1, 'x'), (11, 'y')"
PARTED = """
CREATE TABLE a (id int PRIMARY KEY, v text) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF a FOR VALUES FROM (0) TO (10); CREATE TABLE middle PARTITION OF a FOR VALUES FROM (10) TO (20);
CREATE TABLE high (id int PRIMARY KEY, v text); INSERT INTO a VALUES (1), (11)"""
ENUM = "CREATE TYPE mood AS ENUM ('ok'); CREATE TABLE a (id int PRIMARY KEY, v mood[]); INSERT INTO a VALUES (1, '{ok}')"
DEFERRED = "CREATE TABLE a (id int PRIMARY KEY DEFERRABLE); ALTER TABLE a REPLICA IDENTITY FULL; INSERT INTO a VALUES (1), (2)"
KEYLESS = "CREATE TABLE a (id int, v int); ALTER TABLE a REPLICA IDENTITY FULL; INSERT INTO a VALUES (1, 1)"
ATTACH = "ALTER TABLE a ATTACH PARTITION high FOR VALUES FROM (20) TO (30)"
CREATE = "CREATE TABLE top PARTITION OF a FOR VALUES FROM (30) TO (40)"


@pytest.fixture
def url(postgres):
    with empty_database(postgres) as found:
        yield found


@pytest.fixture
def sql(url):
    with psycopg.connect(url, autocommit=True) as connection:
        yield lambda statement: connection.execute(statement.encode())


def ops_after(url, sql, setup, statements, **settings):
    """Run `setup` and then each statement in its own transaction, and return the trial and the statements' event ops."""
    sql(setup)
    trial = Trial(url, ["public.a"], **settings)
    trial.catch_up()
    copied = len(trial.events("public.a"))
    for statement in statements.split("; "):
        sql(statement)
    trial.catch_up()
    return trial, "".join(event["op"] for event in trial.events("public.a")[copied:])


@pytest.mark.sampled(every=6)
@pytest.mark.parametrize(
    ("setup", "statements", "ops"),
    [
        # No copy.
        (PLAIN, "ALTER TABLE a ADD w int; UPDATE a SET w = 1; ALTER TABLE a ALTER w SET NOT NULL, DROP v", "uu"),
        (PLAIN, "ALTER TABLE a ALTER v TYPE text, ALTER m TYPE numeric(9,2), REPLICA IDENTITY FULL", ""),
        (PLAIN, "VACUUM FULL a; REINDEX TABLE CONCURRENTLY a; TRUNCATE a", "t"),
        (ENUM, "ALTER TYPE mood ADD VALUE 'sad' BEFORE 'ok'", ""),
        (PARTED, f"VACUUM FULL a; {CREATE}; INSERT INTO a VALUES (31); {ATTACH}", "c"),
        (PARTED, "TRUNCATE a; INSERT INTO a VALUES (2)", "tc"),
        (DEFERRED, "UPDATE a SET id = id + 10", "dcdc"),
        (KEYLESS, "UPDATE a SET id = 2; ALTER TABLE a DROP v; UPDATE a SET id = 3", "uu"),
        # Rows are published again, after the changes that came before.
        (PLAIN, "DELETE FROM a WHERE id = 1; ALTER TABLE a ADD w int DEFAULT 5", "dr"),
        (PLAIN, "ALTER TABLE a ALTER v TYPE varchar(5) USING upper(v)", "rr"),
        (PLAIN, "ALTER TABLE a DROP v; ALTER TABLE a ADD v text", "rr"),
        (PLAIN, "ALTER TABLE a RENAME v TO w", "rr"),
        (ENUM, "ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'", "r"),
        (PARTED, f"INSERT INTO high VALUES (21); {ATTACH}", "r"),
        (DEFERRED, "UPDATE a SET id = id + 1", "dcdcrr"),
        # The topic is emptied first.
        (KEYLESS, "ALTER TABLE a ADD w int DEFAULT 5; UPDATE a SET id = 2; ALTER TABLE a DROP w", "utr"),
        (KEYLESS, "ALTER TABLE a ALTER v TYPE int USING v + 1; UPDATE a SET id = 2; ALTER TABLE a DROP v", "utr"),
        (KEYLESS, "ALTER TABLE a DROP v, ADD v int DEFAULT 5; UPDATE a SET id = 2; ALTER TABLE a DROP v", "utr"),
        (PARTED, "INSERT INTO a VALUES (2); TRUNCATE low", "ctr"),
        (PARTED, f"{CREATE}; INSERT INTO a VALUES (31); DROP TABLE top", "ctrr"),
        (PLAIN, "ALTER TABLE a ALTER id TYPE int USING id + 1", "trr"),
        (PLAIN, "ALTER TABLE a RENAME TO b; DELETE FROM b WHERE id = 1; ALTER TABLE b RENAME TO a", "tr"),
        (PLAIN, "DELETE FROM a WHERE id = 1; DROP TABLE a; CREATE TABLE a (id int PRIMARY KEY)", "dt"),
    ],
)
def test_a_migration_causes_only_the_events_that_it_needs(url, sql, setup, statements, ops):
    trial, found = ops_after(url, sql, setup, statements)
    assert found == ops
    compare(trial, "a")


@pytest.mark.extended
@pytest.mark.parametrize(("setting", "ops"), [("recopy", ""), ("truncates", "r")])
def test_a_setting_that_lets_the_topic_differ_is_named(url, sql, setting, ops):
    trial, found = ops_after(url, sql, PARTED, "DROP TABLE low", **{setting: False})
    assert found == ops
    assert f"because {setting} is false" in trial.notices[-1]


def test_each_change_uses_the_table_definition_at_the_time_of_the_change(url, sql):
    setup = "CREATE DOMAIN day AS date; CREATE TABLE a (id int PRIMARY KEY, v int NOT NULL, d day)"
    setup += "; ALTER TABLE a REPLICA IDENTITY FULL"
    statements = (
        "INSERT INTO a VALUES (1, 1, '1970-01-03'); ALTER TABLE a ALTER v DROP NOT NULL, DROP d; DROP DOMAIN day; "
        "UPDATE a SET v = NULL; UPDATE a SET v = 2; ALTER TABLE a DROP CONSTRAINT a_pkey, ADD PRIMARY KEY (v, id); DELETE FROM a"
    )
    trial, ops = ops_after(url, sql, setup, statements, format="json-with-schema")
    assert ops == "cuudt"
    records = [record for record in trial.records("public.a") if record.value][:4]
    assert [trial.decode(record.key) for record in records] == [{"id": 1}] * 3 + [{"v": 2, "id": 1}]
    assert [json.loads(record.value)["schema"]["fields"][0]["fields"][1]["optional"] for record in records] == [
        False,
        True,
        True,
        False,
    ]
    created, _, updated, *_ = trial.events("public.a")
    assert (created["after"], updated["before"]) == ({"id": 1, "v": 1, "d": 2}, {"id": 1, "v": None})


@pytest.mark.extended
def test_an_optional_field_of_avro_stays_optional(url, sql):
    statements = (
        "INSERT INTO a VALUES (2); UPDATE a SET v = 'z'; ALTER TABLE a ALTER v SET NOT NULL; INSERT INTO a VALUES (3, 'n')"
    )
    trial, _ = ops_after(url, sql, PLAIN, statements, format="avro")
    sql("INSERT INTO a VALUES (4, 'n')")
    trial.catch_up()
    assert [subject for subject, _ in trial.schemas.found] == ["shop.public.a-key", "shop.public.a-value"]
    compare(trial, "a")


@pytest.mark.extended
def test_a_position_without_shapes_is_continued(url, sql, monkeypatch):
    """A capture resumes from a position in the earlier format, which lacks the table definitions.

    One table is fully copied, one is partly copied, and one is replaced in the meantime.
    """
    monkeypatch.setattr(change_capture, "COPIED_MAX", 100)
    sql("; ".join(f"CREATE TABLE {name} (id int PRIMARY KEY); INSERT INTO {name} VALUES (0)" for name in "abc"))
    sql("INSERT INTO c SELECT generate_series(1, 150)")
    trial = Trial(url, ["public.*"])
    trial.attempt(commits=4)
    stored = {
        name: value for name, value in json.loads(trial.cluster.position.to_json()).items() if name not in ("catalog", "stale")
    }
    trial.cluster.position = replace(CapturePosition.from_json(json.dumps(stored).encode()), log_id="")
    sql("INSERT INTO a VALUES (1); DROP TABLE b; CREATE TABLE b (id int PRIMARY KEY); DELETE FROM c WHERE id IN (1, 150)")
    trial.catch_up()
    ops = ["".join(event["op"] for event in trial.events(f"public.{name}")) for name in "abc"]
    assert ops == ["rc", "rt", 150 * "r" + "d"]


def base64(number, size):
    return b64encode(number.to_bytes(size, "big", signed=True)).decode()


DAY_US = 86_400_000_000
RIGHT_VALUES = [
    ("interval", "'-2 months 5 days'", (5 * DAY_US) - DAY_US * 1461 // 24),
    ("interval", "'-1 day +1 microsecond'", 1 - DAY_US),
    ("interval", "'178000000 years'", 2**63 - 1),
    ("timestamptz(0)", "'0001-02-03 04:05:06 BC'", "0000-02-03T04:05:06Z"),
    ("numeric(3,-2)", "-1249", base64(-1200, 2)),
    ("numeric(3,5)", "0.00123", base64(123, 1)),
    ("numeric(8,2) NOT NULL", "'NaN'", None),
    ("varbit", "B''", ""),
    ("int2vector", "'3 -4'", [3, -4]),
    ("box[]", "'{(3,4),(1,2);(1,1),(0,0)}'", ["(3,4),(1,2)", "(1,1),(0,0)"]),
    ("text[]", """'[0:1][1:2]={{"NULL",NULL},{"a,\\"",""}}'""", ["NULL", None, 'a,"', ""]),
]


@pytest.mark.extended
@pytest.mark.parametrize("encoding", ["json", "avro"])
def test_values_at_the_limits_of_their_types(url, sql, encoding):
    sql(f"CREATE TABLE a (id numeric PRIMARY KEY, {', '.join(f'c{n} {one[0]}' for n, one in enumerate(RIGHT_VALUES))})")
    trial = Trial(url, ["public.a"], format=encoding, inexact_tables=["public.a"])
    for key in ("1", "'NaN'"):
        sql(f"INSERT INTO a VALUES ({key}, {', '.join(one[1] for one in RIGHT_VALUES)})")
        trial.catch_up()
    assert [list(event["after"].values())[1:] for event in trial.events("public.a")] == 2 * [[one[2] for one in RIGHT_VALUES]]


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    ("kind", "exact", "inexact", "effect"),
    [
        ("numeric", "1.50", "NaN", "becomes null"),
        ("numeric(8,2)[]", "{1.5,NULL}", "{1.5,NaN}", "becomes null"),
        ("int[]", "{1,2}", "{{1},{2}}", "loses its dimensions"),
        ("text[]", '{"{a}"}', "[0:0]={a}", "loses its dimensions and bounds"),
        ("timetz", "12:00+00", "12:00+02", "loses its zone"),
        ("varbit", "100", "001", "loses its leading zeros"),
        ("interval", "30 days 01:00:00", "1 mon", "counts a month"),
        ("timestamp", "infinity", "294276-12-30 00:00:00", "becomes the largest"),
    ],
)
def test_a_value_that_an_event_would_change_stops_the_capture(url, sql, kind, exact, inexact, effect):
    sql(f"CREATE TABLE a (id int PRIMARY KEY, value {kind}); INSERT INTO a VALUES (1, '{exact}')")
    trial = Trial(url, ["public.a"])
    trial.catch_up()
    sql(f"INSERT INTO a VALUES (2, '{inexact}')")
    with pytest.raises(CaptureError, match=rf"public.a: column value has .* key \('2',\), which {effect}.*`inexact_tables`"):
        trial.catch_up()
    assert [event["after"]["id"] for event in trial.events("public.a")] == [1]
    trial.config = replace(trial.config, inexact_tables=("public.a",))
    trial.catch_up()
    assert [event["after"]["id"] for event in trial.events("public.a")] == [1, 2]


def test_money_has_the_scale_of_its_currency():
    yen = PostgresType(MONEY_ID, "money", "b", "N", 0, 0, 0, ())
    kind = kind_of({MONEY_ID: yen}, MONEY_ID, -1)
    assert (int.from_bytes(kind.convert("$10.00")), kind.schema["parameters"]["scale"]) == (1000, "0")


BUILT_IN = """
SELECT typname FROM pg_type t WHERE typnamespace = 'pg_catalog'::regnamespace AND typtype IN ('b', 'r', 'm') AND typarray <> 0
    AND typname <> 'gtsvector' AND NOT EXISTS(SELECT FROM pg_attribute WHERE atttypid = t.oid AND attrelid > 16383)"""


@pytest.mark.sampled(every=2)
@pytest.mark.slow
@pytest.mark.parametrize("encoding", ["json", "avro"])
def test_each_value_is_the_same_in_copy_and_stream(url, sql, encoding):
    """Values of every built-in type, in NOT NULL columns, are identical in copied rows and in streamed changes.

    A large value that an update leaves unchanged never becomes null or empty.
    """
    version = sql(OWN_TYPES).connection.info.server_version // 10_000
    groups = {f"t{start}": KINDS[start : start + 12] for start in range(0, len(KINDS), 12)}
    for name, kinds in groups.items():
        sql(f"CREATE TABLE {name} (id serial PRIMARY KEY, {', '.join(f'c{n} {kind} NOT NULL' for n, kind in enumerate(kinds))})")
        sql(EXTERNAL.format(name))
    assert sql(BUILT_IN).fetchall() == []
    trial = Trial(url, ["public.*"], format=encoding, inexact_tables=["public.*"])
    for _ in ("copy", "stream"):
        for name, kinds in groups.items():
            values = [values_of(kind, version) for kind in kinds]
            rows = [[one[row % len(one)] for one in values] for row in range(max(map(len, values)))]
            for row in [*rows, [large_value(kind) or one[0] for kind, one in zip(kinds, values, strict=True)]]:
                sql(f"INSERT INTO {name} VALUES (DEFAULT, {', '.join(row)})")
        trial.catch_up()
    for name in groups:
        rows = [event["after"] | {"id": 0} for event in trial.events(f"public.{name}")]
        assert rows[: len(rows) // 2] == rows[len(rows) // 2 :]
        sql(f"UPDATE {name} SET id = id WHERE id = {len(rows)}")
    trial.catch_up()
    for name in groups:
        compare(trial, name)


@pytest.mark.extended
def test_a_large_key_that_an_update_leaves_unchanged(url, sql):
    setup = f"CREATE TABLE a (k text, v int, PRIMARY KEY (k) INCLUDE (v)); {EXTERNAL.format('a')}"
    setup += "; INSERT INTO a VALUES (repeat('k', 2500))"
    trial, ops = ops_after(url, sql, setup, "UPDATE a SET v = 1; DELETE FROM a")
    assert ops == "ud"
    assert [trial.decode(record.key) for record in trial.records("public.a")] == 4 * [{"k": 2500 * "k"}]


@pytest.mark.extended
@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_topics_equal_tables_after_random_migrations(postgres, seed):
    done = run_seed(postgres, seed)
    assert min(done["r"], done["u"], done["update"]) > 0


@pytest.mark.extended
@pytest.mark.slow
def test_the_oracle_finds_a_capture_that_ignores_migrations(postgres, monkeypatch):
    monkeypatch.setattr(tracker, "compare", lambda *_: shapes.ShapeDifference(shapes.TopicDamage.NONE))
    with pytest.raises(AssertionError, match="only in the table"):
        run_seed(postgres, 0)
