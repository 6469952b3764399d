"""A harness that runs the lake commands and queries the resulting tables as a user would."""

import json
from functools import cache
from pathlib import Path

import duckdb
from click.testing import CliRunner
from confluent_kafka import Producer
from pyiceberg.catalog import load_catalog

from quorumlog.cli.main import quorumlog as program
from quorumlog.connect.lake.state import table_name


@cache
def shared_database():
    """Return a shared DuckDB connection without a file cache. Starting DuckDB takes longer than most queries."""
    return duckdb.connect(config={"autoinstall_known_extensions": False, "enable_external_file_cache": False})


def query(directory: Path, form: str, table: str, sql: str):
    """Run SQL in a new session, in which the table is `t`. A table without files is empty."""
    with shared_database().cursor() as database:
        if form == "iceberg":
            catalogue = load_catalog("quorumlog", uri=f"sqlite:///{directory}/catalog.db")
            database.register("t", catalogue.load_table(("quorumlog", table_name(table))).scan().to_arrow())
        elif any((directory / table).rglob("*.parquet")):
            database.sql(f"CREATE TEMP VIEW t AS FROM read_parquet('{directory}/{table}/**/*.parquet', union_by_name = true)")
        else:
            return []
        return database.sql(sql).to_arrow_table().to_pylist()


class LakeHarness:
    """A harness that produces to a new topic, captures the topic into a directory, and queries the tables."""

    def __init__(self, cluster, directory, form):
        self.cluster, self.directory, self.form = cluster, directory, form
        self.topic = cluster.create_topic(partitions=1)

    def producer(self, **settings):
        return Producer({"bootstrap.servers": self.cluster.bootstrap_servers, "log_level": 2, **settings})

    def send(self, *values, **options):
        producer = self.producer()
        for value in values:
            producer.produce(self.topic, json.dumps(value) if isinstance(value, dict) else value, **options)
        assert producer.flush(60) == 0

    def words(self, command, *others):
        place = [
            str(self.directory),
            "--format",
            self.form,
            *(() if command == "migrate" else ("-b", self.cluster.bootstrap_servers)),
        ]
        return ["lake", command, *place, "--topic", self.topic, *others]

    def call(self, command, *others):
        return CliRunner().invoke(program, self.words(command, *others), catch_exceptions=False)

    def capture(self, *others):
        result = self.call("run", "--until-end", "--output", "json", "--registry", self.cluster.schema_registry_url, *others)
        assert result.stdout, result.output
        counts = json.loads(result.stdout)
        assert result.exit_code == (3 if counts["rejected"] else 0), result.output
        return counts

    def refusal(self, *others):
        result = self.call("run", "--until-end", *others)
        assert result.exit_code == 1, result.output
        return result.stderr

    def rows(self, columns="*"):
        return query(
            self.directory, self.form, self.topic, f"SELECT {columns} FROM t ORDER BY COLUMNS('^(_kafka)?_partition$'), _offset"
        )

    def table(self, ending=""):
        catalogue = load_catalog("quorumlog", uri=f"sqlite:///{self.directory}/catalog.db")
        return catalogue.load_table(("quorumlog", table_name(self.topic) + ending))

    def view(self, engine):
        """Return the SQL statement that creates the table's current-state view in the given engine."""
        folder = f"{self.topic}/_capture" if self.form == "parquet" else f"quorumlog/{table_name(self.topic)}.views"
        return (self.directory / folder / f"current.{engine}.sql").read_text()

    def current(self, columns="*"):
        return self.in_view(f"SELECT {columns} FROM {{}} ORDER BY 1")

    def in_view(self, sql):
        name = table_name(self.topic)
        sql = f"CREATE TEMP VIEW {name} AS FROM t; {self.view('duckdb')} {sql.format(f'{name}_current')}"
        return query(self.directory, self.form, self.topic, sql)

    def column(self, expression):
        return [row["one"] for row in self.rows(f"{expression} AS one")]

    def rejected(self):
        return query(
            self.directory, self.form, f"{self.topic}__rejected", "FROM t ORDER BY COLUMNS('^(_kafka)?_partition$'), _offset"
        )
