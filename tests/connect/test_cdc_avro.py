"""Tests that Avro change events decode correctly, also with a later schema of their table."""

import json
from decimal import Decimal
from io import BytesIO
from typing import Any, cast

import fastavro

from quorumlog.connect.cdc.avro_format import AvroWriter, SchemaRegistrar
from quorumlog.connect.cdc.events import CapturedColumn, CapturedTable, ChangeEvent, EventOrigin
from quorumlog.connect.cdc.postgres.catalog import PostgresType
from quorumlog.connect.cdc.postgres.source import server_of
from quorumlog.connect.cdc.postgres.values import kind_of
from quorumlog.connect.wal.pgoutput import UNCHANGED

TYPES = {
    number: PostgresType(number, name, "b", category, element, 0, -1, ())
    for number, name, category, element in [
        (23, "int4", "N", 0),
        (25, "text", "S", 0),
        (1700, "numeric", "N", 0),
        (9, "_text", "A", 25),
    ]
}
COLUMNS = [
    CapturedColumn("id", kind_of(TYPES, 23, -1), True),
    CapturedColumn("first-name", kind_of(TYPES, 25, -1), True),
    CapturedColumn("total", kind_of(TYPES, 1700, ((10 << 16) | 2) + 4), False),
    CapturedColumn("weight", kind_of(TYPES, 1700, -1), True),
    CapturedColumn("tags", kind_of(TYPES, 9, -1), False),
]
ORIGIN = EventOrigin(1_000_000, {"txId": 7})


class Schemas:
    """An in-memory fake of the schema registry, in which a schema's id is its list index."""

    def __init__(self) -> None:
        self.found: list[tuple[str, Any]] = []

    def register(self, subject: str, schema: Any) -> int:
        self.found.append((subject, json.loads(json.dumps(schema))))
        return len(self.found) - 1


def decode(schemas: Schemas, record: bytes, reader: int | None = None) -> Any:
    assert record[0] == 0
    written = schemas.found[int.from_bytes(record[1:5], "big")][1]
    read = None if reader is None else schemas.found[reader][1]
    return fastavro.schemaless_reader(BytesIO(record[5:]), written, read)


def test_rows_come_back_also_with_a_later_schema() -> None:
    schemas, server = Schemas(), server_of("shop", "db")
    table = CapturedTable("public", "orders", COLUMNS, ["id"])
    writer = AvroWriter(server, table, cast(SchemaRegistrar, schemas))
    assert [subject for subject, _ in schemas.found] == ["shop.public.orders-key", "shop.public.orders-value"]
    assert decode(schemas, writer.key(("5",))) == {"id": 5}

    created = writer.value(ChangeEvent("c", ("5",), None, ("5", "Ä", "-12.50", "0.1", '{a,NULL,"b c"}')), ORIGIN, {"lsn": 99})
    row = {
        "id": 5,
        "first_name": "Ä",
        "total": Decimal("-12.50"),
        "weight": {"scale": 1, "value": b"\x01"},
        "tags": ["a", None, "b c"],
    }
    value = decode(schemas, created)
    assert (value["op"], value["before"], value["after"], value["source"]["lsn"]) == ("c", None, row, 99)

    deleted = decode(schemas, writer.value(ChangeEvent("d", ("5",), ("5", None, None, None, None)), ORIGIN, {"lsn": 99}))
    assert deleted["before"] == {"id": 5, "first_name": "", "total": None, "weight": {"scale": 0, "value": b"\0"}, "tags": None}
    large = decode(
        schemas, writer.value(ChangeEvent("u", ("5",), None, ("5", UNCHANGED, None, "1", UNCHANGED)), ORIGIN, {"lsn": 99})
    )
    assert large["after"]["first_name"] == large["after"]["tags"][0] == "__debezium_unavailable_value"

    added = [CapturedColumn("added", kind_of(TYPES, 23, -1), True), CapturedColumn("price", kind_of(TYPES, 1700, -1), True)]
    later = CapturedTable("public", "orders", [*COLUMNS, *added], ["id"])
    AvroWriter(server, later, cast(SchemaRegistrar, schemas))
    assert decode(schemas, created, reader=3)["after"] == {**row, "added": 0, "price": {"scale": 0, "value": b"\0"}}
