"""A randomized CDC test for PostgreSQL: after random changes and migrations, each topic must match its table.

Statements run while the capture is stopped, copies or streams, and the capture crashes. The publication must not make a statement
fail, and `cdc check` must refuse a table if the server would.

python -m tests.connect.postgres_oracle --seed 7 --count 1 --programs /usr/lib/postgresql/15/bin
"""

import random
import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest.mock import patch

import psycopg

from quorumlog.connect.cdc import change_capture
from quorumlog.connect.cdc.errors import CaptureError
from quorumlog.connect.cdc.events import CapturedColumn, CapturedTable
from quorumlog.connect.cdc.postgres import tracker
from quorumlog.connect.cdc.postgres.catalog import read_types
from quorumlog.connect.cdc.postgres.connection import PostgresConnection, Waits, connection_text
from quorumlog.connect.cdc.postgres.values import kind_of
from quorumlog.connect.cdc.source import TableFinding
from tests.connect.cdc_oracle import Trial, main
from tests.connect.postgres_values import KINDS, OWN_TYPES, random_value
from tests.support.databases import PostgresServer, own_directory, postgres_server

NAMES = ("a", "b", "c")
COLUMN_NAMES = ("v", "w", "x", "y", '"Z %"')
ROUNDS, SINGLE_STEPS = 4, 3
SPAN, PARTITIONS_MAX = 100, 4  # a partition has SPAN ids
SECOND_KEYS = {  # of `id`, or of any number
    "text": "md5({}::text)",
    "numeric(8,2)": "{} / 4.0",
    "timestamptz": "to_timestamp({})",
    "bytea": "int4send({})",
    'text COLLATE "C"': "repeat(md5({}::text), 70)",  # stored outside of the row
}
COLUMNS = """\
SELECT attname, quote_ident(attname), atttypid, atttypmod, attgenerated, col_description(attrelid, attnum), attnotnull
FROM pg_attribute WHERE attrelid = to_regclass(%s) AND attnum > 0 AND NOT attisdropped ORDER BY attnum"""
EXTERNAL = """\
DO $$ DECLARE one record; BEGIN
    FOR one IN SELECT attname FROM pg_attribute WHERE attrelid = '{0}'::regclass AND attstorage IN ('x', 'm') LOOP
        EXECUTE format('ALTER TABLE {0} ALTER %I SET STORAGE EXTERNAL', one.attname);
    END LOOP;
END $$"""


@contextmanager
def empty_database(server: PostgresServer) -> Iterator[str]:
    with psycopg.connect(server.url, autocommit=True) as connection:
        connection.execute("CREATE DATABASE captured")
        try:
            yield server.url.replace("/postgres?", "/captured?")
        finally:
            connection.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = 'captured'")
            while connection.execute("SELECT 1 FROM pg_stat_activity WHERE datname = 'captured'").fetchall():
                connection.execute("SELECT pg_sleep(0.005)")
            connection.execute("DROP DATABASE captured")  # with its slots


def findings_of(trial: Trial) -> list[TableFinding]:
    with closing(change_capture.open_source(trial.config)) as source:
        return source.check()


def compare(trial: Trial, name: str) -> None:
    """Assert that replaying the topic of the table `public.<name>` gives the rows that SELECT returns."""
    with closing(PostgresConnection(connection_text(trial.config.database), Waits())) as connection:
        published = ("", "s") if connection.version >= 18 else ("",)
        columns = [row for row in connection.rows(COLUMNS, [name]) if row[4] in published]
        types = read_types(connection, {row[2] for row in columns})
        table = CapturedTable(
            "public", name, [CapturedColumn(row[0], kind_of(types, row[2], row[3]), False) for row in columns], []
        )
        result = connection.raw.pgconn.exec_(f"SELECT {', '.join(row[1] for row in columns)} FROM {name}".encode())
        assert result.nfields == len(columns), result.error_message
        cells = ([result.get_value(row, place) for place in range(len(columns))] for row in range(result.ntuples))
        trial.compare(table, ([None if cell is None else cell.decode() for cell in row] for row in cells))


@dataclass(frozen=True)
class WritableColumn:
    """A column that the random statements may set. Its SQL comment stores its type, spelled as in `KINDS`."""

    name: str
    kind: str
    is_required: bool


class Application:
    """A workload that runs random DML and migrations in PostgreSQL, and tolerates failures such as duplicate keys."""

    def __init__(self, rng: random.Random, connection: psycopg.Connection[Any]) -> None:
        self.rng, self.connection, self.version = rng, connection, connection.info.server_version // 10_000
        self.history: list[str] = []
        self.done: Counter[str] = Counter()
        self.is_careless = False  # a migration has made a table unfit, and the capture has not seen it yet
        self._count = 0
        self._migration_share = rng.choice([0.15, 0.3, 0.6])  # with many, one new copy can hide that another is missing
        connection.execute(f"{OWN_TYPES}; CREATE SCHEMA aside; SET lock_timeout = '20ms'")

    def run(self, statement: str) -> bool:
        try:
            self.connection.execute(statement.encode())
        except psycopg.Error as error:
            if self.connection.info.transaction_status != psycopg.pq.TransactionStatus.IDLE:
                self.connection.execute("ROLLBACK")
            assert not isinstance(error, psycopg.errors.SyntaxError) or "generated" in str(error), f"{statement}: {error}"
            assert self.is_careless or not _is_blocked(error), f"the capture breaks {statement[:200]}: {error}"
            return False
        self.history.append(statement[:400])
        return True

    def step(self) -> str:
        """Run a random change or migration on a random table, and return the table's name."""
        rng = self.rng
        actions = [self.insert, self.update, self.update, self.move, self.delete]
        if rng.random() < self._migration_share:
            actions = [self.add_column, self.alter_column, self.alter_column, self.alter_key, self.replace, self.partition]
            actions += [self.partition, self.maintain]
        chosen = [rng.choice(actions), *rng.choices([self.insert, self.update, self.delete], k=rng.choice([0, 0, 2]))]
        table = rng.choice(NAMES)
        self.done[chosen[0].__name__] += self.run("; ".join([action(table) for action in chosen]))
        return table

    def fresh(self, prefix: str) -> str:
        self._count += 1
        return f"{prefix}{self._count}"

    def _all_columns(self, table: str) -> list[Any]:
        return self.connection.execute(COLUMNS, [table]).fetchall()

    def columns(self, table: str) -> list[WritableColumn]:
        return [WritableColumn(row[1], row[5], row[6]) for row in self._all_columns(table) if row[5] in KINDS and row[0] != "k"]

    def leaves(self, table: str) -> list[str]:
        query = "SELECT relid::text FROM pg_partition_tree(to_regclass(%s)) WHERE isleaf ORDER BY relid"
        return [row[0] for row in self.connection.execute(query, [table])]

    def value(self, column: WritableColumn) -> str:
        return "NULL" if not column.is_required and self.rng.random() < 0.2 else random_value(self.rng, column.kind, self.version)

    def some(self) -> str:
        return f"id % {self.rng.choice([2, 7, 30])} = {self.rng.randrange(2)}"

    # Changes.

    def insert(self, table: str, *, like: str = "", first: int | None = None, count: int = 3) -> str:
        first = self.rng.randrange(3 * SPAN - count) if first is None else first
        values = {"id": "n", "n": "n", **{column.name: self.value(column) for column in self.columns(like or table)}}
        values |= {row[0]: SECOND_KEYS[row[5]].format("n") for row in self._all_columns(like or table) if row[0] == "k"}
        rows = f"SELECT {', '.join(values.values())} FROM generate_series({first}, {first + count - 1}) n"
        return f"INSERT INTO {table} ({', '.join(values)}) {rows}"

    def update(self, table: str) -> str:
        more = [f", {column.name} = {self.value(column)}" for column in self.columns(table) if self.rng.random() < 0.3]
        return f"UPDATE {table} SET n = n + 1{''.join(more)} WHERE {self.some()}"

    def move(self, table: str) -> str:
        step, rows = self.rng.choice(["+ 1", "- 1", "+ 101", "# 1"]), self.rng.choice([self.some(), "true"])
        return f"UPDATE {table} SET id = id {step} WHERE {rows}"

    def delete(self, table: str) -> str:
        return f"DELETE FROM {table} WHERE {self.some()} AND id % 3 = {self.rng.randrange(3)}"

    # Migrations.

    def create(self, table: str, *, is_careful: bool) -> None:
        """Create and fill a table with a random key, columns, partitioning and replica identity.

        Unless `is_careful` is set, PostgreSQL may reject updates and deletes after the table is published.
        """
        rng, index = self.rng, self.fresh("index")
        second = rng.choice([None, None, *SECOND_KEYS])
        key = rng.choice(["id, k", "k, id"]) if second else "id"
        generated = rng.choice(["", "", "STORED", *(["VIRTUAL"] if self.version >= 18 and not is_careful else [])])
        parts = ["id int NOT NULL", "n int", *([f"k {second} NOT NULL"] if second else [])]
        parts += [f"g int GENERATED ALWAYS AS (n * 2) {generated}"] if generated else []
        keys = [f"PRIMARY KEY ({key})", f"PRIMARY KEY ({key}) INCLUDE (n)"]
        if not is_careful and generated != "VIRTUAL":
            keys += [f"PRIMARY KEY ({key}) DEFERRABLE", "CHECK (true)"]
        is_partitioned = rng.random() < 0.35
        layout = " PARTITION BY RANGE (id)" if is_partitioned else ""
        assert self.run(f"CREATE TABLE {table} ({', '.join([*parts, rng.choice(keys)])}){layout}")
        for number in range(3 if is_partitioned else 0):
            self.run(f"CREATE TABLE {self.fresh('aside.part')} PARTITION OF {table} {_bounds(number)}")
        if second:
            self.run(f"COMMENT ON COLUMN {table}.k IS '{second}'")
        for _ in range(rng.randrange(4)):
            self.run(self.add_column(table))
        self.run(EXTERNAL.format(table))
        chosen = f"CREATE UNIQUE INDEX {index} ON {table} ({key}); ALTER TABLE {table} REPLICA IDENTITY USING INDEX {index}"
        identities = ["", "", f"ALTER TABLE {table} REPLICA IDENTITY FULL", *([] if is_partitioned else [chosen])]
        if not is_careful:
            identities += [f"ALTER TABLE {rng.choice(self.leaves(table) or [table])} REPLICA IDENTITY NOTHING"]
            identities += [f"{chosen}; DROP INDEX {index}"]
        self.run(rng.choice(identities))
        self.run(self.insert(table, first=0, count=rng.choice([0, 5, 5, 250])))

    def add_column(self, table: str) -> str:
        name, kind = (
            self.rng.choice(COLUMN_NAMES),
            self.rng.choice(self.rng.choice([KINDS, ["int4", "text", "mood", "pair", "price"]])),
        )
        value = random_value(self.rng, kind, self.version)
        more = self.rng.choice(
            ["", "", f"DEFAULT {value}", f"NOT NULL DEFAULT {value}", f"DEFAULT CASE WHEN random() < 2 THEN {value} END"]
        )
        comment = f"COMMENT ON COLUMN {table}.{name} IS '{kind}'"
        return f"ALTER TABLE {table} ADD {name} {kind} {more}; {comment}; {EXTERNAL.format(table)}"

    def alter_column(self, table: str) -> str:
        column, kind = self.rng.choice(self.columns(table) or [WritableColumn("v", "text", False)]), self.rng.choice(KINDS)
        alter, name, other = f"ALTER TABLE {table}", column.name, self.rng.choice(COLUMN_NAMES)
        comment, value = f"COMMENT ON COLUMN {table}.{name} IS", self.value(WritableColumn(name, kind, True))
        return self.rng.choice(
            [
                f"{alter} DROP {name}",
                f"{alter} DROP {name}; {alter} ADD {name} {column.kind}; {comment} '{column.kind}'",
                f"{alter} RENAME {name} TO {other}",
                f"{alter} RENAME {name} TO former; UPDATE {table} SET n = 0 WHERE id < 3; {alter} RENAME former TO {name}",
                f"{alter} ALTER {name} DROP DEFAULT, ALTER {name} TYPE {kind} USING {value}; {comment} '{kind}'",
                f"{alter} ALTER {name} TYPE {column.kind} USING {self.value(column)}",
                f"{alter} ALTER n TYPE bigint",
                f"{alter} ALTER {name} DROP NOT NULL",
                f"UPDATE {table} SET {name} = {self.value(WritableColumn(name, column.kind, True))}; "
                f"{alter} ALTER {name} SET NOT NULL",
                f"{alter} ALTER g SET EXPRESSION AS (n * 3)" if self.version >= 17 else f"{alter} ALTER g DROP EXPRESSION",
                f"{alter} ADD h int GENERATED ALWAYS AS (id + 1) STORED",
            ]
        )

    def alter_key(self, table: str) -> str:
        query = "SELECT conname FROM pg_constraint WHERE conrelid = to_regclass(%s) AND contype = 'p'"
        alter = f"ALTER TABLE {table}"
        drop = "".join(f"{alter} DROP CONSTRAINT {row[0]}; " for row in self.connection.execute(query, [table]))
        full = "; ".join(
            f"ALTER TABLE {relation} REPLICA IDENTITY FULL" for relation in {table: 0, **dict.fromkeys(self.leaves(table))}
        )
        is_virtual = any(row[4] == "v" for row in self._all_columns(table))
        return self.rng.choice(
            [
                f"{drop}{alter} ADD PRIMARY KEY ({self.rng.choice(['id', 'id, n', 'n, id'])})",
                f"{alter} ALTER id TYPE {self.rng.choice(['int', 'bigint'])} USING id + {self.rng.randrange(2)}",
                *([] if is_virtual else [full, f"{drop}{full}"]),
            ]
        )

    def replace(self, table: str) -> str:
        other = self.rng.choice([name for name in NAMES if name != table])
        match self.rng.randrange(4):
            case 0:
                renames = (table, "swap"), (other, table), ("swap", other)
                return "; ".join(f"ALTER TABLE {old} RENAME TO {new}" for old, new in renames)
            case 1:
                aside = f"aside.{table}"
                return f"ALTER TABLE {table} SET SCHEMA aside; {self.delete(aside)}; ALTER TABLE {aside} SET SCHEMA public"
            case _:
                staged = self.fresh("staged")
                self.create(staged, is_careful=True)
                retire = self.rng.choice([f"DROP TABLE {table}", f"ALTER TABLE {table} RENAME TO {self.fresh('retired')}"])
                return f"{retire}; ALTER TABLE {staged} RENAME TO {table}"

    def partition(self, table: str) -> str:
        leaves = [relation for relation in self.leaves(table) if relation != table]
        if not leaves:
            return f"TRUNCATE {table}; {self.insert(table)}"
        leaf, new, number = self.rng.choice(leaves), self.fresh("aside.part"), self.rng.randrange(PARTITIONS_MAX)
        is_virtual = any(row[4] == "v" for row in self._all_columns(table))
        full = "" if is_virtual else f"ALTER TABLE {new} REPLICA IDENTITY FULL; "
        [bounds] = self.connection.execute(
            "SELECT pg_get_expr(relpartbound, oid) FROM pg_class WHERE oid = %s::regclass", [leaf]
        ).fetchall()[0]
        detach, fill = f"ALTER TABLE {table} DETACH PARTITION {leaf}", self.insert(new, like=table, first=number * SPAN)
        attach = f"ALTER TABLE {table} ATTACH PARTITION"
        create_and_fill = f"CREATE TABLE {new} PARTITION OF {table} {_bounds(number)}; {full}{fill}"
        return self.rng.choice(
            [
                *(
                    f"TRUNCATE {leaf}",
                    f"TRUNCATE {table}",
                    f"DROP TABLE {leaf}",
                    detach,
                    create_and_fill,
                    f"{create_and_fill}; DROP TABLE {new}",
                ),
                f"{detach}; DELETE FROM {leaf} WHERE id % 2 = 0; {attach} {leaf} {bounds}",
                f"CREATE TABLE {new} (LIKE {table} INCLUDING ALL); {full}{fill}; {attach} {new} {_bounds(number)}",
            ]
        )

    def maintain(self, table: str) -> str:
        [label] = self.connection.execute("SELECT enum_first(NULL::mood)::text").fetchall()[0]
        publication = "ALTER PUBLICATION quorumlog_shop"
        return self.rng.choice(
            [
                *(f"VACUUM FULL {table}", f"REINDEX TABLE {table}", f"ALTER TYPE mood ADD VALUE '{self.fresh('label')}'"),
                f"ALTER TYPE mood RENAME VALUE '{label}' TO '{self.fresh('label')}'",
                f"{publication} DROP TABLE {table}; {self.delete(table)}; {publication} ADD TABLE {table}",
            ]
        )

    def remove_replica_identity(self, table: str) -> None:
        self.is_careless = True
        self.run(f"ALTER TABLE {self.rng.choice(self.leaves(table) or [table])} REPLICA IDENTITY NOTHING")
        self.run(self.insert(table))

    def is_blocked_if_published(self, table: str) -> bool:
        """Return whether PostgreSQL would reject a DELETE if the table were published, by trying it and rolling back."""
        options = " WITH (publish_generated_columns = stored)" if self.version >= 18 else ""
        try:
            with self.connection.transaction(force_rollback=True):
                self.connection.execute(
                    f"CREATE PUBLICATION trial FOR TABLE {table}{options}; DELETE FROM {table} WHERE random() > 1"
                )
        except psycopg.Error as error:
            return _is_blocked(error)
        return False


def _bounds(number: int) -> str:
    return f"FOR VALUES FROM ({number * SPAN}) TO ({(number + 1) * SPAN})"


def _is_blocked(error: psycopg.Error) -> bool:
    return str(error).startswith(("cannot update table", "cannot delete from table"))


def fix_refused_tables(trial: Trial, application: Application) -> None:
    """Assert that `cdc check` refuses the tables that a publication would block, and run the SQL that it suggests."""
    refused = [finding for finding in findings_of(trial) if finding.verdict == "refused"]
    blocked = {finding.table for finding in refused if "UPDATE and DELETE fail" in finding.reason}
    assert blocked == {f"public.{name}" for name in NAMES if application.is_blocked_if_published(name)}, refused
    if refused:
        try:
            trial.catch_up()
        except CaptureError:
            application.is_careless = False
            for name in NAMES:
                application.run(f"DELETE FROM {name} WHERE id < 2")
        else:
            raise AssertionError(f"the capture runs in spite of {refused}")
    for finding in refused:
        assert finding.sql, finding
        application.connection.execute(finding.sql.encode())
        application.history.append(finding.sql)
    application.is_careless = False
    assert not [finding for finding in findings_of(trial) if finding.verdict == "refused"]


def run_seed(server: PostgresServer, seed: int) -> Counter[str]:
    """Run one random workload, check the topics, and return the counts of successful statements and events by kind."""
    rng = random.Random(seed)
    with empty_database(server) as url, psycopg.connect(url, autocommit=True, prepare_threshold=None) as connection:
        application = Application(rng, connection)
        tables = [f"public.{name}" for name in NAMES]
        trial = Trial(url, tables, format=rng.choice(["json", "json-with-schema", "avro"]), inexact_tables=tables)
        try:
            with (
                patch.multiple(change_capture, COPIED_MAX=100, PARTIAL_CHANGES=60, WATCH_S=rng.choice([0, 5])),
                patch.object(tracker, "READING_DIVISOR", 0),
            ):
                _run_rounds(rng, trial, application)
        except BaseException:
            print(*application.history, f"seed {seed} fails with {trial.config.format}", sep="\n", file=sys.stderr)
            raise
    return application.done + Counter(event["op"] for name in NAMES for event in trial.events(f"public.{name}"))


def _run_rounds(rng: random.Random, trial: Trial, application: Application) -> None:
    steps_left = 0

    def meanwhile() -> None:
        nonlocal steps_left
        application.history += [f"-- {notice}" for notice in trial.notices] + [f"-- commit at {trial.cluster.position.lsn}"]
        trial.notices.clear()
        while steps_left and rng.random() < 0.5:
            steps_left -= 1
            application.step()

    trial.cluster.after_commit = meanwhile
    for name in NAMES:
        application.create(name, is_careful=False)
    for _ in range(ROUNDS):
        fix_refused_tables(trial, application)
        for _ in range(rng.randrange(4)):
            steps_left = rng.randrange(6)
            application.history.append("-- the capture starts")
            trial.attempt(commits=rng.choice([1, 2, 3, 5, 100]))
            application.history.append("-- the capture has ended")
            for _ in range(rng.randrange(8)):
                application.step()
        steps_left = 0
        if rng.random() < 0.15:
            application.remove_replica_identity(rng.choice(NAMES))
            fix_refused_tables(trial, application)
        trial.catch_up()
        for name in NAMES:
            compare(trial, name)
        application.history.append("-- the topics equal the tables")
        for _ in range(SINGLE_STEPS):
            name = application.step()
            trial.catch_up()
            compare(trial, name)


def run_seeds(seeds: Iterable[int], options: Mapping[str, Any]) -> None:
    done: Counter[str] = Counter()
    with own_directory() as directory:
        programs = options["programs"]
        with closing(PostgresServer(Path(programs), directory)) if programs else postgres_server() as server:
            server.restart_with("-c", "fsync=off")
            for seed in seeds:
                done += run_seed(server, seed)
    print(", ".join(f"{name} {count}" for name, count in sorted(done.items())))


if __name__ == "__main__":
    main(__doc__, run_seeds, programs="the directory with initdb and postgres; default: those of this machine")
