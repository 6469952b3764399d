"""The tables and write statements of the CDC test workload, for PostgreSQL, MySQL and MongoDB."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager
from functools import partial
from typing import Any, NamedTuple, Protocol

import psycopg
import pymongo
import pymysql
from bson import ObjectId

from tests.support.databases import MariaServer, MongoServer, PostgresServer

KEYS = {"goods": ("id",), "words": ("word", "place"), "journal": ("number",)}
WEIGHTS = {"count": 40, "describe": 10, "remove": 5, "add": 5, "spell": 10, "move": 10, "note": 20}
PASSING = (psycopg.OperationalError, pymysql.OperationalError, pymongo.errors.PyMongoError)  # crashes, deadlocks and conflicts
Rows = dict[tuple[Any, ...], dict[str, Any]]


class Step(NamedTuple):
    change: str
    number: int
    letter: str


Transact = Callable[[Sequence[Step], bool], None]  # and whether to commit them


class Stock(Protocol):
    """The interface through which the CDC workload fills, changes and reads the tables of one kind of database."""

    url: str
    schema: str

    def fill(self, rows: int) -> None: ...

    def session(self) -> AbstractContextManager[Transact]: ...

    def rows(self, table: str) -> Iterable[dict[str, Any]]: ...

    def end_turn(self) -> None:
        """Release the active capture's lock in the database, so that another capture can take over."""


POSTGRES_TABLES = """\
CREATE TABLE goods (id int PRIMARY KEY, version int NOT NULL, note text);
ALTER TABLE goods ALTER note SET STORAGE EXTERNAL;
CREATE TABLE words (word text COLLATE "en-x-icu", place int, version int NOT NULL, PRIMARY KEY (word, place));
CREATE TABLE journal (number bigserial, note text);
ALTER TABLE journal REPLICA IDENTITY FULL;
INSERT INTO goods SELECT id, 1, repeat(chr(97 + id % 26), 10 + id % 50) FROM generate_series(1, {rows}) id;
INSERT INTO words SELECT md5(id::text), 0, 1 FROM generate_series(1, {rows}) id;
UPDATE words SET word = upper(word) WHERE word < '8';
INSERT INTO journal (note) SELECT 'old' FROM generate_series(1, {rows})"""
POSTGRES_CHANGES = {
    "count": "UPDATE goods SET version = version + 1 WHERE id = %(number)s",
    "describe": "UPDATE goods SET version = version + 1, note = repeat(%(letter)s, 3000) WHERE id = %(number)s",
    "remove": "DELETE FROM goods WHERE id = %(number)s",
    "add": "INSERT INTO goods VALUES (%(number)s, 1, %(letter)s) ON CONFLICT DO NOTHING",
    "spell": "UPDATE words SET version = version + 1 WHERE word = md5(%(number)s::text)",
    "move": "UPDATE words SET version = version + 1, place = place + 1 WHERE word = upper(md5(%(number)s::text))",
    "note": "INSERT INTO journal (note) VALUES (%(letter)s)",
}
MYSQL_TABLES = """\
CREATE TABLE words (word varchar(56), place int, version int NOT NULL, PRIMARY KEY (word, place)) CHARSET utf8mb4;
CREATE TABLE journal (number bigint AUTO_INCREMENT, note text, KEY (number));
INSERT INTO words SELECT IF(id % 2, sha2(id, 224), upper(sha2(id, 224))), 0, 1 FROM goods;
INSERT INTO journal (note) SELECT 'old' FROM goods"""
MYSQL_CHANGES = POSTGRES_CHANGES | {
    "add": "INSERT IGNORE INTO goods VALUES (%(number)s, 1, %(letter)s)",
    "spell": "UPDATE words SET version = version + 1 WHERE word = sha2(%(number)s, 224)",
    "move": "UPDATE words SET version = version + 1, place = place + 1 WHERE word = sha2(%(number)s, 224)",
}


def transact_in_sql(connection: Any, statements: dict[str, str], steps: Sequence[Step], is_committed: bool) -> None:
    with connection.cursor() as cursor:
        for step in steps:
            cursor.execute(statements[step.change], step._asdict())
    (connection.commit if is_committed else connection.rollback)()


class PostgresStock:
    def __init__(self, server: PostgresServer) -> None:
        self.url, self.schema = server.url, "public"

    def fill(self, rows: int) -> None:
        with psycopg.connect(self.url) as connection:
            connection.execute(POSTGRES_TABLES.format(rows=rows))

    @contextmanager
    def session(self) -> Iterator[Transact]:
        with closing(psycopg.connect(self.url)) as connection:
            yield partial(transact_in_sql, connection, POSTGRES_CHANGES)

    def rows(self, table: str) -> Iterator[dict[str, Any]]:
        with psycopg.connect(self.url, row_factory=psycopg.rows.dict_row) as connection:
            yield from connection.execute(f"SELECT * FROM {table}")

    def end_turn(self) -> None:
        with psycopg.connect(self.url) as connection:
            connection.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'quorumlog cdc'")


class MySqlStock:
    def __init__(self, server: MariaServer) -> None:
        self.url, self.schema = server.url, "shop"
        self._connect = partial(server.connect, database=self.schema, cursorclass=pymysql.cursors.DictCursor)

    def fill(self, rows: int) -> None:
        with self._connect(autocommit=True) as connection, connection.cursor() as cursor:
            cursor.execute("CREATE TABLE goods (id int PRIMARY KEY, version int NOT NULL, note text)")
            cursor.executemany("INSERT INTO goods VALUES (%s, %s, %s)", [(number + 1, 1, "old") for number in range(rows)])
            for statement in MYSQL_TABLES.split(";\n"):
                cursor.execute(statement)

    @contextmanager
    def session(self) -> Iterator[Transact]:
        with self._connect() as connection:
            yield partial(transact_in_sql, connection, MYSQL_CHANGES)

    def rows(self, table: str) -> Iterator[dict[str, Any]]:
        with self._connect() as connection, connection.cursor() as cursor:
            cursor.execute(f"SELECT * FROM {table}")
            yield from cursor

    def end_turn(self) -> None:
        with self._connect() as connection, connection.cursor() as cursor:
            cursor.execute("SELECT IS_USED_LOCK('quorumlog_warehouse') AS owner")
            if owner := cursor.fetchone()["owner"]:
                cursor.execute(f"KILL {owner}")


class MongoStock:
    def __init__(self, server: MongoServer) -> None:
        self.url, self.schema, self._connect = server.url, "shop", server.connect

    def fill(self, rows: int) -> None:
        with self._connect() as client:
            for name in KEYS:
                client.shop.create_collection(name, changeStreamPreAndPostImages={"enabled": True})
            numbers = range(1, rows + 1)
            client.shop.goods.insert_many({"_id": number, "id": number, "version": 1} for number in numbers)
            client.shop.words.insert_many({"_id": hex(number), "word": number, "place": 0, "version": 1} for number in numbers)
            client.shop.journal.insert_many({"number": number} for number in numbers)

    @contextmanager
    def session(self) -> Iterator[Transact]:
        def transact(steps: Sequence[Step], is_committed: bool) -> None:
            session.start_transaction()
            for step in steps:
                name, request = self._request(step)
                client.shop[name].bulk_write([request], session=session)
            (session.commit_transaction if is_committed else session.abort_transaction)()

        with self._connect() as client, client.start_session() as session:
            yield transact

    def _request(self, step: Step) -> tuple[str, Any]:
        good, increment = {"_id": step.number, "id": step.number}, {"$inc": {"version": 1}}
        match step.change:
            case "count" | "add":
                return "goods", pymongo.UpdateOne(good, increment, upsert=step.change == "add")
            case "describe":
                return "goods", pymongo.UpdateOne(good, {**increment, "$set": {"note": 3000 * step.letter}})
            case "remove":
                return "goods", pymongo.DeleteOne(good)
            case "spell" | "move":  # an id cannot change
                return "words", pymongo.UpdateOne({"_id": hex(step.number)}, increment)
            case _:
                return "journal", pymongo.InsertOne({"number": ObjectId(), "note": step.letter})

    def rows(self, table: str) -> Iterator[dict[str, Any]]:
        with self._connect() as client:
            yield from client.shop[table].find()

    def end_turn(self) -> None:
        with self._connect() as client:
            client.quorumlog.captures.delete_many({})
