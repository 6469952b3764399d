"""Sequences of change events, each with the values or the error expected from the table's current-state view."""

import itertools
import json
from base64 import b64encode
from decimal import Decimal

import pytest

CLOCK = itertools.count(1_000)
INT, TEXT = {"type": "int32"}, {"type": "string"}
NUMERIC = {"type": "struct", "name": "io.debezium.data.VariableScaleDecimal"}
COMMIT = None


def change(op, key=None, v=None, *, partition=0, lsn=None, **others):
    after = None if op in "dt" else {"id": key, "v": v}
    event = {"op": op, "after": after, "source": {"db": "shop", "lsn": lsn}, "ts_ms": next(CLOCK), **others}
    return partition, key and {"id": key}, event


def struct(**fields):
    return {"type": "struct", "fields": [schema | {"field": name} for name, schema in fields.items()]}


def typed_key(key, form="int32"):
    return {"schema": struct(id={"type": form}), "payload": {"id": key}}


def typed(key, schema, v):
    return 0, typed_key(key), {"schema": struct(after=struct(id=INT, v=schema)), "payload": change("c", key, v)[2]}


def decimal(scale):
    return {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": str(scale)}}


def digits(number):
    return b64encode(number.to_bytes(16)).decode()


HUGE = [typed(1, decimal(0), digits(10**22)), COMMIT, typed(2, decimal(2), digits(155))]
HISTORIES = {  # the records, and the values or a part of the error
    "numbers": ([change("c", 1, 1), COMMIT, change("c", 2, 1.1), change("c", 3, 1 / 3000)], [1, 1.1, 1 / 3000]),
    "many places": ([typed(1, NUMERIC, {"scale": 20, "value": digits(10**20 // 3)})], ["0." + "3" * 20]),
    "number to text": ([typed(1, INT, 1), COMMIT, typed(2, TEXT, "a")], ["1", "a"]),
    "only empty lists": ([change("c", 1, [])], ["[]"]),
    "empty list first": ([change("c", 1, []), COMMIT, change("c", 2, ["a"])], [[], ["a"]]),
    "list and text": ([change("c", 1, [1]), change("c", 2, "a")], "no type holds all values of the column v"),
    "huge decimal": (HUGE, "no type holds all values of the column v"),
    "former huge decimal": ([*HUGE, typed(1, decimal(2), digits(100))], [1, Decimal("1.55")]),
    "two formats": ([change("c", 1, 1), typed(1, INT, 2)], "with and without the schema"),
    "two truncations": ([change("c", 1, 1), change("t"), change("t", partition=1), change("c", 2, 2, partition=1)], [2]),
    "tie": ([change("t", partition=1, ts_ms=5, lsn=2), *(change("c", n, n, ts_ms=5, lsn=n) for n in (1, 3))], [3]),
    "tie without position": ([change("t", partition=1, ts_ms=5), change("c", 1, 1, ts_ms=5)], "order is unknown"),
    "finer times later": ([change("t", partition=1, ts_ms=5), change("c", 1, 1, ts_ms=6, ts_ns=6_000_000)], [1]),
    "tombstones": (
        [
            *(change("c", 1, 1), (1, {"id": 1}, None)),
            *((0, {"id": 2}, None), change("c", 2, 2)),
            *(change("d", 3), (0, {"id": 3}, None), change("c", 3, 3, partition=1)),
        ],
        [2, 3],
    ),
    "only deletions": ([change("d", 1, before={"id": 1, "v": 1})], []),
    "key to text": ([change("c", 1, 1), change("r", "1", 2)], [2]),
    "wider key": ([*((0, typed_key(n), {"id": n, "v": n}) for n in (1, 2)), (0, typed_key(1, "int64"), None)], [2]),
    "no change event": ([(0, 1, {"id": 1, "v": 1}), (0, 2, {"id": 2, "v": 2, "op": "x", "after": 1, "source": "web"})], [1, 2]),
    "foreign record": ([change("c", 1, 1), change("c", 2, 2), (0, {"id": 1}, {"v": 2})], "not a change event"),
}


def check(scene, name, rows, error):
    """Produce and capture the named history, and check that the current-state view gives the expected result.

    `rows` runs a query in which `{}` stands for the view. `error` is the exception type of a failed query.
    """
    records, expected = HISTORIES[name]
    scene.topic, producer = scene.cluster.create_topic(partitions=2), scene.producer()
    for record in [*records, COMMIT]:
        if record is COMMIT:
            assert (producer.flush(60), scene.capture("--split-columns")["rejected"]) == (0, 0)
        else:
            partition, key, value = record
            producer.produce(scene.topic, value and json.dumps(value), key and json.dumps(key), partition)
    sql = "SELECT v FROM {} WHERE id IS NOT NULL ORDER BY id"
    if isinstance(expected, str):
        with pytest.raises(error, match=f"_current: [^']*{expected}[^']*($|SQLSTATE)"):
            rows(sql)
    else:
        assert [row["v"] for row in rows(sql)] == expected
