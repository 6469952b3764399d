"""The tables of an outbox, for each kind of database.

outbox          one row for each event that is not published yet
outbox_relay    one row: which relay works, and what it says about itself

seq             the order of the events
id              the event id, by which the cluster recognises an event that is sent again
aggregatetype   the topic
aggregateid     the key
type            what kind of event it is; published as the header `event-type` unless it is empty
payload         the value, exactly as it is published; NULL is a tombstone
headers         further headers: a JSON object of strings, or NULL
created_ms      when the event was added, in milliseconds since 1970: the timestamp of the record

Debezium's outbox event router expects these names, too: id, aggregatetype, aggregateid, type, payload.
"""

import re

DEFAULT_TABLE = "outbox"
TEXT_MAX = 255  # characters of an event id, a topic, a key and a type
INSERTED = ("id", "aggregatetype", "aggregateid", "type", "payload", "headers", "created_ms")
COLUMNS = ("seq", *INSERTED)
NAME = re.compile(r"[A-Za-z_]\w{0,50}(?:\.[A-Za-z_]\w{0,50})?")

OUTBOX = {
    "postgresql": """\
CREATE TABLE IF NOT EXISTS {table} (
    seq           bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    id            varchar(255) NOT NULL,
    aggregatetype varchar(255) NOT NULL CHECK (aggregatetype <> ''),
    aggregateid   varchar(255) NOT NULL,
    type          varchar(255) NOT NULL DEFAULT '',
    payload       bytea,
    headers       text CHECK (json_typeof(CAST(headers AS json)) = 'object'),
    created_ms    bigint NOT NULL
)""",
    "mysql": """\
CREATE TABLE IF NOT EXISTS {table} (
    seq           bigint AUTO_INCREMENT PRIMARY KEY,
    id            varchar(255) NOT NULL,
    aggregatetype varchar(255) NOT NULL CHECK (aggregatetype <> ''),
    aggregateid   varchar(255) NOT NULL,
    type          varchar(255) NOT NULL DEFAULT '',
    payload       longblob,
    headers       text CHECK (json_type(headers) = 'OBJECT'),
    created_ms    bigint NOT NULL
) ENGINE=InnoDB CHARACTER SET utf8mb4 COLLATE utf8mb4_bin""",
    # AUTOINCREMENT: otherwise SQLite gives the number of the last row again if that row was removed.
    "sqlite": """\
CREATE TABLE IF NOT EXISTS {table} (
    seq           integer PRIMARY KEY AUTOINCREMENT,
    id            text NOT NULL,
    aggregatetype text NOT NULL CHECK (aggregatetype <> ''),
    aggregateid   text NOT NULL,
    type          text NOT NULL DEFAULT '',
    payload       blob,
    headers       text CHECK (json_type(headers) = 'object'),
    created_ms    integer NOT NULL
)""",
}
RELAY = """\
CREATE TABLE IF NOT EXISTS {table}_relay (
    id         integer PRIMARY KEY,
    owner      varchar(255) NOT NULL,
    beat       bigint NOT NULL,
    beat_ms    bigint NOT NULL,
    published  bigint NOT NULL,
    problem    text NOT NULL
)"""
KINDS = tuple(OUTBOX)


class OutboxError(ValueError):
    """An invalid argument or a failed operation of the outbox, described in one sentence."""


def create_statements(kind: str, table: str = DEFAULT_TABLE) -> list[str]:
    """Return the SQL statements that create the outbox tables, for use in migrations. They change nothing if the tables exist.

    `kind` is postgresql, mysql (also for MariaDB) or sqlite. Raises OutboxError.
    """
    if kind not in OUTBOX:
        raise OutboxError(f"there is no outbox for {kind!r}; allowed are {', '.join(KINDS)}")
    return [statement.format(table=checked_name(table)) for statement in (OUTBOX[kind], RELAY)]


def checked_name(table: str) -> str:
    """Validate a table name for use in an SQL statement, and return it. Raises OutboxError if it would need quotes."""
    if not NAME.fullmatch(table):
        raise OutboxError(f"{table!r} is not the name of a table: letters, digits and underscores, also as SCHEMA.TABLE")
    return table
