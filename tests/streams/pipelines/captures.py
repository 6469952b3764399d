"""Pipelines from a database: Debezium with and without its outbox router, `quorumlog cdc run`, and `quorumlog outbox run`."""

import json
import random
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial

import sqlalchemy

from tests.cluster import stocks, warehouse
from tests.streams.engines import Instance, Workspace
from tests.streams.pipelines.pipeline import PARTITIONS, STANDSTILL_S, Pipeline, committed
from tests.streams.pipelines.tables import OUTBOX_TOPIC, Change, Database, add_events, add_sales, mariadb, postgres
from tests.streams.pipelines.workers import STRINGS, Settings, Worker
from tests.support.ports import free_port

QUORUMLOG = (sys.executable, "-m", "quorumlog.cli.main")
OURS, THEIRS = "ours", "debezium"  # the first parts of the names of topics
WAREHOUSE_ROWS = 2_000
EVENTS: Settings = {
    "key.converter": "org.apache.kafka.connect.json.JsonConverter",
    "key.converter.schemas.enable": "false",
    "value.converter": "org.apache.kafka.connect.json.JsonConverter",
    "value.converter.schemas.enable": "false",
    "topic.creation.default.partitions": str(PARTITIONS),
    "topic.creation.default.replication.factor": "3",
}
ROUTER: Settings = {  # as in docs/reference/outbox.md
    "transforms": "outbox",
    "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
    "transforms.outbox.route.topic.replacement": "${routedByValue}",
    "transforms.outbox.table.fields.additional.placement": "id:header:event-id,type:header:event-type",
    "key.converter": STRINGS,
    "value.converter": "io.debezium.converters.BinaryDataConverter",
    "message.prefix.exclude.list": "quorumlog",
}


@contextmanager
def cdc(place: Workspace) -> Iterator[Pipeline]:
    with postgres() as database:
        yield pipeline_of(database, [add_sales], [f"{OURS}.public.sales"], [_capture(place, database, ["public.sales"])])


@contextmanager
def outbox(place: Workspace) -> Iterator[Pipeline]:
    with postgres() as database:
        create_outbox(database)
        command = [*QUORUMLOG, "outbox", "run", database.server.url, "--bootstrap-server", place.bootstrap]
        pipeline = pipeline_of(database, [add_events], [OUTBOX_TOPIC], [Instance("relay", command, place.log("relay"))])
        yield replace(pipeline, topic_settings={"quorumlog.dedup.window.ms": "3600000"})


@contextmanager
def debezium_postgres(place: Workspace) -> Iterator[Pipeline]:
    """Yield a pipeline in which Debezium and `quorumlog cdc` capture the same PostgreSQL tables.

    The warehouse tables get updates, deletions and key changes.
    """
    tables = [f"public.{table}" for table in ("sales", *stocks.KEYS)]
    port = free_port()
    with postgres() as database:
        create_outbox(database)
        database.execute(*stocks.POSTGRES_TABLES.format(rows=WAREHOUSE_ROWS).split(";\n"))
        connectors = {
            "tables": {**from_postgres(database, THEIRS, tables), **EVENTS},
            "outbox": {**from_postgres(database, "router", ["public.outbox"]), **ROUTER},
        }
        instances = [Worker("debezium", place, port, connectors), _capture(place, database, tables)]
        topics = [f"{THEIRS}.public.sales", f"{OURS}.public.sales", OUTBOX_TOPIC]
        pipeline = pipeline_of(database, [_change_warehouse, add_sales, add_events], topics, instances)
        yield replace(pipeline, check=lambda _rows: list(_differences(database, place.bootstrap)))


@contextmanager
def debezium_mariadb(place: Workspace) -> Iterator[Pipeline]:
    port = free_port()
    with mariadb() as database:
        create_outbox(database)
        rights = "SELECT, RELOAD, SHOW DATABASES, REPLICATION SLAVE, REPLICATION CLIENT"
        database.execute(f"GRANT {rights} ON *.* TO debezium@localhost IDENTIFIED BY 'secret'")
        connectors = {
            "tables": {**_from_mariadb(place, database, THEIRS, "shop.sales", server_id=101), **EVENTS},
            "outbox": {**_from_mariadb(place, database, "router", "shop.outbox", server_id=102), **ROUTER},
        }
        topics = [f"{THEIRS}.shop.sales", OUTBOX_TOPIC]
        yield pipeline_of(database, [add_sales, add_events], topics, [Worker("debezium", place, port, connectors)])


def pipeline_of(database: Database, changes: Sequence[Change], topics: Sequence[str], instances: Sequence[Instance]) -> Pipeline:
    return Pipeline(partial(database.write, changes), topics, instances, {"the database": database.kill_for})


def create_outbox(database: Database) -> None:
    command = [*QUORUMLOG, "outbox", "create-table", database.server.url]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, timeout=STANDSTILL_S)


def _capture(place: Workspace, database: Database, tables: Sequence[str]) -> Instance:
    settings = {"name": OURS, "database": database.server.url, "tables": tables, "partitions": PARTITIONS}
    file = place.directory / "capture.toml"
    file.write_text("".join(f"{name} = {json.dumps(value)}\n" for name, value in settings.items()))
    command = [*QUORUMLOG, "cdc", "run", "--config", str(file), "--bootstrap-server", place.bootstrap]
    return Instance("capture", command, place.log("capture"))


def from_postgres(database: Database, name: str, tables: Sequence[str]) -> Settings:
    return {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "database.hostname": "127.0.0.1",
        "database.port": str(database.port),
        "database.user": "postgres",
        "database.dbname": "postgres",
        "plugin.name": "pgoutput",
        "slot.name": name,
        "publication.name": name,
        "publication.autocreate.mode": "filtered",
        "topic.prefix": name,
        "table.include.list": ",".join(tables),
    }


def _from_mariadb(place: Workspace, database: Database, name: str, table: str, *, server_id: int) -> Settings:
    return {
        "connector.class": "io.debezium.connector.mariadb.MariaDbConnector",
        "database.hostname": "127.0.0.1",
        "database.port": str(database.port),
        "database.user": "debezium",
        "database.password": "secret",
        "database.server.id": str(server_id),
        "topic.prefix": name,
        "table.include.list": table,
        "include.schema.changes": "false",
        "schema.history.internal.kafka.bootstrap.servers": place.bootstrap,
        "schema.history.internal.kafka.topic": f"{name}-history",
    }


def _change_warehouse(connection: sqlalchemy.Connection, numbers: range) -> None:
    chance = random.Random(numbers[0])
    for change in chance.choices(list(stocks.WEIGHTS), list(stocks.WEIGHTS.values()), k=chance.choice([1, 5, 30])):
        connection.exec_driver_sql(
            stocks.POSTGRES_CHANGES[change], {"number": chance.randint(1, WAREHOUSE_ROWS), "letter": chance.choice("abcdef")}
        )


def _differences(database: Database, bootstrap: str) -> Iterator[str]:
    """Replay the change events of Debezium and of quorumlog, and yield each mismatch with the warehouse tables."""
    for table, key in stocks.KEYS.items():
        with database.engine.connect() as connection:
            rows = {
                tuple(row[name] for name in key): dict(row) for row in connection.exec_driver_sql(f"TABLE {table}").mappings()
            }
        for topic in (f"{OURS}.public.{table}", f"{THEIRS}.public.{table}"):
            replay = warehouse.Replay(table)
            for _, value in committed(bootstrap, topic):
                if value:
                    replay.apply(json.loads(value))
            print(f"{topic}: {replay.events} events lead to {len(replay.rows)} rows", file=sys.stderr)
            if replay.problems:
                yield f"{topic}: {len(replay.problems)} events are out of sequence, the first is {replay.problems[0][:200]}"
            if differing := [
                row_key for row_key in rows.keys() | replay.rows.keys() if rows.get(row_key) != replay.rows.get(row_key)
            ]:
                yield f"{topic}: {len(differing)} rows differ from the table, for example {differing[0]}"
