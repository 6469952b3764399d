"""A randomized CDC test for MariaDB and MySQL, with DML and DDL while the capture streams, copies or is stopped.

python -m tests.connect.mysql_oracle --database mariadb --count 300

Each topic must end as a new copy of its table does, and that copy must have what SELECT has. `mysql` needs `mysqld` in the PATH.
"""

import base64
import json
import random
import re
from collections import Counter
from dataclasses import dataclass, field
from itertools import count
from unittest.mock import patch

import pymysql
from pymysql.constants.CR import CR_SERVER_LOST

from quorumlog.connect.cdc import change_capture
from quorumlog.connect.cdc.errors import LostChangesError
from quorumlog.connect.cdc.mysql import refresh
from tests.connect.cdc_oracle import Trial, main
from tests.connect.mysql_values import Type, Types
from tests.support.databases import maria_server, mysql_server

NAMES = ("a", "bücher")
REFUSED_TABLES_MAX = 100
SERVER_CRASHES_MAX = 3
MAY_STOP = "while its copy was interrupted|an interrupted copy cannot continue"  # docs/reference/cdc-mysql.md, "Limits"


class ServerLost(BaseException):
    """A lost database connection during a workload statement. It is a BaseException, so that the capture cannot catch it."""


@dataclass
class Table:
    """The columns and the partitioning of a random table, as needed to generate statements for it."""

    columns: dict[str, Type] = field(default_factory=dict)  # without `id` and the generated ones
    is_partitioned: bool = False


class Application:
    """A workload that runs random SQL statements, and tolerates rejections such as duplicate keys."""

    def __init__(self, rng, cursor):
        self._rng, self._cursor, self._numbers = rng, cursor, count(1)
        self.log, self.accepted, self._refusal = [], Counter(), None
        self.is_mariadb = "MariaDB" in self.query("SELECT VERSION()")[0][0]
        self._types = Types(rng, [row[0] for row in self.query("SHOW CHARACTER SET")], is_mariadb=self.is_mariadb)
        for statement in ("DROP DATABASE IF EXISTS captured", "CREATE DATABASE captured CHARSET utf8mb4", "USE captured"):
            self.query(statement)
        self.query("SET sql_mode = '', lock_wait_timeout = 1")
        self.query("SET lock_wait_timeout = 0" if self.is_mariadb else "DO 0")
        self.query("CREATE TABLE tally (id int PRIMARY KEY, a bigint)")
        self.query("CREATE TABLE plain (id int) ENGINE MyISAM")
        self.tables = {name: self._create(name, self._rng.choice([0, 5, 130, 250])) for name in NAMES}

    def query(self, statement):
        self._cursor.execute(statement)
        return list(self._cursor)

    def columns(self, name):
        where = f"table_schema = 'captured' AND table_name = '{name}'"
        return self.query(f"SELECT column_name, data_type FROM information_schema.columns WHERE {where}")

    def run(self, *statements):
        """Execute the statements until the server rejects one, and return whether all were accepted."""
        for statement in statements:
            try:
                self.query(statement)
            except pymysql.DatabaseError as error:
                assert error.args[0] != 1064, (statement, error)
                if error.args[0] == CR_SERVER_LOST:
                    raise ServerLost(statement[:400]) from error
                self._refusal = error
                return False
            self.log.append(statement[:400])
        return True

    def _create(self, name, rows):
        for _ in range(REFUSED_TABLES_MAX):
            rng, table = self._rng, Table({f"c{next(self._numbers)}": self._types.any() for _ in range(self._rng.randint(1, 6))})
            parts = ["id int NOT NULL", *(f"{column} {kind.sql}{self._options()}" for column, kind in table.columns.items())]
            source, kind = rng.choice(list(table.columns.items()))
            if rng.random() < 0.4:
                parts.append(f"g{next(self._numbers)} {kind.sql} AS ({source}) {rng.choice(['VIRTUAL', 'STORED'])}")
            table.columns[first := f"k{next(self._numbers)}"] = self._types.for_key()
            parts.insert(rng.randint(0, len(parts)), f"{first} {table.columns[first].sql} NOT NULL")
            parts += rng.choice([["PRIMARY KEY (id)"], ["PRIMARY KEY (id)"], [f"PRIMARY KEY ({first}, id)"], ["UNIQUE (id)"], []])
            if rng.random() < 0.2:
                parts.append(f"UNIQUE ({source}, id)" if self.is_mariadb else "INDEX ((id % 7))")  # a hidden column
            table.is_partitioned = rng.random() < 0.25
            partitions = " PARTITION BY HASH (id) PARTITIONS 2" if table.is_partitioned else ""
            if self.run(f"CREATE TABLE {name} ({', '.join(parts)}){partitions}"):
                self.run(*[self._insert(name, table, rows)] * bool(rows))
                return table
        raise AssertionError(f"the server has refused {REFUSED_TABLES_MAX} tables {name} in a row: {self._refusal}")

    def _options(self):
        return self._rng.choice([" NULL", " NULL", " NULL", " NOT NULL", " NULL INVISIBLE"])

    def _value(self, kind):
        return "NULL" if self._rng.random() < 0.15 else kind.value()

    def _insert(self, name, table, rows, verb="INSERT IGNORE"):
        ids = self._rng.sample(range(300), rows)
        values = (f"({', '.join([str(row_id), *map(self._value, table.columns.values())])})" for row_id in ids)
        return f"{verb} INTO {name} ({', '.join(['id', *table.columns])}) VALUES {', '.join(values)}"

    def _dml(self):
        name, table = self._rng.choice(list(self.tables.items()))
        column, kind = self._rng.choice(list(table.columns.items()))
        where = f"WHERE id % {self._rng.choice([3, 17, 50])} = {self._rng.randint(0, 2)}"
        return self._rng.choice(
            [
                self._insert(name, table, self._rng.randint(1, 9), self._rng.choice(["INSERT IGNORE", "REPLACE"])),
                f"UPDATE IGNORE {name} SET {column} = {self._value(kind)} {where}",
                f"UPDATE IGNORE {name} SET id = 299 - id {where}",
                f"DELETE FROM {name} {where} LIMIT 9",
            ]
        )

    def step(self):
        steps = [self.change] * 6 + [self.transaction] * 3 + [self.alter] * 3 + [self.replace_rows, self.swap, self.read]
        step = self._rng.choice(steps)
        self.accepted[step.__name__] += step(*self._rng.choice(list(self.tables.items())))

    def change(self, _name, _table):
        return self.run(self._dml())

    def transaction(self, _name, _table):
        rare = ["CREATE TEMPORARY TABLE IF NOT EXISTS scratch (id int)", "DROP TEMPORARY TABLE IF EXISTS scratch"]
        others = ["SAVEPOINT s", "SAVEPOINT `t t`", "ROLLBACK TO s", "ROLLBACK TO `T t`", "INSERT INTO plain VALUES (1)", *rare]
        self.run("BEGIN")
        for _ in range(self._rng.randint(2, 9)):
            self.run(self._rng.choice([self._dml(), self._rng.choice(others)]))
        return self.run(self._rng.choice(["COMMIT", "ROLLBACK"]))

    def alter(self, name, table):
        rng, new, kind = self._rng, f"c{next(self._numbers)}", self._types.any()
        old = rng.choice(list(table.columns))
        rest = {other: column_type for other, column_type in table.columns.items() if other != old}
        kind = self._types.for_key() if old[0] == "k" else kind
        new = old[0] + new[1:]
        action, columns = rng.choice(
            [
                (f"ADD {new} {kind.sql}{self._options()} {rng.choice(['', 'FIRST'])}", {**table.columns, new: kind}),
                (f"ADD COLUMN {new} {kind.sql} DEFAULT ({kind.value()})", {**table.columns, new: kind}),
                (f"ADD g{new} bigint AS (id * 2) VIRTUAL", table.columns),
                (f"DROP {old}" if rest else "FORCE", rest or table.columns),
                (f"MODIFY {old} {kind.sql}", {**rest, old: kind}),
                (f"CHANGE {old} {new} {table.columns[old].sql}", {**rest, new: table.columns[old]}),
                (f"RENAME COLUMN {old} TO {new}", {**rest, new: table.columns[old]}),
                (f"MODIFY id {rng.choice(['int', 'bigint', 'smallint'])} NOT NULL", table.columns),
                (rng.choice(["DROP PRIMARY KEY", "ADD PRIMARY KEY (id)", "ADD UNIQUE (id)", "DROP INDEX id"]), table.columns),
                (rng.choice(["ADD INDEX (id)", "COMMENT 'PRIMARY KEY'", "CONVERT TO CHARACTER SET latin1"]), table.columns),
            ]
        )
        self.run(f"SET sql_mode = '{rng.choice(['', 'STRICT_ALL_TABLES'])}'")
        if is_done := self.run(f"ALTER TABLE {rng.choice([name, f'captured.`{name}`'])} {action}"):
            table.columns = columns
        return self.run("SET sql_mode = ''") and is_done

    def replace_rows(self, name, table):
        if not table.is_partitioned:
            return self.run(f"TRUNCATE {name}")
        exchange = [f"CREATE TABLE part LIKE {name}", "ALTER TABLE part REMOVE PARTITIONING"]
        exchange.append(f"ALTER TABLE {name} EXCHANGE PARTITION p1 WITH TABLE part")
        return self.run("DROP TABLE IF EXISTS part", *self._rng.choice([[f"ALTER TABLE {name} TRUNCATE PARTITION p0"], exchange]))

    def swap(self, name, _table):
        if not self.run("DROP TABLE IF EXISTS new, old"):  # it does not wait for locks
            return False
        new = self._create("new", self._rng.choice([3, 120]))
        ways = [
            [f"RENAME TABLE {name} TO old, new TO {name}"],
            [f"ALTER TABLE {name} RENAME old", f"ALTER TABLE new RENAME TO captured.{name}"],
            [f"DROP TABLE {name}", f"CREATE TABLE {name} LIKE new", self._insert(name, new, 5)],
        ]
        first, *rest = self._rng.choice(ways + [[f"CREATE OR REPLACE TABLE {name} LIKE new"]] * self.is_mariadb)
        if is_done := self.run(first):
            self.query("SET @before = @@lock_wait_timeout, lock_wait_timeout = 60")  # InnoDB's own threads take locks, too
            assert self.run(*rest[:1]), rest
            self.query("SET lock_wait_timeout = @before")
            self.run(*rest[1:])
            self.tables[name] = new
        return is_done

    def read(self, name, _table):
        statements = [
            f"REPLACE INTO tally SELECT 1, COUNT(*) FROM {name}",
            f"UPDATE tally JOIN {name} x ON x.id = tally.id SET a = x.id",
            f"DELETE t FROM tally t, {name} WHERE t.id = {name}.id",
        ]
        self.run("DROP TEMPORARY TABLE IF EXISTS scratch")
        is_done = self.run("SET binlog_format = STATEMENT", self._rng.choice(statements))
        return self.run("SET binlog_format = ROW") and is_done


def assert_same(name, found, expected):
    found, expected = (Counter(json.dumps(row, sort_keys=True) for row in rows) for rows in (found, expected))
    if found != expected:
        extra, missing = ([json.loads(text) for text in rest] for rest in (found - expected, expected - found))
        pairs = [(one, other) for one in extra[:9] for other in missing if one.get("id") == other.get("id")][:1]
        shown = [{field: (one[field], other[field]) for field in one if one[field] != other[field]} for one, other in pairs]
        raise AssertionError(
            f"{name}: {len(extra)} extra, {len(missing)} missing: {str(shown or (extra[:1], missing[:1]))[:900]}"
        )


def assert_selected(application, name, rows):
    """Assert that the captured rows match SELECT: integers, texts and bytes by value, most other types by being null.

    The comparison does not use the capture's conversions.
    """
    for column, kind in application.columns(name):
        captured = [row[column] for row in rows]
        if "blob" in kind or "binary" in kind:
            expression, captured = f"HEX({column})", [cell and base64.b64decode(cell).hex().upper() for cell in captured]
        elif "char" in kind or "text" in kind:
            expression, captured = (
                f"HEX(CONVERT({column} USING utf8mb4))",
                [cell and cell.encode().hex().upper() for cell in captured],
            )
        elif kind in ("tinyint", "smallint", "mediumint", "int"):
            expression = f"{column} + 0"
        elif not kind.startswith(("date", "timestamp")):
            expression, captured = f"{column} IS NULL", [int(cell is None) for cell in captured]
        else:
            continue
        selected = [value for (value,) in application.query(f"SELECT {expression} FROM {name}")]
        if not any("EDA0" in str(value) for value in selected):  # JSON has no surrogates
            assert Counter(captured) == Counter(selected), (name, column, kind, Counter(captured) - Counter(selected))


def run_seed(server, seed):
    """Run one random workload, check the captured topics, and return the number of accepted statements by kind."""
    rng = random.Random(seed)
    form, tables = rng.choice(["json", "avro"]), [f"captured.{name}" for name in NAMES]
    small = patch.multiple(change_capture, COPIED_MAX=100, CHANGES_MAX=40, PARTIAL_CHANGES=30, POLL_S=0.005)
    with server.connect(autocommit=True) as connection, small, patch.object(refresh, "ROWS_MAX", 50):
        application, trial = Application(rng, connection.cursor()), Trial(server.url, tables, format=form, inexact_tables=tables)
        try:
            trial.cluster.after_commit = lambda: rng.random() < 0.2 and application.step()
            for _ in range(rng.randint(2, 6)):
                trial.attempt(commits=rng.choice([1, 2, 2, 3, 5, 9]))
                for _ in range(rng.randint(0, 6)):
                    application.step()
            trial.cluster.after_commit = lambda: None
            trial.catch_up()
            copy = Trial(server.url, tables, format=form, inexact_tables=tables)
            copy.catch_up()
            for name, full_name in zip(NAMES, tables, strict=True):
                rows = copy.fold(full_name)
                assert_selected(application, name, rows)
                columns = [column for column, _ in application.columns(name)]
                assert_same(name, [{column: row.get(column) for column in columns} for row in trial.fold(full_name)], rows)
        except LostChangesError as error:
            if not any(reason in str(error) for reason in MAY_STOP.split("|")):
                raise
            application.accepted["stopped"] += 1
        except BaseException as error:
            error.add_note("\n".join([f"seed {seed}, {form}", *application.log]))
            raise
        finally:
            if connection.open:
                application.run("ROLLBACK", "SET lock_wait_timeout = 60", "DROP DATABASE captured")
    return application.accepted


def run_seeds(seeds, options):
    """Run the seeds against MariaDB or MySQL, and start a new server if one crashes.

    MySQL 9.6 crashes at a few valid ALTER TABLE statements. Such a seed is reported and skipped.
    """
    seeds, accepted = iter(seeds), Counter()
    for _ in range(SERVER_CRASHES_MAX + 1):
        with mysql_server() if options["database"] == "mysql" else maria_server() as server:
            try:
                for seed in seeds:
                    accepted += run_seed(server, seed)
            except ServerLost as statement:
                if not (signs := re.findall(r"Assertion failure.*|got signal \d+", server.log())):
                    raise
                print(f"seed {seed} is not checked, because the server crashed at {statement}: {'; '.join(signs)}")
                accepted["crashes of the server"] += 1
            else:
                print(dict(accepted))
                return
    raise AssertionError(f"the server has crashed more than {SERVER_CRASHES_MAX} times")


if __name__ == "__main__":
    main(__doc__, run_seeds, database="mariadb (the default) or mysql")
