"""The formats of events."""

from typing import Protocol

from quorumlog.connect.cdc.config import Config
from quorumlog.connect.cdc.envelope import Encode, Schema, Server
from quorumlog.connect.cdc.events import Address, Event, Origin, Table
from quorumlog.connect.cdc.json_format import JsonFormat
from quorumlog.connect.cdc.position import Key


class Writer(Protocol):
    """The encoder of event keys and values, for one table with one set of columns."""

    def key(self, key: Key) -> bytes: ...

    def header(self, key: Key) -> bytes:
        """Encode a key for a record header, which has no schema."""

    def value(self, event: Event, origin: Origin, address: Address) -> bytes: ...


class Format(Protocol):
    """An encoding of events, JSON or Avro. Both methods raise ClusterError if a schema cannot be registered."""

    def rows(self, server: Server, table: Table) -> Writer:
        """Return the writer for a relational table's events in Debezium's envelope."""

    def structs(self, subject: str, schema: Schema) -> Encode:
        """Return a function that encodes values of any Kafka Connect schema. Avro registers the schema under `subject`."""


def format_of(config: Config) -> Format:
    if config.format == "avro":
        from quorumlog.connect.cdc.avro_format import AvroFormat, Subjects

        return AvroFormat(Subjects(config.schema_registry))
    return JsonFormat(has_schema=config.format == "json-with-schema")
